//! Purges recoverable topics. The active controller's node purges those that have expired. A broker whose log directory
//! is short of space purges the oldest ones that use it, before it would have to reject produce requests.
//!
//! A purge always goes through the controller and removes the whole topic, so no topic stays recoverable in part.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use goatq_controller::decide::undelete::{DeletionId, PurgeTopics};
use goatq_controller::image::MetadataImage;
use goatq_controller::record::TopicDeletionRecord;
use goatq_storage::log_dir::LogDir;
use tokio::time::sleep;

use super::TaskParts;
use crate::cluster::metadata::applied::AppliedMetadata;
use crate::partition::directories::Directories;

const INTERVAL: Duration = Duration::from_secs(1);
/// How long the file system gets to free the blocks of removed logs.
const FREEING_TIME: Duration = Duration::from_secs(5);
/// Beyond this many recoverable topics, the oldest are purged.
const MAX_RECOVERABLE: usize = 10_000;
/// The pause after the controller has failed to purge.
const RETRY_BACKOFF: Duration = Duration::from_secs(5);
/// Topics in one request to the controller.
const MAX_PER_REQUEST: usize = 1_000;

/// Runs until the metadata is no longer applied.
pub(crate) async fn run(parts: TaskParts, applied: AppliedMetadata, directories: Arc<Directories>) {
    let node_id = parts.config.current().identity.node_id;
    let mut images = applied.watch();
    while images.wait_for(|image| image.topics.deletions().recoverable().next().is_some()).await.is_ok() {
        sleep(INTERVAL).await;
        let (image, now_ms) = (applied.image(), parts.clock.deletion_ms());
        if parts.controller.status().leader == Some(node_id) {
            let mut deletions = oldest(&image);
            let surplus: Vec<_> =
                deletions.drain(..deletions.len().saturating_sub(MAX_RECOVERABLE)).map(DeletionId::from).collect();
            let expired: Vec<_> =
                deletions.into_iter().filter(|it| Some(it.expires_ms) <= now_ms).map(DeletionId::from).collect();
            purge(&parts, &image, &expired, "deleted.topic.retention.ms has passed").await;
            purge(&parts, &image, &surplus, "too many topics are recoverable").await;
        }
        for dir in
            directories.open().iter().filter(|dir| !dir.health().is_poisoned() && !dir.health().stall().is_stalled())
        {
            let (disk, metadata) = (dir.clone(), image.clone());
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

/// Returns the recoverable topics, oldest deletion first.
fn oldest(image: &MetadataImage) -> Vec<&TopicDeletionRecord> {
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
    use goatq_controller::decide::topics::{CreateTopics, DeleteTopics, NewTopic, TopicReference};
    use goatq_controller::decide::undelete::HideTopics;
    use goatq_controller::image::records;
    use goatq_controller::replay::replay;
    use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
    use goatq_storage::io::sim::SimDisk;
    use goatq_storage::log::{AppendOptions, Origin};

    use super::*;
    use crate::server::assembly::testing::started;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_disk_that_runs_short_purges_the_oldest_deletion() {
        let disk = SimDisk::new(1);
        let settings = [
            ("log.dirs", "/a"),
            ("listeners", "PLAINTEXT://127.0.0.1:0"),
            ("log.dir.reserve.bytes", "300000"),
            ("log.dir.reserve.percent", "50"),
        ];
        let running = started(&settings, Arc::new(disk.clone())).await;
        let node = running.node();
        for (now_ms, name) in [(1, "older"), (2, "newer")] {
            node.submit(CreateTopics { topics: vec![NewTopic::named(name)], validate_only: false }).await.unwrap();
            let mut batch = BatchBuilder::new(BatchOptions::default());
            batch.push(NewRecord { value: Some(&vec![0; 900_000]), ..NewRecord::default() }).unwrap();
            let options = AppendOptions { leader_epoch: 0, origin: Origin::Client, now_ms };
            node.partitions.get(name, 0).unwrap().log().append(vec![batch.build_batch().unwrap()], options).unwrap();
            let delete = DeleteTopics { topics: vec![TopicReference::name(name)] };
            node.submit(HideTopics { delete, now_ms, retention_ms: i64::MAX }).await.unwrap();
        }
        disk.set_capacity(disk.used() + 500_000);
        let freed = async {
            while node.directories.open()[0].health().shortfall() > 0 {
                sleep(INTERVAL / 10).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), freed).await.unwrap();
        let (image, mut from_snapshot) = (node.controller.image(), MetadataImage::default());
        assert_eq!(oldest(&image).iter().map(|it| &**it.name()).collect::<Vec<_>>(), ["newer"]);
        records(&image).for_each(|record| replay(&mut from_snapshot, &record).unwrap());
        assert!(from_snapshot.same_content(&image));
        running.shutdown().await;
    }

    #[test]
    fn only_as_many_topics_are_purged_as_free_the_space() {
        let purged = |bytes| covering(&[0, 10, 0, 20, 30], |size| *size, bytes);
        assert_eq!([0, 10, 11, 99].map(purged), [vec![], vec![10], vec![10, 20], vec![10, 20, 30]]);
    }
}
