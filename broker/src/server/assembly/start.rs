//! The node's startup sequence.
//!
//! Check directories -> bind listeners -> open directories -> load metadata and serve the quorum -> wait for a migration
//! -> open partitions and register the broker -> load groups -> start tasks -> serve clients. Logs open before the broker reports ready, so
//! that no client is directed to a partition that is not open yet.

use std::sync::Arc;
use std::time::Duration;

use goatq_auth::audit::AuditLog;
use goatq_auth::authorizer::Authorizer;
use goatq_auth::quotas::ClientQuotas;
use goatq_cluster::auto_create::AutoCreate;
use goatq_cluster::clocks::{self, ClockMetrics};
use goatq_cluster::dialer::NodeDialer;
use goatq_cluster::lifecycle::{
    DetectedLoss, Registration, catch_up, clear_loss_markers, drain_losses, report_directories, report_later_losses,
    report_losses, send_heartbeats, wait_unfenced,
};
use goatq_cluster::lost::LostBrokers;
use goatq_cluster::metadata::applied::AppliedMetadata;
use goatq_cluster::metadata::apply::{Applier, ApplyParts};
use goatq_cluster::replica::repair::SegmentRepairer;
use goatq_cluster::replica::tasks::{self, TaskParts};
use goatq_cluster::unclean_election::UncleanElections;
use goatq_config::ConfiguredUsers;
use goatq_config::machine::Machine;
use goatq_config::settings::Settings;
use goatq_config::{BrokerConfig, LiveConfig};
use goatq_controller::Controller;
use goatq_metadata::decide::directories::PlacedReplica;
use goatq_metadata::entropy::Entropy;
use goatq_metadata::image::SharedImage;
use goatq_metadata::planted::Planted;
use goatq_net::Transport;
use goatq_net::certificates::Certificates;
use goatq_net::reloads::Reloads;
use goatq_net::sasl::SaslServer;
use goatq_node::Node;
use goatq_objects::Bucket;
use goatq_partition::directories::{Directories, recovery_thread_count};
use goatq_partition::remote::RemoteStore;
use goatq_partition::{Corruption, PartitionProposal, PartitionRegistry};
use goatq_runtime::clock::Clock;
use goatq_runtime::clock::checked::CheckedClock;
use goatq_runtime::purgatory::Purgatory;
use goatq_runtime::telemetry::health::{Health, Phase};
use goatq_runtime::telemetry::loggers::Loggers;
use goatq_runtime::telemetry::metrics::Metrics;
use goatq_runtime::threads::background::Background;
use goatq_runtime::threads::commit::run_commits;
use goatq_runtime::threads::offload::Offload;
use goatq_runtime::threads::workers::Workers;
use goatq_runtime::throttle::Throttles;
use goatq_storage::io::Disk;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::cluster::{join, registration as registration_of, serve_peers, start_controller};
use super::coordinators::{self, Coordinators};
use super::error::StartError;
use super::hosts::{self, OwnHosts};
use super::http::start_http;
use super::listeners::{Addresses, bind, serve};
use super::network::client_quotas;
use super::storage::{OpenDirs, configured_or_known_cluster, open_dirs};
use super::{RunningNode, format_marker, keys, preflight, replication, restarts, sasl};
use crate::server::report;
use crate::server::scrape::StateCollector;
use crate::server::scrape::state::BrokerState;

/// Maximum number of producer and coordinator writes waiting for commit at once.
const MAX_COMMIT_WAITERS: usize = 1_000_000;

/// Options for starting a node.
pub struct NodeOptions {
    /// The static configuration.
    pub settings: Settings,
    /// Host properties that some defaults depend on.
    pub machine: Machine,
    /// Source of time.
    pub clock: Arc<dyn Clock>,
    /// The disk that stores the logs.
    pub disk: Arc<dyn Disk>,
    /// The transport for inbound and outbound connections.
    pub transport: Transport,
    /// The network threads.
    pub workers: Workers,
    /// Where blocking work runs.
    pub offload: Offload,
    /// Handle for changing log levels.
    pub loggers: Loggers,
    /// Random seed. Take it from the OS so that generated ids do not collide with other nodes'; simulations use a fixed
    /// one.
    pub seed: [u8; 32],
    /// The highest format level at which a new cluster forms. Simulations lower it, to run the migration.
    pub first_format_level: i16,
    /// Replaces the configured object store. Always `None` outside simulations.
    pub store: Option<Bucket>,
    /// A deliberately injected bug. Always `None` outside simulations.
    pub planted: Option<Planted>,
}

