//! Copies a leader's sealed segments to the object store and records them in the manifest.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use goatq_metadata::decide::remote::{RemoteAppend, RemoteLogError};
use goatq_metadata::planted::Planted;
use goatq_metadata::record::{RemoteEntry, RemoteEpoch};
use goatq_objects::{SegmentState, SegmentWriter};
use goatq_partition::remote::RemoteLog;
use goatq_storage::error::ReadError;
use goatq_storage::io::IoClass;
use goatq_storage::log::LogView;

use super::{ReplicaTask, Result, TierError, Tiering};

/// Bytes read from the log at a time.
pub(super) const READ_BYTES: usize = 1 << 20;
/// The most requests that one upload has in flight.
const MAX_DEPTH: usize = 4;
/// Backoff before an upload is submitted to the controller again.
const RECORD_BACKOFF: Duration = Duration::from_millis(500);

impl Tiering {
    /// Uploads segments until none is ready.
    pub(super) async fn upload_sealed(&self, task: &ReplicaTask) -> Result<()> {
        task.due_end.store(self.due_end(task).await?, Ordering::Relaxed);
        while self.next_upload(task).is_some() {
            let _permit = task.stop.run_until_cancelled(self.state.uploads.acquire()).await;
            let Some((remote, offsets)) = self.next_upload(task) else { break };
            self.check_store().await?;
            self.check_shared(&remote).await?;
            if remote.manifest.revision == 0 {
                // Objects are cleaned up only for a topic that has a manifest.
                self.change(&task.partition, task.leader_epoch, 0, None).await?;
            }
            let append = self.upload(task, &remote, offsets).await?;
            if self.planted.is_some_and(Planted::deletes_before_upload_recorded) {
                self.delete_below(task, append.segment.end_offset).await?;
            }
            self.record(task, append).await?;
        }
        Ok(())
    }

    /// Returns the end of the segments that have outlasted the topic's copy lag.
    async fn due_end(&self, task: &ReplicaTask) -> Result<i64> {
        let Some(lag) = self.topic_config(&task.partition).copy_lag else { return Ok(i64::MAX) };
        self.on_disk(task, move |partition, now_ms| partition.log().lagged_end(lag.ms, lag.bytes, now_ms)).await
    }

    /// Returns the offsets from the end of the remote log to the end of a sealed segment with only stable records.
    /// Replicas roll on their own, so after an election they may start inside a segment.
    fn next_upload(&self, task: &ReplicaTask) -> Option<(Arc<RemoteLog>, Range<i64>)> {
        let partition = &task.partition;
        let local_start = task.partition.local_start_offset();
        let remote =
            task.remote().filter(|_| task.check_leader().is_ok() && !self.topic_config(partition).copy_disabled)?;
        let from = remote.manifest.end_offset().max(local_start);
        let end = partition.log().segment_spans().iter().map(|(offsets, _)| offsets.start).find(|base| *base > from)?;
        (end <= partition.last_stable_offset().min(task.due_end.load(Ordering::Relaxed))).then_some((remote, from..end))
    }

    /// Returns a view of the log, and the state that is stored with its records at `offsets`.
    pub(super) async fn segment_state(
        &self,
        task: &ReplicaTask,
        offsets: &Range<i64>,
    ) -> Result<(LogView, SegmentState)> {
        let Range { start: base_offset, end: end_offset } = *offsets;
        let view = task.partition.log().view();
        let snapshot = self.on_disk(task, move |partition, _| partition.log().producer_snapshot_at(end_offset)).await?;
        let mut leader_epochs = view.log().epochs();
        leader_epochs.retain(|(_, start)| *start < end_offset);
        leader_epochs.drain(..leader_epochs.partition_point(|(_, start)| *start <= base_offset).saturating_sub(1));
        // The list includes markers in later segments, so a reader needs no other object.
        let aborted = view.aborted(base_offset..end_offset).await.map_err(ReadError::from)?;
        Ok((view, SegmentState { aborted, producer_snapshot: snapshot.into(), leader_epochs }))
    }

