//! A simulated machine: a disk, clocks, a network host and the node that runs on it across restarts.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use goatq_broker::server::assembly::{NodeOptions, RunningNode, recover_quorum};
use goatq_config::machine::Machine as Size;
use goatq_config::settings::{Entry, Origin, Settings};
use goatq_metadata::format::LATEST_FORMAT_LEVEL;
use goatq_metadata::planted::Planted;
use goatq_net::Transport;
use goatq_net::transport::Network;
use goatq_node::Node;
use goatq_objects::Bucket;
use goatq_runtime::telemetry::health::Health;
use goatq_runtime::telemetry::loggers::Loggers;
use goatq_runtime::threads::offload::Offload;
use goatq_runtime::threads::workers::Workers;
use goatq_storage::io::sim::SimDisk;
use goatq_traffic::history::PartitionKey;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::sync::{Notify, mpsc};

use super::clock::SimClock;
use super::defect::Defect;
use super::disk_faults::DiskStatus;
use super::invariants::tokens::SASL_PORT;
use super::nemesis::RESERVE;
use super::net::{CopyNetwork, SimNetwork, copy_host};
use super::store::FaultyStore;

/// The client port.
pub const PORT: u16 = 9092;
/// The log directory.
pub(super) const DATA: &str = "/data";
/// Another log directory, which never fails.
pub(super) const SECOND_DATA: &str = "/second";
/// The metadata log directory, when it is separate from the data.
pub(super) const METADATA: &str = "/metadata";
pub(super) const CLUSTER_ID: &str = "goats-goats-goats-goaw";

/// A simulated machine. Node ids start at 1.
pub struct Machine {
    /// `node.id`.
    pub id: i32,
    /// The host name.
    pub host: String,
    pub(super) metadata_dir: &'static str,
    settings: Vec<(&'static str, String)>,
    network: Arc<dyn Network>,
    planted: Option<Planted>,
    skew: Arc<AtomicI64>,
    /// The memory that the node sees at its next start.
    pub(super) memory: AtomicU64,
    stop: Notify,
    pub(super) state: Mutex<State>,
}

pub(super) struct State {
    pub(super) disk: SimDisk,
    pub(super) disk_status: DiskStatus,
    /// Whether the disk was full during this incarnation. The effects may surface later.
    pub(super) has_been_full: bool,
    /// Whether a file was ever damaged.
    pub(super) has_damage: bool,
    /// The replicas whose segments the injector has damaged.
    pub(super) damaged_logs: Arc<BTreeSet<PartitionKey>>,
    /// Whether the node keeps running on [`SECOND_DATA`] when [`DATA`] fails.
    pub(super) has_second_disk: bool,
    seeds: StdRng,
    pub(super) incarnation: u32,
    /// Whether a start is under way. Such a node may already run its tasks, but the checks cannot see it.
    pub(super) is_starting: bool,
    running: Option<Running>,
    pub(super) operator: OperatorState,
    pub(super) store: Option<FaultyStore>,
}

impl State {
    fn new(disk: SimDisk, seeds: StdRng) -> Self {
        Self {
            disk,
            disk_status: DiskStatus::Healthy,
            has_been_full: false,
            has_damage: false,
            damaged_logs: Arc::default(),
            has_second_disk: false,
            seeds,
            incarnation: 0,
            is_starting: false,
            running: None,
            operator: OperatorState::default(),
            store: None,
        }
    }
}

/// What the operator has done to a machine, and what came of it.
#[derive(Default)]
pub(super) struct OperatorState {
    /// Settings that override the machine's own.
    pub(super) settings: Vec<(&'static str, String)>,
    /// Run `cluster recover` before the next start.
    pub(super) recover: bool,
    /// Whether the node may refuse to start or to continue.
    pub(super) may_refuse: bool,
    refusal: Option<String>,
}

#[derive(Clone)]
struct Running {
    node: Arc<Node>,
    health: Arc<Health>,
    pauses: mpsc::Sender<Duration>,
}

/// How a node crashes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CrashKind {
    /// The process is killed; its writes survive in the page cache.
    Kill,
    /// The machine loses power; unsynced writes may be lost or torn.
    PowerCut,
}

/// Settings shared by all machines in a simulation.
#[derive(Debug, Clone)]
pub struct ClusterSpec {
    /// The initial number of machines.
    pub machines: i32,
    /// `default.replication.factor`, and that of the offsets topic.
    pub replication: i16,
    /// `min.insync.replicas`.
    pub min_insync: i16,
    /// Whether the load topic uses page-cache durability. Then at most `min.insync.replicas` - 1 replicas may lose
    /// their page cache before the cluster has fully recovered.
    pub page_cache: bool,
    /// The disk faults that can occur.
    pub disks: DiskMode,
    /// Whether segments roll and are compacted within seconds.
    pub rolls: bool,
    /// A deliberate defect.
    pub defect: Option<Defect>,
}

/// The disk faults that can occur in addition to full and slow disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskMode {
    /// None.
    Reliable,
    /// One disk at a time fails and is replaced by an empty one. The metadata log is on a separate disk.
    Failing,
    /// Bits flip on this node's disk.
    Corrupting(i32),
}