/// State shared by the startup steps.
pub(super) struct StartupContext {
    pub(super) config: Arc<LiveConfig>,
    pub(super) clock: Arc<dyn Clock>,
    /// The same clock.
    checked_clock: Arc<CheckedClock>,
    pub(super) disk: Arc<dyn Disk>,
    pub(super) offload: Offload,
    pub(super) transport: Transport,
    pub(super) dialer: NodeDialer,
    pub(super) own_hosts: OwnHosts,
    pub(super) metrics: Arc<Metrics>,
    pub(super) health: Arc<Health>,
    pub(super) entropy: Entropy,
    seeds: StdRng,
    /// Purgatory for producer and coordinator writes awaiting commit.
    pub(super) commit_purgatory: Arc<Purgatory>,
    pub(super) quotas: Arc<ClientQuotas>,
    pub(super) access: Option<Arc<Authorizer>>,
    pub(super) audit: Arc<AuditLog>,
    pub(super) sasl: Arc<SaslServer>,
    pub(super) certificates: Arc<Certificates>,
    pub(super) reloads: Arc<Reloads>,
    pub(super) users: ConfiguredUsers,
    pub(super) remote_store: Arc<RemoteStore>,
    pub(super) tracker: TaskTracker,
    pub(super) commits: TaskTracker,
    pub(super) cancel: CancellationToken,
    /// Ends the waits for the quorum and for files.
    pub(super) stop: CancellationToken,
    pub(super) first_format_level: i16,
    pub(super) injected_bug: Option<Planted>,
}

impl StartupContext {
    async fn new(options: &NodeOptions, cancel: CancellationToken) -> Result<Self, StartError> {
        let config = Arc::new(LiveConfig::new(options.settings.clone(), options.machine.clone())?);
        let initial_config = config.current();
        let mut seeds = StdRng::from_seed(options.seed);
        let metrics = Arc::new(Metrics::new());
        let mut audit = AuditLog::new(options.clock.clone());
        if initial_config.security.access.is_some() {
            audit = audit.with_trail(initial_config.identity.node_id);
        }
        let audit = Arc::new(audit);
        let quorum = &initial_config.quorum;
        let compares_clocks = quorum.max_clock_skew_ms > 0 && !quorum.is_standalone(initial_config.identity.node_id);
        let clock =
            Arc::new(CheckedClock::new(options.clock.clone(), compares_clocks.then_some(quorum.max_clock_skew_ms)));
        metrics.collect_from(ClockMetrics(clock.clone()));
        let health = Arc::new(Health::default());
        if initial_config.quorum.is_broker {
            metrics.collect_from(BrokerState(health.clone()));
        }
        let users = sasl::load_users(&config, options.offload, options.seed).await?;
        let reads_groups = users.reads_groups();
        let sasl = SaslServer::new(users, clock.clone(), metrics.clone(), audit.clone(), options.offload);
        let reloads = Reloads::new(config.clone(), options.offload, health.clone(), cancel.clone());
        let keys = keys::load(options, &config, &reloads).await?;
        let authorizer = |access| {
            let super_users = config.listener_super_users();
            Arc::new(Authorizer::new(access).with_listener_super_users(super_users).with_groups(reads_groups))
        };
        let tracker = TaskTracker::new();
        let limits = super::resources::follow_config(config.clone(), metrics.resources.clone());
        tracker.spawn(cancel.clone().run_until_cancelled_owned(limits));
        let background = Background::current(tracker.clone(), cancel.clone());
        Ok(Self {
            remote_store: super::tiering::store(&config, options.store.clone(), background, options.offload),
            certificates: keys.certificates,
            dialer: keys.dialer,
            users: keys.users,
            reloads,
            own_hosts: OwnHosts::default(),
            access: initial_config.security.access.clone().map(authorizer),
            sasl: Arc::new(sasl),
            audit,
            quotas: Arc::new(client_quotas(&config)),
            config,
            clock: clock.clone(),
            checked_clock: clock,
            disk: options.disk.clone(),
            offload: options.offload,
            transport: options.transport.clone(),
            metrics,
            health,
            entropy: Entropy::from_seed(next_seed(&mut seeds)),
            seeds,
            commit_purgatory: Purgatory::new(MAX_COMMIT_WAITERS),
            tracker,
            commits: TaskTracker::new(),
            cancel,
            stop: CancellationToken::new(),
            first_format_level: options.first_format_level,
            injected_bug: options.planted,
        })
    }

