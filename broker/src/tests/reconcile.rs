//! Transitions that a running cluster does not produce on demand. `integration/rust/nodes/tests/suite/data_safety`
//! covers the others.

use std::path::Path;
use std::sync::Arc;

use goatq_cluster::metadata::plan::PartitionKey;
use goatq_cluster::metadata::reconcile::{Reconciler, Transition};
use goatq_metadata::decide::topics::{CreateTopics, DeleteTopics, NewTopic, TopicReference};
use goatq_metadata::decide::undelete::HideTopics;
use goatq_metadata::entropy::Entropy;
use goatq_metadata::image::MetadataImage;
use goatq_metadata::record::{PartitionChangeRecord, PartitionRecord, RemoveTopicRecord, TopicRecord};
use goatq_metadata::replay::replay;
use goatq_metadata::topic_name::hidden;
use goatq_partition::directories::LogLocation;
use goatq_protocol::Uuid;
use goatq_runtime::clock::SystemClock;
use goatq_storage::commit::group_commit::NoListener;
use goatq_storage::config::LogConfig;
use goatq_storage::io::sim::SimDisk;
use goatq_storage::io::{Disk, replace_file};
use goatq_storage::log_dir::LogRequest;
use parking_lot::Mutex;

use crate::server::assembly::RunningNode;
use crate::server::assembly::testing::started_with;

async fn start() -> (RunningNode, Reconciler) {
    start_on(SimDisk::new(1), "/a", 1).await
}

