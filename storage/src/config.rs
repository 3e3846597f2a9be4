//! The configuration of a partition log, taken from the topic config or the broker defaults.

use std::time::Duration;

/// Determines when a record is considered durable, that is, when [`Log::durable_end`](crate::log::Log::durable_end) may
/// cover it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Durability {
    /// After group commit has synced it to disk.
    #[default]
    Fsync,
    /// As soon as it is in the page cache, as in Kafka. `flush_messages` and `flush_ms` then have their Kafka meaning.
    PageCache,
}

/// The cleanup policy of a log (`cleanup.policy`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanupPolicy {
    /// Delete old segments by time and size.
    pub delete: bool,
    /// Remove records that a newer record with the same key supersedes.
    pub compact: bool,
}

impl CleanupPolicy {
    /// `delete`, the default.
    pub const DELETE: CleanupPolicy = CleanupPolicy { delete: true, compact: false };
    /// `compact`.
    pub const COMPACT: CleanupPolicy = CleanupPolicy { delete: false, compact: true };
    /// `compact,delete`.
    pub const COMPACT_DELETE: CleanupPolicy = CleanupPolicy { delete: true, compact: true };
}

/// The configuration of one log, with Kafka's defaults. Every setting can be changed while the log is open
/// ([`Log::reconfigure`](crate::log::Log::reconfigure)).
#[derive(Clone, Debug, PartialEq)]
pub struct LogConfig {
    /// A segment is rolled before it would exceed this size (`segment.bytes`). Capped at `i32::MAX`, because file
    /// positions are 32 bits wide.
    pub segment_bytes: u32,
    /// A segment is rolled when its first record is older than this, in milliseconds (`segment.ms`).
    pub segment_ms: i64,
    /// Maximum jitter subtracted from `segment_ms`. It differs per segment, so that partitions do not all roll at once
    /// (`segment.jitter.ms`).
    pub segment_jitter_ms: i64,
    /// Maximum size of a segment's index. A full index rolls the segment (`segment.index.bytes`).
    pub segment_index_bytes: u32,
    /// About one index entry per this many bytes of records (`index.interval.bytes`).
    pub index_interval_bytes: u32,
    /// A segment is deleted once its newest record is older than this; -1 for no limit (`retention.ms`).
    pub retention_ms: i64,
    /// The oldest segments are deleted as long as at least this many bytes remain; -1 for no limit (`retention.bytes`).
    pub retention_bytes: i64,
    /// Whether the log is subject to deletion, compaction or both (`cleanup.policy`).
    pub cleanup_policy: CleanupPolicy,
    /// How long tombstones and markers stay readable after they were first compacted (`delete.retention.ms`).
    pub delete_retention_ms: i64,
    /// The fraction of uncompacted bytes above which compaction is due (`min.cleanable.dirty.ratio`).
    pub min_cleanable_dirty_ratio: f64,
    /// Records stay uncompacted for at least this long (`min.compaction.lag.ms`).
    pub min_compaction_lag_ms: i64,
    /// Maximum time that a record stays uncompacted, regardless of the dirty ratio (`max.compaction.lag.ms`).
    pub max_compaction_lag_ms: i64,
    /// In page-cache mode: once this many records are unsynced, sync before acknowledging the append
    /// (`flush.messages`).
    pub flush_messages: u64,
    /// In page-cache mode: sync in the background after this time (`flush.ms`).
    pub flush_ms: i64,
    /// Preallocate the full segment size when a segment is created (`preallocate`).
    pub preallocate: bool,
    /// How long the files of a deleted segment are kept with a `.deleted` suffix, for in-flight reads
    /// (`file.delete.delay.ms`).
    pub file_delete_delay_ms: i64,
    /// The state of an idle producer expires after this time (`producer.id.expiration.ms`).
    pub producer_id_expiration_ms: i64,
    /// Maximum decompressed size of a batch during timestamp lookups and compaction (`max.decompressed.message.bytes`).
    pub max_decompressed_bytes: u64,
    /// When a record is considered durable (`durability`).
    pub durability: Durability,
}

