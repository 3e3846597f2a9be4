//! Argument and result types of log operations.

use std::path::PathBuf;

use goatq_protocol::Uuid;

use crate::config::LogConfig;

/// The origin of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A client. Sequence numbers are validated and the disk reserve is enforced.
    Client,
    /// A client whose new records have the sequence numbers of its last batch. Only those are not validated.
    ClientReusingSequence,
    /// A coordinator on this node. It may use the disk reserve.
    Coordinator,
    /// The partition leader or the Raft leader. Offsets and epochs are preserved.
    Replication,
}

impl Origin {
    pub(crate) fn is_client(self) -> bool {
        matches!(self, Self::Client | Self::ClientReusingSequence)
    }
}

/// Options for an append.
#[derive(Clone, Copy, Debug)]
pub struct AppendOptions {
    /// Leader epoch set in the batches unless they come from replication.
    pub leader_epoch: i32,
    /// The origin of the batches.
    pub origin: Origin,
    /// Wall-clock time in milliseconds.
    pub now_ms: i64,
}

/// The result of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// Offset of the first record.
    pub base_offset: i64,
    /// Offset of the last record.
    pub last_offset: i64,
    /// The broker's timestamp if the batches use `LogAppendTime`, otherwise -1.
    pub log_append_time_ms: i64,
    /// The log start offset at the time of the append.
    pub log_start_offset: i64,
    /// The batch duplicates one of the producer's last five. Nothing was written, and the offsets are those of the
    /// original append, which may not be durable yet.
    pub duplicate: bool,
}

/// The result of a timestamp lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampOffset {
    /// Timestamp of the record.
    pub timestamp: i64,
    /// Its offset.
    pub offset: i64,
    /// Leader epoch of its batch, -1 when unknown.
    pub leader_epoch: i32,
}

/// An aborted transaction, as reported to `read_committed` consumers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AbortedTxn {
    /// Producer that aborted.
    pub producer_id: i64,
    /// First offset of the transaction.
    pub first_offset: i64,
    /// Offset of the abort marker.
    pub last_offset: i64,
    /// The last stable offset right after the marker was appended.
    pub last_stable_offset: i64,
}

/// The state of one producer in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProducerInfo {
    /// Producer id.
    pub producer_id: i64,
    /// Newest epoch.
    pub producer_epoch: i16,
    /// Sequence of the last record, -1 when unknown.
    pub last_sequence: i32,
    /// Timestamp of the last batch.
    pub last_timestamp: i64,
    /// Epoch of the coordinator that wrote the last marker, -1 for none.
    pub coordinator_epoch: i32,
    /// First offset of the open transaction, -1 for none.
    pub current_txn_start_offset: i64,
}

/// Lets a log update its directory's checkpoint files.
pub trait Checkpoints: Send + Sync + std::fmt::Debug {
    /// Caps the checkpointed recovery point of the named log at `offset`. Durable on return. Called before a truncation
    /// changes any file, because the old recovery point must not cover data appended afterwards.
    fn lower_recovery_point(&self, log: &str, offset: i64) -> std::io::Result<()>;

    /// Caps the checkpointed high watermark of the named log at `offset`. Durable on return. Called before committed
    /// records are discarded, so that the next startup does not report them as lost.
    fn lower_high_watermark(&self, log: &str, offset: i64) -> std::io::Result<()>;

    /// Saves the log start offset, so that the next startup can tell deleted segments from missing ones. Durable on
    /// return.
    fn save_log_start(&self, _log: &str, _offset: i64) -> std::io::Result<()> {
        Ok(())
    }

    /// Caps the checkpointed first dirty offset, so that the records stored from there on do not count as compacted
    /// after a crash. Durable on return.
    fn lower_first_dirty(&self, _log: &str, _offset: i64) -> std::io::Result<()> {
        Ok(())
    }

    /// Saves the recovery point, so that crash recovery does not truncate the log at known damage. Durable on return.
    fn save_recovery_point(&self, _log: &str, _offset: i64) -> std::io::Result<()> {
        Ok(())
    }
}

/// Options for opening a log.
#[derive(Clone, Debug)]
pub struct OpenOptions {
    /// The partition's directory, named `<topic>-<partition>`. Created if missing.
    pub dir: PathBuf,
    /// Topic id, written to and checked against `partition.metadata`; `None` for logs without one.
    pub topic_id: Option<Uuid>,
    /// The log's configuration.
    pub config: LogConfig,
    /// The directory was shut down cleanly: nothing has to be scanned.
    pub clean: bool,
    /// The checkpointed recovery point, below which crash recovery does not scan; 0 for a new log. `None` if the
    /// checkpoint was lost: recovery then scans everything and drops nothing that may have been checkpointed.
    pub recovery_point: Option<i64>,
    /// The checkpointed log start offset, or 0 if unknown.
    pub log_start_offset: i64,
    /// The checkpointed first dirty offset of compaction, or 0 if unknown.
    pub first_dirty_offset: i64,
}

/// The segments that a retention run deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retained {
    /// Segments removed.
    pub segments: usize,
    /// Their total size in bytes.
    pub bytes: u64,
}

/// Options for a compaction run.
pub struct CompactOptions<'a> {
    /// Wall-clock time in milliseconds.
    pub now_ms: i64,
    /// Nothing at or above it is compacted.
    pub high_watermark: i64,
    /// Memory for the offset map (`log.cleaner.dedupe.buffer.size`).
    pub map_bytes: usize,
    /// A random seed for the offset map's hash function.
    pub seed: u64,
    /// Called with the number of bytes just read or written. It may sleep (`log.cleaner.io.max.bytes.per.second`), or
    /// return false to stop the run.
    pub throttle: &'a mut dyn FnMut(u64) -> bool,
}

/// The result of a compaction run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Compacted {
    /// Size of the input segments.
    pub bytes_before: u64,
    /// Size of the output segments.
    pub bytes_after: u64,
    /// Records read.
    pub records_before: u64,
    /// Records kept.
    pub records_after: u64,
    /// Offset up to which the log is compacted now.
    pub first_dirty_offset: i64,
}

/// How much there is to compact.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Cleanable {
    /// The fraction of cleanable bytes not yet compacted, from 0 to 1.
    pub dirty_ratio: f64,
    /// Whether compaction is due now, by ratio or by `max.compaction.lag.ms`.
    pub due: bool,
}