impl Machine {
    /// Creates a machine with an empty disk.
    pub fn new(id: i32, spec: &ClusterSpec, seed: u64) -> Arc<Self> {
        Self::with_settings(id, spec, seed, settings(id, spec), Arc::new(SimNetwork))
    }

    pub(super) fn with_settings(
        id: i32,
        spec: &ClusterSpec,
        seed: u64,
        settings: Vec<(&'static str, String)>,
        network: Arc<dyn Network>,
    ) -> Arc<Self> {
        let mut seeds = StdRng::seed_from_u64(seed);
        let disk = SimDisk::new(seeds.next_u64());
        disk.set_slowness(3);
        disk.set_uncached(10);
        if spec.defect == Some(Defect::AckBeforeSync) {
            // The segments of one partition. With other files, a node would only refuse to start.
            disk.set_early_ack("load-0/0");
        }
        Arc::new(Self {
            id,
            host: host(id),
            metadata_dir: metadata_dir(spec),
            settings,
            network,
            planted: spec.defect.and_then(Defect::planted),
            skew: Arc::default(),
            memory: Size::default().memory.into(),
            stop: Notify::new(),
            state: Mutex::new(State::new(disk, seeds)),
        })
    }

    /// Returns a machine with this one's settings, its store and a snapshot of its disk, on the network of the copies.
    pub(super) fn copy(&self, seed: u64) -> Arc<Self> {
        let state = self.state.lock();
        let settings = state.operator.settings.clone();
        let disk = state.disk.crash_image();
        disk.set_bandwidth(None);
        Arc::new(Self {
            host: copy_host(&self.host),
            settings: self.settings.clone(),
            memory: self.memory.load(Ordering::Relaxed).into(),
            network: Arc::new(CopyNetwork),
            skew: Arc::default(),
            stop: Notify::new(),
            state: Mutex::new(State {
                operator: OperatorState { settings, may_refuse: true, ..OperatorState::default() },
                store: state.store.as_ref().map(FaultyStore::mount),
                has_damage: state.has_damage,
                damaged_logs: state.damaged_logs.clone(),
                ..State::new(disk, StdRng::seed_from_u64(seed))
            }),
            ..*self
        })
    }

    /// Runs one incarnation of the node until it is stopped or fails.
    ///
    /// # Errors
    /// Fails if the node does not start or exits, unless an injected disk fault explains it.
    pub async fn run(self: Arc<Self>) -> anyhow::Result<()> {
        let ended = self.run_node().await;
        let mut state = self.state.lock();
        match ended {
            Err(error) if state.operator.may_refuse => {
                (state.operator.refusal, state.running) = (Some(format!("{error:#}")), None);
                Ok(())
            }
            ended => ended,
        }
    }

    /// Why the node has refused to start or to continue since it was last started.
    pub(super) fn refusal(&self) -> Option<String> {
        self.state.lock().operator.refusal.clone()
    }

    async fn run_node(&self) -> anyhow::Result<()> {
        if std::mem::take(&mut self.state.lock().operator.recover) {
            recover_quorum(self.options()?, &[], |_| true).await?;
            self.crash(CrashKind::PowerCut);
        }
        let is_failed = self.is_poisoned();
        let store = self.state.lock().store.clone();
        self.state.lock().is_starting = true;
        let store = store.map(|store| Bucket::new(Arc::new(store)));
        let started = RunningNode::start(NodeOptions { store, ..self.options()? }).await;
        self.state.lock().is_starting = false;
        let node = match started {
            Ok(node) => node,
            Err(error) if is_failed || self.disk_status().allows_start_failure() => {
                tracing::info!(
                    host = self.host,
                    error = format!("{error:#}"),
                    "node failed to start because of an injected disk fault"
                );
                return Ok(());
            }
            Err(error) => anyhow::bail!("{} failed to start: {error:#}", self.host),
        };
        anyhow::ensure!(!is_failed || self.state.lock().has_second_disk, "{} started on a failed disk", self.host);
        let health = node.health().clone();
        let (pauses, mut requested) = mpsc::channel(1);
        self.state.lock().running = Some(Running { node: node.node().clone(), health: health.clone(), pauses });
        let pausing = async {
            while let Some(duration) = requested.recv().await {
                tokio::time::advance(duration).await;
            }
            std::future::pending().await
        };
        tokio::select! {
            biased;
            failure = health.failure() => {
                anyhow::ensure!(self.is_expected_failure(&failure), "{} failed: {failure}", self.host);
            }
            () = self.stop.notified() => {}
            () = pausing => {}
        }
        node.shutdown().await;
        self.state.lock().running = None;
        Ok(())
    }

    fn options(&self) -> anyhow::Result<NodeOptions> {
        let entry = |(name, value): &(&str, String)| Entry {
            name: (*name).to_owned(),
            value: value.clone(),
            origin: Origin::CommandLine,
        };
        let mut state = self.state.lock();
        let settings = Settings::new(self.settings.iter().chain(&state.operator.settings).map(entry))?;
        state.incarnation += 1;
        let mut seed = [0; 32];
        state.seeds.fill_bytes(&mut seed);
        let at = turmoil::since_epoch().unwrap_or_default();
        Ok(NodeOptions {
            settings,
            machine: Size { memory: self.memory.load(Ordering::Relaxed), ..Size::default() },
            clock: Arc::new(SimClock::boot(at, self.skew.clone())),
            disk: Arc::new(state.disk.clone()),
            transport: Transport::StandIn(self.network.clone()),
            workers: Workers::current(),
            offload: Offload::Inline,
            loggers: Loggers::detached(),
            seed,
            first_format_level: if seed[0] % 2 == 0 { LATEST_FORMAT_LEVEL } else { 1 + i16::from(seed[1] % 5) },
            store: None,
            planted: self.planted,
        })
    }

    /// Requests a clean shutdown.
    pub fn stop(&self) {
        self.stop.notify_one();
    }

    /// Lets time pass on the node without running it, as after SIGSTOP. No time passes for other hosts.
    pub(super) fn pause(&self, duration: Duration) {
        if let Some(running) = &self.state.lock().running {
            // A node that is shutting down does not pause.
            let _ = running.pauses.try_send(duration);
        }
    }

    /// Applies a crash to the disk. The caller must drop the node's tasks.
    pub fn crash(&self, kind: CrashKind) {
        let mut state = self.state.lock();
        state.is_starting = false;
        state.running = None;
        state.update_disk_status();
        state.disk = match kind {
            CrashKind::Kill => state.disk.restart(),
            CrashKind::PowerCut => state.disk.crash(),
        };
    }

    /// Reopens the disk, unchanged, for the next incarnation.
    pub fn prepare_restart(&self) {
        let mut state = self.state.lock();
        state.disk = state.disk.restart();
        state.operator.refusal = None;
        state.has_been_full = state.disk_status == DiskStatus::Full;
    }

    /// Sets the wall clock forward or back.
    pub fn jump_clock(&self, by_ms: i64) {
        self.skew.fetch_add(by_ms, Ordering::Relaxed);
    }

    /// Returns the incarnation number and node, if startup got far enough to create it.
    pub fn node(&self) -> Option<(u32, Arc<Node>)> {
        let state = self.state.lock();
        state.running.as_ref().map(|running| (state.incarnation, running.node.clone()))
    }

    /// Whether the node is serving requests.
    pub fn is_serving(&self) -> bool {
        self.state.lock().running.as_ref().is_some_and(|running| running.health.is_serving())
    }

    /// Whether the node is serving, and has found that it counts in the quorum.
    pub(super) fn is_ready(&self) -> bool {
        let state = self.state.lock();
        state.running.as_ref().is_some_and(|running| running.health.is_serving() && running.health.awaited().is_none())
    }

    /// The problems that the node reports to its probes.
    pub(super) fn problems(&self) -> Vec<String> {
        self.state.lock().running.as_ref().map(|running| running.health.problems()).unwrap_or_default()
    }

    /// The disk.
    pub fn disk(&self) -> SimDisk {
        self.state.lock().disk.clone()
    }
}

/// Returns a machine's host name.
pub fn host(id: i32) -> String {
    format!("n{id}")
}

pub(super) fn id_of_host(host: &str) -> Option<i32> {
    host.strip_prefix('n')?.parse().ok()
}

fn metadata_dir(spec: &ClusterSpec) -> &'static str {
    if spec.disks == DiskMode::Failing { METADATA } else { DATA }
}

