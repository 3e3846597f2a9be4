//! Incremental fetch sessions (KIP-227).
//!
//! A session caches the partitions a client fetches and the last state sent for each, so that requests and responses
//! carry only changes. The module is pure: time and new ids are passed in.
//!
//! A request is handled in two steps. [`SessionCache::begin`] merges it into its session and returns the partitions to
//! read. [`SessionCache::finish_for`] takes the read results and selects those to include in the response. No lock is
//! held in between.
//!
//! The cost of a request is proportional to what changed. A partition with nothing to report is *quiet* while the
//! session watches it ([`Watches`]): it is neither read nor returned until a request lists it again or the watch fires.
//! Each request borrows the watch and returns it on completion. If the watch is not returned, no partition is quiet.

mod cache;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use goatq_protocol::Uuid;
use goatq_runtime::resources::{Holder, Lease};

use super::planner::Isolation;

pub(crate) use cache::SessionCache;
pub use cache::{SessionConfig, SessionStats};

/// The session id that means "no session".
pub const NO_SESSION: i32 = 0;
/// Epoch of a request that opens a new session.
pub const INITIAL_EPOCH: i32 = 0;
/// Epoch of a request that closes its session or uses none.
pub const FINAL_EPOCH: i32 = -1;

/// The memory for one partition in a session or a waiting fetch: its entries in the maps, and its watcher.
pub const PARTITION_BYTES: usize = 448;
/// The memory for a session without its partitions.
const SESSION_BYTES: usize = 2048;

/// The client that opens a session.
#[derive(Debug, Default)]
pub struct Owner {
    pub holder: Holder,
    /// Lives until the connection closes or opens another session.
    pub connection: Option<Weak<()>>,
}

/// A topic identifier, whose form depends on the request version.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum TopicKey {
    /// By name, up to version 12.
    Name(Arc<str>),
    /// By id, from version 13.
    Id(Uuid),
}

/// A partition in a session.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionKey {
    /// The topic.
    pub topic: TopicKey,
    /// The partition index.
    pub partition: i32,
}

impl PartitionKey {
    fn memory_bytes(&self) -> usize {
        PARTITION_BYTES + if let TopicKey::Name(name) = &self.topic { name.len() } else { 0 }
    }
}

/// A client's fetch parameters for one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    /// First offset to fetch.
    pub fetch_offset: i64,
    /// Maximum bytes to return.
    pub max_bytes: i32,
    /// Leader epoch the client knows, -1 for none.
    pub current_leader_epoch: i32,
    /// Epoch of the last record the client has, -1 for none.
    pub last_fetched_epoch: i32,
    /// A follower's log start offset, -1 from consumers.
    pub log_start_offset: i64,
}

/// The session-related fields of a fetch request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionRequest {
    /// Session id, [`NO_SESSION`] for none.
    pub id: i32,
    /// Session epoch.
    pub epoch: i32,
    /// Whether the request version identifies topics by id.
    pub uses_ids: bool,
    /// Whether the request comes from a follower. Consumers cannot evict a follower's active session.
    pub privileged: bool,
    /// The isolation level, which also determines the offset that is watched.
    pub isolation: Isolation,
    /// Partitions to add or change, in order.
    pub partitions: Vec<(PartitionKey, Position)>,
    /// Partitions to drop.
    pub forgotten: Vec<PartitionKey>,
}

/// Why a session cannot be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SessionError {
    /// The session is not in the cache.
    #[error("fetch session not found")]
    NotFound,
    /// The request epoch is not the expected one.
    #[error("unexpected fetch session epoch")]
    InvalidEpoch,
    /// One of the session and the request uses topic ids, and the other topic names.
    #[error("the fetch session and the request disagree on whether topics are identified by id or by name")]
    TopicIdMismatch,
}

