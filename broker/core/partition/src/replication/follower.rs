//! The follower state machine: what to fetch, and how a response changes the log.
//!
//! **Position.** A follower fetches from its log end offset and sends the epoch of its last record, which lets the
//! leader detect divergence (KIP-320, within the Fetch request as in KIP-595). It fetches while it syncs, and
//! reports its durable end offset separately.
//!
//! **Truncation** is by epoch, never to the high watermark (KIP-101). The leader returns its latest epoch not above the
//! requested one, and that epoch's end offset. The follower truncates to where the logs agree, in several steps if it
//! lacks that epoch (KIP-279). It never truncates below its high watermark: a leader that lacks committed records is
//! faulty, so the local replica halts instead (invariant 2). The only exception is an unclean election, after which
//! records from before the election may be truncated.
//!
//! **High watermark and log start offset** follow the leader's, capped by the local log, and are taken only from
//! responses that confirm that the logs agree (KAFKA-14704). Both can pass the durable end offset.
//!
//! The leader and epoch come from the latest assignment; responses to earlier requests are ignored.

use std::ops::Range;
use std::time::Duration;

use super::hung_log::SyncWatch;

use goatq_runtime::backoff::exponential_delay;

/// Initial backoff after an error; doubles with each error. Usually the new leader has just not learned of its election
/// yet, and producers are waiting for the retry. With doubling, the extra wait is no longer than the leader's own
/// delay.
const INITIAL_BACKOFF: Duration = Duration::from_millis(5);

/// The view of a log that the replication state machines need.
pub trait ReplicaLog {
    /// Returns the log start offset.
    fn start(&self) -> i64;
    /// Returns the log end offset.
    fn end(&self) -> i64;
    /// Returns the end offset of the durable records.
    fn durable_end(&self) -> i64;
    /// Returns the leader epoch of the last record.
    fn last_epoch(&self) -> Option<i32>;
    /// Returns the latest epoch not above `epoch`, with its end offset. Returns `None` if `epoch` is newer than all
    /// epochs in the log.
    fn end_of_epoch(&self, epoch: i32) -> Option<(i32, i64)>;
}

/// The position that a follower sends in a fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct FetchPosition {
    /// The current leader epoch.
    pub leader_epoch: i32,
    /// The follower's log end offset.
    pub offset: i64,
    /// Epoch of the last record, or -1 if there is none.
    pub last_epoch: i32,
    /// The follower's log start offset.
    pub log_start: i64,
}

/// The offset range and epoch of one fetched batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BatchSpan {
    /// Returns the offset of the first record.
    pub(crate) base_offset: i64,
    /// Offset after its last record.
    pub(crate) next_offset: i64,
    /// Leader epoch it was appended under.
    pub(crate) epoch: i32,
}

/// A fetch response with an error or a diverging epoch instead of records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FetchRejection {
    /// The logs have diverged.
    Diverging {
        /// The leader's latest epoch that is not above the requested one.
        epoch: i32,
        /// That epoch's end offset in the leader's log.
        end_offset: i64,
    },
    /// The offset is not in the leader's log, which begins at `log_start`.
    OutOfRange {
        /// First offset of the leader's log.
        log_start: i64,
    },
    /// The leader has a newer epoch, which this node will learn from the metadata (FENCED_LEADER_EPOCH).
    Fenced,
    /// Any other error, or no response; retry later.
    Failed,
}

/// The action that the caller must apply to the log.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use = "the step must be applied to the log"]
pub(crate) enum Step {
    /// Do nothing: the response is stale, or the fetch will be retried after a backoff.
    Nothing,
    /// Append this (possibly empty) range of the fetched batches, then call [`Follower::on_appended`].
    Append(Range<usize>),
    /// Truncate the log to this offset.
    Truncate(i64),
    /// Truncate the log to this offset, or restart it there, after an unclean election. Committed records from this
    /// offset up to at least the high watermark are lost.
    CutAfterUnclean {
        /// The new log end offset.
        offset: i64,
        /// The high watermark before the truncation.
        high_watermark: i64,
    },
    /// Truncate the log fully and restart it at this offset.
    StartOver(i64),
    /// Halt the partition and log an error.
    Stop(Halt),
}

