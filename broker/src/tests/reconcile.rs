//! Transitions that a running cluster does not produce on demand. `integration/rust/nodes/tests/suite/data_safety`
//! covers the others.

use std::sync::Arc;

use goatq_cluster::metadata::plan::PartitionKey;
use goatq_cluster::metadata::reconcile::{Reconciler, Transition};
use goatq_controller::decide::topics::{CreateTopics, NewTopic};
use goatq_controller::entropy::Entropy;
use goatq_controller::image::MetadataImage;
use goatq_controller::record::PartitionChangeRecord;
use goatq_controller::replay::replay;
use goatq_partition::directories::LogLocation;
use goatq_protocol::Uuid;
use goatq_storage::io::sim::SimDisk;
use parking_lot::Mutex;

use crate::server::assembly::RunningNode;
use crate::server::assembly::testing::started;

async fn start() -> (RunningNode, Reconciler) {
    let settings = [("log.dirs", "/a"), ("listeners", "PLAINTEXT://127.0.0.1:0"), ("log.dir.reserve.bytes", "0")];
    let running = started(&settings, Arc::new(SimDisk::new(1))).await;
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
