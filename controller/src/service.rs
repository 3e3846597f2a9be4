//! The controller's interface to the rest of the node.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicI64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use bytestring::ByteString;
use futures_util::future::BoxFuture;
use goatq_metadata::SubmitError;
use goatq_metadata::{
    balance::{BalanceSettings, own_moves::OwnMoves},
    decide::{Command, ConfigValidator, TopicDefaults},
    feature::SupportedFeatures,
    format::{LATEST_FORMAT_LEVEL, MIN_FORMAT_LEVEL},
    image::{Endpoint, MetadataImage, SharedImage},
    planted::Planted,
};
use goatq_protocol::Uuid;
use goatq_storage::commit::group_commit::GroupCommit;
use goatq_storage::io::Disk;
use goatq_storage::log::{Log, LogResources};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft::{Snapshot, raft::VoteResponse};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::{
    sync::{oneshot, watch},
    task::JoinHandle,
    time::Instant,
};

pub use crate::raft::QuorumNode;
use crate::{
    liveness::{BrokerSessions, LostNodes},
    raft::{
        MetadataRaft,
        admission::Refusal,
        guard::HistoryGuard,
        network::{AppendResponse, Members, QuorumRequest, QuorumResponse, QuorumTransport},
        state_machine::StateMachine,
    },
};

mod activity;
mod audit_events;
mod balance;
mod beacons;
pub mod calls;
mod clocks;
mod configs;
mod diagnosis;
mod disconnects;
pub(crate) mod export;
mod forks;
mod format;
mod formation;
mod full_brokers;
mod guarded;
mod handover;
mod identity;
mod leader;
mod links;
mod migration;
pub(crate) mod open;
mod queue;
mod registration;
mod rejoin;
mod repair;
mod reports;
mod restarts;
mod restore;
mod sessions;
mod settings;
#[cfg(feature = "planted")]
mod stale_controller;
mod start;
mod status;
pub mod voters;
mod workarounds;
mod writer;

pub use activity::{CommitTotals, QuorumActivity};
use calls::LeaderRequest;
pub use clocks::CompareClock;
pub use handover::{BeginHandover, DeposedLeader};
pub use reports::{BrokerReport, DescribeUsage, Usage};
pub use restarts::RecentAddresses;
use writer::Submission;

/// This node's identity and quorum settings.
#[derive(Clone, Debug)]
pub struct ClusterConfig {
    /// `node.id`.
    pub node_id: i32,
    /// Id of the log directory that holds the metadata log.
    pub directory_id: Uuid,
    /// The cluster id from `meta.properties` or the config. If `None`, it is read from the log or generated.
    pub cluster_id: Option<ByteString>,
    /// The initial voters by node id. Directory ids are zero so that all nodes bootstrap the same membership. If this
    /// and `servers` are empty, the node forms a single-node quorum. An existing quorum uses the voters in its log.
    pub voters: BTreeMap<i32, QuorumNode>,
    /// `controller.quorum.bootstrap.servers`, through which an observer finds the quorum. Their node ids are unknown.
    pub servers: Vec<Endpoint>,
    /// The endpoints advertised to other quorum nodes.
    pub endpoints: Vec<Endpoint>,
    /// Whether an observer adds itself as a voter (`controller.quorum.auto.join.enable`, KIP-1186).
    pub auto_join: bool,
    /// The request timeout, including the wait for a quorum leader.
    pub patience: Duration,
    /// `broker.session.timeout.ms`: a broker that sends no heartbeat for this long is fenced.
    pub session_timeout: Duration,
    /// Defaults for unspecified topic settings.
    pub topic_defaults: TopicDefaults,
    /// Feature levels that can be finalized.
    pub features: SupportedFeatures,
    /// The highest format level at which a new cluster forms. Simulations lower it, to run the migration.
    pub first_format_level: i16,
    /// `format.migration.lost.voters`.
    pub lost_voters: BTreeSet<i32>,
    /// Quorum timeouts and intervals.
    pub timing: QuorumTiming,
    /// Static balancer settings, which dynamic configs override.
    pub balance: BalanceSettings,
    /// A seed from the operating system, so that generated ids are unique.
    pub seed: [u8; 32],
    /// A deliberate defect. Always `None` outside simulations.
    pub planted: Option<Planted>,
}