    /// Writes the objects and reads them back.
    async fn upload(&self, task: &ReplicaTask, remote: &RemoteLog, offsets: Range<i64>) -> Result<RemoteAppend> {
        let Range { start: base_offset, end: end_offset } = offsets;
        let (view, state) = self.segment_state(task, &offsets).await?;
        let epochs =
            state.leader_epochs.iter().map(|&(epoch, start_offset)| RemoteEpoch { epoch, start_offset }).collect();
        let [id, page_id] = [(); 2].map(|()| remote.new_id(self.entropy.lock().uuid()));
        let base_position = remote.manifest.entries.last().map_or(0, |last| last.end_position);
        let segment = RemoteEntry { id, base_offset, end_offset, base_position, ..RemoteEntry::default() };
        // Each further request takes a permit that no other upload waits for, so the node's limit covers them all.
        let spare: Vec<_> = (1..MAX_DEPTH).map_while(|_| self.state.uploads.try_acquire().ok()).collect();
        let depth = 1 + spare.len();
        let mut writer = SegmentWriter::new(self.store.bucket().await?, remote.key(&segment)).with_depth(depth);
        if let Err(error) = self.copy(task, &view, offsets, &mut writer).await {
            writer.abort().await;
            return Err(error);
        }
        let end_position = base_position.saturating_add_unsigned(writer.data_bytes());
        let written = async {
            let summary = writer.finish(state).await?;
            let segment = RemoteEntry {
                end_position,
                max_timestamp: summary.max_timestamp,
                retention_timestamp: if summary.max_timestamp < 0 {
                    self.clock.wall_ms()
                } else {
                    summary.max_timestamp
                },
                object_bytes: summary.seal.size.cast_signed(),
                footer_bytes: summary.seal.footer_bytes.cast_signed(),
                checksum: summary.seal.checksum.cast_signed(),
                ..segment
            };
            remote.open_one(&segment, None).await?.verify_with_depth(depth).await?;
            task.check_leader()?;
            let page = remote.write_page(page_id).await?;
            // The store may have been swapped during the upload.
            self.check_store().await?;
            Ok(RemoteAppend { revision: remote.manifest.revision, segment, epochs, page })
        };
        let written: Result<RemoteAppend> = written.await;
        if written.is_err() {
            // The controller has not seen this object. If the deletion fails too, clean-up finds it.
            self.store.bucket().await?.delete(&remote.key(&segment)).await.ok();
        }
        written
    }

    pub(super) async fn copy(
        &self,
        task: &ReplicaTask,
        view: &LogView,
        mut offsets: Range<i64>,
        writer: &mut SegmentWriter,
    ) -> Result<()> {
        while !offsets.is_empty() {
            if task.leads || task.stop.is_cancelled() {
                task.check_leader()?;
            }
            let batches = view.read(offsets.clone(), READ_BYTES, IoClass::Upload).await.map_err(ReadError::from)?;
            offsets.start = batches.next_offset();
            self.store.copies.throttle(batches.len() as u64).await;
            writer.append(batches.to_bytes()).await?;
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// Submits an upload until the controller decides. The objects stay either way: an earlier attempt may have won.
    async fn record(&self, task: &ReplicaTask, append: RemoteAppend) -> Result<()> {
        let RemoteEntry { base_offset, end_offset, object_bytes: bytes, .. } = append.segment;
        loop {
            match self.change(&task.partition, task.leader_epoch, 0, Some(append.clone())).await {
                Err(TierError::Controller(_)) if task.check_leader().is_ok() => {
                    tokio::time::sleep(RECORD_BACKOFF).await
                }
                result => break result?,
            }
        }
        self.store.copies.bytes.add(bytes.unsigned_abs());
        tracing::debug!(partition = ?task.partition, base_offset, end_offset, bytes, "uploaded a segment");
        Ok(())
    }
}

impl ReplicaTask {
    fn check_leader(&self) -> Result<()> {
        let leads = !self.stop.is_cancelled() && self.partition.check_leader(self.leader_epoch).is_ok();
        if leads { Ok(()) } else { Err(RemoteLogError::Fenced.into()) }
    }
}