    pub(super) fn seed(&mut self) -> [u8; 32] {
        next_seed(&mut self.seeds)
    }

    pub(super) fn enter(&self, step: &'static str) {
        tracing::debug!(step, "starting");
        self.health.enter(Phase::Starting(step));
    }
}

fn next_seed(seeds: &mut StdRng) -> [u8; 32] {
    let mut seed = [0; 32];
    seeds.fill_bytes(&mut seed);
    seed
}

/// See [`RunningNode::start_until`].
pub(super) async fn start_until(
    options: NodeOptions,
    stop: CancellationToken,
) -> Result<Option<RunningNode>, StartError> {
    let cancel = CancellationToken::new();
    let guard = cancel.clone().drop_guard();
    let Some(context) = stop.run_until_cancelled(StartupContext::new(&options, cancel)).await else {
        return Ok(None);
    };
    let starting = StartupContext { stop, ..context? };
    let Some(own_hosts) = starting.stop.run_until_cancelled(hosts::start(&starting)).await else { return Ok(None) };
    super::renewals::watch(&starting);
    let running = start_all(options, StartupContext { own_hosts, ..starting }).await?;
    guard.disarm();
    Ok(running)
}

async fn start_all(options: NodeOptions, mut starting: StartupContext) -> Result<Option<RunningNode>, StartError> {
    let initial_config = starting.config.current();
    let http = start_http(&starting).await?;
    super::schemas::check_port(&starting).await.and_then(|()| super::sqs::check_port(&starting))?;
    check_directories(&starting, options.disk.clone()).await?;
    let (mut bound, addresses, quorum_addresses) = bind(&starting, &initial_config)?;
    let dirs = open_directories(&mut starting, options.disk.clone(), &options.workers).await?;
    starting.enter("metadata");
    let all = addresses.iter().chain(&quorum_addresses).map(|(name, address)| (name.clone(), *address)).collect();
    let (controller, transport) = start_controller(&mut starting, &initial_config, &dirs, options.disk, &all).await?;
    // Taken before other nodes can add to it.
    let local_image = controller.image();
    let workers = Arc::new(options.workers);
    let disk_watch = super::disks::start(&starting, &dirs, &workers);
    supervise_workers(&starting, &workers);
    let peers = serve_peers(&starting, &initial_config, &transport, &controller, &mut bound, &workers);
    let partitions = Arc::new(PartitionRegistry::default());
    let (reports, mut receivers) = ReportSenders::new();
    let directories = Arc::new(Directories::new(dirs.data.clone(), dirs.failed.clone(), starting.config.clone()));
    let applier = applier(&mut starting, &initial_config, &directories, &partitions, reports);
    let applied = applier.applied();
    let entered = enter_cluster(
        &mut starting,
        (&initial_config, &dirs, &addresses),
        &controller,
        (&applier, &applied, local_image),
        (&directories, &mut receivers.losses),
    )
    .await?;
    let Entered::Member(registration) = entered else {
        restarts::abandon_start(&starting, &controller, peers, &dirs).await;
        return Ok(None);
    };
    starting.spawn(applier.run(controller.watch(), starting.cancel.clone()));
    applied.wait_for(controller.image().applied_index).await;
    starting.stop.run_until_cancelled(keys::load_dynamic(&starting)).await;
    let node = node(&mut starting, directories, &dirs, controller, partitions, applied, options.loggers);
    start_background_tasks(&starting, &node, &dirs);
    super::disks::start_resigner(&disk_watch, &node);
    let repairer = replication::start(&starting, &node, &workers, (receivers.proposals, receivers.corruptions));
    replication::start_moves(&mut starting, &node, receivers.misplaced_tx);
    // A dedicated controller waits here for the quorum, to create the first users.
    starting.stop.run_until_cancelled(sasl::start(&starting, &node)).await.transpose()?;
    let http_address = http.map(|http| http.attach(&mut starting, &node));
    let schema_registry_address = super::schemas::serve(&mut starting, &node).await?;
    let servers = serve(&starting, &node, bound, peers, workers.clone());
    if let Some(registration) = &registration {
        let reports = (receivers.misplaced, receivers.losses);
        start_broker_lifecycle(&starting, &node, registration, repairer, reports, transport.runtime()).await?;
    }
    let sqs = super::sqs::start(&starting, &node, workers)?;
    let stop_turn = restarts::start(&starting, &node);
    if !starting.stop.is_cancelled() {
        starting.health.enter(Phase::Serving);
    }
    Ok(Some(RunningNode {
        node,
        stop_turn,
        servers,
        dirs: dirs.all(),
        registration,
        addresses,
        quorum_addresses,
        http_address,
        schema_registry_address,
        sqs,
        health: starting.health,
        tracker: starting.tracker,
        commits: starting.commits,
        cancel: starting.cancel,
    }))
}