const FAILURE_TIMEOUTS: [(&str, &str); 5] = [
    ("controller.quorum.election.timeout.ms", "300"),
    ("controller.quorum.request.timeout.ms", "500"),
    ("broker.heartbeat.interval.ms", "300"),
    ("broker.session.timeout.ms", "1500"),
    ("node.silence.timeout.ms", "750"),
];

const GROUP_SETTINGS: &[(&str, &str)] = &[
    ("group.streams.session.timeout.ms", "1000"),
    ("group.streams.heartbeat.interval.ms", "250"),
    ("group.streams.initial.rebalance.delay.ms", "100"),
    ("group.streams.assignment.interval.ms", "100"),
    ("group.streams.num.standby.replicas", "1"),
    ("group.consumer.min.session.timeout.ms", "1000"),
    ("group.consumer.session.timeout.ms", "1000"),
    ("group.consumer.min.heartbeat.interval.ms", "250"),
    ("group.consumer.heartbeat.interval.ms", "250"),
    ("group.consumer.assignment.interval.ms", "100"),
    ("group.share.assignment.interval.ms", "100"),
    ("group.share.min.session.timeout.ms", "5000"),
    ("group.share.session.timeout.ms", "5000"),
    ("group.share.min.heartbeat.interval.ms", "500"),
    ("group.share.heartbeat.interval.ms", "500"),
    ("group.share.min.record.lock.duration.ms", "5000"),
    ("group.share.record.lock.duration.ms", "5000"),
    // Keep lost responses from exhausting the delivery attempts.
    ("group.share.delivery.count.limit", "10"),
    ("group.initial.rebalance.delay.ms", "100"),
    ("group.min.session.timeout.ms", "500"),
];

