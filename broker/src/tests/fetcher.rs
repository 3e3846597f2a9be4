//! Tests a follower against a full leader node over loopback, with the ISR managed by the controller and both logs on
//! real disks.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use goatq_cluster::dialer::NodeDialer;
use goatq_cluster::lost::LostBrokers;
use goatq_cluster::peers::{LeaderConnection, PeerConfig, PeerError, Peers, TcpPeers};
use goatq_cluster::replica::fetcher::assignment::ReplicaFetchers;
use goatq_cluster::replica::fetcher::{FetcherConfig, FetcherParts, Followed, LeaderFetcher};
use goatq_metadata::decide::brokers::RegisterBroker;
use goatq_metadata::decide::{Command, Context, Decision};
use goatq_metadata::feature::SupportedFeatures;
use goatq_metadata::record::{PartitionRecord, TopicRecord};
use goatq_partition::Writer;
use goatq_partition::fetch::planner::{Isolation, ReadBounds};
use goatq_partition::validate::{AppendTime, ValidationMode};
use goatq_partition::{
    Assignment, ClientAppend, LeaderRecords, Partition, PartitionContext, PartitionName, PartitionRegistry,
};
use goatq_protocol::Uuid;
use goatq_protocol::message::fetch::{FetchRequest, FetchResponse};
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
use goatq_rpc::fetch_ahead::SyncingPartition;
use goatq_runtime::purgatory::Purgatory;
use goatq_runtime::threads::offload::Offload;
use goatq_runtime::threads::workers::Workers;
use goatq_storage::commit::group_commit::NoListener;
use goatq_storage::commit::journal::JournalLimits;
use goatq_storage::config::CacheLimits;
use goatq_storage::health::Reserve;
use goatq_storage::io::Disk;
use goatq_storage::log_dir::{LogDir, LogDirConfig, LogRequest};
use tempfile::TempDir;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::server::assembly::RunningNode;
use crate::server::assembly::testing::started;

mod applying;
mod disks;

const LEADER: i32 = 1;
const FOLLOWER: i32 = 2;
/// Every step is fast, so reaching this timeout means a hang.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// Creates a topic with two replicas, bypassing replication factor validation.
#[derive(Clone)]
struct TwoReplicas;

impl Command for TwoReplicas {
    type Response = ();

    fn decide(self, _: &mut Context<'_>) -> Decision<()> {
        let topic_id = Uuid::from_u128(0x7000);
        let topic = TopicRecord { name: "t".into(), topic_id };
        let partition = PartitionRecord {
            topic_id,
            replicas: vec![LEADER, FOLLOWER],
            isr: vec![LEADER, FOLLOWER],
            leader: LEADER,
            directories: vec![Uuid::ZERO; 2],
            ..PartitionRecord::default()
        };
        Decision { records: vec![topic.into(), partition.into()], response: () }
    }
}

async fn leader(dir: &Path) -> RunningNode {
    leader_with_lag(dir, "1500").await
}

async fn leader_with_lag(dir: &Path, max_lag_ms: &str) -> RunningNode {
    let dir = dir.display().to_string();
    let settings = [
        ("node.id", "1"),
        ("log.dirs", dir.as_str()),
        ("listeners", "PLAINTEXT://127.0.0.1:0"),
        ("replica.lag.time.max.ms", max_lag_ms),
        // The follower sends no heartbeats.
        ("broker.session.timeout.ms", "600000"),
    ];
    leader_on(goatq_storage::io::default_disk(), &settings).await
}

/// Starts a node that leads the topic `t`, with a registered follower in the ISR.
async fn leader_on(disk: Arc<dyn Disk>, settings: &[(&str, &str)]) -> RunningNode {
    let node = started(settings, disk).await;
    let features = SupportedFeatures::current();
    let follower = RegisterBroker {
        id: FOLLOWER,
        cluster_id: None,
        incarnation: Uuid::from_u128(2),
        replaces: None,
        endpoints: Vec::new(),
        rack: None,
        features: features.iter().map(|(name, range)| (name.clone(), (range.min, range.max))).collect(),
        log_dirs: vec![Uuid::from_u128(0x2000)],
        before: Vec::new(),
        losses: Vec::new(),
        fenced: false,
    };
    let controller = &node.node().controller;
    controller.submit(follower).await.expect("decided").expect("registered");
    controller.submit_here(TwoReplicas).await.expect("decided");
    assert!(node.node().applied.wait_for(controller.image().applied_index).await);
    node
}

