//! Tests a full node with several log directories on a simulated disk.

use std::collections::BTreeSet;
use std::future::Future;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use goatq_metadata::decide::configs::{ConfigChange, ConfigOperation, IncrementalAlterConfigs};
use goatq_metadata::decide::topics::{CreateTopics, NewTopic};
use goatq_metadata::image::{ConfigResource, LOST_DIRECTORY};
use goatq_partition::Partition;
use goatq_partition::directories::ReplicaName;
use goatq_partition::directories::moves::MoveRequestError;
use goatq_partition::fetch::planner::Isolation;
use goatq_protocol::Uuid;
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord, split};
use goatq_runtime::telemetry::health::Phase;
use goatq_storage::io::sim::SimDisk;

use crate::server::assembly::RunningNode;
use crate::server::assembly::testing::started;

/// Every step is fast, so reaching this timeout means a hang.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);

async fn node(disk: &SimDisk) -> RunningNode {
    let settings = [
        ("node.id", "1"),
        ("log.dirs", "/a,/b,/c"),
        ("listeners", "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
        ("log.dir.reserve.bytes", "0"),
        ("broker.heartbeat.interval.ms", "50"),
    ];
    started(&settings, Arc::new(disk.clone())).await
}

async fn create(node: &RunningNode, name: &str, partitions: i32) {
    let topic = NewTopic { partitions, replication_factor: 1, ..NewTopic::named(name.to_owned()) };
    let created = node.node().controller.submit(CreateTopics { topics: vec![topic], validate_only: false }).await;
    assert!(created.expect("decided").topics.iter().all(|(_, created)| created.is_ok()));
}

async fn wait_until(what: &str, condition: impl Fn() -> bool) {
    let reached = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    assert!(tokio::time::timeout(TEST_TIMEOUT, reached).await.is_ok(), "timed out waiting until {what}");
}

/// Waits until this node leads partition 0 of the topic, and returns it.
async fn wait_for_leadership(node: &RunningNode, topic: &str) -> Arc<Partition> {
    let partition = || node.node().partitions.get(topic, 0).filter(|partition| partition.is_leader());
    wait_until("this node leads the partition", || partition().is_some()).await;
    partition().expect("still the leader")
}

/// Returns the log directory and leader of each partition of a topic, according to the metadata.
fn placements(node: &RunningNode, topic: &str) -> Vec<(Uuid, i32)> {
    let image = node.node().controller.image();
    let topic = image.topics.by_name(topic).expect("there");
    topic
        .partitions
        .iter()
        .map(|partition| (partition.directory(1).expect("has a directory"), partition.leader))
        .collect()
}

async fn cordon(node: &RunningNode, directories: &str) {
    let change = ConfigChange {
        key: "cordoned.log.dirs".into(),
        operation: ConfigOperation::Set,
        value: Some(directories.to_owned().into()),
    };
    let resources = vec![(ConfigResource::broker(1), vec![change])];
    let set = IncrementalAlterConfigs { resources, validate_only: false };
    let set = node.node().controller.submit(set).await.expect("decided");
    assert!(set.resources.iter().all(|(_, set)| set.is_ok()), "{set:?}");
}

fn block_on(test: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    runtime.expect("a runtime").block_on(test);
}

#[test]
fn node_survives_log_directory_failure() {
    block_on(async {
        let disk = SimDisk::new(1);
        let running = node(&disk).await;
        let ids = running.node().directories.online();
        create(&running, "t", 6).await;
        let all = || placements(&running, "t").iter().map(|(directory, _)| *directory).collect::<BTreeSet<_>>();
        wait_until("the controller has the directory assignments", || all() == ids.iter().copied().collect()).await;
        running.node().directories.open()[1].health().poison("for the test");
        wait_until("the controller sees the directory failure", || {
            let image = running.node().controller.image();
            image.brokers.get(1).is_some_and(|broker| broker.log_dirs == [ids[0], ids[2]])
        })
        .await;
        let lost = placements(&running, "t").into_iter().filter(|placement| *placement == (LOST_DIRECTORY, -1)).count();
        assert_eq!(lost, 2, "{:?}", placements(&running, "t"));
        assert!(
            placements(&running, "t").iter().all(|(directory, leader)| *leader == 1 || *directory == LOST_DIRECTORY)
        );
        // New replicas go to the remaining directories.
        create(&running, "u", 4).await;
        wait_until("the new replicas are in online directories", || {
            placements(&running, "u")
                .iter()
                .all(|(directory, leader)| *leader == 1 && [ids[0], ids[2]].contains(directory))
        })
        .await;
        assert_eq!(running.health().phase(), Phase::Serving);
        running.shutdown().await;

        // The node restarts without the failed directory and does not recreate the replicas it held.
        let running = node(&disk.restart()).await;
        assert_eq!(running.node().directories.failed(), [PathBuf::from("/b")]);
        assert_eq!(running.node().partitions.all().len(), 8);
        assert_eq!(placements(&running, "t").iter().filter(|(_, leader)| *leader == -1).count(), 2);
        // Losing the metadata directory is fatal.
        running.node().directories.open()[0].health().poison("for the test");
        wait_until("the node fails", || matches!(running.health().phase(), Phase::Failed(_))).await;
    });
}

#[test]
fn cordoned_directory_gets_no_new_replicas() {
    block_on(async {
        let running = node(&SimDisk::new(2)).await;
        let ids = running.node().directories.online();
        cordon(&running, "/a,/c").await;
        let cordoned = |ids: &[Uuid]| {
            let image = running.node().controller.image();
            image.brokers.get(1).is_some_and(|broker| broker.cordoned_dirs == ids)
        };
        wait_until("the controller sees the cordon", || cordoned(&[ids[0], ids[2]])).await;
        create(&running, "t", 3).await;
        wait_until("the controller has the directory assignments", || placements(&running, "t") == [(ids[1], 1); 3])
            .await;
        cordon(&running, "*").await;
        wait_until("the controller sees the cordon", || cordoned(&ids)).await;
        let topic = NewTopic { partitions: 1, replication_factor: 1, ..NewTopic::named("u") };
        let refused =
            running.node().controller.submit(CreateTopics { topics: vec![topic], validate_only: false }).await;
        assert!(refused.expect("decided").topics[0].1.is_err());
        running.shutdown().await;
    });
}

fn append(partition: &Partition, value: &str) -> i64 {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    let record = NewRecord { timestamp: 1, key: None, value: Some(value.as_bytes()), headers: &[] };
    builder.push(record).expect("fits");
    let batch = builder.build().expect("valid");
    partition.append_internal(batch, None, 1).expect("appended").base_offset
}

/// Counts the committed records of a partition, checking that their offsets are contiguous.
async fn committed(partition: &Partition) -> i64 {
    let mut next = 0;
    while next < partition.high_watermark() {
        let read = partition.read_batches(partition.leader_epoch(), next, 1 << 20, Isolation::HighWatermark).await;
        for batch in split(&read.expect("readable").to_bytes()) {
            let header = *batch.expect("whole").header();
            assert!(header.base_offset == next, "{} instead of {next}", header.base_offset);
            next = header.next_offset();
        }
    }
    next
}

#[test]
fn a_replica_moves_while_it_is_written_to() {
    block_on(async {
        let disk = SimDisk::new(3);
        let running = node(&disk).await;
        create(&running, "t", 1).await;
        let (directories, name) = (running.node().directories.clone(), ReplicaName::from(("t".into(), 0)));
        let partition = wait_for_leadership(&running, "t").await;
        for _ in 0..100 {
            append(&partition, &"x".repeat(1_000));
        }
        let log_dir = || directories.dir_of(&name).expect("known").path().to_owned();
        for path in ["/b", "/c", "/a"] {
            let is_elsewhere = log_dir() != Path::new(path);
            assert_eq!(directories.request_move(name.clone(), path, true), Ok(()));
            while log_dir() != Path::new(path) {
                append(&partition, "while it moves");
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            let id = directories.open().iter().find(|dir| dir.path() == Path::new(path)).map(|dir| dir.directory_id());
            wait_until("the controller sees the new directory", || Some(placements(&running, "t")[0].0) == id).await;
            let last = append(&partition, "afterwards");
            assert_eq!(partition.wait_committed(last, partition.leader_epoch()).await, Ok(()));
            assert_eq!(committed(&partition).await, last + 1, "{is_elsewhere}");
            assert!(directories.future_logs().is_empty());
        }
        assert_eq!(directories.request_move(name.clone(), "/d", true), Err(MoveRequestError::Unknown));
        assert_eq!(
            directories.request_move(("x".repeat(249).into(), 0), "/b", true),
            Err(MoveRequestError::NameTooLong)
        );
        let end = committed(&partition).await;

        // Crash in the middle of a move: the move resumes and no data is lost.
        assert_eq!(directories.request_move(name.clone(), "/b", true), Ok(()));
        wait_until("the move starts", || !directories.future_logs().is_empty() || log_dir() == Path::new("/b")).await;
        let disk = disk.crash();
        running.shutdown().await;
        let running = node(&disk).await;
        let directories = running.node().directories.clone();
        let partition = wait_for_leadership(&running, "t").await;
        assert_eq!(committed(&partition).await, end);
        wait_until("the move is no longer pending", || !directories.is_move_requested(&name, 1)).await;
        assert_eq!(committed(&partition).await, end);
        running.shutdown().await;
    });
}

#[test]
fn replica_is_created_in_requested_directory() {
    block_on(async {
        let running = node(&SimDisk::new(4)).await;
        let directories = running.node().directories.clone();
        for number in 0..3 {
            assert_eq!(directories.request_move(("t".into(), number), "/c", false), Ok(()));
        }
        create(&running, "t", 4).await;
        let log_dir = |number| directories.dir_of(&("t".into(), number));
        wait_until("the replicas are created", || (0..4).all(|number| log_dir(number).is_some())).await;
        let path = |number| log_dir(number).expect("known").path().to_owned();
        assert!((0..3).all(|number| path(number) == Path::new("/c")));
        assert!(path(3) != Path::new("/c"), "the other directories have fewer replicas");
        running.shutdown().await;
    });
}

#[test]
fn directory_too_full_for_incarnation_id_is_not_marked_failed() {
    block_on(async {
        let disk = SimDisk::new(3);
        let running = node(&disk).await;
        disk.set_capacity(0);
        let refused = running.node().directories.record_incarnation(Uuid::from_u128(5)).expect_err("disk full");
        assert!(refused.is_transient(), "{refused}");
        wait_until("all directories are offline", || running.node().directories.online().is_empty()).await;
        disk.set_capacity(1 << 30);
        // If the node tried to write a failure marker, it would now have the space.
        wait_until("the node fails", || matches!(running.health().phase(), Phase::Failed(_))).await;
        running.shutdown().await;
        let running = node(&disk.restart()).await;
        assert_eq!(running.node().directories.online().len(), 3);
        running.shutdown().await;
    });
}
