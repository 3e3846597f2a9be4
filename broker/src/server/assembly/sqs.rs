//! Starts a broker's part of the SQS API, and opens its port.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use goatq_cluster::lost::LostBrokers;
use goatq_config::http::HTTP_LISTENER;
use goatq_config::sqs::LISTENER;
use goatq_net::transport::{Listener, SocketConfig};
use goatq_node::Node;
use goatq_runtime::threads::workers::Workers;
use goatq_sqs::{Port, Sqs, SqsParts};
use tokio_util::task::TaskTracker;

use super::error::StartError;
use super::replication::peers;
use super::start::StartupContext;
use crate::server::scrape::process::max_files;

/// How long a leader may work on a request.
const LEADER_WAIT: Duration = Duration::from_secs(15);
/// The default of `sqs.max.connections`, unless that exceeds a quarter of the limit on open files.
const DEFAULT_MAX_CONNECTIONS: i64 = 20_000;

/// The open port.
pub(super) struct SqsPort {
    pub(super) address: SocketAddr,
    connections: TaskTracker,
}

impl SqsPort {
    /// Waits until the requests in progress have their responses. The node must be stopping.
    pub(super) async fn drain(&self, limit: Duration) {
        self.connections.close();
        // The clients of the others retry on another broker.
        let _ = tokio::time::timeout(limit, self.connections.wait()).await;
    }
}

fn bind(starting: &StartupContext, address: &str) -> Result<Listener, StartError> {
    let resolved = starting.own_hosts.of_address(address);
    let bound = resolved.and_then(|resolved| starting.transport.bind(resolved[0], &SocketConfig::default()));
    bound.map_err(|source| StartError::Http { address: format!("{address} ({LISTENER})"), source })
}

/// Fails the start before the node joins its cluster if the address is wrong. The port then stays closed until the node
/// can serve it, so that a load balancer tries another broker.
pub(super) fn check_port(starting: &StartupContext) -> Result<(), StartError> {
    starting.config.sqs().map_or(Ok(()), |config| bind(starting, &config.address).map(drop))
}

pub(super) fn start(
    starting: &StartupContext,
    node: &Arc<Node>,
    workers: Arc<Workers>,
) -> Result<Option<SqsPort>, StartError> {
    let config = node.config.current();
    if !config.quorum.is_broker {
        return Ok(None);
    }
    // A client's request must not make a broker count as lost.
    let routing = || (starting.dialer.clone(), node.applied.clone(), LostBrokers::default());
    let sqs = Sqs::start(SqsParts {
        node: node.clone(),
        peers: ["sqs", "sqs-waits"].map(|purpose| peers(&config, routing(), (purpose, LEADER_WAIT))),
        tasks: starting.tracker.clone(),
        cancel: starting.cancel.clone(),
    });
    let Some((own, http)) = node.config.sqs().zip(node.config.http()) else { return Ok(None) };
    let listener = bind(starting, &own.address)?;
    let address = listener.address();
    let connections = TaskTracker::new();
    let checks_signatures = http.mechanisms.is_some() || http.requires_certificate;
    if !address.ip().is_loopback() && checks_signatures && !http.has_tls {
        tracing::warn!(%address, "requests to the SQS API are not encrypted; set http.ssl.enable=true or use a TLS proxy");
    }
    let default_limit = max_files().map_or(DEFAULT_MAX_CONNECTIONS, |files| DEFAULT_MAX_CONNECTIONS.min(files / 4));
    let port = Port {
        tls: starting.certificates.of(HTTP_LISTENER),
        checks_signatures,
        max_connections: own.max_connections.unwrap_or(default_limit.max(1) as usize),
        workers,
        connections: connections.clone(),
    };
    sqs.serve(listener, port);
    tracing::info!(%address, "serving the SQS API");
    Ok(Some(SqsPort { address, connections }))
}