/// Starts the tasks that sample the threads and the memory pools, and that apply the thread settings.
fn supervise_workers(starting: &StartupContext, workers: &Arc<Workers>) {
    super::resources::watch(starting, workers);
    let follow = super::threads::follow_config(starting.config.clone(), workers.clone());
    starting.spawn_until_cancelled(follow);
}

/// Starts the tasks that report to the controller, and waits until the broker is unfenced. A standalone node serves
/// immediately.
async fn start_broker_lifecycle(
    starting: &StartupContext,
    node: &Arc<Node>,
    registration: &Registration,
    repairer: Arc<SegmentRepairer>,
    (misplaced, losses): (mpsc::UnboundedReceiver<PlacedReplica>, mpsc::UnboundedReceiver<DetectedLoss>),
    quorum_runtime: &Handle,
) -> Result<(), StartError> {
    super::settings::warn_of_overridden_retention(node.id, &node.config);
    let cancel = &starting.cancel;
    starting.spawn(report_directories(registration.clone(), misplaced, cancel.clone()));
    starting.spawn(report_later_losses(registration.clone(), losses, starting.offload, cancel.clone()));
    replication::start_confirmer(starting, node, registration.clone());
    if node.config.current().quorum.is_standalone(node.id) {
        return Ok(());
    }
    starting.spawn(report::run(node.clone(), cancel.clone()));
    replication::start_fault_reports(starting, node);
    starting.enter("unfencing");
    // A sole voter has registered as unfenced, and must send heartbeats.
    if !node.controller.votes_alone() {
        starting.stop.run_until_cancelled(repairer.restore_uncertain_ends()).await;
    }
    starting.stop.run_until_cancelled(wait_unfenced(registration)).await.transpose()?;
    replication::start_recoveries(starting, node, registration.clone(), repairer);
    replication::confirm_leaderships(starting, node, registration.clone(), quorum_runtime);
    starting.spawn(send_heartbeats(registration.clone(), starting.health.clone(), cancel.clone()));
    Ok(())
}

/// How [`enter_cluster`] ended.
#[expect(clippy::large_enum_variant, reason = "a node has one, and only while it starts")]
enum Entered {
    /// With a registration if the node is a broker.
    Member(Option<Registration>),
    /// The node was told to stop while it waited for the quorum. It has opened no partition.
    Interrupted,
}

