//! The leader state machine: tracks the replicas and derives the high watermark and the ISR.
//!
//! **High watermark.** One rule serves all durabilities; see `commit.rs`.
//!
//! **Joining the ISR.** A follower is about to join while it is within one response of the high watermark, and lags by
//! at most a quarter of `replica.lag.time.max.ms`. It must not be fenced or shutting down, and must fetch with its
//! current broker epoch (KIP-903). It joins once it has synced up to the high watermark and this epoch's start.
//!
//! **Leaving it.** A replica leaves if it has not synced records older than `replica.lag.time.max.ms`. It leaves sooner
//! only on a reported fault, and only if `min.insync.replicas` remain; see `declining.rs`. Both changes are proposals,
//! which the controller decides; see `isr.rs`.
//!
//! The state lives for one leader epoch. A deposed leader drops it, which fails all its waiters.

mod commit;
mod declining;
mod isr;
mod progress;

use std::collections::BTreeMap;
use std::time::Duration;

use goatq_metadata::durability::ALL_SYNCS;

use super::follower::ReplicaLog;
use super::hung_log::SyncWatch;
pub use isr::{IsrProposal, IsrResponse};
use isr::{IsrState, Pending};
use progress::{Follower, LeaderOffsets};

/// Returns whether a fetcher at `offset`, whose last record has `last_epoch`, has diverged from the local log
/// (KIP-320). `epoch` is the latest local epoch not above `last_epoch`, and `end_offset` is its end.
pub fn has_diverged(offset: i64, last_epoch: i32, (epoch, end_offset): (i32, i64)) -> bool {
    epoch < last_epoch || end_offset < offset
}

/// Sentinel for a replica that has not reported its broker epoch.
pub const UNKNOWN_EPOCH: i64 = -1;

/// A broker's state in the metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BrokerStatus {
    /// The broker epoch.
    pub epoch: i64,
    /// Whether the broker is neither fenced nor in controlled shutdown.
    pub may_join: bool,
}

/// The initial state of a leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LeaderStart {
    /// This node.
    pub(crate) node: i32,
    /// The leader epoch.
    pub(crate) epoch: i32,
    /// The log end offset, at which the new epoch starts.
    pub(crate) log_end: i64,
    /// The end offset of the durable records.
    pub(crate) durable_end: i64,
    /// The last known high watermark, which must not exceed the log end offset.
    pub(crate) high_watermark: i64,
    /// `min.insync.replicas`.
    pub(crate) min_insync: usize,
    /// `replica.lag.time.max.ms`.
    pub(crate) max_lag: Duration,
}

/// A partition's replicas and ISR, as decided by the controller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Replicas<'a> {
    /// Incremented on every change to the partition.
    pub(crate) partition_epoch: i32,
    /// All replicas.
    pub(crate) replicas: &'a [i32],
    /// The in-sync replicas.
    pub(crate) isr: &'a [i32],
}

/// A fetch from a follower.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FollowerFetch {
    /// The follower.
    pub node: i32,
    /// The follower's broker epoch, or -1 if not sent.
    pub broker_epoch: i64,
    /// The end offset of the records that the follower acknowledges as durable.
    pub offset: i64,
    /// The follower's log start offset, or -1 if not sent.
    pub log_start: i64,
}

/// Why a follower's fetch is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FollowerRefusal {
    /// The broker is not in this leader's replica list.
    #[error("the fetching broker is not a replica of the partition")]
    NotAReplica,
    /// The broker has registered again since it sent the fetch (KIP-903).
    #[error("the fetch has a stale broker epoch")]
    StaleBroker,
}

/// The effects of an event, which the caller must apply.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[must_use = "the high watermark must be published and the proposal must be sent"]
pub(crate) struct Effects {
    /// The new high watermark, if it moved.
    pub(crate) high_watermark: Option<i64>,
    /// A proposal to send to the controller. Pass the response to [`Leader::on_isr_response`].
    pub(crate) proposal: Option<IsrProposal>,
}

impl Effects {
    fn moved(high_watermark: Option<i64>) -> Self {
        Self { high_watermark, proposal: None }
    }
}

/// A snapshot of a follower's progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FollowerState {
    /// The broker.
    pub node: i32,
    /// The start of its log, or -1 if it has not reported one.
    pub log_start: i64,
    /// The end offset of the records that the follower has.
    pub end: i64,
    /// When the follower was last caught up, if ever.
    pub caught_up: Option<Duration>,
}

