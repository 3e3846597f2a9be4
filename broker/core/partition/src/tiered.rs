//! A partition whose oldest records are in the object store. [`crate::remote`] has the offsets and the invariants.

mod producers;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use goatq_objects::ObjectError;
use goatq_protocol::record::Limits;
use goatq_storage::error::LogError;
use goatq_storage::log::{Batches, TimestampOffset};
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;

pub(crate) use self::producers::RemoteProducers;
use crate::fetch::planner::ReadRange;
use crate::remote::RemoteLog;
use crate::replication::follower::{FetchPosition, FetchRejection, Step};
use crate::{Assignment, Partition, PartitionReadError, Replica};

/// Stands for the segment in the corruption of a remote object, which no replica can repair.
pub(crate) const REMOTE_SEGMENT: i64 = -1;

/// What a partition shares with its tiering task.
#[derive(Default)]
pub struct Tier {
    remote: RwLock<Option<Arc<RemoteLog>>>,
    /// Signalled when the remote log or `moved` changes.
    pub changed: Notify,
    /// The position of this follower, and the offset up to which it is to skip the records in the object store.
    pub moved: Mutex<Option<(FetchPosition, i64)>>,
    /// Whether the object store has failed to supply the state for such a skip.
    pub has_skip_failed: AtomicBool,
    /// The log start offset of a mirror's source.
    pub source_start: AtomicI64,
    /// The last log start offset that this follower took from its leader. The metadata may bring it later.
    pub(crate) leader_start: AtomicI64,
    producer_load: Mutex<Option<producers::Load>>,
}

impl From<ObjectError> for PartitionReadError {
    fn from(error: ObjectError) -> Self {
        match error {
            ObjectError::Corrupt { .. } => Self::Corrupt { segment: REMOTE_SEGMENT, what: error.to_string() },
            error => Self::Storage(error.to_string()),
        }
    }
}

impl Partition {
    /// Returns the remote log if tiered storage is, or has been, enabled.
    pub fn remote(&self) -> Option<Arc<RemoteLog>> {
        self.tier.remote.read().clone()
    }

    /// Returns whether the topic has `remote.storage.enable`.
    pub fn is_tiered(&self) -> bool {
        self.tier.remote.read().as_ref().is_some_and(|remote| remote.enabled)
    }

    /// Applies the metadata. Call before [`Self::assign`].
    pub fn set_remote(&self, remote: Option<RemoteLog>) {
        if remote.is_none() && self.remote().is_none() {
            return;
        }
        let before = self.log_start_offset();
        let start = remote.as_ref().map_or(0, |remote| remote.manifest.start_offset).min(self.high_watermark());
        *self.tier.remote.write() = remote.map(Arc::new);
        // After a failure the tiering task tries again, and reports it.
        self.log().advance_start_offset(start, start).ok();
        self.tier.changed.notify_waiters();
        if self.log_start_offset() != before {
            self.nudge_readers();
        }
    }

    /// Returns the first offset on this node's disk.
    pub fn local_start_offset(&self) -> i64 {
        self.log().log_start_offset()
    }

    /// Returns the log start offset, given the local one.
    pub(crate) fn start_with_remote(&self, local_start: i64) -> i64 {
        let remote = self.tier.remote.read();
        let Some(manifest) = remote.as_ref().map(|remote| &remote.manifest) else { return local_start };
        let start = manifest.start_offset.min(self.high_watermark());
        // The offsets between the two logs are then deleted, and no gap that a reader may pass.
        let is_outdated =
            manifest.end_offset() < local_start && local_start <= self.tier.leader_start.load(Ordering::Acquire);
        if manifest.entries.is_empty() || is_outdated { start.max(local_start) } else { start }
    }

    /// Returns the offset after the last remote record, if there is any.
    pub fn remote_end_offset(&self) -> Option<i64> {
        self.remote()?.manifest.entries.last().map(|last| last.end_offset)
    }

    /// Returns whether a follower that fetches from `offset` must first take its state from the object store.
    pub fn has_moved(&self, offset: i64) -> bool {
        let local_start = self.local_start_offset();
        offset.max(self.log_start_offset()) < local_start && self.remote_end_offset() >= Some(local_start)
    }

    /// Reads from the object store without waiting, as [`RemoteLog::try_read`] does.
    pub(crate) fn try_read_remote(&self, range: ReadRange) -> Result<Option<Batches>, ObjectError> {
        let gates = [self.high_watermark.clone(), self.last_stable.clone()];
        let wake = move || gates.iter().for_each(|gate| gate.nudge());
        self.remote().map_or(Ok(None), |remote| remote.try_read(range, wake))
    }

    /// Returns the first record, local or remote, whose timestamp is at or after `timestamp`.
    pub async fn offset_for_timestamp(&self, timestamp: i64) -> Result<Option<TimestampOffset>, PartitionReadError> {
        let local = self.log().offset_for_timestamp(timestamp).await?;
        let Some((remote, limits)) = self.remote_reaching(timestamp) else { return Ok(local) };
        Ok(Box::pin(remote.offset_for_timestamp(timestamp, limits)).await?.or(local))
    }

    /// Returns the first record, local or remote, with the maximum timestamp.
    pub async fn max_timestamp_offset(&self) -> Result<Option<TimestampOffset>, PartitionReadError> {
        let local = self.log().max_timestamp_offset().await?;
        let timestamp = local.map_or(0, |local| local.timestamp);
        let Some((remote, limits)) = self.remote_reaching(timestamp) else { return Ok(local) };
        Ok(Box::pin(remote.max_timestamp_offset(timestamp, limits)).await?.or(local))
    }

