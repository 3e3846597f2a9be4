//! Controller startup: opening storage, bootstrapping the quorum and becoming leader.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicI64, AtomicUsize},
    },
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use goatq_metadata::{
    decide::{ConfigValidator, cluster::FormCluster},
    entropy::Entropy,
    image::SharedImage,
    planted::Planted,
};
use openraft::{Config, SnapshotPolicy, async_runtime::watch::WatchReceiver};
use parking_lot::Mutex;
use tokio::{
    sync::{mpsc, watch},
    time::Instant,
};

use super::{
    ClusterConfig, Controller, LocalNode, MetadataQuorum, MetadataStorage, QuorumNode, QuorumTiming, Running,
    StartError, SubmitError, UNKNOWN_NODE,
    forks::{Forks, check_not_superseded},
    formation::JoinState,
    open::{Opened, Source, open_storage},
    repair::{RepairStatus, Repairs},
    writer::{Rules, Writer},
};
use crate::{
    liveness::{BrokerSessions, LostNodes},
    raft::{
        admission::is_pending_voter,
        disk::blocking,
        guard::HistoryGuard,
        log_store::LogReader,
        missing::Limits,
        network::{Members, Network, QuorumTransport},
        salvage::set_aside_folders,
        state_machine::StateMachine,
        voters::could_split,
    },
};

/// Election timeouts within which the voters replace a silent leader, if they can. That takes them a lease and a
/// randomized timeout, up to four times the setting.
const REPLACEMENT_TIMEOUTS: u32 = 6;

pub(super) fn start(
    config: ClusterConfig,
    local: LocalNode,
    storage: MetadataStorage,
    validator: Arc<dyn ConfigValidator>,
    transport: Arc<dyn QuorumTransport>,
) -> BoxFuture<'static, Result<Controller, StartError>> {
    Box::pin(async move {
        let node_id = u32::try_from(config.node_id)
            .map_err(|_| StartError::Config(format!("node.id {} is negative", config.node_id)))?;
        let voters = voters(&config, u64::from(node_id))?;
        let controller = open_and_run(&config, node_id, &voters, local, storage, validator, transport).await?;
        // Claims and probes take the membership from the metrics, which are empty until Raft has run.
        controller.running.raft.is_initialized().await.ok();
        controller.running.transport.send_history_claims(Box::new(controller.history_claims()));
        if let Err(error) = form(&controller, &config, voters).await {
            controller.shutdown().await;
            return Err(error);
        }
        spawn_quorum_tasks(&controller, &config);
        Ok(controller)
    })
}

async fn open_and_run(
    config: &ClusterConfig,
    node_id: u32,
    voters: &BTreeMap<u64, QuorumNode>,
    local: LocalNode,
    storage: MetadataStorage,
    validator: Arc<dyn ConfigValidator>,
    transport: Arc<dyn QuorumTransport>,
) -> Result<Controller, StartError> {
    let (Opened { log_store, snapshots, content, missing, .. }, status) =
        open(storage.clone(), node_id, config).await?;
    let guard = history_guard(log_store.reader(), missing.as_ref().map(Limits::new).unwrap_or_default());
    let forks = Forks::new(log_store.log().log_end_offset() == 0 && missing.is_none(), config.auto_join);
    let log = log_store.log().clone();
    let (published, images) = watch::channel(SharedImage::default());
    let members = members(voters);
    let machine = StateMachine::new(snapshots, content, published, members.clone());
    let repairs = Repairs::new(log_store.state_slots(), machine.snapshots(), status);
    let settings = Arc::new(raft_config(config)?);
    let network = Network::new(transport.clone(), members.clone(), guard.clone());
    let raft = MetadataQuorum::new(node_id.into(), settings, network, log_store, machine).await.map_err(raft_error)?;
    let (queue, jobs) = super::queue::channel();
    let (stop, stopped) = watch::channel(false);
    let rules = rules(config, validator);
    let (stale_sender, stale_receiver) = stale_record_channel(config);
    let commits = Arc::default();
    let writer = Writer { raft: raft.clone(), queue: jobs, images: images.clone(), stop: stopped, rules, stale_sender };
    let running = Running {
        raft,
        queue,
        images,
        stop,
        writer: tokio::sync::Mutex::new(Some(tokio::spawn(writer.run(Arc::clone(&commits))))),
        commits,
        log,
        offload: storage.offload,
        storage,
        repairs,
        forks,
        transport,
        members,
        servers: servers(config),
        next_server: AtomicUsize::new(0),
        request_timeout: config.patience,
        started: Instant::now(),
        sessions: Mutex::new(BrokerSessions::new(config.session_timeout, config.node_id)),
        monitors_sessions: config.timing != QuorumTiming::ALONE,
        ended: Mutex::default(),
        lost: Mutex::new(LostNodes::new(config.timing.lost_after)),
        beacons: Default::default(),
        links: super::links::LinkState::new(config.topic_defaults),
        addresses: super::RecentAddresses::new(),
        stop_turns: Mutex::default(),
        losses: watch::Sender::new(0),
        last_leader: Mutex::default(),
        event_sink: std::sync::OnceLock::new(),
        heartbeat_requests: watch::Sender::new(0),
        last_leader_contact: Mutex::new(Instant::now()),
        local_applied: AtomicI64::new(-1),
        election_timeout: config.timing.election_timeout,
        refused: watch::Sender::new(None),
        reports: Mutex::default(),
        own_moves: Default::default(),
        clocks: Default::default(),
        handovers: Default::default(),
        migration: super::migration::Migration::new(config.lost_voters.clone()),
        membership_lock: tokio::sync::Mutex::default(),
        local,
        directory_id: config.directory_id,
        // Another seed than the writer's, whose ids must differ.
        process_id: Entropy::from_seed(config.seed.map(|byte| !byte)).uuid(),
        configured_voters: voters.keys().copied().collect(),
        guard,
        join_state: watch::Sender::new(JoinState::Waiting),
        quorum_contact: Mutex::new(Instant::now()),
        planted: config.planted,
    };
    Ok(Controller { running: Arc::new(running) }).inspect(|it| spawn_stale_resubmitter(it, stale_receiver))
}

