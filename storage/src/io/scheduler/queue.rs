//! Decides which operation starts next on a disk. Does no I/O.
//!
//! 1. Commits never wait for bulk I/O. Each of the two has at most `max_bytes` in flight, apart from rule 3.
//!    Commits also stay within their [`CommitLimit`].
//! 2. Bulk I/O stays within its [`BulkLimit`], or half of the commits' bytes if that is more. Commits that fill the disk
//!    thus leave it a third.
//! 3. A class with nothing in flight may always start an operation. So none starves, and none waits for a stuck other.
//! 4. The classes share the rest by weight. Within a class, operations start in order.

use std::collections::VecDeque;
use std::time::Duration;

use super::limit::{BulkLimit, CommitLimit, Load, MIN_BYTES};

/// Fills a disk with 8 GB/s and 2 ms.
pub(super) const MAX_BYTES: u64 = 16 << 20;
/// A smaller operation counts as this size, because disks also limit their operations per second.
const MIN_COST_BYTES: u64 = 64 << 10;

/// Whom an operation serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IoClass {
    /// Writes that producers wait for. All other classes are bulk I/O.
    Commit,
    /// Reads for other replicas.
    Follower,
    /// Writes of journaled data to the segments.
    WriteBack,
    /// Writes that precede a checkpoint's syncs.
    Checkpoint,
    /// Reads for queues and share groups, whose records are locked meanwhile.
    Queue,
    /// Reads for other clients.
    Consumer,
    /// Reads for a replica that moves.
    Move,
    /// Compaction.
    Cleaner,
    /// Reads for tiered storage and backups.
    Upload,
    /// Checks of stored data.
    Scrubber,
}

impl IoClass {
    pub(super) const BULK: [Self; 9] = [
        Self::Queue,
        Self::Follower,
        Self::WriteBack,
        Self::Checkpoint,
        Self::Consumer,
        Self::Move,
        Self::Cleaner,
        Self::Upload,
        Self::Scrubber,
    ];

    fn weight(self) -> u64 {
        match self {
            Self::Commit | Self::Follower | Self::WriteBack => 4,
            Self::Checkpoint | Self::Queue | Self::Consumer => 2,
            Self::Move | Self::Cleaner | Self::Upload | Self::Scrubber => 1,
        }
    }
}

/// An operation in flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct Started {
    class: IoClass,
    cost: u64,
    load: Load,
    at: Duration,
}

/// Each waiting operation is a `T`. Their callers bound their number.
#[derive(Debug)]
pub(super) struct Queue<T> {
    waiting: [VecDeque<(u64, T)>; IoClass::BULK.len() + 1],
    in_flight: [u64; IoClass::BULK.len() + 1],
    limit: BulkLimit,
    commit_limit: CommitLimit,
    max_bytes: u64,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self {
            waiting: Default::default(),
            in_flight: Default::default(),
            limit: BulkLimit::default(),
            commit_limit: CommitLimit::default(),
            max_bytes: MAX_BYTES,
        }
    }
}

impl<T> Queue<T> {
    pub(super) fn set_max_bytes(&mut self, bytes: u64) {
        self.max_bytes = bytes.clamp(MIN_BYTES, MAX_BYTES);
    }

    fn load(&self) -> Load {
        let commit_bytes = self.in_flight[IoClass::Commit as usize];
        Load { commit_bytes, bulk_bytes: self.in_flight.iter().sum::<u64>() - commit_bytes }
    }

    pub(super) fn bulk_limit(&self) -> u64 {
        self.limit.bytes().max(self.load().commit_bytes / 2).min(self.max_bytes)
    }

    pub(super) fn waiting_bulk(&self) -> usize {
        IoClass::BULK.iter().map(|class| self.waiting[*class as usize].len()).sum()
    }

    pub(super) fn has_waiting(&self) -> bool {
        self.waiting.iter().any(|waiting| !waiting.is_empty())
    }

    pub(super) fn submit(&mut self, class: IoClass, bytes: u64, operation: T) {
        self.waiting[class as usize].push_back((bytes.max(MIN_COST_BYTES), operation));
    }

    /// Starts a waiting operation if one may. After each change, call it until it returns `None`.
    pub(super) fn start_next(&mut self, now: Duration) -> Option<(Started, T)> {
        let load = self.load();
        let fits = |class: IoClass, used: u64, limit: u64| {
            let first = self.waiting[class as usize].front();
            first.is_some_and(|(cost, _)| self.in_flight[class as usize] == 0 || used + cost <= limit)
        };
        let waiting = IoClass::BULK.into_iter().filter(|class| !self.waiting[*class as usize].is_empty());
        let neediest = waiting.min_by_key(|class| self.in_flight[*class as usize] / class.weight());
        let commit_limit = self.commit_limit.bytes().min(self.max_bytes);
        let commit = Some(IoClass::Commit).filter(|class| fits(*class, load.commit_bytes, commit_limit));
        let Some(class) = commit.or(neediest.filter(|class| fits(*class, load.bulk_bytes, self.bulk_limit()))) else {
            debug_assert!(
                self.waiting.iter().zip(self.in_flight).all(|(waiting, bytes)| waiting.is_empty() || bytes > 0),
                "a class waits with nothing in flight"
            );
            return None;
        };
        let (cost, operation) = self.waiting[class as usize].pop_front()?;
        Some((self.start(class, cost, now), operation))
    }

    /// Counts an operation that does not wait.
    pub(super) fn start(&mut self, class: IoClass, cost: u64, now: Duration) -> Started {
        self.in_flight[class as usize] += cost;
        Started { class, cost, load: self.load(), at: now }
    }

    /// Ends an operation. It has a completion time only if its latency says something about the disk's queue.
    pub(super) fn finish(&mut self, Started { class, cost, load, at }: Started, completed_at: Option<Duration>) {
        self.in_flight[class as usize] -= cost;
        let Some(now) = completed_at else { return };
        let is_binding = self.waiting_bulk() > 0 && self.limit.bytes() < self.max_bytes;
        let latency = now.saturating_sub(at);
        if class == IoClass::Commit {
            self.limit.on_commit(load, latency, is_binding, now);
            self.commit_limit.on_commit(cost, load, latency, self.limit.base_latency);
        } else {
            self.limit.on_bulk(load, latency, is_binding, now);
        }
    }
}