/// Opens this node's partitions and, if it has the broker role, registers it.
///
/// Logs are opened before the broker may serve, and only with metadata at least as recent as the node had when it
/// stopped. A sole voter has that metadata at startup and can serve immediately. Any other node receives it by
/// registering as fenced. Either way, the controller learns of replicas that lost acknowledged records before they can
/// become leader.
async fn enter_cluster(
    starting: &mut StartupContext,
    (config, dirs, addresses): (&BrokerConfig, &OpenDirs, &Addresses),
    controller: &Controller,
    (applier, applied, local_image): (&Applier, &AppliedMetadata, SharedImage),
    (directories, losses): (&Arc<Directories>, &mut mpsc::UnboundedReceiver<DetectedLoss>),
) -> Result<Entered, StartError> {
    // No older cluster has a generated id, or reaches a node without a controller listener.
    if config.identity.cluster_id.is_some() && !config.quorum.listeners.is_empty() {
        controller.listen_for_older_cluster().await?;
    }
    if !super::migration::wait(starting, controller, &local_image).await? {
        return Ok(Entered::Interrupted);
    }
    let compare = clocks::run(starting.checked_clock.clone(), controller.clone(), starting.health.clone());
    starting.spawn_until_cancelled(compare);
    let sole_voter = controller.votes_alone();
    if sole_voter {
        starting.enter("partitions");
        clocks::await_first(&starting.checked_clock).await;
        applier.start(local_image.clone(), controller.image()).await;
    }
    starting.enter("registration");
    let mut registration = None;
    if config.quorum.is_broker {
        let mut command = registration_of(starting, config, dirs, addresses, !sole_voter);
        let log_dirs = directories.clone();
        let incarnation = command.incarnation;
        starting.offload.run(move || log_dirs.record_incarnation(incarnation)).await?;
        command.log_dirs = directories.online();
        let lost = drain_losses(losses);
        command.losses = lost.iter().map(|found| found.replica).collect();
        let joining = join(controller, applied, command, config.quorum.heartbeat_interval, directories.clone());
        // A sole voter waits for no other node.
        let stop = if sole_voter { CancellationToken::new() } else { starting.stop.clone() };
        let Some(joined) = stop.run_until_cancelled(joining).await else { return Ok(Entered::Interrupted) };
        registration = Some(joined?);
        clear_loss_markers(lost, starting.offload).await;
    }
    if !sole_voter {
        starting.enter("partitions");
        if config.quorum.is_broker {
            clocks::await_first(&starting.checked_clock).await;
        }
        applier.start(local_image, controller.image()).await;
    }
    if let Some(registration) = &registration {
        report_losses(registration, drain_losses(losses), starting.offload).await?;
    }
    // Last, so that the logs were opened and judged under the durability with which they were written.
    starting.stop.run_until_cancelled(super::stored_settings::start(starting, controller)).await;
    Ok(Entered::Member(registration))
}

/// Channels on which partitions and the metadata applier report events that the controller must know of or decide on.
struct ReportSenders {
    proposals: mpsc::UnboundedSender<PartitionProposal>,
    /// Corrupt segments.
    corruptions: mpsc::UnboundedSender<Corruption>,
    /// Replicas found in a different log directory than the metadata records.
    misplaced: mpsc::UnboundedSender<PlacedReplica>,
    /// Replicas that lost acknowledged records.
    losses: mpsc::UnboundedSender<DetectedLoss>,
}

/// The receiving ends of the report channels.
struct ReportReceivers {
    proposals: mpsc::UnboundedReceiver<PartitionProposal>,
    corruptions: mpsc::UnboundedReceiver<Corruption>,
    misplaced: mpsc::UnboundedReceiver<PlacedReplica>,
    /// Lets the log directory mover report moved replicas on the `misplaced` channel.
    misplaced_tx: mpsc::UnboundedSender<PlacedReplica>,
    losses: mpsc::UnboundedReceiver<DetectedLoss>,
}