impl Default for LogConfig {
    fn default() -> Self {
        LogConfig {
            segment_bytes: 1 << 30,
            segment_ms: WEEK_MS,
            segment_jitter_ms: 0,
            segment_index_bytes: 10 << 20,
            index_interval_bytes: 4096,
            retention_ms: WEEK_MS,
            retention_bytes: -1,
            cleanup_policy: CleanupPolicy::DELETE,
            delete_retention_ms: DAY_MS,
            min_cleanable_dirty_ratio: 0.5,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: i64::MAX,
            flush_messages: u64::MAX,
            flush_ms: i64::MAX,
            preallocate: false,
            file_delete_delay_ms: 60_000,
            producer_id_expiration_ms: DAY_MS,
            max_decompressed_bytes: 2_147_483_639,
            durability: Durability::Fsync,
        }
    }
}

const DAY_MS: i64 = 86_400_000;
const WEEK_MS: i64 = 7 * DAY_MS;

impl LogConfig {
    /// Returns [`Self::segment_bytes`], capped at the largest file position.
    pub(crate) fn segment_limit(&self) -> u64 {
        u64::from(self.segment_bytes).min(i32::MAX as u64)
    }

    /// Returns [`Self::segment_ms`], capped for compacted logs so that they can meet [`Self::max_compaction_lag_ms`].
    pub(crate) fn segment_lifetime_ms(&self) -> i64 {
        if self.cleanup_policy.compact { self.segment_ms.min(self.max_compaction_lag_ms) } else { self.segment_ms }
    }

    /// Returns the maximum number of entries in a segment's offset index.
    pub(crate) fn max_offset_entries(&self) -> u64 {
        u64::from(self.segment_index_bytes) / 8
    }

    /// Returns the maximum number of entries in a segment's time index, less one reserved for the final entry written
    /// at sealing.
    pub(crate) fn max_time_entries(&self) -> u64 {
        (u64::from(self.segment_index_bytes) / 12).saturating_sub(1)
    }
}

/// Limits of the caches that the logs of a directory share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CacheLimits {
    /// Maximum number of cached open files. Files with unsynced writes or in-flight reads stay open in addition.
    pub open_files: usize,
    /// Bytes of index blocks kept in memory.
    pub index_bytes: usize,
    /// Bytes of recently appended batches cached for tailing consumers.
    pub tail_bytes: u64,
}

impl Default for CacheLimits {
    fn default() -> Self {
        CacheLimits { open_files: 1024, index_bytes: 16 << 20, tail_bytes: 64 << 20 }
    }
}

/// Bytes appended to a log after which a checkpoint is due; see
/// [`Log::checkpoint_due`](crate::log::Log::checkpoint_due).
pub(crate) const CHECKPOINT_BYTES: u64 = 16 << 20;

/// Limit on the uncheckpointed bytes of all logs in a directory. The logs with the most are checkpointed until the
/// total is within it. This bounds how much crash recovery has to read, regardless of the number of logs.
pub(crate) const MAX_UNCHECKPOINTED_BYTES: u64 = 512 << 20;

/// The time after which a checkpoint is due for any uncheckpointed data.
pub(crate) const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(60);

/// Maximum number of due checkpoints that one maintenance round writes, longest-waiting logs first. Each syncs about
/// five files, which competes for the disk with all appends in the directory. With thousands of low-traffic logs,
/// checkpoints are therefore more than a minute apart, but such logs have little to recover.
pub(crate) const MAX_CHECKPOINTS_PER_ROUND: usize = 64;

/// Returns the maximum number of deleted logs that one maintenance round removes when `due` are waiting. Some file
/// systems discard freed blocks in their next commit (mount option `discard`), which delays every sync. At this rate a
/// thousand logs are removed within a minute, and a hundred thousand within four.
#[must_use]
pub(crate) fn max_removals_per_round(due: usize) -> usize {
    (due / 30).max(16)
}