impl ClusterConfig {
    /// Returns the default config of a single-node quorum.
    pub fn single(node_id: i32, directory_id: Uuid, seed: [u8; 32]) -> Self {
        ClusterConfig {
            node_id,
            directory_id,
            cluster_id: None,
            voters: BTreeMap::new(),
            servers: Vec::new(),
            endpoints: Vec::new(),
            auto_join: false,
            patience: Duration::from_secs(15),
            session_timeout: Duration::from_secs(9),
            topic_defaults: TopicDefaults::default(),
            features: SupportedFeatures::current(),
            first_format_level: LATEST_FORMAT_LEVEL,
            lost_voters: BTreeSet::new(),
            timing: QuorumTiming::ALONE,
            balance: BalanceSettings::default(),
            seed,
            planted: None,
        }
    }
}

/// What the quorum needs to know about the rest of this node.
#[derive(Clone, Copy, Debug)]
pub struct LocalNode {
    /// Whether `process.roles` includes `broker`. If not, the active controller fences the broker with its own id.
    pub is_broker: bool,
    /// Whether `process.roles` includes `controller`. Only a controller regains a vote after losing its disk.
    pub is_controller: bool,
    /// Whether the log directories hold partitions, which proves that a cluster has existed.
    pub has_partitions: bool,
}

/// Quorum timeouts and intervals. The timeouts matter only with several voters; a single voter elects itself
/// immediately.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuorumTiming {
    /// The leader's heartbeat interval.
    pub heartbeat: Duration,
    /// A follower starts an election after one to two times this long without leader contact
    /// (`controller.quorum.election.timeout.ms`).
    pub election_timeout: Duration,
    /// A disconnected node is declared dead after this long without contact. Must exceed the heartbeat interval.
    pub lost_after: Duration,
    /// Entries between two snapshots.
    pub snapshot_every: u64,
}

impl QuorumTiming {
    /// Timing for a single-node quorum. No follower needs heartbeats, so timers fire rarely.
    pub const ALONE: QuorumTiming = QuorumTiming {
        heartbeat: Duration::from_secs(20),
        election_timeout: Duration::from_secs(60),
        lost_after: Duration::from_secs(30),
        snapshot_every: 5_000,
    };
}

impl Default for QuorumTiming {
    fn default() -> Self {
        QuorumTiming {
            heartbeat: Duration::from_millis(250),
            election_timeout: Duration::from_millis(1_000),
            lost_after: Duration::from_millis(300),
            snapshot_every: 5_000,
        }
    }
}

/// The location of the metadata log, snapshots and quorum state: `<log_dir>/__cluster_metadata-0`.
#[derive(Clone, Debug)]
pub struct MetadataStorage {
    /// The disk.
    pub disk: Arc<dyn Disk>,
    /// The log directory; its lock is held by the caller.
    pub log_dir: PathBuf,
    /// Resources shared by the logs in that directory.
    pub resources: Arc<LogResources>,
    /// The directory's group commit, which the caller runs.
    pub commit: GroupCommit,
    /// Whether blocking disk calls (startup, snapshots, truncation) run on tokio's blocking pool. Simulations disable
    /// this to stay deterministic.
    pub offload: bool,
}

/// Why the controller did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The metadata log, the snapshot or the state of the quorum cannot be read or written.
    #[error("metadata storage: {0}")]
    Storage(String),
    /// The log belongs to another cluster.
    #[error(transparent)]
    WrongCluster(#[from] goatq_metadata::decide::cluster::WrongCluster),
    /// The config is inconsistent.
    #[error("quorum configuration: {0}")]
    Config(String),
    /// Raft stopped.
    #[error("raft: {0}")]
    Raft(String),
}