/// Watches the quiet partitions of a session.
pub(crate) trait Watches: Default {
    /// Returns the session indexes of the partitions that need another read, and stops watching them. May include
    /// indexes that have left the session.
    fn take_woken(&mut self) -> Vec<u64>;

    /// Stops watching the partition at this session index, which is no longer quiet or was removed.
    fn leave(&mut self, index: u64);
}

/// A partition to read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionPartition {
    /// Session index: lower indexes are read first. A session never reuses an index.
    pub turn: u64,
    /// The partition.
    pub key: PartitionKey,
    /// The fetch parameters.
    pub position: Position,
}

/// The result of merging a request into its session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchContext<W> {
    /// Partitions to read, ordered by session index.
    pub partitions: Vec<SessionPartition>,
    /// Number of other partitions in the session, all of which are quiet.
    pub quiet: usize,
    /// Watches the quiet partitions. Pass it back to `finish`.
    pub watch: W,
    /// How the request uses sessions. Pass it back to `finish`.
    pub kind: Kind,
}

/// How a request uses sessions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Uses no session.
    Sessionless,
    /// Opens a new session.
    New {
        /// Whether topics are identified by id.
        uses_ids: bool,
        /// Whether the session belongs to a follower.
        privileged: bool,
        /// The isolation level.
        isolation: Isolation,
    },
    /// Continues an existing session.
    Incremental {
        /// The session id.
        id: i32,
        /// The epoch expected in the next request.
        epoch: i32,
    },
}

/// A summary of the read result for one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadSummary {
    /// Whether the read returned records.
    pub records: bool,
    /// High watermark.
    pub high_watermark: i64,
    /// Log start offset.
    pub log_start_offset: i64,
    /// Whether the read failed.
    pub error: bool,
    /// Whether there is something else to report: a diverging epoch or a preferred read replica.
    pub notable: bool,
    /// Whether there was nothing to read and the watch will fire when that changes.
    pub watched: bool,
}

/// The session's decision on the contents of the response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finished {
    /// Session id for the response.
    pub session_id: i32,
    /// For each read result, in order, whether to include it in the response.
    pub include: Vec<bool>,
}

/// Returns the next session epoch. Epochs run 1, 2, ... and wrap to 1, because 0 and -1 are reserved.
pub fn next_epoch(epoch: i32) -> i32 {
    match epoch {
        FINAL_EPOCH => FINAL_EPOCH,
        i32::MAX => 1,
        _ => epoch + 1,
    }
}

#[derive(Debug, Clone)]
struct CachedPartition {
    key: PartitionKey,
    position: Position,
    /// The value last sent to the client, or -1 to force a resend.
    high_watermark: i64,
    log_start_offset: i64,
}

impl CachedPartition {
    fn new(key: PartitionKey, position: Position) -> Self {
        Self { key, position, high_watermark: -1, log_start_offset: -1 }
    }

    /// Caches the result and returns whether it must be included in the response.
    fn update(&mut self, summary: ReadSummary) -> bool {
        let mut include = summary.records || summary.notable;
        include |= self.high_watermark != summary.high_watermark || self.log_start_offset != summary.log_start_offset;
        self.high_watermark = summary.high_watermark;
        self.log_start_offset = summary.log_start_offset;
        if summary.error {
            // Include the partition while the error lasts, and once more after it clears.
            self.high_watermark = -1;
            include = true;
        }
        include
    }
}

/// One session.
#[derive(Debug)]
struct Session<W> {
    id: i32,
    /// Epoch that the next request must carry.
    epoch: i32,
    uses_ids: bool,
    privileged: bool,
    isolation: Isolation,
    created: Duration,
    last_used: Duration,
    last_full_read: Duration,
    /// Partitions by session index. A partition that returns records moves to the end.
    order: BTreeMap<u64, CachedPartition>,
    indexes: BTreeMap<PartitionKey, u64>,
    next_index: u64,
    /// Session indexes of the partitions that are not quiet.
    ready: BTreeSet<u64>,
    /// `None` while borrowed by a request.
    watch: Option<W>,
    /// The memory that the session needs. The cache makes the lease follow.
    bytes: usize,
    lease: Lease,
    connection: Option<Weak<()>>,
}

