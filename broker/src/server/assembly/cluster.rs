//! Cluster membership setup: the controller and its peer transport, the servers for quorum traffic, and broker
//! registration.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use goatq_cluster::lifecycle::{self, Registration};
use goatq_cluster::metadata::applied::AppliedMetadata;
use goatq_cluster::quorum::access::PeerAccess;
use goatq_cluster::quorum::frame::MAX_REQUEST;
use goatq_cluster::quorum::identity::Identity;
use goatq_cluster::quorum::poller;
use goatq_cluster::quorum::service::{PeerService, Ready};
use goatq_cluster::quorum::transport::Peers;
use goatq_config::BrokerConfig;
use goatq_config::listener::{Listener, SecurityProtocol};
use goatq_config::validator::TableValidator;
use goatq_controller::Controller;
use goatq_controller::service::{ClusterConfig, LocalNode, MetadataStorage, QuorumNode, QuorumTiming, UNKNOWN_NODE};
use goatq_metadata::decide::TopicDefaults;
use goatq_metadata::decide::brokers::RegisterBroker;
use goatq_metadata::feature::SupportedFeatures;
use goatq_metadata::image::Endpoint;
use goatq_metadata::planted::Planted;
use goatq_net::connection::ConnectionConfig;
use goatq_net::server::{NetConfig, Server};
use goatq_net::service::Service;
use goatq_partition::directories::Directories;
use goatq_protocol::Uuid;
use goatq_runtime::budget::MemoryBudget;
use goatq_runtime::telemetry::health::{Health, Problem};
use goatq_runtime::threads::background::start_thread;
use goatq_runtime::threads::offload::Offload;
use goatq_runtime::threads::workers::Workers;
use goatq_storage::config::Durability;
use goatq_storage::io::Disk;
use goatq_storage::log_dir::LogDir;
use goatq_text::host_port::HostPort;
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::device::Device;
use super::error::StartError;
use super::listeners::{Bound, follow_hosts};
use super::network::{limits, net_config};
use super::start::StartupContext;
use super::storage::OpenDirs;

/// Memory budget for requests from other nodes, separate from the client budget. Always fits the largest request.
const PEER_MEMORY: usize = MAX_REQUEST + (64 << 20);
/// Number of leader heartbeat intervals in one election timeout.
const HEARTBEATS_PER_ELECTION_TIMEOUT: u32 = 4;
/// Grace period for a late heartbeat from a node whose other connection has dropped.
const HEARTBEAT_GRACE: Duration = Duration::from_millis(50);
/// How often the health output is refreshed.
const HEALTH_INTERVAL: Duration = Duration::from_secs(1);

/// Publishes the Kafka request dispatcher to the peer service once it exists.
pub(super) type ClientServiceSender = watch::Sender<Option<Arc<dyn Service>>>;

/// Returns this node's identity within the cluster.
pub(super) fn identity(config: &BrokerConfig, dirs: &OpenDirs) -> Identity {
    Identity {
        cluster_id: dirs.cluster_id.clone(),
        node_id: config.identity.node_id,
        directory_id: dirs.metadata.directory_id(),
    }
}

/// Returns a controller's endpoint on the first of `controller.listener.names`.
fn quorum_endpoint(config: &BrokerConfig, address: &HostPort) -> Endpoint {
    let name = config.quorum.listener_names.first().map_or("CONTROLLER", String::as_str);
    let own = config.quorum.listeners.iter().find(|listener| listener.name == name);
    Endpoint {
        listener: name.into(),
        host: address.host.as_str().into(),
        port: address.port,
        security: own.map(|listener| listener.security).unwrap_or_default(),
    }
}

/// Returns a listener's advertised endpoint, falling back to its bound address.
pub(super) fn endpoint(
    listener: &Listener,
    advertised: &BTreeMap<String, Listener>,
    addresses: &BTreeMap<String, SocketAddr>,
) -> Endpoint {
    let effective = advertised.get(&listener.name).unwrap_or(listener);
    let bound = addresses.get(&listener.name).map_or(effective.port, SocketAddr::port);
    Endpoint {
        listener: listener.name.as_str().into(),
        host: effective.host.as_str().into(),
        port: if effective.port == 0 { bound } else { effective.port },
        security: listener.security,
    }
}