/// The quorum state, for DescribeQuorum, health checks and metrics.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuorumStatus {
    /// This node.
    pub node_id: i32,
    /// The current leader, if any.
    pub leader: Option<i32>,
    /// The term, which is the leader epoch of the metadata log.
    pub term: i32,
    /// The voters.
    pub voters: BTreeMap<i32, QuorumNode>,
    /// The observers, which replicate the log without voting.
    pub learners: BTreeMap<i32, QuorumNode>,
    /// Index of the last entry in this node's log, -1 for none.
    pub last_index: i64,
    /// Index of the last entry known to be committed, -1 for none.
    pub committed_index: i64,
    /// Index of the last entry that is in the image, -1 for none.
    pub applied_index: i64,
    /// Last index in the newest snapshot, -1 for none.
    pub snapshot_index: i64,
    /// On the leader: the last index that each node is known to have.
    pub replicated: BTreeMap<i32, i64>,
    /// On the leader: milliseconds since the last contact with each node. Nodes that never responded are omitted.
    pub heard_ms: BTreeMap<i32, u64>,
    /// Why the controller has stopped, if it has.
    pub failure: Option<String>,
}

/// The controller of this node. Clones are handles to the same one.
#[derive(Clone)]
pub struct Controller {
    running: Arc<Running>,
}

/// How long a shutdown waits for the entry that is being written.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(2);

/// State shared by the handles.
struct Running {
    raft: MetadataQuorum,
    queue: queue::JobSender,
    images: watch::Receiver<SharedImage>,
    stop: watch::Sender<bool>,
    writer: tokio::sync::Mutex<Option<JoinHandle<()>>>,
    /// Updated by the writer.
    commits: Arc<Mutex<CommitTotals>>,
    log: Arc<Log>,
    storage: MetadataStorage,
    repairs: repair::Repairs,
    forks: forks::Forks,
    offload: bool,
    transport: Arc<dyn QuorumTransport>,
    members: Members,
    /// Bootstrap nodes to contact when the leader is unknown.
    servers: Vec<(u64, QuorumNode)>,
    next_server: AtomicUsize,
    request_timeout: Duration,
    started: Instant,
    sessions: Mutex<BrokerSessions>,
    /// False on a standalone node.
    monitors_sessions: bool,
    /// On the leader: the ids and epochs of the unfenced brokers whose process has ended, and the evidence.
    ended: Mutex<BTreeMap<(i32, i64), &'static str>>,
    /// Lock order: after `sessions`.
    lost: Mutex<LostNodes>,
    beacons: beacons::Beacons,
    links: links::LinkState,
    addresses: RecentAddresses,
    stop_turns: Mutex<crate::stops::StopTurns>,
    /// Incremented when `lost` changes, and while a node is silent.
    losses: watch::Sender<u64>,
    /// Time of the last leader message, or of this node's last announcement.
    last_leader_contact: Mutex<Instant>,
    /// The last known leader.
    last_leader: Mutex<Option<i32>>,
    /// Incremented when an immediate heartbeat is requested from this node.
    heartbeat_requests: watch::Sender<u64>,
    event_sink: std::sync::OnceLock<audit_events::EventSink>,
    /// The applied index from the local broker's last heartbeat.
    local_applied: AtomicI64,
    election_timeout: Duration,
    refused: watch::Sender<Option<Refusal>>,
    /// On the leader: the brokers' disk usage reports.
    reports: Mutex<reports::Reports>,
    /// On the leader: locked while the balancer submits, so that no operator's reassignment gets in between.
    own_moves: tokio::sync::Mutex<OwnMoves>,
    /// On the leader: its term, and the clock readings that nodes sent in it.
    clocks: Mutex<Option<(u64, crate::clocks::Readings)>>,
    handovers: handover::Handovers,
    migration: migration::Migration,
    /// Held while the membership changes.
    membership_lock: tokio::sync::Mutex<()>,
    local: LocalNode,
    directory_id: Uuid,
    /// Tells this process from another with the same node id and directory id.
    process_id: Uuid,
    configured_voters: BTreeSet<u64>,
    guard: Arc<HistoryGuard>,
    join_state: watch::Sender<formation::JoinState>,
    /// When this node last heard from the leader or, as leader, from a majority.
    quorum_contact: Mutex<Instant>,
    planted: Option<Planted>,
}

/// First placeholder id for bootstrap servers, whose node ids are unknown.
pub const UNKNOWN_NODE: u64 = 1 << 40;

impl Running {
    /// Whether other quorum nodes exist or may exist.
    fn has_peers(&self) -> bool {
        let others = || {
            let metrics = self.server_metrics();
            metrics.membership_config.voter_ids().any(|voter| voter != metrics.id)
        };
        !self.servers.is_empty() || others()
    }

    fn leader(&self) -> Option<u64> {
        self.raft.server_metrics().borrow_watched().current_leader
    }

