//! Binds the Kafka listeners, and serves them once the node is ready.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::Arc;

use goatq_api::Dispatcher;
use goatq_config::BrokerConfig;
use goatq_config::listener::Listener;
use goatq_net::handshakes::Handshakes;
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

fn resolve(listener: &Listener) -> Result<SocketAddr, StartError> {
    let host = if listener.host.is_empty() { "::" } else { &listener.host };
    let failed = |source| StartError::Resolve { listener: listener.name.clone(), host: host.to_owned(), source };
    let mut addresses = (host, listener.port).to_socket_addrs().map_err(failed)?;
    addresses.next().ok_or_else(|| failed(io::Error::from(io::ErrorKind::NotFound)))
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
    let (mut bound, sockets) = (BoundListeners::of(starting.transport.clone()), sockets(&config.network));
    let mut addresses = BTreeMap::new();
    for listener in listeners {
        bound.set_policy(&listener.name, policy(starting, &listener.name));
        // The policy runs TLS, with the certificates that are current for each connection.
        let security = ListenerSecurity { tls: None, login: listener.security.has_sasl() };
        let address = match bound.bind(&listener.name, resolve(listener)?, &sockets, &security) {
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
    let (live, client_server) = (node.config.clone(), clients.clone());
    let cancel = starting.cancel.clone();
    starting.spawn(async move {
        let mut changes = live.changes();
        loop {
            tokio::select! {
                () = cancel.cancelled() => return,
                changed = changes.changed() => if changed.is_err() { return },
            }
            client_server.set_limits(limits(&live.current().network));
        }
    });
    Servers { clients, nodes: peers.nodes }
}