/// Returns the endpoints at which quorum peers reach this node: a controller's controller listeners, or a broker's
/// inter-broker listener. A static voter's first endpoint is its configured address.
fn own_endpoints(config: &BrokerConfig, addresses: &BTreeMap<String, SocketAddr>) -> Vec<Endpoint> {
    let quorum = &config.quorum;
    if let Some(address) = quorum.voters.get(&config.identity.node_id) {
        if quorum.listeners.is_empty() {
            return Vec::new();
        }
        let first = quorum_endpoint(config, address);
        let others = quorum.listeners.iter().filter(|listener| first.listener != *listener.name).map(|listener| {
            let other = endpoint(listener, &quorum.advertised, addresses);
            let has_host = quorum.advertised.contains_key(&listener.name) || !listener.is_wildcard();
            if has_host { other } else { Endpoint { host: first.host.clone(), ..other } }
        });
        return std::iter::once(first.clone()).chain(others).collect();
    }
    if quorum.is_controller {
        return quorum.listeners.iter().map(|listener| endpoint(listener, &quorum.advertised, addresses)).collect();
    }
    let network = &config.network;
    let listener = network.listeners.iter().find(|listener| listener.name == network.inter_broker_listener);
    listener.map(|listener| endpoint(listener, &network.advertised, addresses)).into_iter().collect()
}

/// Builds the controller's configuration.
pub(super) fn cluster_config(
    config: &BrokerConfig,
    own: &Identity,
    addresses: &BTreeMap<String, SocketAddr>,
    (seed, injected_bug): ([u8; 32], Option<Planted>),
) -> ClusterConfig {
    let quorum = &config.quorum;
    // Omit directory ids: voters do not know each other's, and all must bootstrap with the same voter set.
    let voter = |(id, address): (&i32, &HostPort)| {
        (*id, QuorumNode { directory_id: Uuid::ZERO, endpoints: vec![quorum_endpoint(config, address)] })
    };
    let sole_voter = quorum.is_sole_voter(own.node_id);
    let timing = if quorum.is_standalone(own.node_id) {
        QuorumTiming::ALONE
    } else {
        QuorumTiming {
            heartbeat: quorum.election_timeout / HEARTBEATS_PER_ELECTION_TIMEOUT,
            election_timeout: quorum.election_timeout,
            lost_after: quorum.election_timeout / HEARTBEATS_PER_ELECTION_TIMEOUT + HEARTBEAT_GRACE,
            ..QuorumTiming::default()
        }
    };
    ClusterConfig {
        cluster_id: Some(own.cluster_id.as_str().into()),
        voters: if sole_voter { BTreeMap::new() } else { quorum.voters.iter().map(voter).collect() },
        servers: quorum.servers.iter().map(|address| quorum_endpoint(config, address)).collect(),
        endpoints: own_endpoints(config, addresses),
        auto_join: quorum.auto_join,
        lost_voters: quorum.lost_voters.clone(),
        session_timeout: quorum.session_timeout,
        topic_defaults: TopicDefaults {
            num_partitions: config.topics.num_partitions,
            replication_factor: config.topics.default_replication_factor.unwrap_or(1),
            ..TopicDefaults::default()
        },
        timing,
        balance: config.balance.clone(),
        planted: injected_bug,
        ..ClusterConfig::single(own.node_id, own.directory_id, seed)
    }
}