    fn is_leader(&self) -> bool {
        self.raft.server_metrics().borrow_watched().state.is_leader()
    }

    /// Returns a copy of Raft's server metrics. Holding the watch borrow can deadlock: a waiting writer blocks new
    /// readers, so a second borrow would wait for the writer while the writer waits for the first.
    fn server_metrics(&self) -> RaftServerMetrics<MetadataRaft> {
        self.raft.server_metrics().borrow_watched().clone()
    }

    /// Returns the configured controllers and the other voters in turn.
    fn next_server(&self) -> Option<(u64, QuorumNode)> {
        let metrics = self.server_metrics();
        let is_new = |id: &u64| *id != metrics.id && !self.configured_voters.contains(id);
        let voters = metrics.membership_config.voter_ids().filter(is_new);
        let mut servers = self.servers.clone();
        servers.extend(voters.filter_map(|id| Some((id, self.members.get(id)?))));
        let at = self.next_server.fetch_add(1, Ordering::Relaxed).checked_rem(servers.len())?;
        servers.into_iter().nth(at)
    }
}

/// Openraft with the state machine of this crate.
pub(crate) type MetadataQuorum = openraft::Raft<MetadataRaft, StateMachine>;

impl fmt::Debug for Controller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Controller").field("node_id", self.running.raft.node_id()).finish_non_exhaustive()
    }
}

impl Controller {
    /// Opens the metadata log and bootstraps the quorum if it is new. In a single-node quorum, returns once this node
    /// leads and has applied the whole log. In a multi-node quorum, returns before a leader is known. `storage.commit`
    /// must be running. Spawns its tasks on the current tokio runtime.
    pub async fn start(
        config: ClusterConfig,
        local: LocalNode,
        storage: MetadataStorage,
        validator: Arc<dyn ConfigValidator>,
        transport: Arc<dyn QuorumTransport>,
    ) -> Result<Controller, StartError> {
        start::start(config, local, storage, validator, transport).await
    }

