//! The purge of deleted topics on a disk that runs short.

use std::sync::Arc;
use std::time::Duration;

use goatq_cluster::replica::tasks::purge::{INTERVAL, oldest};
use goatq_metadata::decide::topics::{CreateTopics, DeleteTopics, NewTopic, TopicReference};
use goatq_metadata::decide::undelete::HideTopics;
use goatq_metadata::image::{MetadataImage, records};
use goatq_metadata::replay::replay;
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
use goatq_storage::io::sim::SimDisk;
use goatq_storage::log::{AppendOptions, Origin};
use tokio::time::sleep;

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