/// The state of one leader in one epoch.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Leader {
    node: i32,
    epoch: i32,
    epoch_start: i64,
    durable_end: i64,
    high_watermark: i64,
    min_insync: usize,
    needed_syncs: usize,
    max_lag: Duration,
    followers: BTreeMap<i32, Follower>,
    isr: IsrState,
    syncs: SyncWatch,
}

impl Leader {
    /// Becomes the leader of `replicas`, whose end offsets are unknown until they fetch.
    pub(crate) fn new(start: LeaderStart, replicas: Replicas<'_>, now: Duration) -> (Self, Effects) {
        let mut leader = Self {
            node: start.node,
            epoch: start.epoch,
            epoch_start: start.log_end,
            durable_end: start.durable_end,
            high_watermark: start.high_watermark,
            min_insync: start.min_insync,
            needed_syncs: ALL_SYNCS,
            max_lag: start.max_lag,
            followers: BTreeMap::new(),
            isr: IsrState::new(replicas.partition_epoch, replicas.isr),
            syncs: SyncWatch::default(),
        };
        leader.set_followers(replicas, now);
        let moved = leader.advance();
        (leader, Effects::moved(moved))
    }

    /// Returns the leader epoch.
    pub(crate) fn epoch(&self) -> i32 {
        self.epoch
    }

    /// Returns the start offset of this epoch: the log end offset when this node became leader.
    pub(crate) fn epoch_start(&self) -> i64 {
        self.epoch_start
    }

    /// Returns the high watermark.
    pub(crate) fn high_watermark(&self) -> i64 {
        self.high_watermark
    }

    /// Returns whether the partition has no followers.
    pub(crate) fn is_alone(&self) -> bool {
        self.followers.is_empty()
    }

    /// Returns the size of the committed ISR, including the leader.
    pub(crate) fn in_sync(&self) -> usize {
        self.isr.committed().len()
    }

    /// Returns the committed ISR.
    pub(crate) fn isr(&self) -> &[i32] {
        self.isr.committed()
    }