    /// Returns the latest applied image.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.running.images.borrow().clone()
    }

    /// Subscribes to new images. A slow subscriber sees only the latest; use [`goatq_metadata::image::MetadataDelta::between`]
    /// to find what changed.
    pub fn watch(&self) -> watch::Receiver<Arc<MetadataImage>> {
        self.running.images.clone()
    }

    /// Decides a command against the latest state, writes its records and returns once they are applied.
    ///
    /// Waits while the queue is full. Dropping the future cancels the command only if it stays queued for a second. A
    /// non-leader forwards the command and waits until its own image includes the change.
    ///
    /// # Errors
    /// Returns [`SubmitError::NotLeader`] if no leader was found in time, or [`SubmitError::Unknown`] if the leader was
    /// lost during the call.
    pub async fn submit<C: LeaderRequest>(&self, command: C) -> Result<C::Answer, SubmitError> {
        self.call(command).await
    }

    /// Like [`Controller::submit`], but fails instead of forwarding if this node is not the leader. It also fails
    /// until the cluster has formed and [migrated](crate::migration).
    pub async fn submit_here<C: Command>(&self, command: C) -> Result<C::Response, SubmitError> {
        // The rules assume the formats of a level that this build serves.
        if self.image().features.format_level() < MIN_FORMAT_LEVEL {
            return Err(self.not_leader());
        }
        self.enqueue(command).await
    }

    /// Hands a command to the writer, at any format level.
    async fn enqueue<C: Command>(&self, command: C) -> Result<C::Response, SubmitError> {
        let (reply, response) = oneshot::channel();
        let job = Submission::new(command, reply);
        self.running.queue.send(Box::new(job)).await?;
        response.await.unwrap_or(Err(SubmitError::Stopped))
    }

    /// Handles a request from another quorum node. The caller must have authenticated the sender.
    pub async fn handle(&self, request: QuorumRequest) -> Result<QuorumResponse, SubmitError> {
        self.handle_boxed(request).await
    }

    fn handle_boxed(&self, request: QuorumRequest) -> BoxFuture<'_, Result<QuorumResponse, SubmitError>> {
        Box::pin(async move {
            let raft = &self.running.raft;
            let stopped = |_| SubmitError::Stopped;
            Ok(match request {
                QuorumRequest::Call(call) => QuorumResponse::Call(self.handle_call(call).await),
                _ if self.divergence().is_some() || !self.limits().admit(&request) => return Err(SubmitError::Stopped),
                _ if workarounds::commits_past_its_term(&request) => return Err(SubmitError::Stopped),
                QuorumRequest::Append(request) => {
                    self.record_leader_contact(Some(request.vote.leader_id().voted_for));
                    let committed = request.leader_commit;
                    let response = raft.append_entries(request).await.map_err(|_| SubmitError::Stopped)?.into();
                    if !matches!(response, AppendResponse::HigherVote(_)) {
                        self.on_leader_contact(committed);
                    }
                    QuorumResponse::Append(response)
                }
                QuorumRequest::Vote { request, .. } | QuorumRequest::PreVote(request)
                    if !self.running.guard.elections.lock().may_vote_for(&request) =>
                {
                    QuorumResponse::Vote(VoteResponse::new(self.running.server_metrics().vote, None, false))
                }
                QuorumRequest::Vote { mut request, is_transfer } => {
                    if is_transfer {
                        // Raft ends only the lease of the leader that is named here. A delayed request deposes no newer
                        // leader, because its term is not higher.
                        let own_vote = raft.with_raft_state(|state| *state.vote_ref());
                        request.leadership_transfer_from = Some(own_vote.await.map_err(stopped)?);
                    }
                    QuorumResponse::Vote(raft.vote(request).await.map_err(|_| SubmitError::Stopped)?)
                }
                QuorumRequest::PreVote(request) => {
                    QuorumResponse::Vote(raft.pre_vote(request).await.map_err(|_| SubmitError::Stopped)?)
                }
                QuorumRequest::Snapshot { vote, meta, data } => {
                    let snapshot = Snapshot { meta, snapshot: data };
                    QuorumResponse::Snapshot(raft.install_full_snapshot(vote, snapshot).await.map_err(stopped)?)
                }
                QuorumRequest::TransferLeader(request) => {
                    QuorumResponse::TransferLeader(raft.handle_transfer_leader(request).await.map_err(stopped)?)
                }
            })
        })
    }

    /// Returns a member's directory id and endpoints, and whether it is a voter.
    pub fn member(&self, id: i32) -> Option<(QuorumNode, bool)> {
        let id = u64::try_from(id).ok()?;
        let node = self.running.members.get(id)?;
        let voter = self.running.server_metrics().membership_config.voter_ids().any(|voter| voter == id);
        Some((node, voter))
    }

    /// Waits until the quorum rejects this node, and returns the reason.
    pub async fn refused(&self) -> Refusal {
        let mut refused = self.running.refused.subscribe();
        loop {
            if let Some(refusal) = refused.borrow_and_update().clone() {
                return refusal;
            }
            if refused.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Returns this node's view of the quorum.
    pub fn status(&self) -> QuorumStatus {
        let applied = self.running.images.borrow().applied_index;
        let status = status::status(&self.running.raft.metrics().borrow_watched(), applied);
        QuorumStatus { failure: self.divergence().or(status.failure), ..status }
    }

    /// Stops the controller. Queued commands fail with [`SubmitError::Stopped`]; all acknowledged ones are durable.
    /// Idempotent.
    pub async fn shutdown(&self) {
        self.running.stop.send_replace(true);
        if let Some(mut writer) = self.running.writer.lock().await.take() {
            // Without a majority the write never completes, so stop Raft to unblock the writer. A panicked writer
            // counts as stopped.
            let stopped = tokio::select! {
                biased;
                ended = tokio::time::timeout(SHUTDOWN_GRACE, &mut writer) => ended.is_ok(),
                () = self.majority_unreachable() => false,
            };
            self.running.raft.shutdown().await.ok();
            if !stopped {
                writer.await.ok();
            }
            let log = self.running.log.clone();
            let closed = match self.running.offload {
                true => tokio::task::spawn_blocking(move || log.close(0)).await.map_err(|error| error.to_string()),
                false => Ok(log.close(0)),
            };
            if let Err(error) = closed.and_then(|closed| closed.map_err(|error| error.to_string())) {
                tracing::warn!(%error, "failed to close the metadata log cleanly; it will be recovered at the next start");
            }
        }
    }
}