async fn start_on(disk: SimDisk, dirs: &str, seed: u8) -> (RunningNode, Reconciler) {
    let settings = [("log.dirs", dirs), ("listeners", "PLAINTEXT://127.0.0.1:0"), ("log.dir.reserve.bytes", "0")];
    let running = started_with(&settings, Arc::new(disk), Arc::new(SystemClock::new()), seed).await;
    let node = running.node();
    let reconciler = Reconciler {
        node_id: node.id,
        directories: node.directories.clone(),
        clock: node.clock.clone(),
        entropy: Mutex::new(Entropy::from_seed([1; 32])),
        planted: None,
        misnamed: Mutex::default(),
    };
    (running, reconciler)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_log_is_deleted_after_a_reassignment_and_quarantined_if_its_topic_is_merely_absent() {
    let (running, reconciler) = start().await;
    let node = running.node();
    let topic = NewTopic { partitions: 2, replication_factor: 1, ..NewTopic::named("t") };
    node.submit(CreateTopics { topics: vec![topic], validate_only: false }).await.unwrap();
    let before = node.applied.watch().wait_for(|image| !image.topics.is_empty()).await.unwrap().clone();
    let topic_id = before.topics.id_of("t").unwrap();
    let remove = |index, after: &MetadataImage| {
        node.partitions.remove(topic_id, index).unwrap();
        let key = PartitionKey { topic: "t".into(), id: topic_id, index };
        reconciler.remove(Transition { before: &before, after }, &[key]);
    };
    let mut reassigned = MetadataImage::clone(&before);
    let change = PartitionChangeRecord { topic_id, replicas: Some(vec![node.id + 1]), ..Default::default() };
    replay(&mut reassigned, &change.into()).unwrap();
    remove(0, &reassigned);
    remove(1, &MetadataImage::default());

    let dir = &node.directories.open()[0];
    assert_eq!((dir.folder("t", 0), dir.folder("t", 1)), (None, None));
    assert_eq!(reconciler.restorable().into_keys().collect::<Vec<_>>(), [(topic_id, 1)]);
    running.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_folder_blocks_its_name_unless_it_was_never_created() {
    let (running, reconciler) = start().await;
    for (index, newly_created) in [(0, true), (1, false)] {
        let (key, image) =
            (PartitionKey { topic: "t".into(), id: Uuid::from_u128(500), index }, MetadataImage::default());
        reconciler
            .directories
            .locations()
            .insert((key.topic.clone(), index), LogLocation { dir_index: 0, newly_created });
        reconciler.queue_rename(&key, None, &image);
        assert_eq!(reconciler.rename_queued(&image).is_empty(), newly_created);
        assert_eq!(reconciler.awaits_rename(&key), !newly_created);
    }
    running.shutdown().await;
}

/// The log may have moved to the disk that the new one replaces, just before the broker could report that.
#[tokio::test(flavor = "multi_thread")]
async fn beside_a_new_directory_an_eligible_replica_without_a_folder_reports_a_loss() {
    let (other, _) = start().await;
    let topic = NewTopic { partitions: 2, replication_factor: 1, ..NewTopic::named("t") };
    other.node().submit(CreateTopics { topics: vec![topic], validate_only: false }).await.unwrap();
    let created = other.node().applied.watch().wait_for(|image| !image.topics.is_empty()).await.unwrap().clone();
    other.shutdown().await;
    let topic_id = created.topics.id_of("t").unwrap();

    for (dirs, expected) in [("/a", [false, false]), ("/a,/b", [true, false])] {
        let disk = SimDisk::new(2);
        start_on(disk.clone(), "/a", 2).await.0.shutdown().await;
        let (running, reconciler) = start_on(disk.restart(), dirs, 3).await;
        let (id, dir) = (running.node().id, &reconciler.directories.open()[0]);
        let mut image = MetadataImage::clone(&created);
        for (partition_id, elr) in [(0, vec![id]), (1, vec![])] {
            let change = PartitionChangeRecord {
                topic_id,
                partition_id,
                leader: id + 1,
                replicas: Some(vec![id, id + 1]),
                directories: Some(vec![dir.directory_id(), Uuid::ZERO]),
                isr: Some(vec![id + 1]),
                elr: Some(elr),
                ..Default::default()
            };
            replay(&mut image, &change.into()).unwrap();
        }
        reconciler.adopt(Transition { before: &image, after: &image });
        let reports_loss = |partition| {
            let (topic, config, listener) = ("t".to_owned(), LogConfig::default(), Arc::new(NoListener));
            let request = LogRequest { topic, partition, topic_id: Some(topic_id), config, listener };
            dir.open_log(request, 0).unwrap().loss().is_some()
        };
        assert_eq!([0, 1].map(reports_loss), expected, "{dirs}");
        running.shutdown().await;
    }
}

/// A node's metadata log can take a topic's deletion and its new creation while the node closes its logs.
#[tokio::test(flavor = "multi_thread")]
async fn the_checkpoints_of_a_deleted_topics_log_prove_no_loss_of_its_successor() {
    for is_deleted in [true, false] {
        let disk = SimDisk::new(3);
        let (first, _) = start_on(disk.clone(), "/a", 2).await;
        let topic = NewTopic { partitions: 1, replication_factor: 1, ..NewTopic::named("t") };
        first.node().submit(CreateTopics { topics: vec![topic], validate_only: false }).await.unwrap();
        let created = first.node().applied.watch().wait_for(|image| !image.topics.is_empty()).await.unwrap().clone();
        first.shutdown().await;
        let (running, reconciler) = start_on(disk.restart(), "/a", 3).await;
        let id = running.node().id;
        let dir = &reconciler.directories.open()[0];
        let former_id = created.topics.id_of("t").unwrap();
        running.node().partitions.remove(former_id, 0).unwrap();
        dir.set_high_watermarks([("t-0", 83)].into_iter());

        let mut image = MetadataImage::default();
        if is_deleted {
            image = MetadataImage::clone(&created);
            replay(&mut image, &RemoveTopicRecord { topic_id: former_id }.into()).unwrap();
        }
        let topic_id = Uuid::from_u128(1 << 80);
        replay(&mut image, &TopicRecord { name: "t".into(), topic_id }.into()).unwrap();
        let partition = PartitionRecord {
            topic_id,
            replicas: vec![id + 1, id],
            directories: vec![Uuid::ZERO; 2],
            isr: vec![id + 1],
            leader: id + 1,
            ..Default::default()
        };
        replay(&mut image, &partition.into()).unwrap();
        reconciler.adopt(Transition { before: &image, after: &image });

        assert_eq!(dir.quarantined().len(), 1);
        assert_eq!(dir.high_watermark("t", 0), if is_deleted { None } else { Some(83) });
        let request = LogRequest {
            topic: "t".to_owned(),
            partition: 0,
            topic_id: Some(topic_id),
            config: LogConfig::default(),
            listener: Arc::new(NoListener),
        };
        assert!(dir.open_log(request, 0).unwrap().loss().is_some(), "the folder may have replaced the successor's");
        running.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_cannot_follow_a_rename_without_its_topic_id_reports_a_loss() {
    let (other, _) = start().await;
    let topic = NewTopic { partitions: 3, replication_factor: 1, ..NewTopic::named("t") };
    other.node().submit(CreateTopics { topics: vec![topic], validate_only: false }).await.unwrap();
    let delete = DeleteTopics { topics: vec![TopicReference { name: Some("t".into()), id: Uuid::ZERO }] };
    other.node().submit(HideTopics { delete, now_ms: i64::MAX / 2, retention_ms: 1000 }).await.unwrap();
    let is_hidden = |image: &Arc<MetadataImage>| image.topics.deletions().iter().next().is_some();
    let mut image = MetadataImage::clone(&other.node().applied.watch().wait_for(is_hidden).await.unwrap());
    other.shutdown().await;
    let topic_id = image.topics.deletions().iter().next().unwrap().topic_id;

    let disk = SimDisk::new(2);
    start_on(disk.clone(), "/a", 2).await.0.shutdown().await;
    let disk = disk.restart();
    for folder in ["/a/t-0", "/a/t-2"].map(Path::new) {
        disk.create_dir_all(folder).unwrap();
        replace_file(&disk, &folder.join("partition.metadata"), &[0; 43]).unwrap();
    }
    let (running, reconciler) = start_on(disk.clone(), "/a", 3).await;
    let dir = &reconciler.directories.open()[0];
    let open = |topic: &str, partition| {
        let request = LogRequest {
            topic: topic.to_owned(),
            partition,
            topic_id: Some(topic_id),
            config: LogConfig::default(),
            listener: Arc::new(NoListener),
        };
        dir.open_log(request, 0).unwrap()
    };
    // Partition 2 has no other replica, so only its checkpoint keeps it from reusing offsets.
    dir.set_high_watermarks([(open("t", 2).name(), 83)].into_iter());
    replace_file(&disk, Path::new("/a/t-2/partition.metadata"), &[0; 43]).unwrap();
    let id = running.node().id;
    for partition_id in [0, 1] {
        let change = PartitionChangeRecord {
            topic_id,
            partition_id,
            replicas: Some(vec![id, id + 1]),
            directories: Some(vec![Uuid::ZERO; 2]),
            ..Default::default()
        };
        replay(&mut image, &change.into()).unwrap();
    }
    reconciler.adopt(Transition { before: &image, after: &image });
    let loss = |topic: &str, partition| open(topic, partition).loss().map(|loss| loss.until);
    assert_eq!([0, 1, 2].map(|partition| loss(&hidden(topic_id), partition)), [Some(None), None, Some(Some(83))]);
    assert_eq!(loss("t", 2), None, "a later topic of that name has lost nothing");
    running.shutdown().await;
}