fn history_guard(log: LogReader, limits: Limits) -> Arc<HistoryGuard> {
    let guard = Arc::new(HistoryGuard::new(log));
    guard.elections.lock().limits = limits;
    guard
}

fn members(voters: &BTreeMap<u64, QuorumNode>) -> Members {
    let configured = voters.iter().filter(|(_, node)| !node.endpoints.is_empty());
    Members::new(configured.map(|(id, node)| (*id, node.endpoints.clone())).collect())
}

fn rules(config: &ClusterConfig, validator: Arc<dyn ConfigValidator>) -> Rules {
    let entropy = Entropy::from_seed(config.seed);
    Rules {
        footprint: goatq_metadata::capacity::Footprint::default(),
        validator,
        defaults: config.topic_defaults,
        supported: config.features.clone(),
        entropy,
    }
}

type StaleRecordChannel = (Option<mpsc::UnboundedSender<Bytes>>, Option<mpsc::UnboundedReceiver<Bytes>>);

/// Creates the channel that forwards a stale controller's decisions. It exists only with the planted defect.
fn stale_record_channel(config: &ClusterConfig) -> StaleRecordChannel {
    config.planted.is_some_and(Planted::accepts_stale_controller).then(mpsc::unbounded_channel).unzip()
}

/// See [`stale_record_channel`].
fn spawn_stale_resubmitter(controller: &Controller, stale_receiver: Option<mpsc::UnboundedReceiver<Bytes>>) {
    #[cfg(feature = "planted")]
    if let Some(stale_receiver) = stale_receiver {
        super::stale_controller::resubmit_stale_records(controller.clone(), stale_receiver);
    }
    #[cfg(not(feature = "planted"))]
    let _ = (controller, stale_receiver);
}

fn raft_error(error: impl std::fmt::Display) -> StartError {
    StartError::Raft(error.to_string())
}

/// Spawns the tasks that repair storage, announce this node and, while it leads, monitor and balance brokers.
fn spawn_quorum_tasks(controller: &Controller, config: &ClusterConfig) {
    spawn_until_stopped(controller, controller.clone().repair_on_request());
    spawn_until_stopped(controller, controller.clone().migrate(config.session_timeout));
    if !controller.limits().may_lead() {
        spawn_until_stopped(controller, controller.clone().restore());
    }
    if controller.running.has_peers() || !config.endpoints.is_empty() {
        let node = QuorumNode { directory_id: config.directory_id, endpoints: config.endpoints.clone() };
        tokio::spawn(maintain_membership(controller.clone(), node, config.auto_join));
    }
    if config.timing != QuorumTiming::ALONE {
        controller.watch_disconnects();
        tokio::spawn(controller.clone().send_leader_heartbeats(config.timing.heartbeat));
        tokio::spawn(controller.clone().suppress_elections_of_replaced_disk());
        tokio::spawn(controller.clone().complete_interrupted_changes());
        spawn_once_migrated(controller, controller.clone().monitor_sessions());
        spawn_once_migrated(controller, controller.clone().run_balancer(config.balance.clone()));
    } else {
        controller.running.raft.runtime_config().elect(controller.limits().may_lead());
    }
}

/// Spawns a task that changes the metadata, and ends by itself when the controller stops.
fn spawn_once_migrated(controller: &Controller, task: impl Future<Output = ()> + Send + 'static) {
    let waiting = controller.clone();
    spawn_until_stopped(controller, async move {
        waiting.until_migrated().await;
        tokio::spawn(task);
    });
}

