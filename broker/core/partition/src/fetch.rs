//! Fetch state shared across requests: sessions, read limits and the memory budget. The handler is `api/fetch.rs`.

pub mod planner;
pub mod session;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use goatq_metadata::planted::Planted;
use goatq_runtime::budget::MemoryBudget;
use goatq_runtime::purgatory::{Purgatory, Watch};
use goatq_runtime::resources::{Holder, Pool, Resource, Resources};
use goatq_storage::timed_mutex::{HoldTime, TimedGuard, TimedMutex};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio_util::sync::CancellationToken;

use session::{
    FetchContext, Finished, Kind, NO_SESSION, Owner, ReadSummary, SessionCache, SessionConfig, SessionError,
    SessionPartition, SessionRequest, SessionStats, Watches,
};

/// The fewest slots for the sessions of followers, unless sessions are turned off. Each fetcher needs one.
const FOLLOWER_SLOTS: usize = 10_000;
/// The locks over which the sessions of followers are spread.
const FOLLOWER_SHARDS: u8 = 32;

/// How long the shards of the session cache have been locked.
pub static SESSIONS_HOLD_TIME: HoldTime = HoldTime::zero();

/// Per-node Fetch limits.
#[derive(Debug, Clone)]
pub struct FetchLimits {
    /// `fetch.max.bytes`.
    pub max_bytes: usize,
    /// Memory for responses that clients have not read yet, across all connections.
    pub response_memory: usize,
    /// Fetch session limits.
    pub sessions: SessionConfig,
}

/// State shared by all fetches on a node.
#[derive(Debug)]
pub struct FetchState {
    /// `fetch.max.bytes`.
    pub max_bytes: usize,
    /// Charged for records from when they are loaded until they are written to the socket.
    pub(crate) budget: MemoryBudget,
    follower_budget: Option<MemoryBudget>,
    follower_purgatory: Arc<Purgatory>,
    /// The purgatory for delayed fetches.
    pub purgatory: Arc<Purgatory>,
    /// Cancelled at shutdown, which completes delayed fetches with the data available.
    pub stopping: CancellationToken,
    /// A session's id selects its shard. The last [`FOLLOWER_SHARDS`] are for followers only.
    shards: Vec<TimedMutex<Sessions>>,
    /// The shards take turns for requests without a session.
    next_shard: AtomicUsize,
    next_follower_shard: AtomicUsize,
    partition_polls: AtomicU64,
}

#[derive(Debug)]
struct Sessions {
    cache: SessionCache<Watch>,
    random: StdRng,
}

impl FetchState {
    #[cfg(test)]
    pub(crate) fn new(limits: FetchLimits, seed: [u8; 32]) -> Self {
        Self::sharded(limits, 1, seed)
    }

    #[cfg(test)]
    pub(crate) fn sharded(limits: FetchLimits, shards: usize, seed: [u8; 32]) -> Self {
        let resources = Resources::default();
        resources.pool(Resource::Responses).set_limit(limits.response_memory);
        Self::of_node(&limits, shards, seed, &resources, None)
    }

    /// Creates the state with no sessions, and divides their limits among `shards` locks. `seed` is used to generate
    /// unguessable session ids.
    pub fn of_node(
        limits: &FetchLimits,
        shards: usize,
        mut seed: [u8; 32],
        resources: &Resources,
        planted: Option<Planted>,
    ) -> Self {
        let whole = &limits.sessions;
        let count = u8::try_from(shards.min(whole.slots).max(1)).unwrap_or(u8::MAX).min(u8::MAX - FOLLOWER_SHARDS);
        let shard = |index| {
            let (config, pool) = if index < count {
                let part = |limit: usize| limit.saturating_add(usize::from(count - 1 - index)) / usize::from(count);
                let config =
                    SessionConfig { slots: part(whole.slots), max_partitions: part(whole.max_partitions), ..*whole };
                (config, resources.pool(Resource::FetchSessions).clone())
            } else {
                let slots = if whole.slots == 0 { 0 } else { whole.slots.max(FOLLOWER_SLOTS) };
                (
                    SessionConfig { slots: slots.div_ceil(usize::from(FOLLOWER_SHARDS)), ..*whole },
                    Pool::unlimited(Resource::FetchSessions),
                )
            };
            let cache = SessionCache::shard(config, pool, index, count + FOLLOWER_SHARDS);
            let random = StdRng::from_seed(seed);
            seed[0] = seed[0].wrapping_add(1);
            TimedMutex::new(Sessions { cache, random }, &SESSIONS_HOLD_TIME)
        };
        let is_shared = planted.is_some_and(Planted::shares_follower_budget);
        // Sessions keep their watchers between requests. The other half is for fetches without a session.
        let max_watchers = whole.max_partitions.max(SessionConfig::default().max_partitions).saturating_mul(2);
        Self {
            max_bytes: limits.max_bytes,
            budget: MemoryBudget::of(resources.pool(Resource::Responses)),
            follower_budget: (!is_shared).then(|| MemoryBudget::of(resources.pool(Resource::Replication))),
            purgatory: Purgatory::new(max_watchers),
            follower_purgatory: Purgatory::new(max_watchers),
            stopping: CancellationToken::new(),
            shards: (0..count + FOLLOWER_SHARDS).map(shard).collect(),
            next_shard: AtomicUsize::new(0),
            next_follower_shard: AtomicUsize::new(0),
            partition_polls: AtomicU64::new(0),
        }
    }

