//! Writes a lost or damaged object again: a segment from the local log, and a page from the objects that it listed.

use goatq_controller::record::RemoteEntry;
use goatq_objects::SegmentWriter;
use goatq_partition::remote::{RemoteLog, is_gap};

use super::{ReplicaTask, Result, Tiering};

impl Tiering {
    /// Returns whether this node had what the repair needs.
    pub(super) async fn repair(&self, task: &ReplicaTask, remote: &RemoteLog, entry: &RemoteEntry) -> Result<bool> {
        if entry.level > 0 {
            return Ok(remote.rebuild_page(*entry, self.has_claims()).await?);
        }
        let partition = &task.partition;
        let offsets = entry.base_offset.max(partition.log_start_offset())..entry.end_offset;
        // After an unclean election, a follower may have other records at these offsets until it truncates.
        let has_diverged =
            remote.epoch_at(offsets.end - 1).is_some_and(|epoch| partition.epoch_at(offsets.end - 1) != Some(epoch));
        let has_records =
            partition.local_start_offset() <= offsets.start && offsets.end <= partition.last_stable_offset();
        // Older releases do not look for replacements.
        if !has_records || has_diverged || offsets.is_empty() || !self.has_claims() {
            return Ok(false);
        }
        let _permit = self.state.uploads.acquire().await;
        let (view, state) = self.segment_state(task, &offsets).await?;
        let bucket = self.store.bucket().await?;
        let key = remote.next_replacement(entry, self.random()).await?;
        let mut writer = SegmentWriter::new(bucket, key.clone());
        let copied = self.copy(task, &view, offsets.clone(), &mut writer).await;
        let uploaded_bytes = entry.end_position.abs_diff(entry.base_position);
        let is_same = is_gap(entry) || offsets.start > entry.base_offset || writer.data_bytes() == uploaded_bytes;
        // Replicas compact at different times. Elsewhere only `cluster skip-lost` shortens a segment.
        let has_skipped = writer.data_bytes() < uploaded_bytes && partition.log().first_dirty_offset() <= offsets.start;
        if copied.is_err() || !(is_same || has_skipped) {
            writer.abort().await;
            return copied.map(|()| false);
        }
        // A replacement that fails here stays. Another replica may rely on it, and the next repair deletes it if it is bad.
        let summary = writer.finish(state).await?;
        remote.open_one(entry, Some(&key)).await?.verify().await?;
        self.store.copies.bytes.add(summary.seal.size);
        if !is_same {
            tracing::warn!(
                ?partition,
                ?offsets,
                "the object's replacement lacks records that an operator has given up"
            );
        }
        Ok(true)
    }
}