impl ReportSenders {
    fn new() -> (ReportSenders, ReportReceivers) {
        let (proposals, proposed) = mpsc::unbounded_channel();
        let (corruptions, corruption_rx) = mpsc::unbounded_channel();
        let (misplaced_tx, misplaced) = mpsc::unbounded_channel();
        let (losses, lost) = mpsc::unbounded_channel();
        let reports = ReportSenders { proposals, corruptions, misplaced: misplaced_tx.clone(), losses };
        (
            reports,
            ReportReceivers { proposals: proposed, corruptions: corruption_rx, misplaced, misplaced_tx, losses: lost },
        )
    }
}

/// Builds the applier of metadata changes.
fn applier(
    starting: &mut StartupContext,
    config: &BrokerConfig,
    directories: &Arc<Directories>,
    partitions: &Arc<PartitionRegistry>,
    reports: ReportSenders,
) -> Applier {
    let ReportSenders { proposals, corruptions, misplaced, losses } = reports;
    Applier::new(ApplyParts {
        remote_store: starting.remote_store.clone(),
        quotas: starting.quotas.clone(),
        authorizer: starting.access.clone(),
        context: replication::context(starting, config, (proposals, corruptions)),
        directories: directories.clone(),
        health: starting.health.clone(),
        misplaced,
        losses,
        config: starting.config.clone(),
        partitions: partitions.clone(),
        metrics: starting.metrics.clone(),
        clock: starting.clock.clone(),
        offload: starting.offload,
        entropy: Entropy::from_seed(starting.seed()),
    })
}

/// Assembles the state shared with request handlers from the started components.
fn node(
    starting: &mut StartupContext,
    directories: Arc<Directories>,
    dirs: &OpenDirs,
    controller: Controller,
    partitions: Arc<PartitionRegistry>,
    applied: AppliedMetadata,
    loggers: Loggers,
) -> Arc<Node> {
    let config = starting.config.clone();
    let initial_config = config.current();
    let lost = LostBrokers::default();
    let Coordinators { groups, txns, share_states, shares, markers, inter_broker, producer_ids } =
        coordinators::start(starting, &controller, &partitions, (&applied, &lost));
    super::settings::watch(starting, &applied);
    Arc::new(Node {
        id: initial_config.identity.node_id,
        listing_slots: Arc::new(tokio::sync::Semaphore::new(goatq_storage::io::lanes(config.machine().cores))),
        health: starting.health.clone(),
        mirrors: super::mirrors::start(
            starting,
            (&controller, &applied),
            (&partitions, &directories),
            (&groups, &shares, &txns),
        ),
        schemas: super::schemas::start(starting, &controller, &applied, &partitions),
        auto_create: AutoCreate::new(controller.clone(), config.clone(), applied.clone()),
        producer_ids,
        fetch: super::resources::fetch_state(starting),
        tiering: super::tiering::start(starting, (&controller, &applied), (&partitions, &directories)),
        scrubber: super::scrub::start(starting, &controller, &applied, &partitions, &directories),
        commit_purgatory: starting.commit_purgatory.clone(),
        clock: starting.clock.clone(),
        metrics: starting.metrics.clone(),
        directories,
        offload: starting.offload,
        decompression_lock: Arc::default(),
        audit: starting.audit.clone(),
        audit_trail: super::audit_trail::start(starting, &controller, &applied, &partitions, &dirs.metadata),
        connections: Arc::default(),
        certificates: starting.certificates.clone(),
        lost_brokers: lost,
        throttles: Arc::new(throttles(&initial_config)),
        quotas: starting.quotas.clone(),
        access: starting.access.clone(),
        sasl: starting.sasl.clone(),
        loggers,
        log_limiter: Default::default(),
        partitions,
        groups,
        txns,
        share_states,
        shares,
        markers,
        inter_broker,
        applied,
        config,
        controller,
    })
}

fn throttles(config: &BrokerConfig) -> Throttles {
    let replication = &config.replication;
    Throttles::new(replication.leader_throttle, replication.follower_throttle, replication.move_throttle)
}