    /// Returns the in-sync followers that have all records below `offset`.
    pub(crate) fn followers_with(&self, offset: i64) -> impl Iterator<Item = FollowerState> + '_ {
        let in_sync = self.followers.iter().filter(|(id, _)| self.isr().contains(id));
        in_sync.filter_map(move |(id, follower)| {
            let end = follower.received.filter(|end| *end >= offset)?;
            Some(FollowerState { node: *id, log_start: follower.log_start, end, caught_up: follower.caught_up })
        })
    }

    pub(crate) fn follower_ids(&self) -> impl Iterator<Item = i32> + '_ {
        self.followers.keys().copied()
    }

    /// Returns the end offset of the records that a follower has, if it is in sync.
    pub(crate) fn received_by(&self, node: i32) -> i64 {
        let received = self.followers.get(&node).and_then(|follower| follower.received);
        received.map_or(self.high_watermark, |end| end.max(self.high_watermark))
    }

    /// Returns the log start offset that a follower last reported.
    pub(crate) fn log_start_of(&self, node: i32) -> Option<i64> {
        self.followers.get(&node).map(|follower| follower.log_start)
    }

    /// Returns the minimum of the leader's `log_start` and the log start offsets of followers on live brokers
    /// (KIP-107).
    pub(crate) fn low_watermark(&self, log_start: i64, is_alive: impl Fn(i32) -> bool) -> i64 {
        let others = self.followers.iter().filter(|(id, _)| is_alive(**id));
        others.map(|(_, follower)| follower.log_start).fold(log_start, i64::min)
    }

    /// Returns the ISR size that `acks=all` requires: `min.insync.replicas`, capped at the replica count so that a
    /// topic with fewer replicas stays writable.
    pub(crate) fn needed_in_sync(&self) -> usize {
        self.min_insync.min(1 + self.followers.len())
    }

    /// Returns whether even the maximal ISR is below the required size, that is, it has shrunk since the append.
    pub(crate) fn has_too_few(&self) -> bool {
        self.isr.maximal_len() < self.needed_in_sync()
    }

    /// Returns the latest epoch not above `epoch`, with its end offset. The leader's own epoch starts at its election,
    /// even before its first record. Returns `None` for an unknown epoch.
    pub(crate) fn end_of_epoch(&self, epoch: i32, log: &impl ReplicaLog) -> Option<(i32, i64)> {
        if epoch == self.epoch {
            return Some((epoch, log.end()));
        }
        if epoch < 0 || epoch > self.epoch {
            return None;
        }
        match log.last_epoch() {
            Some(last) if last >= epoch => log.end_of_epoch(epoch),
            Some(last) => Some((last, self.epoch_start)),
            None => Some((epoch, self.epoch_start)),
        }
    }

    /// Applies a replica or ISR change within the same leader epoch. Ignores stale partition epochs.
    pub(crate) fn on_replicas(&mut self, replicas: Replicas<'_>, now: Duration) -> Effects {
        if self.isr.on_committed(replicas.partition_epoch, replicas.isr) {
            self.set_followers(replicas, now);
        }
        Effects::moved(self.advance())
    }

    /// Like [`Self::on_replicas`], with the minimum ISR that holds for these replicas.
    pub(crate) fn on_assignment(&mut self, replicas: Replicas<'_>, min_insync: usize, now: Duration) -> Effects {
        self.min_insync = min_insync;
        self.on_replicas(replicas, now)
    }

    fn set_followers(&mut self, replicas: Replicas<'_>, now: Duration) {
        let old = std::mem::take(&mut self.followers);
        for id in replicas.replicas.iter().filter(|id| **id != self.node) {
            let in_sync = replicas.isr.contains(id);
            let mut follower = old.get(id).copied().unwrap_or(Follower::unknown(in_sync.then_some(now)));
            follower.joining &= !in_sync;
            self.followers.insert(*id, follower);
        }
    }

    /// Applies a change of `min.insync.replicas`.
    pub(crate) fn on_min_insync(&mut self, min_insync: usize) -> Effects {
        self.min_insync = min_insync;
        Effects::moved(self.advance())
    }

    /// Records the leader's durable end offset. Returns the high watermark if it advanced.
    pub(crate) fn on_durable(&mut self, durable_end: i64) -> Option<i64> {
        self.durable_end = self.durable_end.max(durable_end);
        self.advance()
    }

    /// Handles a follower fetch. The caller must have checked that the follower's log is a prefix of the leader's
    /// (KIP-320): no diverging epoch, and an offset within the log, which ends at `log_end`.
    ///
    /// # Errors
    /// See [`FollowerRefusal`]. The state is unchanged on error.
    #[cfg(test)]
    pub(crate) fn on_fetch(
        &mut self,
        fetch: FollowerFetch,
        log_end: i64,
        status: Option<BrokerStatus>,
        now: Duration,
    ) -> Result<Effects, FollowerRefusal> {
        self.on_fetch_from(fetch.offset, fetch, log_end, status, now)
    }

    /// Like [`Self::on_fetch`], for a fetch offset that may be above the acknowledged one. The follower has the records
    /// in between, but has not synced them.
    pub(crate) fn on_fetch_from(
        &mut self,
        fetch_offset: i64,
        fetch: FollowerFetch,
        log_end: i64,
        status: Option<BrokerStatus>,
        now: Duration,
    ) -> Result<Effects, FollowerRefusal> {
        let is_below_minimum = self.has_too_few();
        let follower = self.followers.get_mut(&fetch.node).ok_or(FollowerRefusal::NotAReplica)?;
        if fetch.broker_epoch != UNKNOWN_EPOCH && status.is_some_and(|known| known.epoch > fetch.broker_epoch) {
            return Err(FollowerRefusal::StaleBroker);
        }
        follower.on_fetch(fetch_offset, fetch, LeaderOffsets { log_end, high_watermark: self.high_watermark, at: now });
        let is_in_sync = self.isr.contains(fetch.node);
        if is_below_minimum && !is_in_sync && fetch.offset >= self.high_watermark.max(self.epoch_start) {
            // Nothing commits without this follower, so its lag starts anew. It then stays for a whole lag time.
            follower.caught_up = Some(now);
        }
        let is_faulty = follower.is_faulty();
        let joining = !is_in_sync && follower.is_about_to_join(status, log_end, self.max_lag, now);
        follower.joining = joining;
        let high_watermark = self.advance();
        let has_committed = fetch.offset >= self.high_watermark.max(self.epoch_start);
        let proposal = if joining && has_committed && !self.isr.is_pending() {
            let isr = [self.isr.committed(), &[fetch.node]].concat();
            Some(self.propose(&isr, Some(fetch.node)))
        } else if is_in_sync && is_faulty {
            self.shrink(self.isr().to_vec(), false)
        } else {
            None
        };
        Ok(Effects { high_watermark, proposal })
    }

    /// Proposes removing lagging replicas from the ISR. Call several times per `replica.lag.time.max.ms`.
    pub(crate) fn on_tick(
        &mut self,
        log_end: i64,
        status: impl Fn(i32) -> Option<BrokerStatus>,
        now: Duration,
    ) -> Effects {
        let is_idle = self.followers.values().all(|follower| follower.end == Some(log_end) && !follower.joining);
        if is_idle && self.high_watermark == log_end && self.durable_end == log_end {
            return Effects::default();
        }
        for (id, follower) in &mut self.followers {
            follower.joining &= follower.is_about_to_join(status(*id), log_end, self.max_lag, now);
        }
        let mut timely = self.isr().to_vec();
        timely.retain(|id| self.followers.get(id).is_none_or(|it| it.keeps_up(log_end, self.max_lag, now)));
        // If the followers' disks are no faster, a change of leader gains nothing.
        let mut successors = self.followers.iter().filter(|(id, _)| timely.contains(id));
        let is_last = successors.all(|(id, it)| it.end > Some(self.durable_end) && it.is_eligible(status(*id)));
        let is_hung = if is_last && timely.len() > self.needed_in_sync().max(1) {
            self.syncs.is_hung(self.durable_end, self.max_lag, now)
        } else {
            self.syncs = SyncWatch::default();
            false
        };
        let proposal = self.shrink(timely, is_hung);
        Effects { high_watermark: self.advance(), proposal }
    }

    /// Proposes that only the `timely` members stay in the ISR. The faulty ones among them leave too, if enough remain.
    /// `is_hung` says whether the leader's own log is faulty.
    fn shrink(&mut self, mut timely: Vec<i32>, is_hung: bool) -> Option<IsrProposal> {
        let is_sound = |id: &i32| !self.followers.get(id).map_or(is_hung, Follower::is_faulty);
        if timely.iter().copied().filter(is_sound).count() >= self.needed_in_sync() {
            timely.retain(is_sound);
        }
        (timely.len() < self.in_sync() && !self.isr.is_pending()).then(|| self.propose(&timely, None))
    }

    /// Returns a replica's known durable end offset.
    fn synced(&self, id: i32) -> i64 {
        if id == self.node {
            return self.durable_end;
        }
        self.followers.get(&id).and_then(|follower| follower.end).unwrap_or(-1)
    }

    fn propose(&mut self, isr: &[i32], added: Option<i32>) -> IsrProposal {
        debug_assert!(!self.isr.is_pending(), "one ISR proposal is in flight at a time: {self:?}");
        debug_assert!(
            isr.iter().all(|id| self.isr.contains(*id) || added == Some(*id)),
            "every replica in {isr:?} counts for the high watermark: {self:?}"
        );
        debug_assert!(
            added.is_none_or(|id| self.synced(id) >= self.high_watermark.max(self.epoch_start)),
            "a replica joins the ISR only with all that any leader has committed: {self:?}"
        );
        let epoch = |id: &i32| self.followers.get(id).map_or(UNKNOWN_EPOCH, |follower| follower.broker_epoch);
        let isr = isr.iter().map(|id| (*id, epoch(id))).collect();
        self.isr.propose(self.epoch, Pending { isr, added, attempt: 1 })
    }

    /// Handles the controller's response to a proposal, or its timeout.
    pub(crate) fn on_isr_response(&mut self, sent: &IsrProposal, response: IsrResponse) -> Effects {
        if sent.leader_epoch != self.epoch {
            return Effects::default();
        }
        let proposal = self.isr.on_response(self.epoch, sent, response);
        for (id, follower) in &mut self.followers {
            follower.joining &= !self.isr.contains(*id);
        }
        Effects { high_watermark: self.advance(), proposal }
    }
}

#[cfg(test)]
mod tests;