/// Returns the node settings. Timeouts are shortened so that a short run contains many elections.
pub(super) fn settings(id: i32, spec: &ClusterSpec) -> Vec<(&'static str, String)> {
    let voters: Vec<_> = (1..=spec.machines).map(|id| format!("{id}@{}:9093", host(id))).collect();
    let servers: Vec<_> = (1..=spec.machines).map(|id| format!("{}:9093", host(id))).collect();
    // A node that joins later uses bootstrap servers and starts as an observer.
    let quorum = if id <= spec.machines {
        ("controller.quorum.voters", voters.join(","))
    } else {
        ("controller.quorum.bootstrap.servers", servers.join(","))
    };
    let text = |value: &str| value.to_owned();
    let advertised = format!("PLAINTEXT://{0}:{PORT},CONTROLLER://{0}:9093,SASL_PLAINTEXT://{0}:{SASL_PORT}", host(id));
    let mut settings = vec![
        ("node.id", id.to_string()),
        ("cluster.id", text(CLUSTER_ID)),
        ("log.dirs", text(DATA)),
        ("metadata.log.dir", text(metadata_dir(spec))),
        ("log.dir.reserve.bytes", RESERVE.to_string()),
        (
            "listeners",
            format!("PLAINTEXT://0.0.0.0:{PORT},CONTROLLER://0.0.0.0:9093,SASL_PLAINTEXT://0.0.0.0:{SASL_PORT}"),
        ),
        ("advertised.listeners", advertised),
        ("allow.insecure.listeners", text("true")),
        ("listener.name.sasl_plaintext.sasl.enabled.mechanisms", text("PLAIN")),
        ("listener.name.sasl_plaintext.plain.sasl.jaas.config", text("PlainLoginModule required user_ada=secret;")),
        ("delegation.token.secret.key", text("secret")),
        ("http.listener", text("")),
        quorum,
        ("connections.max.idle.ms", text("10000")),
        ("replica.lag.time.max.ms", text("1500")),
        ("replica.fetch.wait.max.ms", text("200")),
        // Node 2 fills its responses.
        ("replica.fetch.max.bytes", text(if id == 2 { "2048" } else { "1048576" })),
        ("num.replica.fetchers", text(if id == 3 { "2" } else { "1" })),
        (
            "deleted.topic.retention.ms",
            text(if id == crate::clients::undeleter::RETAINING_NODE && spec.rolls { "31536000000" } else { "0" }),
        ),
        ("replica.socket.timeout.ms", text("1000")),
        ("controlled.shutdown.max.wait.ms", text(if id == 1 { "0" } else { "500" })),
        ("replica.fetch.backoff.ms", text("100")),
        ("min.insync.replicas", spec.min_insync.to_string()),
        ("default.replication.factor", spec.replication.to_string()),
        ("offsets.topic.replication.factor", spec.replication.to_string()),
        ("offsets.topic.num.partitions", text("2")),
        ("transaction.state.log.replication.factor", spec.replication.to_string()),
        ("transaction.state.log.num.partitions", text("2")),
        ("share.coordinator.state.topic.replication.factor", spec.replication.to_string()),
        ("share.coordinator.state.topic.num.partitions", text("2")),
        ("auto.create.topics.enable", text("false")),
        ("log.segment.bytes", text("1048576")),
        ("log.scrub.interval.ms", text("3000")),
        // Wall clocks are set hours forward and back.
        ("log.message.timestamp.after.max.ms", i64::MAX.to_string()),
    ];
    settings.extend(FAILURE_TIMEOUTS.iter().chain(GROUP_SETTINGS).map(|(name, value)| (*name, text(value))));
    if spec.rolls {
        let intervals = ["log.roll.ms", "log.cleaner.backoff.ms", "log.retention.check.interval.ms"];
        settings.extend(intervals.map(|name| (name, text("1000"))));
    }
    settings
}
