//! The scrubber's disk access. Whatever takes a log's lock runs on a blocking thread, which a stalled disk may keep.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use goatq_partition::Partition;
use goatq_protocol::record::BatchHeader;
use goatq_rpc::scrub::{BatchDigest, Listing, ScrubRequest};
use goatq_runtime::threads::offload::Offload;
use goatq_storage::error::ReadError;
use goatq_storage::log_dir::LogDir;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::sleep;

use super::checkpoint::Checkpoint;
use super::{ReplicaId, Scrubber, ScrubberParts};

/// The most bytes per read, apart from one batch.
pub(super) const MAX_CHUNK_BYTES: u64 = 2 << 20;
/// The most blocking threads per directory.
const MAX_THREADS: usize = 4;
/// How long one step may take on a disk that does not count as stalled.
const DISK_TIMEOUT_SECONDS: u32 = 60;

/// Why a part of a replica cannot be read or compared.
#[derive(Debug, thiserror::Error)]
pub enum ScrubError {
    #[error("its disk does not respond")]
    Stalled,
    #[error("its replica is offline")]
    Offline,
    #[error("its replica is out of sync, or the leader has changed")]
    NotInSync,
    #[error("its replica is damaged")]
    Damaged,
    #[error("its log changed during the read")]
    Changed,
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// A log directory, and the scrubber's progress in it.
pub(super) struct Directory {
    pub(super) log_dir: Arc<LogDir>,
    pub(super) checkpoint: Mutex<Checkpoint>,
    /// Held while the checkpoint is written.
    pub(super) saving: tokio::sync::Mutex<()>,
    threads: Arc<Semaphore>,
    offload: Offload,
}

impl Directory {
    pub(super) fn new(log_dir: Arc<LogDir>, parts: &ScrubberParts) -> Self {
        Self {
            log_dir,
            checkpoint: Mutex::new(Checkpoint { created_ms: parts.clock.wall_ms(), ..Checkpoint::default() }),
            saving: tokio::sync::Mutex::default(),
            threads: Arc::new(Semaphore::new(MAX_THREADS)),
            offload: parts.offload,
        }
    }

    pub(super) fn holds(&self, partition: &Partition) -> bool {
        Arc::ptr_eq(partition.log().health(), self.log_dir.health())
    }

    pub(super) fn check_usable(&self) -> Result<(), ScrubError> {
        match self.log_dir.health() {
            health if health.is_poisoned() => Err(ScrubError::Offline),
            health if health.stall().is_stalled() => Err(ScrubError::Stalled),
            _ => Ok(()),
        }
    }

    /// Runs blocking work, and stops waiting for it if the disk hangs.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ScrubError> {
        self.check_usable()?;
        let mut done = std::pin::pin!(async {
            let permit = self.threads.clone().acquire_owned().await;
            self.offload.run(move || (work(), permit)).await.0
        });
        for _ in 0..DISK_TIMEOUT_SECONDS {
            tokio::select! {
                biased;
                result = &mut done => return Ok(result),
                () = sleep(Duration::from_secs(1)) => self.check_usable()?,
            }
        }
        Err(ScrubError::Stalled)
    }
}

/// The result of one read.
#[derive(Default)]
pub(super) struct Chunk {
    pub(super) listing: Listing,
    /// Where to continue, or `None` at the end.
    pub(super) next_offset: Option<i64>,
    pub(super) log_end_offset: i64,
    pub(super) is_damaged: bool,
}

impl Scrubber {
    pub(super) fn directory_of(&self, partition: &Partition) -> Result<&Directory, ScrubError> {
        self.dirs.iter().find(|dir| dir.holds(partition)).ok_or(ScrubError::Offline)
    }

    /// Verifies the first bytes of `offsets`.
    pub(super) async fn read(
        &self,
        partition: &Arc<Partition>,
        offsets: Range<i64>,
        max_bytes: u64,
    ) -> Result<Chunk, ScrubError> {
        let dir = self.directory_of(partition)?;
        let partition = partition.clone();
        let chunk = dir.run(move || read_chunk(&partition, offsets, max_bytes)).await??;
        self.checked_bytes.fetch_add(chunk.listing.bytes.cast_unsigned(), Ordering::Relaxed);
        Ok(chunk)
    }

    /// Returns the leader epoch if the local replica is in the ISR.
    ///
    /// Only such replicas compare themselves, within one epoch. After an unclean election, the others may hold an
    /// abandoned history below their high watermarks, and must not outvote the leader.
    pub(super) fn in_sync_epoch(&self, partition: &Partition) -> Option<i32> {
        self.in_sync_epoch_of(partition, self.parts.node_id)
    }

    /// Like [`Self::in_sync_epoch`], for any broker's replica.
    pub(super) fn in_sync_epoch_of(&self, partition: &Partition, broker: i32) -> Option<i32> {
        let image = self.parts.applied.image();
        let assigned = image.topics.any_by_id(&partition.topic_id())?.partition(partition.index())?;
        let is_current = assigned.leader_epoch == partition.leader_epoch();
        (is_current && assigned.isr.contains(&broker)).then_some(assigned.leader_epoch)
    }