/// A minimal second broker with only logs, partitions and fetchers. It reads the leader's metadata.
struct Follower {
    dir: Arc<LogDir>,
    partition: Arc<Partition>,
    parts: FetcherParts,
    stop: CancellationToken,
    tasks: TaskTracker,
}

/// Builds the dependencies that the follower's fetchers need to reach the leader.
fn parts(leader: &RunningNode, partitions: Arc<PartitionRegistry>) -> FetcherParts {
    let node = leader.node();
    let config = PeerConfig {
        listener: "PLAINTEXT".to_owned(),
        timeout: TEST_TIMEOUT,
        request_timeout: TEST_TIMEOUT,
        max_response_bytes: 1 << 20,
        client_id: "follower".into(),
    };
    let (dialer, applied) = (NodeDialer::new(goatq_net::Transport::System, node.config.clone()), node.applied.clone());
    FetcherParts {
        config: FetcherConfig {
            node_id: FOLLOWER,
            max_wait: Duration::from_millis(100),
            min_bytes: 1,
            partition_bytes: 1 << 20,
            response_bytes: 1 << 20,
            max_backoff: Duration::from_millis(100),
        },
        partitions,
        peers: Arc::new(TcpPeers { dialer, applied: applied.clone(), lost: LostBrokers::default(), config }),
        applied,
        clock: node.clock.clone(),
        offload: Offload::Threads,
        live_config: node.config.clone(),
        workers: Arc::new(Workers::current()),
        throttles: node.throttles.clone(),
        counts: Arc::default(),
    }
}

impl Follower {
    fn new(leader: &RunningNode, path: &Path) -> Self {
        Self::on(leader, goatq_storage::io::default_disk(), path, Reserve { bytes: 0, percent: 0 })
    }

    fn on(leader: &RunningNode, disk: Arc<dyn Disk>, path: &Path, reserve: Reserve) -> Self {
        let dir = LogDirConfig {
            cluster_id: "cluster".to_owned(),
            node_id: FOLLOWER,
            fresh_directory_id: Uuid::from_u128(0x2000),
            reserve,
            caches: CacheLimits::default(),
            recovery_threads: 1,
            journal: JournalLimits::default(),
            journal_options: None,
        };
        let dir = LogDir::open(disk, path, dir).expect("a fresh directory");
        let tasks = TaskTracker::new();
        let partition = Self::partition(leader, &dir, 0);
        let partitions = Arc::new(PartitionRegistry::default());
        partitions.insert(partition.clone());
        Self { dir, partition, parts: parts(leader, partitions), stop: CancellationToken::new(), tasks }
    }

    /// Creates a follower replica. Only index 0 exists on the leader.
    fn partition(leader: &RunningNode, dir: &Arc<LogDir>, index: i32) -> Arc<Partition> {
        let node = leader.node();
        let image = node.image();
        let topic = image.topics.by_name("t").expect("made");
        let config = node.config.topic(None);
        let request = LogRequest {
            topic: "t".to_owned(),
            partition: index,
            topic_id: Some(topic.id),
            config: config.log.clone(),
            listener: Arc::new(NoListener),
        };
        let log = dir.open_log(request, 0).expect("a fresh log");
        let context = PartitionContext {
            node_id: FOLLOWER,
            commits: Purgatory::new(1000),
            max_lag: TEST_TIMEOUT,
            fetch_backoff: Duration::from_millis(100),
            proposals: mpsc::unbounded_channel().0,
            planted: None,
            damages: tokio::sync::mpsc::unbounded_channel().0,
            counts: Arc::default(),
        };
        let name = PartitionName { topic: "t".into(), topic_id: topic.id, index };
        let partition = Partition::new(name, context, log, config, Arc::default());
        let image = topic.partition(0).expect("there");
        let assignment = Assignment {
            leader: image.leader,
            leader_epoch: image.leader_epoch,
            partition_epoch: image.partition_epoch,
            replicas: &image.replicas,
            isr: &image.isr,
            adding: &image.adding_replicas,
            unclean_epoch: image.unclean_epoch,
        };
        partition.assign(assignment, Duration::ZERO);
        partition
    }

    /// Starts the task that makes appends durable.
    fn sync(&self) {
        let dir = self.dir.clone();
        self.tasks.spawn(async move { dir.run(()).await });
    }

