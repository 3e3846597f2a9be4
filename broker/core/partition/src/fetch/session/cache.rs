//! The fetch session cache and its eviction policy.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use goatq_runtime::resources::{Holder, Lease, Pool, Shortage};

use super::{
    CachedPartition, FINAL_EPOCH, FetchContext, Finished, INITIAL_EPOCH, Kind, NO_SESSION, Owner, PartitionKey,
    Position, ReadSummary, SESSION_BYTES, Session, SessionError, SessionPartition, SessionRequest, Watches, next_epoch,
};

/// Limits of the cache.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionConfig {
    /// `max.incremental.fetch.session.cache.slots`: the maximum number of sessions.
    pub slots: usize,
    /// A session idle for longer than this can be evicted by any new session; a session older than this, by a larger
    /// one.
    pub eviction: Duration,
    /// Maximum number of partitions across all sessions. A request that would exceed it gets no session, which only
    /// costs the client larger requests.
    pub max_partitions: usize,
}

impl Default for SessionConfig {
    fn default() -> Self {
        Self { slots: 1000, eviction: Duration::from_secs(120), max_partitions: 500_000 }
    }
}

/// Session statistics for metrics.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SessionStats {
    /// Number of cached sessions.
    pub sessions: usize,
    /// Number of partitions in those sessions.
    pub partitions: usize,
    /// Sessions evicted since startup.
    pub evictions: u64,
}

/// All sessions of a node, or one shard of them.
#[derive(Debug)]
pub(crate) struct SessionCache<W> {
    config: SessionConfig,
    pool: Pool,
    sessions: BTreeMap<i32, Session<W>>,
    /// By last use, least recent first.
    by_last_use: BTreeMap<(Duration, i32), ()>,
    partitions: usize,
    evictions: u64,
    /// The shard's index and the number of shards. Its session ids leave that index as their remainder.
    shard: (i32, i32),
}

impl<W: Watches> SessionCache<W> {
    /// Creates an empty cache.
    #[cfg(test)]
    pub(crate) fn new(config: SessionConfig) -> Self {
        Self::shard(config, Pool::unlimited(goatq_runtime::resources::Resource::FetchSessions), 0, 1)
    }

    /// Creates one of `count` shards.
    pub(in crate::fetch) fn shard(config: SessionConfig, pool: Pool, index: u8, count: u8) -> Self {
        let shard = (index.into(), count.into());
        Self {
            config,
            pool,
            sessions: BTreeMap::new(),
            by_last_use: BTreeMap::new(),
            partitions: 0,
            evictions: 0,
            shard,
        }
    }

    /// Returns statistics for metrics.
    pub(crate) fn stats(&self) -> SessionStats {
        SessionStats { sessions: self.sessions.len(), partitions: self.partitions, evictions: self.evictions }
    }

    /// Merges a request into its session.
    ///
    /// # Errors
    /// See [`SessionError`]; the client then starts a new session.
    pub(crate) fn begin(&mut self, request: SessionRequest, now: Duration) -> Result<FetchContext<W>, SessionError> {
        let SessionRequest { id, epoch, uses_ids, privileged, isolation, partitions, forgotten } = request;
        if epoch == INITIAL_EPOCH || epoch == FINAL_EPOCH {
            if id != NO_SESSION {
                self.remove(id);
            }
            let new = epoch == INITIAL_EPOCH;
            let kind = if new { Kind::New { uses_ids, privileged, isolation } } else { Kind::Sessionless };
            return Ok(FetchContext { partitions: distinct(partitions), quiet: 0, watch: W::default(), kind });
        }
        let session = self.sessions.get_mut(&id).ok_or(SessionError::NotFound)?;
        if session.epoch != epoch {
            return Err(SessionError::InvalidEpoch);
        }
        if session.uses_ids != uses_ids {
            return Err(SessionError::TopicIdMismatch);
        }
        let before = session.len();
        for (key, position) in partitions {
            session.set(key, position);
        }
        for key in &forgotten {
            session.forget(key);
        }
        let after = session.len();
        session.epoch = next_epoch(epoch);
        self.by_last_use.remove(&(session.last_used, id));
        session.last_used = now;
        self.by_last_use.insert((now, id), ());
        self.partitions = self.partitions - before + after;
        if after == 0 || self.partitions > self.config.max_partitions || !session.lease.try_resize(session.bytes) {
            // The response carries no session id, so the client falls back to a full request.
            let partitions = session.partitions_at(session.order.keys().copied());
            self.remove(id);
            return Ok(FetchContext { partitions, quiet: 0, watch: W::default(), kind: Kind::Sessionless });
        }
        let (watch, partitions) = session.lend_watch(isolation);
        let quiet = after - partitions.len();
        Ok(FetchContext { partitions, quiet, watch, kind: Kind::Incremental { id, epoch: next_epoch(epoch) } })
    }