    /// Lists the first batches of a range for another replica.
    pub async fn list_batches(&self, request: &ScrubRequest) -> Result<Listing, ScrubError> {
        let id = ReplicaId { topic_id: request.topic_id, index: request.partition };
        let partition = self.partition(id).ok_or(ScrubError::Offline)?;
        let check_epoch =
            || self.in_sync_epoch(&partition).filter(|it| *it == request.leader_epoch).ok_or(ScrubError::NotInSync);
        check_epoch()?;
        let max_bytes = request.max_bytes.cast_unsigned().clamp(1, MAX_CHUNK_BYTES);
        let chunk = self.read(&partition, request.start_offset..request.end_offset, max_bytes).await?;
        check_epoch()?;
        if chunk.is_damaged { Err(ScrubError::Damaged) } else { Ok(chunk.listing) }
    }
}

/// Blocks.
fn read_chunk(partition: &Partition, offsets: Range<i64>, max_bytes: u64) -> Result<Chunk, ScrubError> {
    // Taken first, because a truncation may replace what lies above it during the read.
    let committed = partition.high_watermark().min(offsets.end);
    let log = partition.log();
    let log_end_offset = log.log_end_offset();
    let offsets = offsets.start.max(log.log_start_offset())..offsets.end.min(log_end_offset);
    if offsets.is_empty() {
        return Ok(Chunk { log_end_offset, ..Chunk::default() });
    }
    let mut batches = Vec::new();
    let verified = log.verify(offsets.start, max_bytes, &mut |header| batches.extend(digest(header)))?;
    if verified.next_offset <= offsets.start && !verified.is_at_end {
        return Err(ScrubError::Changed);
    }
    let start_offset = offsets.start.max(log.log_start_offset());
    let end_offset = verified.next_offset.min(committed);
    batches.retain(|batch| start_offset <= batch.last_offset && batch.base_offset < end_offset);
    let is_cleaned = partition.config().log.cleanup_policy.compact || partition.queue_config().is_some();
    let cleaned_end_offset = if is_cleaned { i64::MAX } else { log.first_dirty_offset() };
    let has_more = !verified.is_at_end && verified.next_offset < offsets.end;
    Ok(Chunk {
        listing: Listing { start_offset, end_offset, cleaned_end_offset, bytes: verified.bytes.cast_signed(), batches },
        next_offset: has_more.then_some(verified.next_offset),
        log_end_offset,
        is_damaged: !verified.is_intact,
    })
}

/// Returns `None` for an empty batch, which each replica keeps or drops by its own segment boundaries.
fn digest(header: &BatchHeader) -> Option<BatchDigest> {
    (header.record_count > 0).then(|| BatchDigest {
        base_offset: header.base_offset,
        last_offset: header.last_offset(),
        leader_epoch: header.partition_leader_epoch,
        crc: header.crc.cast_signed(),
        is_rewritten: header.record_count <= header.last_offset_delta || header.has_delete_horizon(),
        fingerprint: fingerprint(header),
    })
}

/// Hashes what tells a batch from its neighbors. The CRC is the last choice, because each replica removes records at
/// its own time, and sets a delete horizon by its own clock. Brokers compare the result, so the formula is fixed.
fn fingerprint(header: &BatchHeader) -> i64 {
    const FNV_PRIME: i64 = 0x100_0000_01b3;
    // A producer may use sequence 0 more than once.
    let distinction = if header.has_producer_id() && header.base_sequence > 0 {
        header.base_sequence.into()
    } else if header.has_delete_horizon() {
        header.max_timestamp
    } else {
        header.crc.into()
    };
    let fields = [header.producer_id, header.producer_epoch.into(), header.last_offset_delta.into(), distinction];
    fields.into_iter().fold(0, |hash, field| (hash ^ field).wrapping_mul(FNV_PRIME))
}

#[cfg(test)]
mod tests {
    use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};

    use super::*;

    #[test]
    fn a_fingerprint_does_not_depend_on_the_cleaners_clock() {
        let tombstone = |producer_id, base_sequence, timestamp, delete_horizon_ms| {
            let options = BatchOptions { producer_id, base_sequence, delete_horizon_ms, ..BatchOptions::default() };
            let mut builder = BatchBuilder::new(options);
            builder.push(NewRecord { timestamp, key: Some(b"k"), value: None, headers: &[] }).unwrap();
            fingerprint(builder.build_batch().unwrap().header())
        };
        assert_eq!(tombstone(7, 5, 100, None), tombstone(7, 5, 100, Some(900)));
        assert_ne!(tombstone(7, 5, 100, Some(900)), tombstone(7, 6, 100, Some(900)));
        assert_eq!(tombstone(-1, -1, 100, Some(800)), tombstone(-1, -1, 100, Some(900)));
        assert_ne!(tombstone(-1, -1, 100, Some(900)), tombstone(-1, -1, 101, Some(900)));
    }
}