    /// Returns the budget for the records in a response.
    pub fn response_budget(&self, is_follower: bool, holder: &Holder) -> MemoryBudget {
        match &self.follower_budget {
            _ if !is_follower => self.budget.for_holder(holder),
            Some(budget) => budget.for_holder(holder),
            // The planted defect: a follower waits among the consumers that hold the most.
            None => self.budget.for_holder(&self.budget.pool().largest().unwrap_or_default()),
        }
    }

    pub fn purgatory_of(&self, is_follower: bool) -> &Arc<Purgatory> {
        if is_follower { &self.follower_purgatory } else { &self.purgatory }
    }

    /// Returns session statistics for metrics.
    pub fn sessions(&self) -> SessionStats {
        self.shards.iter().map(|shard| shard.lock().cache.stats()).fold(SessionStats::default(), |sum, one| {
            SessionStats {
                sessions: sum.sessions + one.sessions,
                partitions: sum.partitions + one.partitions,
                evictions: sum.evictions + one.evictions,
            }
        })
    }

    /// Evicts consumers' sessions if other state needs their memory.
    pub fn shrink_sessions(&self, now: Duration) {
        self.shards.iter().for_each(|shard| shard.lock().cache.shrink(now));
    }

    fn first_follower_shard(&self) -> usize {
        self.shards.len() - usize::from(FOLLOWER_SHARDS)
    }

    fn shard(&self, session_id: i32) -> TimedGuard<'_, Sessions> {
        let number = match session_id {
            NO_SESSION => self.next_shard.load(Ordering::Relaxed) % self.first_follower_shard(),
            id => id.unsigned_abs() as usize,
        };
        self.shards[number % self.shards.len()].lock()
    }

    fn shard_of(&self, kind: Kind) -> TimedGuard<'_, Sessions> {
        match kind {
            Kind::Incremental { id, .. } => self.shard(id),
            Kind::New { privileged: true, .. } => {
                let turn = self.next_follower_shard.load(Ordering::Relaxed) % usize::from(FOLLOWER_SHARDS);
                self.shards[self.first_follower_shard() + turn].lock()
            }
            Kind::New { .. } | Kind::Sessionless => self.shard(NO_SESSION),
        }
    }

    /// Returns the number of partition watchers held by delayed fetches and sessions.
    pub fn watcher_count(&self) -> usize {
        self.purgatory.watchers() + self.follower_purgatory.watchers()
    }

    /// Returns the number of partition polls by all fetches since startup.
    pub fn partition_polls(&self) -> u64 {
        self.partition_polls.load(Ordering::Relaxed)
    }

    /// Adds to the partition poll count.
    pub fn record_polls(&self, partitions: u64) {
        self.partition_polls.fetch_add(partitions, Ordering::Relaxed);
    }

    pub fn begin(&self, request: SessionRequest, now: Duration) -> Result<FetchContext<Watch>, SessionError> {
        self.shard(request.id).cache.begin(request, now)
    }

    pub fn wake_all_every(&self, interval: Duration, session_id: i32, now: Duration) {
        self.shard(session_id).cache.wake_all_every(interval, session_id, now);
    }

    pub fn wake(&self, kind: Kind, indexes: Vec<u64>) -> Option<Vec<SessionPartition>> {
        self.shard_of(kind).cache.wake(kind, indexes)
    }

    #[cfg(test)]
    pub(crate) fn finish(
        &self,
        kind: Kind,
        results: &[(&SessionPartition, ReadSummary)],
        watch: Watch,
        now: Duration,
    ) -> Result<Finished, SessionError> {
        self.finish_for(Owner::default(), kind, results, watch, now)
    }

    pub fn finish_for(
        &self,
        owner: Owner,
        kind: Kind,
        results: &[(&SessionPartition, ReadSummary)],
        watch: Watch,
        now: Duration,
    ) -> Result<Finished, SessionError> {
        if matches!(kind, Kind::New { privileged: true, .. }) {
            // The session that this one replaces may be in any shard.
            for shard in &self.shards[self.first_follower_shard()..] {
                shard.lock().cache.evict_abandoned(now, |_| true);
            }
            self.next_follower_shard.fetch_add(1, Ordering::Relaxed);
        } else if !matches!(kind, Kind::Incremental { .. }) {
            self.next_shard.fetch_add(1, Ordering::Relaxed);
        }
        let mut sessions = self.shard_of(kind);
        let Sessions { cache, random } = &mut *sessions;
        cache.finish_for(owner, kind, results, watch, now, || random.random())
    }
}

impl Watches for Watch {
    fn take_woken(&mut self) -> Vec<u64> {
        Watch::take_woken(self)
    }

    fn leave(&mut self, index: u64) {
        Watch::leave(self, index);
    }
}