    fn fetch(&mut self) {
        self.stop = CancellationToken::new();
        self.tasks.spawn(ReplicaFetchers::new(self.parts.clone()).run(self.stop.clone()));
    }

    async fn shutdown(self) {
        self.stop.cancel();
        self.dir.close_clean(0, 0).expect("closes");
        self.tasks.close();
        self.tasks.wait().await;
    }
}

fn batch(value: &str) -> bytes::Bytes {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.push(NewRecord { timestamp: 1, key: None, value: Some(value.as_bytes()), headers: &[] }).expect("fits");
    builder.build().expect("valid")
}

fn produce(partition: &Arc<Partition>, value: &str) -> goatq_partition::Appended {
    let options = ClientAppend { version: 9, all_in_sync: true, admission: None, pace: ValidationMode::InPassing };
    let permit = partition.try_permit(Writer::Internal).expect("the disk works").expect("no switch");
    permit.append(Some(batch(value).into()), options, AppendTime::at(1), None, |_| true).expect("appended")
}

async fn wait_for_isr(node: &RunningNode, expected: &[i32]) {
    let mut images = node.node().applied.watch();
    let reached = images.wait_for(|image| {
        let partition = image.topics.by_name("t").and_then(|topic| topic.partition(0));
        partition.is_some_and(|partition| partition.isr == expected)
    });
    tokio::time::timeout(TEST_TIMEOUT, reached).await.expect("in time").expect("the node runs");
}

#[tokio::test]
async fn a_follower_over_loopback() {
    let (leader_dir, follower_dir) = (TempDir::new().expect("temp dir"), TempDir::new().expect("temp dir"));
    let node = leader(leader_dir.path()).await;
    let leader_replica = node.node().partitions.get("t", 0).expect("led");
    let mut follower = Follower::new(&node, follower_dir.path());
    follower.sync();
    assert_eq!(leader_replica.in_sync_replicas(), 2);
    // The follower is in the ISR, so nothing is committed until it fetches.
    let first = produce(&leader_replica, "a");
    leader_replica.wait_durable(first.last_offset, first.leader_epoch).await.expect("durable");
    assert_eq!(leader_replica.high_watermark(), 0);
    follower.fetch();
    for value in ["b", "c", "d"] {
        let appended = produce(&leader_replica, value);
        let committed = leader_replica.wait_committed(appended.last_offset, appended.leader_epoch);
        tokio::time::timeout(TEST_TIMEOUT, committed).await.expect("in time").expect("still leading");
        assert!(follower.partition.log().durable_end() > appended.last_offset, "acknowledged before it was durable");
    }
    // The follower learns the high watermark from the next response.
    let gate = follower.partition.high_watermark_gate().clone();
    assert!(tokio::time::timeout(TEST_TIMEOUT, gate.pass(4, &Purgatory::new(10))).await.expect("in time"));
    let read = |partition: Arc<Partition>| async move {
        let read = partition.read_batches(partition.leader_epoch(), 0, 1 << 20, Isolation::HighWatermark).await;
        read.expect("readable").to_bytes()
    };
    assert_eq!(read(follower.partition.clone()).await, read(leader_replica.clone()).await);
    // A follower that stops fetching leaves the ISR and no longer blocks commits. When it returns, it catches up and
    // rejoins.
    follower.stop.cancel();
    let alone = produce(&leader_replica, "e");
    wait_for_isr(&node, &[LEADER]).await;
    let committed = leader_replica.wait_committed(alone.last_offset, alone.leader_epoch);
    tokio::time::timeout(TEST_TIMEOUT, committed).await.expect("in time").expect("still leading");
    follower.fetch();
    wait_for_isr(&node, &[LEADER, FOLLOWER]).await;
    assert_eq!(follower.partition.log_end_offset(), 5);
    follower.shutdown().await;
    node.shutdown().await;
}

