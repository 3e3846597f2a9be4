//! Leaders and followers whose disks are full or stalled.

use goatq_metadata::decide::topics::{CreateTopics, ManualAssignment, NewTopic};
use goatq_runtime::clock::Clock;
use goatq_storage::io::sim::SimDisk;

use super::*;

/// No replica leaves the ISR for its lag, and the follower needs no heartbeats.
pub(super) const SETTINGS: [(&str, &str); 7] = [
    ("node.id", "1"),
    ("log.dirs", "/data"),
    ("metadata.log.dir", "/metadata"),
    ("listeners", "PLAINTEXT://127.0.0.1:0"),
    ("replica.lag.time.max.ms", "6000000"),
    ("broker.session.timeout.ms", "6000000"),
    ("log.dir.stall.timeout.ms", "1000"),
];

pub(super) async fn until(condition: impl Fn() -> bool) {
    let met = async {
        while !condition() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, met).await.expect("in time");
}

pub(super) async fn commit(leader: &Arc<Partition>, value: &str) {
    let appended = produce(leader, value);
    let committed = leader.wait_committed(appended.last_offset, appended.leader_epoch);
    tokio::time::timeout(TEST_TIMEOUT, committed).await.expect("in time").expect("still leading");
}

pub(super) async fn create_local_topic(node: &RunningNode, name: &str) {
    let assignments = vec![ManualAssignment { partition: 0, brokers: vec![LEADER] }];
    let topic = NewTopic { assignments, ..NewTopic::named(name) };
    node.node().submit(CreateTopics { topics: vec![topic], validate_only: false }).await.unwrap();
    assert!(node.node().image().topics.by_name(name).is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_follower_leaves_the_isr_gets_no_records_and_returns_when_it_has_room() {
    let node = leader_on(Arc::new(SimDisk::new(1)), &SETTINGS).await;
    let (leader, disk) = (node.node().partitions.get("t", 0).unwrap(), SimDisk::new(2));
    let reserve = Reserve { bytes: 1 << 20, percent: 50 };
    disk.create_dir_all(Path::new("/f")).unwrap();
    disk.open(Path::new("/f/other"), goatq_storage::io::OpenMode::Create).unwrap().preallocate(10 << 20).unwrap();
    let mut follower = Follower::on(&node, Arc::new(disk.clone()), Path::new("/f"), reserve);
    follower.sync();
    follower.fetch();
    commit(&leader, "a").await;
    let bytes_in = follower.parts.counts.bytes_in.get();

    disk.set_capacity(disk.used() + (900 << 10));
    follower.dir.health().check_space().unwrap();
    wait_for_isr(&node, &[LEADER]).await;
    commit(&leader, "b").await;
    // The follower still learns what it may delete.
    leader.log().advance_start_offset(1, 2).unwrap();
    until(|| follower.partition.log_start_offset() == 1).await;
    assert_eq!((follower.partition.log_end_offset(), follower.parts.counts.bytes_in.get()), (1, bytes_in));

    disk.set_capacity(1 << 40);
    follower.dir.health().check_space().unwrap();
    wait_for_isr(&node, &[LEADER, FOLLOWER]).await;
    assert_eq!(follower.partition.log_end_offset(), 2);
    follower.shutdown().await;
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_cannot_sync_leaves_the_isr_and_acknowledges_nothing() {
    let node = leader_on(Arc::new(SimDisk::new(1)), &SETTINGS).await;
    let (leader, disk) = (node.node().partitions.get("t", 0).unwrap(), SimDisk::new(2));
    let mut follower = Follower::on(&node, Arc::new(disk.clone()), Path::new("/f"), Reserve::default());
    follower.sync();
    follower.fetch();
    disk.stall("/f");
    produce(&leader, "a");
    until(|| follower.partition.has_undurable()).await;
    assert_eq!(leader.high_watermark(), 0);
    let set_stalled = |is_stalled| {
        follower.dir.health().stall().set_stalled(is_stalled);
        follower.dir.health().stall().set_suspended(is_stalled);
    };
    set_stalled(true);
    wait_for_isr(&node, &[LEADER]).await;
    commit(&leader, "b").await;

    disk.resume();
    set_stalled(false);
    wait_for_isr(&node, &[LEADER, FOLLOWER]).await;
    follower.shutdown().await;
    node.shutdown().await;
}

/// Lets the follower's timeouts pass quickly.
struct FastClock(Arc<dyn Clock>);

impl Clock for FastClock {
    fn monotonic(&self) -> Duration {
        self.0.monotonic() * 100
    }

    fn wall_ms(&self) -> i64 {
        self.0.wall_ms()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_reports_a_hung_log_in_a_directory_that_seems_well() {
    let node = leader_on(Arc::new(SimDisk::new(1)), &SETTINGS).await;
    let leader = node.node().partitions.get("t", 0).unwrap();
    let mut follower = Follower::on(&node, Arc::new(SimDisk::new(2)), Path::new("/f"), Reserve::default());
    follower.parts.clock = Arc::new(FastClock(node.node().clock.clone()));
    follower.fetch();
    commit(&leader, "a").await;
    wait_for_isr(&node, &[LEADER]).await;
    assert!(follower.partition.has_undurable() && follower.partition.can_store());

    follower.sync();
    wait_for_isr(&node, &[LEADER, FOLLOWER]).await;
    follower.shutdown().await;
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_leader_hands_over_the_partitions_that_another_replica_can_lead() {
    let disk = SimDisk::new(1);
    let node = leader_on(Arc::new(disk.clone()), &SETTINGS).await;
    create_local_topic(&node, "alone").await;
    disk.set_capacity(disk.used() + (256 << 10));
    wait_for_isr(&node, &[FOLLOWER]).await;
    let is_leader = |topic| node.node().partitions.get(topic, 0).unwrap().is_leader();
    assert_eq!((is_leader("t"), is_leader("alone")), (false, true));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stalled_leader_hands_over_reports_it_and_goes_on_applying_metadata() {
    let disk = SimDisk::new(1);
    let node = leader_on(Arc::new(disk.clone()), &SETTINGS).await;
    disk.stall("/data");
    let leader = node.node().partitions.get("t", 0).unwrap();
    let appended = produce(&leader, "a");
    let waiting = leader.wait_acknowledged(true, appended.last_offset, appended.leader_epoch);
    assert!(tokio::time::timeout(TEST_TIMEOUT, waiting).await.expect("in time").is_err());
    wait_for_isr(&node, &[FOLLOWER]).await;
    until(|| node.health().is_blocked()).await;
    let problems = node.health().problems();
    assert!(problems.iter().any(|text| text.contains("disk stalled: /data on node 1")), "{problems:?}");
    create_local_topic(&node, "later").await;
    assert!(node.node().partitions.get("later", 0).is_none());

    disk.resume();
    until(|| node.node().partitions.get("later", 0).is_some_and(|partition| partition.is_leader())).await;
    until(|| !node.health().is_blocked()).await;
    commit(&node.node().partitions.get("later", 0).unwrap(), "b").await;
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_follower_with_all_records_is_in_sync_while_its_leader_is_full_too() {
    let (leader_disk, disk) = (SimDisk::new(1), SimDisk::new(2));
    let settings = [&SETTINGS[..], &[("log.dir.reserve.percent", "50")]].concat();
    let node = leader_on(Arc::new(leader_disk.clone()), &settings).await;
    let leader = node.node().partitions.get("t", 0).unwrap();
    let epoch = leader.leader_epoch();
    let reserve = Reserve { percent: 100, ..Reserve::default() };
    let mut follower = Follower::on(&node, Arc::new(disk.clone()), Path::new("/f"), reserve);
    follower.sync();
    follower.fetch();
    commit(&leader, "a").await;
    disk.set_capacity(500 << 20);
    follower.dir.health().check_space().unwrap();
    assert!(!follower.partition.can_store());
    until(|| leader.in_sync_replicas() == 1).await;

    leader_disk.set_capacity(leader_disk.used() / 4 * 5);
    leader.log().health().check_space().unwrap();
    assert!(!leader.can_store());
    wait_for_isr(&node, &[LEADER, FOLLOWER]).await;
    until(|| leader.declining_followers() == Some(vec![FOLLOWER])).await;
    assert_eq!(leader.leader_epoch(), epoch);

    disk.set_capacity(1 << 40);
    follower.dir.health().check_space().unwrap();
    wait_for_isr(&node, &[FOLLOWER]).await;
    follower.shutdown().await;
    node.shutdown().await;
}

#[tokio::test]
async fn a_follower_without_staging_memory_stays_one_response_ahead_of_its_disk() {
    let dirs = [(); 2].map(|()| TempDir::new().expect("temp dir"));
    let node = leader_with_lag(dirs[0].path(), "600000").await;
    let leader_replica = node.node().partitions.get("t", 0).expect("led");
    let follower = Follower::new(&node, dirs[1].path());
    follower.dir.commit().limit_staging(1);
    let followed = Followed::from([((follower.partition.topic_id(), 0), follower.partition.clone())]);
    let mut fetcher = LeaderFetcher::new(follower.parts.clone(), LEADER, watch::channel(Arc::new(followed)).1);
    let mut connection = follower.parts.peers.connect(LEADER).await.expect("connected");
    // Batches of this size are staged even without a journal.
    let value = "x".repeat(600 << 10);
    for _ in 0..2 {
        produce(&leader_replica, &value);
        fetcher.round(connection.as_mut(), Instant::now()).await.expect("a response");
    }
    produce(&leader_replica, &value);
    let mut round = Box::pin(fetcher.round(connection.as_mut(), Instant::now()));
    assert!(tokio::time::timeout(Duration::from_millis(100), &mut round).await.is_err());
    follower.sync();
    round.await.expect("a response");
    assert_eq!(follower.partition.log_end_offset(), 3);
    follower.shutdown().await;
    node.shutdown().await;
}