/// Why a partition must halt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, thiserror::Error)]
pub(crate) enum Halt {
    /// The leader lacks records that were committed.
    #[error("the leader's log ends at {offset}, but everything below {high_watermark} was committed")]
    BelowHighWatermark {
        /// The offset that the log would have to be truncated to.
        offset: i64,
        /// The follower's high watermark.
        high_watermark: i64,
    },
}

/// A call has done nothing, because it would have to wait for the disk or for the follower lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WouldBlock;

/// The offset changes after an append.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// The new high watermark, if it moved.
    pub(crate) high_watermark: Option<i64>,
    /// The new log start offset, if it moved.
    pub(crate) log_start: Option<i64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Phase {
    Fetching,
    /// Backing off until the given time.
    BackingOff(Duration),
    /// Waiting for the next assignment.
    Fenced,
    Stopped,
}

/// The state of one follower in one leader epoch.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Follower {
    leader_epoch: i32,
    unclean_epoch: i32,
    high_watermark: i64,
    phase: Phase,
    failures: u32,
    max_backoff: Duration,
    pub(crate) syncs: SyncWatch,
}

impl Follower {
    /// Creates a follower for a leader epoch. `high_watermark` is this node's last known value; `max_backoff` is
    /// `replica.fetch.backoff.ms`.
    pub(crate) fn new(leader_epoch: i32, high_watermark: i64, max_backoff: Duration) -> Self {
        let syncs = SyncWatch::default();
        Self {
            leader_epoch,
            unclean_epoch: -1,
            high_watermark,
            phase: Phase::Fetching,
            failures: 0,
            max_backoff,
            syncs,
        }
    }

    /// Sets the epoch of the latest unclean leader election, or -1 if there was none.
    #[must_use]
    pub(crate) fn after_unclean(mut self, unclean_epoch: i32) -> Self {
        self.unclean_epoch = unclean_epoch;
        self
    }

    /// Returns the follower's high watermark.
    pub(crate) fn high_watermark(&self) -> i64 {
        self.high_watermark
    }

    /// Returns the position to fetch, or `None` if the follower must not fetch now or has records that are not durable.
    #[cfg(test)]
    pub(crate) fn next_fetch(&self, log: &impl ReplicaLog, now: Duration) -> Option<FetchPosition> {
        self.position(log, now).filter(|position| log.durable_end() >= position.offset)
    }

    /// Returns the position to fetch and the durable end offset, or `None` if the follower must not fetch now.
    pub(crate) fn fetch(&self, log: &impl ReplicaLog, now: Duration) -> Option<(FetchPosition, i64)> {
        Some((self.position(log, now)?, log.durable_end()))
    }

    fn position(&self, log: &impl ReplicaLog, now: Duration) -> Option<FetchPosition> {
        let ready = match self.phase {
            Phase::Fetching => true,
            Phase::BackingOff(until) => now >= until,
            Phase::Fenced | Phase::Stopped => false,
        };
        ready.then(|| FetchPosition {
            leader_epoch: self.leader_epoch,
            offset: log.end(),
            last_epoch: log.last_epoch().unwrap_or(-1),
            log_start: log.start(),
        })
    }

    /// Returns the end of the current backoff, if any.
    pub(crate) fn paused_until(&self) -> Option<Duration> {
        match self.phase {
            Phase::BackingOff(until) => Some(until),
            _ => None,
        }
    }

    /// Handles batches from the leader, which confirm that the logs agree up to the fetch offset.
    pub(crate) fn on_records(
        &mut self,
        requested: &FetchPosition,
        batches: &[BatchSpan],
        log: &impl ReplicaLog,
    ) -> Step {
        if !self.is_current(requested, log) {
            return Step::Nothing;
        }
        self.phase = Phase::Fetching;
        // Skip leading batches that the log already has, and stop at batches from a newer leader epoch.
        let first = batches.partition_point(|batch| batch.next_offset <= requested.offset);
        let usable = batches[first..].iter().take_while(|batch| batch.epoch <= self.leader_epoch);
        let last = first + usable.count();
        Step::Append(first..last)
    }

