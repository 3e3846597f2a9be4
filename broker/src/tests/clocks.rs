//! Three whole nodes, of which one has a clock that the test sets.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use goatq_cluster::clocks::outlier_problem;
use goatq_metadata::decide::topics::{CreateTopics, NewTopic};
use goatq_node::Node;
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
use goatq_runtime::clock::{Clock, SystemClock};
use goatq_storage::io::sim::SimDisk;
use goatq_storage::log::{AppendOptions, Origin};
use tokio::net::TcpSocket;
use tokio::time::Instant;

use crate::server::assembly::RunningNode;
use crate::server::assembly::testing::started_with;

const DAY: i64 = 86_400_000;

#[derive(Default)]
pub(super) struct SkewedClock(SystemClock, AtomicI64);

impl Clock for SkewedClock {
    fn monotonic(&self) -> Duration {
        self.0.monotonic()
    }

    fn wall_ms(&self) -> i64 {
        self.0.wall_ms() + self.1.load(Ordering::Relaxed)
    }
}

pub(super) async fn until(what: &str, mut is_true: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(90);
    while !is_true() {
        assert!(Instant::now() < deadline, "timed out until {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

pub(super) async fn start_cluster(clocks: &[Arc<SkewedClock>; 3]) -> Vec<RunningNode> {
    // A bound socket reserves its port for the node that names it.
    let sockets = [(); 3].map(|()| TcpSocket::new_v4().unwrap());
    let addresses = sockets.each_ref().map(|socket| {
        socket.set_reuseaddr(true).unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        socket.local_addr().unwrap()
    });
    let voters = &format!("0@{},1@{},2@{}", addresses[0], addresses[1], addresses[2]);
    let start = async |id: u8| {
        let listeners = format!("PLAINTEXT://127.0.0.1:0,CONTROLLER://{}", addresses[usize::from(id)]);
        let settings = [
            ("node.id", &*id.to_string()),
            ("cluster.id", "clocks"),
            ("controller.quorum.voters", voters),
            ("listeners", &listeners),
            ("log.dirs", "/data"),
            ("log.initial.task.delay.ms", "0"),
            ("log.retention.check.interval.ms", "50"),
            ("node.silence.timeout.ms", "0"),
        ];
        started_with(&settings, Arc::new(SimDisk::new(1)), clocks[usize::from(id)].clone(), id).await
    };
    futures_util::future::join_all((0..3).map(start)).await
}

/// Appends a record to the partition that the node leads, and returns its offset once retention may delete it.
async fn append(node: &Node, topic: &str, timestamp: i64) -> (Arc<goatq_partition::Partition>, i64) {
    let find = || (0..3).filter_map(|index| node.partitions.get(topic, index)).find(|it| it.is_leader());
    until("the node leads a partition", || find().is_some()).await;
    let (partition, mut batch) = (find().unwrap(), BatchBuilder::new(BatchOptions::default()));
    batch.push(NewRecord { timestamp, value: Some(b"value"), ..NewRecord::default() }).unwrap();
    let options = AppendOptions { leader_epoch: partition.leader_epoch(), origin: Origin::Client, now_ms: timestamp };
    let offset = partition.log_end_offset();
    partition.log().append(vec![batch.build_batch().unwrap()], options).unwrap();
    until("the record is committed", || partition.high_watermark() > offset).await;
    (partition, offset)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_clock_is_named_and_deletes_by_the_earlier_time() {
    let clocks: [Arc<SkewedClock>; 3] = Default::default();
    let (right, skew) = (&clocks[0], &clocks[2].1);
    skew.store(30 * DAY, Ordering::Relaxed);
    let nodes = start_cluster(&clocks).await;
    let wrong = nodes[2].node();
    until("all are unfenced", || wrong.image().brokers.unfenced().count() == 3).await;
    let topic = |name| NewTopic { partitions: 3, replication_factor: 1, ..NewTopic::named(name) };
    let by_size = NewTopic { configs: vec![("retention.bytes".into(), Some("0".into()))], ..topic("by-size") };
    wrong
        .submit(CreateTopics {
            topics: vec![topic("expired"), topic("ahead"), topic("behind"), by_size],
            validate_only: false,
        })
        .await
        .unwrap();
    let mut kept = Vec::new();
    for (name, skew_ms) in [("ahead", 30 * DAY), ("behind", -30 * DAY)] {
        skew.store(skew_ms, Ordering::Relaxed);
        let problem = outlier_problem((2, skew_ms));
        until("all report the clock", || nodes.iter().all(|it| it.health().problems().contains(&problem))).await;
        assert!((wrong.clock.wall_ms() - right.wall_ms()).abs() < 30_000, "timestamps follow the majority");
        let earlier_ms = right.wall_ms() + skew_ms.min(0);
        kept.push(append(wrong, name, earlier_ms - 6 * DAY).await);
        let (expired, offset) = append(wrong, "expired", earlier_ms - 8 * DAY).await;
        until("retention.ms applies", || expired.log_start_offset() > offset).await;
        // The second deletion proves that a whole pass has run.
        for _ in 0..2 {
            let (partition, offset) = append(wrong, "by-size", right.wall_ms()).await;
            until("retention.bytes applies", || partition.log_start_offset() > offset).await;
        }
        assert!(kept.iter().all(|(partition, offset)| partition.log_start_offset() == *offset));
    }
    skew.store(0, Ordering::Relaxed);
    let (delayed, offset) = kept.pop().unwrap();
    until("the delay ends", || delayed.log_start_offset() > offset).await;
    until("the report ends", || !nodes[2].health().problems().iter().any(|text| text.contains("clock"))).await;
    futures_util::future::join_all(nodes.into_iter().map(RunningNode::shutdown)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_majority_retention_follows_the_earliest_clock() {
    let clocks = [0, 15, 30].map(|days| Arc::new(SkewedClock(SystemClock::new(), (days * DAY).into())));
    let nodes = start_cluster(&clocks).await;
    let ahead = nodes[2].node();
    until("all are unfenced", || ahead.image().brokers.unfenced().count() == 3).await;
    let topic = |name| NewTopic { partitions: 3, replication_factor: 1, ..NewTopic::named(name) };
    ahead.submit(CreateTopics { topics: vec![topic("new"), topic("old")], validate_only: false }).await.unwrap();
    let (kept, start) = append(ahead, "new", clocks[0].wall_ms()).await;
    for _ in 0..2 {
        let (partition, offset) = append(ahead, "old", clocks[0].wall_ms() - 8 * DAY).await;
        until("retention.ms applies", || partition.log_start_offset() > offset).await;
    }
    assert_eq!((kept.log_start_offset(), ahead.clock.deletion_ms()), (start, None));
    futures_util::future::join_all(nodes.into_iter().map(RunningNode::shutdown)).await;
}