async fn check_directories(starting: &StartupContext, disk: Arc<dyn Disk>) -> Result<(), StartError> {
    starting.enter("log directories");
    if starting.injected_bug.is_some_and(Planted::deletes_unknown_logs) {
        return Ok(());
    }
    let config = starting.config.current();
    starting.offload.run(move || preflight::check(&*disk, &config)).await
}

async fn open_directories(
    starting: &mut StartupContext,
    disk: Arc<dyn Disk>,
    workers: &Workers,
) -> Result<OpenDirs, StartError> {
    let config = starting.config.current();
    let mut entropy = Entropy::from_seed(starting.seed());
    let sole_voter = config.quorum.is_sole_voter(config.identity.node_id);
    if !sole_voter && config.identity.cluster_id.is_none() {
        let disk = disk.clone();
        let config = config.clone();
        let known = starting.offload.run(move || configured_or_known_cluster(&*disk, &config)).await?;
        known.ok_or_else(|| StartError::NoClusterId(entropy.uuid()))?;
    }
    if starting.offload == Offload::Threads {
        let live = starting.config.clone();
        starting.offload.run(move || super::private_tmp::refuse_new(&live)).await?;
    }
    let openers = recovery_thread_count(&config, starting.offload);
    let live = starting.config.clone();
    let dirs = starting.offload.run(move || open_dirs(&disk, &live, openers, &mut entropy)).await?;
    let shared: Vec<_> = dirs.data.iter().map(|dir| dir.resources().clone()).collect();
    goatq_partition::ProducerMemory::attach(starting.metrics.resources.clone(), &shared);
    run_commits(&dirs.all(), workers, &starting.commits);
    Ok(dirs)
}

/// Starts the background tasks and registers the metrics collector.
fn start_background_tasks(starting: &StartupContext, node: &Arc<Node>, dirs: &OpenDirs) {
    let images = node.applied.watch();
    let health = starting.health.clone();
    starting.spawn(catch_up(images, node.id, health, starting.cancel.clone()));
    starting.spawn(format_marker::maintain(node.applied.watch(), dirs.all(), starting.offload));
    let parts = TaskParts {
        config: node.config.clone(),
        clock: node.clock.clone(),
        dirs: dirs.all(),
        metadata_dir: dirs.metadata.clone(),
        metadata_has_partitions: dirs.data.iter().any(|dir| Arc::ptr_eq(dir, &dirs.metadata)),
        controller: node.controller.clone(),
        partitions: node.partitions.clone(),
        metrics: node.metrics.clone(),
        offload: starting.offload,
        health: starting.health.clone(),
        cancel: starting.cancel.clone(),
    };
    for dir in &parts.dirs {
        let logs = node.metrics.logs.clone();
        dir.commit().observe_flushes(move |time| logs.flushes.observe(time));
    }
    tasks::start(&parts, &starting.tracker);
    let purges = tasks::purge::run(parts, node.applied.clone(), node.directories.clone());
    starting.spawn_until_cancelled(purges);
    let quorum = &node.config.current().quorum;
    if quorum.is_controller && !quorum.is_standalone(node.id) {
        let elections = UncleanElections::new(&node.config).run(node.controller.clone());
        starting.spawn_until_cancelled(elections);
    }
    super::descriptors::watch(starting);
    node.metrics.collect_from(StateCollector::new(Arc::downgrade(node)));
    starting.spawn(watch_controller(node.controller.clone(), starting.health.clone(), starting.cancel.clone()));
    super::resources::follow_usage(starting, node.clone());
}

/// Marks the node as failed if the controller hits a fatal error or the quorum rejects it.
async fn watch_controller(controller: Controller, health: Arc<Health>, cancel: CancellationToken) {
    let mut ticks = tokio::time::interval(Duration::from_secs(1));
    loop {
        tokio::select! {
            () = cancel.cancelled() => return,
            refusal = controller.refused() => return health.enter(Phase::Failed(refusal.to_string())),
            _ = ticks.tick() => {}
        }
        if let Some(failure) = controller.status().failure {
            health.enter(Phase::Failed(format!("controller: {failure}")));
            return;
        }
    }
}