impl<W: Watches> Session<W> {
    fn len(&self) -> usize {
        self.order.len()
    }

    /// A client may still continue such a session on another connection, but few do.
    fn is_abandoned(&self) -> bool {
        self.connection.as_ref().is_some_and(|connection| connection.strong_count() == 0)
    }

    fn set(&mut self, key: PartitionKey, position: Position) {
        if let Some(index) = self.indexes.get(&key)
            && let Some(cached) = self.order.get_mut(index)
        {
            cached.position = position;
            self.ready.insert(*index);
            return;
        }
        self.bytes += key.memory_bytes();
        self.append(CachedPartition::new(key, position));
    }

    fn append(&mut self, cached: CachedPartition) {
        self.indexes.insert(cached.key.clone(), self.next_index);
        self.order.insert(self.next_index, cached);
        self.ready.insert(self.next_index);
        self.next_index += 1;
    }

    fn move_to_end(&mut self, index: u64) {
        if self.order.last_key_value().is_none_or(|(last, _)| *last != index)
            && let Some(cached) = self.order.remove(&index)
        {
            self.ready.remove(&index);
            self.append(cached);
        }
    }

    fn forget(&mut self, key: &PartitionKey) {
        if let Some(index) = self.indexes.remove(key) {
            self.bytes -= key.memory_bytes();
            self.order.remove(&index);
            self.ready.remove(&index);
            if let Some(watch) = &mut self.watch {
                watch.leave(index);
            }
        }
    }

    /// Lends the watch to a request and returns the partitions that are not quiet.
    fn lend_watch(&mut self, isolation: Isolation) -> (W, Vec<SessionPartition>) {
        if self.isolation != isolation {
            self.watch = None;
        }
        self.isolation = isolation;
        let watch = match self.watch.take() {
            Some(mut watch) => {
                self.wake(watch.take_woken());
                watch
            }
            None => {
                self.wake_all();
                W::default()
            }
        };
        (watch, self.partitions_at(self.ready.iter().copied()))
    }

    fn wake_all(&mut self) {
        self.ready = self.order.keys().copied().collect();
    }

    /// Marks these partitions as ready. Returns those that are still in the session.
    fn wake(&mut self, indexes: Vec<u64>) -> Vec<u64> {
        let present: Vec<u64> = indexes.into_iter().filter(|index| self.order.contains_key(index)).collect();
        self.ready.extend(&present);
        present
    }

    fn partitions_at(&self, indexes: impl Iterator<Item = u64>) -> Vec<SessionPartition> {
        let partitions_at = |turn| {
            self.order.get(&turn).map(|cached| SessionPartition {
                turn,
                key: cached.key.clone(),
                position: cached.position,
            })
        };
        indexes.filter_map(partitions_at).collect()
    }

    /// Applies read results, keyed by session index, and returns which to include in the response. Partitions that
    /// returned records move to the end.
    fn apply_results(&mut self, summary: &[(u64, ReadSummary)], mut watch: W) -> Vec<bool> {
        let mut include = Vec::with_capacity(summary.len());
        for (index, summary) in summary {
            let Some(cached) = self.order.get_mut(index) else {
                include.push(true);
                continue;
            };
            include.push(cached.update(*summary));
            if summary.records {
                watch.leave(*index);
                self.move_to_end(*index);
            } else if summary.is_quiet() {
                self.ready.remove(index);
            }
        }
        self.watch = Some(watch);
        include
    }
}

impl ReadSummary {
    /// Returns whether the partition can be skipped until the watch fires.
    fn is_quiet(&self) -> bool {
        self.watched && !self.records && !self.error && !self.notable
    }
}

#[cfg(test)]
mod tests;