fn spawn_until_stopped(controller: &Controller, task: impl Future<Output = ()> + Send + 'static) {
    let mut stop = controller.running.stop.subscribe();
    tokio::spawn(async move {
        tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => {}
            () = task => {}
        }
    });
}

/// Announces this node and, with `auto_join`, adds it as a voter. Announces it again whenever it may have been removed.
async fn maintain_membership(controller: Controller, node: QuorumNode, auto_join: bool) {
    let directory_id = node.directory_id;
    if !controller.announce(node.clone()).await {
        return;
    }
    if auto_join {
        controller.clone().join_voters(directory_id).await;
    }
    loop {
        let running = tokio::select! {
            running = controller.wait_for_leader_timeout() => running,
            running = controller.until_pending_voter() => running,
        };
        if !running || !controller.announce(node.clone()).await {
            return;
        }
    }
}

/// Returns the nodes to contact when the leader is unknown: the configured voters and bootstrap servers.
fn servers(config: &ClusterConfig) -> Vec<(u64, QuorumNode)> {
    let voters = config.voters.iter().filter(|(id, _)| **id != config.node_id);
    let voters = voters.filter_map(|(id, node)| Some((u64::try_from(*id).ok()?, node.clone())));
    let unknown = (UNKNOWN_NODE..).zip(&config.servers);
    let unknown =
        unknown.map(|(id, endpoint)| (id, QuorumNode { endpoints: vec![endpoint.clone()], ..QuorumNode::default() }));
    voters.chain(unknown).collect()
}

/// Returns the initial voters of a new quorum.
fn voters(config: &ClusterConfig, node_id: u64) -> Result<BTreeMap<u64, QuorumNode>, StartError> {
    let mut voters = BTreeMap::new();
    for (id, node) in &config.voters {
        let id = u64::try_from(*id).map_err(|_| StartError::Config(format!("voter id {id} is negative")))?;
        voters.insert(id, node.clone());
    }
    if voters.is_empty() && config.servers.is_empty() {
        voters.insert(node_id, QuorumNode { directory_id: config.directory_id, endpoints: Vec::new() });
    }
    let joins = !voters.contains_key(&node_id);
    if (voters.len() > 1 || joins) && config.cluster_id.is_none() {
        return Err(StartError::Config("a multi-node quorum needs the same cluster.id on every node".into()));
    }
    Ok(voters)
}

