//! What a partition may do while its log directory is full or stalled.
//!
//! A write to a hung file system blocks its thread, which holds the partition's locks. Threads that serve other
//! partitions therefore check [`Partition::is_blocked`] before they take those locks.

use std::time::Duration;

use goatq_config::internal_topic::InternalTopic;
use goatq_metadata::planted::Planted;
use goatq_storage::error::{AppendError as LogAppendError, LogError};
use goatq_storage::health::DirHealth;
use goatq_storage::io::is_resource_exhausted;

use crate::replication::leader::Leader;
use crate::{AppendError, Partition};

/// How often a thread that waits for a partition's locks checks whether the directory has stalled.
pub(crate) const STALL_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Returns whether only the brokers write to the topic.
pub fn is_internal(topic: &str) -> bool {
    InternalTopic::from_name(topic).is_some()
}

/// Returns whether a directory takes a topic's records. If not, its replicas of that topic give up their leaderships
/// and places in the ISR. Internal topics may use most of the reserve.
pub fn can_store(health: &DirHealth, topic: &str) -> bool {
    !health.stall().is_unusable() && !health.is_exhausted() && (health.has_space() || is_internal(topic))
}

/// The ISR in this node's metadata.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct IsrSummary {
    pub(crate) has_local: bool,
    pub(crate) in_sync: usize,
    pub(crate) replicas: usize,
    /// The most replicas that a commit can need, whatever `min.insync.replicas` is.
    pub(crate) max_needed: usize,
    /// The fewest, which the commit rule decides.
    pub(crate) min_needed: usize,
}

impl IsrSummary {
    /// Whether commits wait for the local replica, or most replicas are out, as after a stall of shared storage.
    fn needs_local(self, min_insync: usize) -> bool {
        self.has_local || self.in_sync < min_insync.max(self.min_needed).max(self.replicas.div_ceil(2))
    }
}

impl Partition {
    /// See [`can_store`]. For a while after a stall, a replica takes records only if the partition needs it.
    pub fn can_store(&self) -> bool {
        let log = self.log();
        let is_needed = || {
            let summary = *self.isr_summary.lock();
            summary.needs_local(self.config().min_insync_replicas)
        };
        can_store(log.health(), self.topic()) && (!log.health().stall().is_suspended() || is_needed())
    }

    /// Returns the followers that have told this leader that they cannot store records, or `None` if the leader's lock
    /// is taken.
    pub fn declining_followers(&self) -> Option<Vec<i32>> {
        Some(self.leader.try_lock()?.iter().flat_map(Leader::declining).collect())
    }

    /// Samples a follower's log, and returns whether it has synced none of its waiting records for too long.
    pub fn has_hung_log(&self, now: Duration) -> bool {
        let Some(mut follower) = self.follower.try_lock() else { return false };
        let Some(follower) = follower.as_mut() else { return false };
        self.has_undurable() && follower.syncs.is_hung(self.log().durable_end(), self.context.max_lag, now)
    }

    /// Returns whether a follower can expect its records to become durable.
    pub fn can_sync(&self, now: Duration) -> bool {
        self.can_store() && !self.durable.is_closed() && !self.has_hung_log(now)
    }

    /// Returns whether the metadata has the local replica in the ISR.
    pub fn is_in_isr(&self) -> bool {
        self.isr_summary.lock().has_local
    }

    /// Returns the committed records that a follower outside the ISR has yet to copy, if it can store them.
    pub fn backlog(&self) -> Option<i64> {
        if self.is_in_isr() || !self.can_store() { None } else { self.lag().filter(|lag| *lag > 0) }
    }

    /// Returns whether the retry storm is planted.
    pub fn refetches_without_pause(&self) -> bool {
        self.context.planted.is_some_and(Planted::refetches_without_pause)
    }

    /// Returns whether the disk of the log hangs.
    pub fn is_stalled(&self) -> bool {
        self.log.read().health().stall().is_stalled()
    }

    /// Returns whether the disk hangs, and a thread that may be waiting for it holds one of the partition's locks.
    pub fn is_blocked(&self) -> bool {
        self.is_stalled() && self.is_locked_for(Duration::ZERO)
    }

    /// Returns whether another thread holds one of the partition's locks for all of `timeout`.
    pub fn is_locked_for(&self, timeout: Duration) -> bool {
        let has_follower = self.follower.try_lock_for(timeout).is_some();
        let has_both = has_follower && self.leader.try_lock_for(timeout).is_some();
        !has_both || self.log().is_locked_for(timeout)
    }

    /// Waits until the partition's locks are free. Returns false if its disk stalls first. Blocks.
    pub fn wait_unlocked(&self) -> bool {
        let log = self.log();
        let _work = log.health().stall().begin_work();
        while !self.is_blocked() {
            if !self.is_locked_for(STALL_CHECK_INTERVAL) {
                return true;
            }
        }
        false
    }

    /// Returns whether an operation may succeed once there is disk space, or a file descriptor.
    pub(crate) fn may_retry_after(&self, error: &LogError) -> bool {
        matches!(error, LogError::Io(error) if is_resource_exhausted(error)) && !self.log().health().is_poisoned()
    }

    /// Refuses an append to a disk that hangs, because it could block the calling thread.
    pub(crate) fn check_not_stalled(&self) -> Result<(), AppendError> {
        if self.is_stalled() { Err(LogAppendError::Behind.into()) } else { Ok(()) }
    }
}