    /// Makes the session's next request read its quiet partitions too, unless that happened within `interval`.
    pub(crate) fn wake_all_every(&mut self, interval: Duration, id: i32, now: Duration) {
        if let Some(session) = self.sessions.get_mut(&id)
            && now.saturating_sub(session.last_full_read) >= interval
        {
            session.last_full_read = now;
            session.wake_all();
        }
    }

    /// Returns the partitions at these session indexes, which the borrowed watch woke during the request. Returns
    /// `None` if the session was evicted or has moved to another epoch.
    pub(crate) fn wake(&mut self, kind: Kind, indexes: Vec<u64>) -> Option<Vec<SessionPartition>> {
        let Kind::Incremental { id, epoch } = kind else { return None };
        let session = self.sessions.get_mut(&id).filter(|session| session.epoch == epoch)?;
        let indexes = session.wake(indexes);
        Some(session.partitions_at(indexes.into_iter()))
    }

    /// Takes the read result of each partition and the borrowed watch, and returns which results to include in the
    /// response. `fresh_id` supplies a random id for a new session.
    ///
    /// # Errors
    /// Returns [`SessionError::InvalidEpoch`] if another request has used the session in the meantime.
    #[cfg(test)]
    pub(crate) fn finish(
        &mut self,
        kind: Kind,
        results: &[(&SessionPartition, ReadSummary)],
        watch: W,
        now: Duration,
        fresh_id: impl FnMut() -> i32,
    ) -> Result<Finished, SessionError> {
        self.finish_for(Owner::default(), kind, results, watch, now, fresh_id)
    }

    /// Like [`Self::finish`], with the owner for a new session.
    pub(in crate::fetch) fn finish_for(
        &mut self,
        owner: Owner,
        kind: Kind,
        results: &[(&SessionPartition, ReadSummary)],
        watch: W,
        now: Duration,
        fresh_id: impl FnMut() -> i32,
    ) -> Result<Finished, SessionError> {
        let include_all = || vec![true; results.len()];
        match kind {
            Kind::Sessionless => Ok(Finished { session_id: NO_SESSION, include: include_all() }),
            Kind::New { .. } => {
                let session_id = self.create(owner, kind, results, watch, now, fresh_id);
                Ok(Finished { session_id, include: include_all() })
            }
            Kind::Incremental { id, epoch } => {
                // If the session was evicted in the meantime, this response is still valid; the next request will not
                // find the session.
                let Some(session) = self.sessions.get_mut(&id) else {
                    return Ok(Finished { session_id: id, include: include_all() });
                };
                if session.epoch != epoch {
                    return Err(SessionError::InvalidEpoch);
                }
                let results: Vec<(u64, ReadSummary)> =
                    results.iter().map(|(partition, results)| (partition.turn, *results)).collect();
                Ok(Finished { session_id: id, include: session.apply_results(&results, watch) })
            }
        }
    }

    fn create(
        &mut self,
        owner: Owner,
        kind: Kind,
        results: &[(&SessionPartition, ReadSummary)],
        watch: W,
        now: Duration,
        mut fresh_id: impl FnMut() -> i32,
    ) -> i32 {
        let Kind::New { uses_ids, privileged, isolation } = kind else { return NO_SESSION };
        let size = results.len();
        let bytes = SESSION_BYTES + results.iter().map(|(partition, _)| partition.key.memory_bytes()).sum::<usize>();
        let fits = |cache: &Self| cache.partitions.saturating_add(size) <= cache.config.max_partitions;
        self.evict_abandoned(now, |cache| {
            let has_room = fits(cache) && bytes <= cache.pool.room(&owner.holder);
            privileged || cache.sessions.len() >= cache.config.slots || !has_room
        });
        if size == 0
            || !fits(self)
            || !(self.try_free_slot(privileged, size, now) || self.evict_larger(&owner.holder, bytes))
        {
            return NO_SESSION;
        }
        let Some(lease) = self.lease(&owner.holder, bytes) else { return NO_SESSION };
        let (index, count) = self.shard;
        let random = fresh_id().checked_abs().unwrap_or(1);
        let mut id = (random / count * count).checked_add(index).unwrap_or(index);
        while id == NO_SESSION || self.sessions.contains_key(&id) {
            // The number of iterations is bounded by the number of sessions.
            id = id.checked_add(count).unwrap_or(index);
        }
        let mut session = Session {
            id,
            epoch: next_epoch(INITIAL_EPOCH),
            uses_ids,
            privileged,
            isolation,
            created: now,
            last_used: now,
            last_full_read: now,
            order: BTreeMap::new(),
            indexes: BTreeMap::new(),
            next_index: 0,
            ready: BTreeSet::new(),
            watch: None,
            bytes,
            lease,
            connection: owner.connection,
        };
        for (partition, _) in results {
            // Keep the request's session indexes: watchers are already registered under them.
            session.next_index = partition.turn;
            session.append(CachedPartition::new(partition.key.clone(), partition.position));
        }
        let results: Vec<(u64, ReadSummary)> =
            results.iter().map(|(partition, results)| (partition.turn, *results)).collect();
        session.apply_results(&results, watch);
        self.partitions += session.len();
        self.by_last_use.insert((now, id), ());
        self.sessions.insert(id, session);
        id
    }

