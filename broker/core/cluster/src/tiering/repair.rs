//! Writes a lost or damaged object again: a segment from the local log, and a page from the objects that it listed.

use std::ops::Range;

use goatq_metadata::record::RemoteEntry;
use goatq_objects::{ObjectError, SegmentWriter};
use goatq_partition::remote::{RemoteLog, is_gap};
use goatq_storage::error::ReadError;
use goatq_storage::io::IoClass;
use goatq_storage::log::LogView;

use super::upload::READ_BYTES;
use super::{ReplicaTask, Result, Tiering};

impl Tiering {
    /// Returns whether this node had what the repair needs.
    pub(super) async fn repair(&self, task: &ReplicaTask, remote: &RemoteLog, entry: &RemoteEntry) -> Result<bool> {
        if entry.level > 0 {
            remote.rebuild_page(*entry).await?;
            return Ok(true);
        }
        let partition = &task.partition;
        let offsets = entry.base_offset.max(partition.log_start_offset())..entry.end_offset;
        // After an unclean election, a follower may have other records at these offsets until it truncates.
        let has_diverged =
            remote.epoch_at(offsets.end - 1).is_some_and(|epoch| partition.epoch_at(offsets.end - 1) != Some(epoch));
        let has_records =
            partition.local_start_offset() <= offsets.start && offsets.end <= partition.last_stable_offset();
        if !has_records || has_diverged || offsets.is_empty() {
            return Ok(false);
        }
        let _permit = self.state.uploads.acquire().await;
        let (view, state) = self.segment_state(task, &offsets).await?;
        let bucket = self.store.bucket().await?;
        let key = remote.next_replacement(entry, self.random()).await?;
        let mut writer = SegmentWriter::new(bucket, key.clone());
        let copied = self.copy(task, &view, offsets.clone(), &mut writer).await;
        let is_same = is_gap(entry)
            || offsets.start > entry.base_offset
            || writer.data_bytes() == entry.end_position.abs_diff(entry.base_position);
        let may_replace = match copied {
            Ok(()) if is_same => Ok(true),
            Ok(()) => lacks_only_skipped(task, &view, remote, entry).await,
            Err(error) => Err(error),
        };
        if !matches!(may_replace, Ok(true)) {
            writer.abort().await;
            return may_replace;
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

/// Returns whether a shorter copy may replace an object. An operator must have given up some of its records, and the
/// copy must have every block that is intact in the store.
async fn lacks_only_skipped(
    task: &ReplicaTask,
    view: &LogView,
    remote: &RemoteLog,
    entry: &RemoteEntry,
) -> Result<bool> {
    let skipped = task.partition.log().skips();
    if !skipped.iter().any(|offsets| offsets.start < entry.end_offset && entry.base_offset < offsets.end) {
        return Ok(false);
    }
    let reader = match remote.open(entry).await {
        Err(ObjectError::NotFound { .. }) => return Ok(true),
        Err(ObjectError::Corrupt { .. }) => return Ok(false),
        reader => reader?,
    };
    for (index, block) in reader.blocks().iter().enumerate() {
        if local_bytes(view, block.base_offset..block.next_offset).await? != block.bytes as usize {
            match reader.read(index..index + 1).await {
                Err(ObjectError::Corrupt { .. }) => {}
                Err(error) => return Err(error.into()),
                Ok(_) => return Ok(false),
            }
        }
    }
    Ok(true)
}

async fn local_bytes(view: &LogView, mut offsets: Range<i64>) -> Result<usize> {
    let mut bytes = 0;
    while !offsets.is_empty() {
        let batches = view.read(offsets.clone(), READ_BYTES, IoClass::Upload).await.map_err(ReadError::from)?;
        offsets.start = batches.next_offset();
        bytes += batches.len();
    }
    Ok(bytes)
}