/// Starts the controller. A sole voter is already the leader when this returns.
pub(super) async fn start_controller(
    starting: &mut StartupContext,
    config: &BrokerConfig,
    dirs: &OpenDirs,
    disk: Arc<dyn Disk>,
    addresses: &BTreeMap<String, SocketAddr>,
) -> Result<(Controller, Arc<Peers>), StartError> {
    let own = identity(config, dirs);
    let mut cluster = cluster_config(config, &own, addresses, (starting.seed(), starting.injected_bug));
    cluster.first_format_level = starting.first_format_level;
    let topics = starting.config.topic(None);
    cluster.topic_defaults.min_insync_replicas = topics.min_insync_replicas;
    cluster.topic_defaults.synced = topics.log.durability == Durability::Fsync;
    let storage = metadata_storage(disk, dirs, starting.offload);
    let validator = Arc::new(TableValidator::new(starting.config.clone()));
    let is_standalone = config.quorum.is_standalone(own.node_id);
    let peers = {
        let runtime = quorum_runtime(starting, is_standalone)?;
        let _context = runtime.enter();
        Arc::new(Peers::new(own, starting.dialer.clone(), config.quorum.request_timeout, starting.seed()))
    };
    let has_partitions = dirs.data.iter().any(|dir| !dir.found().is_empty());
    let host =
        LocalNode { is_broker: config.quorum.is_broker, is_controller: config.quorum.is_controller, has_partitions };
    starting.metrics.collect_from(peers.traffic());
    let controller = Controller::start(cluster, host, storage, validator, peers.clone()).await?;
    starting.dialer.use_addresses(controller.recent_addresses());
    if let Some(silence) = starting.config.current().quorum.silence.filter(|_| !is_standalone) {
        peers.runtime().spawn(controller.clone().detect_silence(silence));
    }
    if !config.quorum.is_controller {
        let polling = poller::run(peers.clone(), controller.clone(), configured_controllers(config));
        let _context = peers.runtime().enter();
        starting.spawn_until_cancelled(polling);
    }
    let device = Device::of(dirs.metadata.path(), starting.offload);
    let report = report_problems(controller.clone(), dirs.metadata.clone(), device, starting.health.clone());
    starting.spawn_until_cancelled(report);
    Ok((controller, peers))
}

/// Returns the runtime for quorum connections and beacons: a new thread's, except on a standalone or simulated node.
/// That thread serves no client listener and waits for no disk, so a node under load does not appear silent.
fn quorum_runtime(starting: &StartupContext, is_standalone: bool) -> Result<Handle, StartError> {
    if is_standalone || starting.offload != Offload::Threads {
        return Ok(Handle::current());
    }
    let runtime = start_thread("quorum", starting.cancel.clone()).map_err(|error| {
        goatq_controller::service::StartError::Raft(format!("failed to start the quorum thread: {error}"))
    })?;
    runtime.spawn(starting.metrics.threads.sampler("quorum"));
    Ok(runtime)
}

fn configured_controllers(config: &BrokerConfig) -> BTreeMap<u64, QuorumNode> {
    let voters = config.quorum.voters.iter().map(|(id, address)| (u64::from(id.unsigned_abs()), address));
    let node = |address| QuorumNode { endpoints: vec![quorum_endpoint(config, address)], ..QuorumNode::default() };
    voters.chain((UNKNOWN_NODE..).zip(&config.quorum.servers)).map(|(id, address)| (id, node(address))).collect()
}

pub(super) fn metadata_storage(disk: Arc<dyn Disk>, dirs: &OpenDirs, offload: Offload) -> MetadataStorage {
    MetadataStorage {
        disk,
        log_dir: dirs.metadata.path().to_owned(),
        resources: dirs.metadata.resources().clone(),
        commit: dirs.metadata.commit().clone(),
        offload: offload == Offload::Threads,
    }
}

/// Keeps the health output current, also while the start waits for a quorum.
async fn report_problems(controller: Controller, metadata: Arc<LogDir>, mut device: Device, health: Arc<Health>) {
    loop {
        tokio::time::sleep(HEALTH_INTERVAL).await;
        controller.report_busy_disk(device.is_busy());
        controller.report_full_disk(!metadata.health().has_space() || metadata.health().is_exhausted());
        health.set_problems("quorum", controller.problems().into_iter().map(Problem::degraded).collect());
    }
}

/// The servers that accept connections from other nodes.
pub(super) struct PeerServers {
    /// The server for the controller listeners.
    pub(super) nodes: Option<Arc<Server>>,
    /// The server for the client listeners, if it also carries quorum traffic.
    pub(super) clients: Option<Arc<Server>>,
    /// Client requests wait until a dispatcher is published here.
    pub(super) client_service: ClientServiceSender,
}