#[tokio::test]
async fn fetcher_reports_the_sync_of_records_of_previous_fetcher() {
    let (leader_dir, follower_dir) = (TempDir::new().expect("temp dir"), TempDir::new().expect("temp dir"));
    let node = leader(leader_dir.path()).await;
    let leader_replica = node.node().partitions.get("t", 0).expect("led");
    let mut follower = Follower::new(&node, follower_dir.path());
    produce(&leader_replica, "a");
    // Simulate records that an earlier fetcher appended without waiting for durability.
    let requested = follower.partition.next_fetch(Duration::ZERO).expect("nothing to wait for");
    let bounds = ReadBounds { max_bytes: 1 << 20, min_one_batch: true };
    let read = leader_replica.read(0, Some(bounds), Isolation::LogEnd).expect("readable");
    let records = read.slice.expect("something").load().await.expect("readable").concat();
    let fetched = LeaderRecords { records: bytes::Bytes::from(records).into(), high_watermark: 0, log_start: 0 };
    follower.partition.on_leader_records(&requested, fetched, Duration::ZERO, 1).expect("appended");
    assert!(follower.partition.has_undurable());
    // Ensure that only durability, not backoff expiry, can trigger the next fetch.
    follower.parts.config.max_backoff = 5 * TEST_TIMEOUT;
    follower.fetch();
    // Give the fetcher time to send a request before the sync.
    tokio::time::sleep(Duration::from_millis(100)).await;
    follower.sync();
    let appended = produce(&leader_replica, "b");
    let committed = leader_replica.wait_committed(appended.last_offset, appended.leader_epoch);
    tokio::time::timeout(TEST_TIMEOUT, committed).await.expect("in time").expect("still leading");
    follower.shutdown().await;
    node.shutdown().await;
}

async fn wait_for_high_watermark(partition: &Partition, offset: i64) {
    let purgatory = Purgatory::new(1);
    let reached = partition.high_watermark_gate().pass(offset, &purgatory);
    assert!(tokio::time::timeout(TEST_TIMEOUT / 2, reached).await.expect("in time"));
}

#[tokio::test]
async fn high_watermarks_do_not_wait_for_the_fetch_to_expire() {
    let (leader_dir, follower_dir) = (TempDir::new().expect("temp dir"), TempDir::new().expect("temp dir"));
    let node = leader_with_lag(leader_dir.path(), "600000").await;
    let leader_replica = node.node().partitions.get("t", 0).expect("led");
    let mut follower = Follower::new(&node, follower_dir.path());
    follower.parts.config.max_wait = 5 * TEST_TIMEOUT;
    follower.sync();
    follower.fetch();
    for end in 1..=10 {
        if end == 5 {
            follower.partition.record_follower_read();
        }
        produce(&leader_replica, "a");
        wait_for_high_watermark(&follower.partition, end).await;
    }
    follower.shutdown().await;
    node.shutdown().await;
}

#[tokio::test]
async fn a_follower_fetches_while_it_syncs_and_acknowledges_only_what_is_durable() {
    let (leader_dir, follower_dir) = (TempDir::new().expect("temp dir"), TempDir::new().expect("temp dir"));
    let node = leader_with_lag(leader_dir.path(), "600000").await;
    let leader_replica = node.node().partitions.get("t", 0).expect("led");
    let [.., last] = ["a", "b", "c", "d"].map(|value| produce(&leader_replica, value));
    leader_replica.wait_durable(last.last_offset, last.leader_epoch).await.expect("durable");
    let mut follower = Follower::new(&node, follower_dir.path());
    // Each response has one batch, and the follower does not sync yet.
    follower.parts.config.partition_bytes = 1;
    let followed = Followed::from([((follower.partition.topic_id(), 0), follower.partition.clone())]);
    let mut fetcher = LeaderFetcher::new(follower.parts.clone(), LEADER, watch::channel(Arc::new(followed)).1);
    let mut connection = follower.parts.peers.connect(LEADER).await.expect("connected");
    for end in [1, 2, 3, 4, 4] {
        fetcher.round(connection.as_mut(), Instant::now()).await.expect("a response");
        assert_eq!((follower.partition.log_end_offset(), leader_replica.high_watermark()), (end, 0));
    }
    follower.sync();
    follower.fetch();
    wait_for_high_watermark(&follower.partition, 4).await;
    follower.shutdown().await;
    node.shutdown().await;
}