    /// Returns the remote log if a record that only it has may be as new as `timestamp`.
    fn remote_reaching(&self, timestamp: i64) -> Option<(Arc<RemoteLog>, Limits)> {
        let local_start = self.local_start_offset();
        let remote = self.remote()?;
        let mut entries = remote.manifest.entries.iter();
        let reaches = entries.any(|entry| entry.base_offset < local_start && entry.max_timestamp >= timestamp);
        reaches.then(|| (remote, Limits { max_decompressed_bytes: self.config().log.max_decompressed_bytes }))
    }

    fn local_epoch_at(&self, offset: i64) -> Option<i32> {
        self.log().epochs().iter().rfind(|(_, start)| *start <= offset).map(|(epoch, _)| *epoch)
    }

    /// Returns the leader epoch of the record at `offset`, local or remote.
    pub fn epoch_at(&self, offset: i64) -> Option<i32> {
        self.local_epoch_at(offset).or_else(|| self.remote()?.epoch_at(offset))
    }

    /// Corrects the local log's end of an epoch that is older than all of its records.
    pub(crate) fn end_of_remote_epoch(&self, epoch: i32, local: (i32, i64)) -> (i32, i64) {
        let Some(remote) = self.remote() else { return local };
        if self.log().epochs().first().is_some_and(|(first, _)| *first <= epoch) {
            return local;
        }
        let epochs = &remote.manifest.epochs;
        let (older, newer) = epochs.split_at(epochs.partition_point(|known| known.epoch <= epoch));
        let end = newer.first().map_or(local.1, |next| next.start_offset.max(remote.manifest.start_offset));
        (older.last().map_or(epoch, |known| known.epoch), end)
    }

    /// Returns the offset at which an empty follower starts if it need not copy the uploaded records (KIP-1023). A
    /// queue needs its unfinished records on every replica.
    pub(crate) fn skippable_end(&self, position: &FetchPosition) -> Option<i64> {
        if position.offset > 0 || self.tier.has_skip_failed.load(Ordering::Relaxed) {
            return None;
        }
        let skips = self.remote().is_some_and(|remote| remote.enabled && remote.store.skips_uploaded());
        let end = self.remote_end_offset()?;
        if skips && self.queue_config().is_none() { Some(end) } else { None }
    }

    /// Handles `OFFSET_MOVED_TO_TIERED_STORAGE` from the leader.
    pub fn on_offset_moved(&self, requested: FetchPosition, leaders_local_start: i64) {
        *self.tier.moved.lock() = Some((requested, leaders_local_start));
        self.tier.changed.notify_waiters();
    }

    /// Restarts a follower's log at the end of a remote segment, unless it has moved on since `requested`. Blocks.
    pub fn restart_after_remote(
        &self,
        requested: &FetchPosition,
        offset: i64,
        producer_snapshot: &[u8],
        now: Duration,
    ) -> Result<(), LogError> {
        let mut guard = self.follower.lock();
        let log = self.log();
        let Some(mut follower) = guard.clone() else { return Ok(()) };
        let rejection = FetchRejection::OutOfRange { log_start: offset };
        if follower.on_rejection(requested, rejection, &Replica(&log), now) == Step::StartOver(offset) {
            tracing::info!(partition = ?self, offset, "restarting the follower log after the records that are in the object store");
            log.restart_with_producers(offset, producer_snapshot)?;
            *guard = Some(follower);
            self.publish(Some(offset));
            self.on_durable();
        }
        Ok(())
    }

    /// Keeps the remote records when a replica that lacks some of them is elected: its log restarts where they end.
    /// Returns false while their producers are loading. After that or an error, the replica neither leads nor follows,
    /// and must not be assigned until a retry succeeds. Call before [`Self::assign`]. Blocks.
    ///
    /// # Errors
    /// The disk lacks room.
    pub fn adopt_remote(&self, assignment: &Assignment<'_>) -> Result<bool, LogError> {
        let is_elected = assignment.leader == self.context.node_id && assignment.leader_epoch > self.leader_epoch();
        let Some(remote) = self.remote() else { return Ok(true) };
        if !is_elected {
            return Ok(true);
        }
        let mut follower = self.follower.lock();
        let log = self.log();
        let end = remote.manifest.end_offset();
        let differs =
            self.local_epoch_at(end - 1).zip(remote.epoch_at(end - 1)).is_some_and(|(own, remote)| own != remote);
        let has_diverged = differs && log.latest_epoch() < Some(assignment.unclean_epoch);
        if log.log_end_offset() >= end && !has_diverged {
            return Ok(true);
        }
        self.is_leader.store(false, Ordering::Release);
        (*follower, *self.leader.lock()) = (None, None);
        let snapshot = match self.remote_producers(end) {
            RemoteProducers::Loading => return Ok(false),
            RemoteProducers::Loaded { snapshot, .. } => Some(snapshot),
            RemoteProducers::Unknown => None,
        };
        tracing::warn!(partition = ?self, local_end = log.log_end_offset(), remote_end = end, "the new leader lacks records that are in the object store; continuing the log after them");
        self.save_before_truncation(end);
        let restart = |()| match snapshot {
            Some(snapshot) => log.restart_without_markers(end, &snapshot),
            None => log.truncate_fully_and_start_at(end),
        };
        if let Err(error) = log.give_up_committed(end).map_err(LogError::from).and_then(restart) {
            // A retry would skip a log that has already restarted.
            if self.may_retry_after(&error) && log.log_start_offset() != end {
                return Err(error);
            }
            tracing::error!(partition = ?self, %error, "partition halted on this node: failed to restart its log");
            self.on_poisoned();
            return Ok(true);
        }
        self.high_watermark.restart(end);
        self.last_stable.restart(end);
        Ok(true)
    }
}