/// Starts serving other nodes on the controller listeners or, on a plaintext broker, the inter-broker listener. That
/// one serves `cluster recover`, and a controller that the broker does not poll yet.
pub(super) fn serve_peers(
    starting: &StartupContext,
    config: &BrokerConfig,
    transport: &Peers,
    controller: &Controller,
    bound: &mut Bound,
    workers: &Arc<Workers>,
) -> PeerServers {
    let client_service = ClientServiceSender::new(None);
    let plaintext = config.quorum.listeners.iter().filter(|listener| listener.security == SecurityProtocol::Plaintext);
    let access = PeerAccess {
        sasl: starting.sasl.clone(),
        authorizer: starting.access.clone(),
        audit: starting.audit.clone(),
        open_listeners: plaintext.map(|listener| listener.name.clone()).collect(),
    };
    let service = |listeners: BTreeSet<String>, clients: Ready| {
        Arc::new(PeerService::new(transport, controller.clone(), access.clone(), listeners, clients))
    };
    let network = starting.metrics.network.clone();
    if !config.quorum.is_controller && !starting.config.only_polls_controllers() {
        let listeners = BTreeSet::from([config.network.inter_broker_listener.clone()]);
        let service = service(listeners, client_service.subscribe());
        let clients = std::mem::take(&mut bound.clients);
        let server = clients.serve(net_config(&starting.config), workers.clone(), service, network);
        return PeerServers { nodes: None, clients: Some(Arc::new(server)), client_service };
    }
    if config.quorum.listeners.is_empty() {
        return PeerServers { nodes: None, clients: None, client_service };
    }
    let names = config.quorum.listeners.iter().map(|listener| listener.name.clone()).collect();
    let service = service(names, client_service.subscribe());
    let nodes = std::mem::take(&mut bound.nodes);
    let settings = NetConfig {
        connection: ConnectionConfig { max_frame: MAX_REQUEST, ..net_config(&starting.config).connection },
        limits: limits(&config.network),
        request_budget: MemoryBudget::new(PEER_MEMORY),
    };
    let quorum_thread = {
        let _context = transport.runtime().enter();
        Arc::new(Workers::current())
    };
    let server = Arc::new(nodes.serve(settings, quorum_thread, service, network));
    follow_hosts(starting, server.clone(), limits(&config.network));
    PeerServers { nodes: Some(server), clients: None, client_service }
}

/// Builds the broker registration request.
pub(super) fn registration(
    starting: &mut StartupContext,
    config: &BrokerConfig,
    dirs: &OpenDirs,
    addresses: &BTreeMap<String, SocketAddr>,
    fenced: bool,
) -> RegisterBroker {
    let supported = SupportedFeatures::current();
    let network = &config.network;
    let endpoints = network.listeners.iter().map(|listener| endpoint(listener, &network.advertised, addresses));
    RegisterBroker {
        id: config.identity.node_id,
        cluster_id: Some(dirs.cluster_id.as_str().into()),
        incarnation: starting.entropy.uuid(),
        // Filled in from this node's metadata at registration time.
        replaces: None,
        endpoints: endpoints.collect(),
        rack: config.identity.rack.as_deref().map(Into::into),
        features: supported.iter().map(|(name, range)| (name.clone(), (range.min, range.max))).collect(),
        log_dirs: dirs.data.iter().map(|dir| dir.directory_id()).collect::<Vec<Uuid>>(),
        before: dirs.incarnation_histories(),
        losses: Vec::new(),
        fenced,
    }
}

/// Registers with the active controller, retrying until it succeeds or the quorum rejects the node. On success, the
/// local metadata includes the registration.
pub(super) async fn join(
    controller: &Controller,
    applied: &AppliedMetadata,
    command: RegisterBroker,
    interval: Duration,
    directories: Arc<Directories>,
) -> Result<Registration, StartError> {
    let registration = Registration::new(controller.clone(), applied.clone(), command, interval, directories);
    let register = async {
        // A broker must not register with the controller of another history.
        controller.joined().await?;
        Ok::<_, StartError>(lifecycle::register(&registration).await?)
    };
    tokio::select! {
        registered = register => registered?,
        refusal = controller.refused() => return Err(refusal.into()),
    }
    Ok(registration)
}