#[tokio::test]
async fn a_round_does_not_wait_for_a_partition_that_waits_for_its_disk() {
    let dirs = [(); 2].map(|()| TempDir::new().expect("temp dir"));
    let node = leader_with_lag(dirs[0].path(), "600000").await;
    let mut follower = Follower::new(&node, dirs[1].path());
    follower.parts.config.max_wait = TEST_TIMEOUT;
    let partition = follower.partition.clone();
    let followed = Followed::from([((partition.topic_id(), 0), partition.clone())]);
    let mut fetcher = LeaderFetcher::new(follower.parts.clone(), LEADER, watch::channel(Arc::new(followed)).1);
    let mut connection = follower.parts.peers.connect(LEADER).await.expect("connected");
    produce(&node.node().partitions.get("t", 0).expect("led"), "a");
    // The leader shares this thread, so it cannot respond before the switch has begun.
    let mut round = Box::pin(fetcher.round(connection.as_mut(), Instant::now()));
    assert!(round.as_mut().now_or_never().is_none());
    let (steps, switch) = std::sync::mpsc::sync_channel(0);
    let fail_slowly = move |_: &_| Err(steps.send(()).and_then(|()| steps.send(())));
    tokio::task::spawn_blocking(move || partition.replace_log(fail_slowly, |_| ()));
    switch.recv().expect("the switch begins");
    round.await.expect("a response");
    fetcher.round(connection.as_mut(), Instant::now()).await.expect("nothing to fetch");
    assert_eq!(follower.partition.log_end_offset(), 0);
    drop(switch);
    let appended = async {
        while follower.partition.log_end_offset() == 0 {
            sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, appended).await.expect("the deferred records are appended");
    follower.shutdown().await;
    node.shutdown().await;
}

/// Wraps leader connections to count requests for partition 1.
struct CountingPeers {
    peers: Arc<dyn Peers>,
    requested: Arc<watch::Sender<u32>>,
}

impl Peers for CountingPeers {
    fn connect(&self, broker: i32) -> BoxFuture<'_, Result<Box<dyn LeaderConnection>, PeerError>> {
        let requested = self.requested.clone();
        let counted =
            move |connection| Box::new(CountingConnection { connection, requested }) as Box<dyn LeaderConnection>;
        self.peers.connect(broker).map_ok(counted).boxed()
    }
}

struct CountingConnection {
    connection: Box<dyn LeaderConnection>,
    requested: Arc<watch::Sender<u32>>,
}

impl LeaderConnection for CountingConnection {
    fn fetch<'a>(
        &'a mut self,
        request: FetchRequest,
        syncing: Vec<SyncingPartition>,
        interrupt: BoxFuture<'a, ()>,
    ) -> BoxFuture<'a, Result<Option<FetchResponse>, PeerError>> {
        if request.topics.iter().flat_map(|topic| &topic.partitions).any(|requested| requested.partition == 1) {
            self.requested.send_modify(|requested| *requested += 1);
        }
        self.connection.fetch(request, syncing, interrupt)
    }

    fn extend_timeout(&mut self, factor: u32) {
        self.connection.extend_timeout(factor);
    }
}

#[tokio::test]
async fn idle_partition_does_not_delay_retry_of_another() {
    let (leader_dir, follower_dir) = (TempDir::new().expect("temp dir"), TempDir::new().expect("temp dir"));
    let node = leader(leader_dir.path()).await;
    let mut follower = Follower::new(&node, follower_dir.path());
    follower.sync();
    follower.parts.partitions.insert(Follower::partition(&node, &follower.dir, 1));
    let (requested, mut times) = watch::channel(0);
    follower.parts.peers =
        Arc::new(CountingPeers { peers: follower.parts.peers.clone(), requested: Arc::new(requested) });
    // Partition 0 gets no writes, so its fetches wait at the leader.
    follower.parts.config.max_wait = 5 * TEST_TIMEOUT;
    follower.fetch();
    let retried = tokio::time::timeout(TEST_TIMEOUT, times.wait_for(|times| *times >= 3)).await;
    retried.expect("the partition is retried").expect("the fetcher runs");
    follower.shutdown().await;
    node.shutdown().await;
}

/// Runs on its own thread, because a fetcher that never yields would hang the test.
#[test]
#[allow(clippy::disallowed_methods, reason = "see above")]
fn idle_fetcher_does_not_spin_when_assignment_channel_closes() {
    let (done_tx, done_rx) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        runtime.block_on(async {
            let leader_dir = TempDir::new().expect("temp dir");
            let node = leader(leader_dir.path()).await;
            let parts = parts(&node, Arc::default());
            let (_, partitions) = watch::channel(Arc::default());
            let fetcher = LeaderFetcher::new(parts, LEADER, partitions);
            assert!(
                tokio::time::timeout(Duration::from_millis(200), fetcher.run()).await.is_err(),
                "the fetcher exited"
            );
            node.shutdown().await;
        });
        done_tx.send(()).expect("the test waits");
    });
    done_rx.recv_timeout(TEST_TIMEOUT).expect("the fetcher yields");
}