    /// Evicts sessions while their pool is over its limit, which falls as other state grows.
    pub(crate) fn shrink(&mut self, now: Duration) {
        let is_over = |cache: &Self| cache.pool.used() > cache.pool.limit();
        self.evict_abandoned(now, is_over);
        while is_over(self) && self.evict_larger(&Holder::default(), 0) {}
    }

    /// Evicts abandoned and long idle sessions, least recently used first, while `needs_room` holds.
    pub(in crate::fetch) fn evict_abandoned(&mut self, now: Duration, needs_room: impl Fn(&Self) -> bool) {
        while needs_room(self) {
            let is_idle = |session: &Session<W>| now.saturating_sub(session.last_used) > self.config.eviction;
            let Some(id) = self.least_recent(|session| session.is_abandoned() || is_idle(session)) else { return };
            self.evict(id);
        }
    }

    fn least_recent(&self, matches: impl Fn(&Session<W>) -> bool) -> Option<i32> {
        self.by_last_use.keys().map(|(_, id)| *id).find(|id| self.sessions.get(id).is_some_and(&matches))
    }

    fn lease(&mut self, holder: &Holder, bytes: usize) -> Option<Lease> {
        loop {
            if let Some(lease) = self.pool.try_lease(holder, bytes) {
                return Some(lease);
            }
            if !self.evict_larger(holder, bytes) {
                self.pool.record(Shortage::Refused, 1);
                return None;
            }
        }
    }

    /// Evicts a session of the largest client, if that holds over twice as much as `holder` would with `bytes` more.
    /// Two clients therefore never evict each other in turn.
    fn evict_larger(&mut self, holder: &Holder, bytes: usize) -> bool {
        let wanted = self.pool.held_by(holder) + bytes;
        let largest = self.pool.largest().filter(|largest| self.pool.held_by(largest) > 2 * wanted);
        let victim = largest.and_then(|largest| self.least_recent(|session| *session.lease.holder() == largest));
        let Some(id) = victim else { return false };
        self.evict(id);
        self.pool.record(Shortage::Evicted, 1);
        true
    }

    /// Returns whether a slot is free for a session of `size` partitions, evicting another session if allowed.
    fn try_free_slot(&mut self, privileged: bool, size: usize, now: Duration) -> bool {
        if self.sessions.len() < self.config.slots {
            return true;
        }
        let old = |session: &&Session<W>| now.saturating_sub(session.created) > self.config.eviction;
        let candidates = self.sessions.values().filter(|s| old(s) || (privileged && !s.privileged));
        let weakest = candidates.min_by_key(|s| (s.privileged, s.len(), s.id));
        let victim = weakest.filter(|s| (s.privileged, s.len(), s.id) < (privileged, size, 0)).map(|s| s.id);
        let Some(victim) = victim else { return false };
        self.evict(victim);
        true
    }

    fn evict(&mut self, id: i32) {
        self.remove(id);
        self.evictions += 1;
    }

    fn remove(&mut self, id: i32) {
        if let Some(session) = self.sessions.remove(&id) {
            self.partitions -= session.len();
            self.by_last_use.remove(&(session.last_used, id));
        }
    }
}

/// Removes duplicates. A repeated partition keeps its first position in the order and its last parameters.
fn distinct(partitions: Vec<(PartitionKey, Position)>) -> Vec<SessionPartition> {
    let mut indexes: BTreeMap<PartitionKey, usize> = BTreeMap::new();
    let mut distinct: Vec<SessionPartition> = Vec::with_capacity(partitions.len());
    for (key, position) in partitions {
        match indexes.get(&key) {
            Some(&index) => distinct[index].position = position,
            None => {
                indexes.insert(key.clone(), distinct.len());
                distinct.push(SessionPartition { turn: distinct.len() as u64, key, position });
            }
        }
    }
    distinct
}
