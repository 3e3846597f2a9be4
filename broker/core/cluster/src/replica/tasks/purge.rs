//! Purges recoverable topics. The active controller's node purges those that have expired. A broker whose log directory
//! is short of space purges the oldest ones that use it, before it would have to reject produce requests.
//!
//! A purge always goes through the controller and removes the whole topic, so no topic stays recoverable in part.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use goatq_metadata::decide::undelete::{DeletionId, PurgeTopics};
use goatq_metadata::image::MetadataImage;
use goatq_metadata::record::TopicDeletionRecord;
use goatq_partition::directories::Directories;
use goatq_storage::log_dir::LogDir;
use tokio::time::sleep;

use super::TaskParts;
use crate::metadata::applied::AppliedMetadata;

pub const INTERVAL: Duration = Duration::from_secs(1);
/// How long the file system gets to free the blocks of removed logs.
const FREEING_TIME: Duration = Duration::from_secs(5);
/// Beyond this many recoverable topics, the oldest are purged.
const MAX_RECOVERABLE: usize = 10_000;
/// The pause after the controller has failed to purge.
const RETRY_BACKOFF: Duration = Duration::from_secs(5);
/// Topics in one request to the controller.
const MAX_PER_REQUEST: usize = 1_000;

/// Runs until the metadata is no longer applied.
pub async fn run(parts: TaskParts, applied: AppliedMetadata, directories: Arc<Directories>) {
    let node_id = parts.config.current().identity.node_id;
    let mut images = applied.watch();
    while images.wait_for(|image| image.topics.deletions().recoverable().next().is_some()).await.is_ok() {
        sleep(INTERVAL).await;
        let image = applied.image();
        let now_ms = parts.clock.deletion_ms();
        if parts.controller.status().leader == Some(node_id) {
            let mut deletions = oldest(&image);
            let surplus: Vec<_> =
                deletions.drain(..deletions.len().saturating_sub(MAX_RECOVERABLE)).map(DeletionId::from).collect();
            let expired: Vec<_> =
                deletions.into_iter().filter(|it| has_expired(it, now_ms)).map(DeletionId::from).collect();
            purge(&parts, &image, &expired, "deleted.topic.retention.ms has passed").await;
            purge(&parts, &image, &surplus, "too many topics are recoverable").await;
        }
        for dir in
            directories.open().iter().filter(|dir| !dir.health().is_poisoned() && !dir.health().stall().is_stalled())
        {
            let disk = dir.clone();
            let metadata = image.clone();
            let choose = move || {
                covering(&oldest(&metadata), |it| size_in(&disk, &metadata, it), disk.health().shortfall())
                    .into_iter()
                    .map(DeletionId::from)
                    .collect::<Vec<_>>()
            };
            let chosen = parts.offload.run(choose).await;
            let purged = purge(&parts, &image, &chosen, "a log directory is short of space").await;
            if purged > 0 {
                tracing::warn!(dir = %dir.path().display(), topics = purged, "purged deleted topics early to free disk space");
                directories.early_purges.fetch_add(purged, Ordering::Relaxed);
                sleep(FREEING_TIME).await;
                break;
            }
        }
    }
}

fn has_expired(deletion: &TopicDeletionRecord, now_ms: Option<i64>) -> bool {
    now_ms.is_some_and(|now_ms| deletion.expires_ms <= now_ms)
}

/// Returns the recoverable topics, oldest deletion first.
pub fn oldest(image: &MetadataImage) -> Vec<&TopicDeletionRecord> {
    let mut deletions: Vec<_> = image.topics.deletions().recoverable().collect();
    deletions.sort_by_key(|deletion| deletion.deleted_ms);
    deletions
}

/// Returns the bytes that a topic's logs take in a directory. On a full disk they may still have their old name.
fn size_in(dir: &LogDir, image: &MetadataImage, deletion: &TopicDeletionRecord) -> u64 {
    let count = image.topics.any_by_id(&deletion.topic_id).map_or(0, |topic| topic.partition_count());
    let size = |name: &str, index| {
        let folder = dir.folder(name, index).filter(|folder| folder.topic_id == Some(deletion.topic_id))?;
        let unopened = || Some(dir.disk().list(&folder.path).ok()?.iter().map(|file| file.len).sum());
        dir.log(name, index).map(|log| log.size()).or_else(unopened)
    };
    (0..count).filter_map(|index| size(&deletion.current_name, index).or_else(|| size(deletion.name(), index))).sum()
}

/// Returns the first items that are not empty and together have at least `bytes`, or as much as there is.
fn covering<T: Copy>(items: &[T], size: impl Fn(&T) -> u64, mut bytes: u64) -> Vec<T> {
    let mut chosen = Vec::new();
    for item in items {
        if bytes == 0 {
            break;
        }
        let size = size(item);
        chosen.extend((size > 0).then_some(*item));
        bytes = bytes.saturating_sub(size);
    }
    chosen
}

/// Returns how many topics were purged. The next pass retries the others.
async fn purge(parts: &TaskParts, image: &MetadataImage, deletions: &[DeletionId], reason: &str) -> u64 {
    if deletions.is_empty() {
        return 0;
    }
    let deletions = deletions.iter().take(MAX_PER_REQUEST).copied().collect();
    let purged = match parts.controller.submit(PurgeTopics { deletions }).await {
        Ok(purged) => purged,
        Err(error) => {
            tracing::warn!(%error, reason, "failed to purge deleted topics; retrying");
            sleep(RETRY_BACKOFF).await;
            return 0;
        }
    };
    for deletion in purged.iter().filter_map(|id| image.topics.deletions().get(*id)) {
        tracing::info!(topic = %deletion.name(), id = %deletion.topic_id, reason, "purged deleted topic");
    }
    purged.len() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_stays_until_a_confirmed_clock_ends_its_retention() {
        let deletion = TopicDeletionRecord { expires_ms: 1_000, ..TopicDeletionRecord::default() };
        assert_eq!([None, Some(999), Some(1_000)].map(|now_ms| has_expired(&deletion, now_ms)), [false, false, true]);
    }

    #[test]
    fn only_as_many_topics_are_purged_as_free_the_space() {
        let purged = |bytes| covering(&[0, 10, 0, 20, 30], |size| *size, bytes);
        assert_eq!([0, 10, 11, 99].map(purged), [vec![], vec![10], vec![10, 20], vec![10, 20, 30]]);
    }
}