/// Runs [`open_storage`] on a thread that may block.
async fn open(
    storage: MetadataStorage,
    node_id: u32,
    config: &ClusterConfig,
) -> Result<(Opened, RepairStatus), StartError> {
    let source = match servers(config).is_empty() {
        false => Source::Elsewhere,
        true if config.timing == QuorumTiming::ALONE => Source::None,
        true => Source::VotersInLog,
    };
    let directory_id = config.directory_id;
    let opened = blocking(storage.offload, move || {
        check_not_superseded(&storage)?;
        let opened = open_storage(&storage, node_id, directory_id, source)?;
        let status = RepairStatus {
            restoring: opened.missing.clone().map(|missing| missing.cause),
            unreported: opened.findings.clone(),
            set_aside: set_aside_folders(&storage)?,
            failure: None,
        };
        Ok((opened, status))
    });
    opened.await.map_err(|error| StartError::Storage(error.to_string()))
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn raft_config(config: &ClusterConfig) -> Result<Config, StartError> {
    let timing = config.timing;
    let election_timeout = millis(timing.election_timeout);
    Config {
        cluster_name: "metadata".to_owned(),
        // A heartbeat's timeout derives from this interval, which must therefore cover the longest round trip.
        // `send_leader_heartbeats` sends them more often.
        heartbeat_interval: millis(timing.heartbeat).max(election_timeout / 10 * 9),
        enable_heartbeat: timing == QuorumTiming::ALONE,
        // A leader without a majority falls silent, so that the voters that it still reaches may elect another.
        quorum_loss_probe_interval: Some(election_timeout.saturating_mul(REPLACEMENT_TIMEOUTS.into())),
        election_timeout_min: election_timeout,
        election_timeout_max: election_timeout.saturating_mul(2),
        // Until `form` has checked the voters. A sole voter would otherwise elect itself at once.
        enable_elect: false,
        enable_pre_vote: Some(true),
        // Each incarnation leads in a new term, so applying an entry of that term proves that all earlier entries are
        // applied.
        enable_leader_restore: Some(false),
        // A wiped or restored follower has fewer entries than it acknowledged; without this option the leader never
        // resends them. The option only affects replication. The danger is that node's vote, which `guard` restricts.
        allow_log_reversion: Some(true),
        install_snapshot_timeout: 60_000,
        max_payload_entries: 64,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(timing.snapshot_every),
        // Keep the log back to the previous snapshot, plus slack because snapshots are asynchronous.
        max_in_snapshot_log_to_keep: timing.snapshot_every.saturating_mul(2),
        replication_lag_threshold: timing.snapshot_every.saturating_mul(2),
        ..Config::default()
    }
    .validate()
    .map_err(|error| StartError::Config(error.to_string()))
}

/// Bootstraps a new quorum from the config. In a single-node quorum, returns once this node leads and its image is
/// complete.
async fn form(
    controller: &Controller,
    config: &ClusterConfig,
    voters: BTreeMap<u64, QuorumNode>,
) -> Result<(), StartError> {
    let raft = &controller.running.raft;
    // A log that lacks entries may have outdated voters, or none.
    let is_whole = controller.limits().may_lead();
    let new = is_whole && !raft.is_initialized().await.map_err(raft_error)?;
    if !new && is_whole {
        check_voters(raft, &voters).await?;
    }
    let needs_proof = voters.len() > 1 && !config.planted.is_some_and(Planted::forms_without_proof);
    if new && voters.contains_key(raft.node_id()) && !needs_proof {
        raft.initialize(voters.clone()).await.map_err(raft_error)?;
    }
    tokio::spawn(controller.clone().find_quorum(voters));
    // Query Raft directly: the metrics may still show no voters.
    let id = *raft.node_id();
    let alone = raft.with_raft_state(move |state| state.membership_state.effective().voter_ids().eq([id])).await;
    let alone = alone.map_err(raft_error)? && controller.may_lead();
    let form = FormCluster { cluster_id: config.cluster_id.clone() };
    if alone {
        // No other node can win, so skip the election timeout. A new quorum has already started an election, and a
        // second would interrupt that term.
        if !new {
            raft.trigger().elect(false).await.map_err(raft_error)?;
        }
        wait_until_leader(raft).await?;
        let formed = controller.form_cluster(form, config.first_format_level).await;
        formed.map_err(|error| StartError::Raft(error.to_string()))??;
    } else if config.voters.contains_key(&config.node_id) {
        tokio::spawn(form_when_leading(controller.clone(), form, config.first_format_level));
    }
    Ok(())
}

/// Checks the configured voters against the log. Starting a node with a different quorum could split the cluster in
/// two.
async fn check_voters(raft: &MetadataQuorum, configured: &BTreeMap<u64, QuorumNode>) -> Result<(), StartError> {
    let membership = raft.with_raft_state(|state| state.membership_state.effective().membership().clone());
    let membership = membership.await.map_err(raft_error)?;
    let pending = membership.non_write_voter_ids().filter(|id| is_pending_voter(&membership, *id));
    let known: BTreeSet<_> = membership.voter_ids().chain(pending).collect();
    let configured: BTreeSet<_> = configured.keys().copied().collect();
    if could_split(&known, &configured) {
        return Err(StartError::Config(format!(
            "the voters of the metadata log are nodes {known:?}, but nodes {configured:?} are configured: voters \
             cannot be changed by configuration; if some were removed from the quorum, remove them from \
             controller.quorum.voters too"
        )));
    }
    // An observer may have an outdated voter set, or none configured.
    if known.contains(raft.node_id()) && known != configured && configured.len() > 1 {
        tracing::warn!(
            ?known,
            ?configured,
            "controller.quorum.voters is out of date; using the voters in the metadata log"
        );
    }
    Ok(())
}

/// Waits until this node leads.
async fn wait_until_leader(raft: &MetadataQuorum) -> Result<(), StartError> {
    let mut metrics = raft.metrics();
    loop {
        {
            let current = metrics.borrow_watched().clone();
            current.running_state.as_ref().map_err(raft_error)?;
            if current.state.is_leader() {
                return Ok(());
            }
        }
        metrics.changed().await.map_err(raft_error)?;
    }
}

/// Sets the cluster id if this node is the first leader of a multi-node quorum. Returns once the cluster has an id.
async fn form_when_leading(controller: Controller, form: FormCluster, max_level: i16) {
    let mut images = controller.watch();
    let mut metrics = controller.running.raft.metrics();
    let mut stop = controller.running.stop.subscribe();
    loop {
        if !images.borrow_and_update().cluster_id.is_empty() {
            return;
        }
        let is_leader = metrics.borrow_watched().state.is_leader();
        if is_leader {
            match controller.form_cluster(form.clone(), max_level).await {
                Ok(Err(wrong)) => {
                    return tracing::error!(error = %wrong, "cluster id mismatch; check this node's cluster.id");
                }
                Err(SubmitError::Stopped) => return,
                Ok(Ok(_)) | Err(_) => {}
            }
        }
        tokio::select! {
            changed = metrics.changed() => if changed.is_err() { return },
            changed = images.changed() => if changed.is_err() { return },
            _ = stop.wait_for(|stop| *stop) => return,
        }
    }
}