    /// Applies the leader's high watermark and log start offset after the fetched batches have been appended.
    pub(crate) fn on_appended(&mut self, high_watermark: i64, log_start: i64, log: &impl ReplicaLog) -> Progress {
        if self.phase == Phase::Fetching {
            self.failures = 0;
        }
        let known = high_watermark.min(log.end());
        let moved = known > self.high_watermark;
        self.high_watermark = self.high_watermark.max(known);
        let log_start = log_start.min(self.high_watermark);
        Progress { high_watermark: moved.then_some(known), log_start: (log_start > log.start()).then_some(log_start) }
    }

    /// Handles an error or a diverging epoch from the leader.
    pub(crate) fn on_rejection(
        &mut self,
        requested: &FetchPosition,
        rejection: FetchRejection,
        log: &impl ReplicaLog,
        now: Duration,
    ) -> Step {
        if !self.is_current(requested, log) {
            return Step::Nothing;
        }
        match rejection {
            FetchRejection::Diverging { epoch, end_offset } => self.diverged(epoch, end_offset, log, now),
            FetchRejection::OutOfRange { log_start } if log_start > log.end() => {
                self.phase = Phase::Fetching;
                self.high_watermark = log_start;
                Step::StartOver(log_start)
            }
            FetchRejection::Fenced => {
                self.phase = Phase::Fenced;
                Step::Nothing
            }
            FetchRejection::OutOfRange { .. } | FetchRejection::Failed => self.backoff(now),
        }
    }

    /// Records that the log was emptied and starts at `offset` again.
    pub(crate) fn on_restarted(&mut self, offset: i64) {
        self.high_watermark = self.high_watermark.min(offset);
    }

    /// Backs off after a local append or truncation failed. The delay doubles until a response has been stored.
    pub(crate) fn on_failure(&mut self, now: Duration) {
        let _ = self.backoff(now);
    }

    fn diverged(&mut self, epoch: i32, end_offset: i64, log: &impl ReplicaLog, now: Duration) -> Step {
        let agreed = match log.end_of_epoch(epoch) {
            // Both logs have this epoch, so they agree up to the lower of its two end offsets.
            Some((own, own_end)) if own == epoch => own_end.min(end_offset),
            // This log has only an older epoch: truncate to its end, then fetch with that epoch.
            Some((_, own_end)) => own_end,
            None => end_offset,
        };
        let offset = agreed.min(log.end());
        if end_offset >= 0 && offset == log.end() && log.start() == log.end() {
            // No record diverges, so the epoch came from a corrupt batch that has since been deleted.
            self.phase = Phase::Fetching;
            return Step::StartOver(offset);
        }
        if end_offset < 0 || offset >= log.end() {
            return self.backoff(now);
        }
        let high_watermark = self.high_watermark;
        // The exception does not apply to a log with records from the unclean epoch or later: its high watermark
        // reflects commits after the election.
        let is_older = log.last_epoch().is_some_and(|last| last < self.unclean_epoch);
        if is_older {
            self.high_watermark = high_watermark.min(offset);
            self.phase = Phase::Fetching;
            return Step::CutAfterUnclean { offset, high_watermark };
        }
        if offset < high_watermark {
            self.phase = Phase::Stopped;
            return Step::Stop(Halt::BelowHighWatermark { offset, high_watermark });
        }
        self.phase = Phase::Fetching;
        if offset < log.start() { Step::StartOver(offset) } else { Step::Truncate(offset) }
    }

    fn is_current(&self, requested: &FetchPosition, log: &impl ReplicaLog) -> bool {
        let stopped = matches!(self.phase, Phase::Fenced | Phase::Stopped);
        let position = (requested.offset, requested.last_epoch);
        !stopped
            && requested.leader_epoch == self.leader_epoch
            && position == (log.end(), log.last_epoch().unwrap_or(-1))
    }

    fn backoff(&mut self, now: Duration) -> Step {
        let backoff = exponential_delay(INITIAL_BACKOFF, self.max_backoff, self.failures.min(10));
        self.failures = self.failures.saturating_add(1);
        self.phase = Phase::BackingOff(now.saturating_add(backoff));
        Step::Nothing
    }
}

#[cfg(test)]
mod tests;
