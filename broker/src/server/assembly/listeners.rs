//! Binds the Kafka listeners, and serves them once the node is ready.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use goatq_api::Dispatcher;
use goatq_config::listener::Listener;
use goatq_config::{BrokerConfig, LiveConfig};
use goatq_net::handshakes::Handshakes;
use goatq_net::limits::LimitConfig;
use goatq_net::policy::ListenerPolicy;
use goatq_net::server::{BoundListeners, ListenerSecurity, Server};
use goatq_node::Node;
use goatq_runtime::budget::MemoryBudget;
use goatq_runtime::resources::Resource;
use goatq_runtime::telemetry::metrics::idle::IdleCollector;
use goatq_runtime::threads::workers::Workers;

use super::cluster::PeerServers;
use super::error::StartError;
use super::network::{limits, net_config, sockets};
use super::start::StartupContext;
use crate::server::scrape::leaders::LeaderWatermarks;

fn resolve(starting: &StartupContext, listener: &Listener) -> Result<SocketAddr, StartError> {
    let host = if listener.host.is_empty() { "::" } else { &listener.host };
    let failed = |source| StartError::Resolve { listener: listener.name.clone(), host: host.to_owned(), source };
    Ok(starting.own_hosts.get(host, listener.port).map_err(failed)?[0])
}

/// Listeners that are bound but not yet served.
#[derive(Default)]
pub(super) struct Bound {
    /// Client listeners.
    pub(super) clients: BoundListeners,
    /// Controller listeners.
    pub(super) nodes: BoundListeners,
}

pub(super) type Addresses = BTreeMap<String, SocketAddr>;

/// Binds all listeners. Returns them with the client addresses and the controller addresses.
pub(super) fn bind(
    starting: &StartupContext,
    config: &BrokerConfig,
) -> Result<(Bound, Addresses, Addresses), StartError> {
    starting.metrics.collect_from(starting.audit.clone());
    starting.metrics.collect_from(starting.certificates.clone());
    let (mut clients, client_addresses) = bind_all(starting, config, &config.network.listeners)?;
    let resources = &starting.metrics.resources;
    clients.set_resources(resources.clone(), !config.quorum.is_standalone(config.identity.node_id));
    // The controller listeners start first, and the metric would otherwise show their budget.
    starting.metrics.network.watch_memory(MemoryBudget::of(resources.pool(Resource::Requests)));
    let (nodes, controller_addresses) = bind_all(starting, config, &config.quorum.listeners)?;
    Ok((Bound { clients, nodes }, client_addresses, controller_addresses))
}

fn policy(starting: &StartupContext, listener: &str) -> ListenerPolicy {
    let StartupContext { config, clock, quotas, audit, certificates, .. } = starting;
    let failure_delay = config.current().security.failure_delay;
    let handshakes = certificates.of(listener).map(|tls| Handshakes::new(tls, audit.clone(), failure_delay));
    ListenerPolicy::new(listener, config.clone(), clock.clone(), quotas.clone(), handshakes)
}

fn bind_all(
    starting: &StartupContext,
    config: &BrokerConfig,
    listeners: &[Listener],
) -> Result<(BoundListeners, Addresses), StartError> {
    let mut bound = BoundListeners::of(starting.transport.clone());
    let sockets = sockets(&config.network);
    let mut addresses = BTreeMap::new();
    for listener in listeners {
        bound.set_policy(&listener.name, policy(starting, &listener.name));
        // The policy runs TLS, with the certificates that are current for each connection.
        let security = ListenerSecurity { tls: None, login: listener.security.has_sasl() };
        let address = match bound.bind(&listener.name, resolve(starting, listener)?, &sockets, &security) {
            // Fall back to IPv4 on hosts without IPv6.
            Err(_) if listener.host.is_empty() => {
                bound.bind(&listener.name, SocketAddr::from(([0, 0, 0, 0], listener.port)), &sockets, &security)?
            }
            address => address?,
        };
        addresses.insert(listener.name.clone(), address);
    }
    Ok((bound, addresses))
}

/// The node's Kafka-protocol servers.
pub(super) struct Servers {
    /// The server for the client listeners.
    pub(super) clients: Arc<Server>,
    /// The server for the controller listeners, if any.
    pub(super) nodes: Option<Arc<Server>>,
}

/// Starts serving requests from clients and other nodes.
pub(super) fn serve(
    starting: &StartupContext,
    node: &Arc<Node>,
    bound: Bound,
    peers: PeerServers,
    workers: Arc<Workers>,
) -> Servers {
    node.metrics.collect_from(IdleCollector::new(workers.busy(), starting.clock.clone()));
    node.metrics.remote_watermarks.set_source(LeaderWatermarks(Arc::downgrade(node)));
    let clients = match peers.clients {
        Some(server) => {
            peers.client_service.send_replace(Some(Arc::new(Dispatcher::new(node.clone()))));
            server
        }
        None => {
            let network = node.metrics.network.clone();
            let dispatcher = Arc::new(Dispatcher::new(node.clone()));
            Arc::new(bound.clients.serve(net_config(&node.config), workers, dispatcher, network))
        }
    };
    if peers.nodes.is_some() {
        peers.client_service.send_replace(Some(Arc::new(Dispatcher::of_controller(node.clone()))));
    }
    follow_limits(starting, clients.clone(), |live| limits(&live.current().network));
    Servers { clients, nodes: peers.nodes }
}

/// Sets a server's connection limits now, and after each change of the config.
fn follow_limits(
    starting: &StartupContext,
    server: Arc<Server>,
    limits: impl Fn(&LiveConfig) -> LimitConfig + Send + 'static,
) {
    let live = starting.config.clone();
    starting.spawn_until_cancelled(async move {
        let mut changes = live.changes();
        loop {
            server.set_limits(limits(&live));
            if changes.changed().await.is_err() {
                return;
            }
        }
    });
}

/// Keeps the `initial` limits on the controller listeners, with the current addresses of their host names.
pub(super) fn follow_hosts(starting: &StartupContext, server: Arc<Server>, initial: LimitConfig) {
    let limits = move |live: &LiveConfig| LimitConfig {
        per_ip_overrides: live.controller_per_ip_overrides(),
        ..initial.clone()
    };
    follow_limits(starting, server, limits);
}
