//! Builds the node's part of the schema registry, and opens its HTTP port.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use goatq_cluster::auto_create::AutoCreate;
use goatq_cluster::inter_broker::InterBrokerClient;
use goatq_cluster::lost::LostBrokers;
use goatq_cluster::metadata::applied::AppliedMetadata;
use goatq_config::http::HTTP_LISTENER;
use goatq_config::schemas::LISTENER;
use goatq_controller::Controller;
use goatq_node::Node;
use goatq_node::schemas::{SchemaParts, Schemas};
use goatq_partition::PartitionRegistry;
use goatq_runtime::threads::background::Background;
use goatq_runtime::threads::offload::Offload;

use super::error::StartError;
use super::http::bind;
use super::replication;
use super::start::StartupContext;
use crate::server::http::login::Authenticator;
use crate::server::registry::RegistryServer;

/// How long the leader may work on another broker's request.
const LEADER_WAIT: Duration = Duration::from_secs(15);

pub(super) fn start(
    starting: &StartupContext,
    controller: &Controller,
    applied: &AppliedMetadata,
    partitions: &Arc<PartitionRegistry>,
) -> Arc<Schemas> {
    let config = starting.config.current();
    // A client's request must not make a broker count as lost.
    let routing = (starting.dialer.clone(), applied.clone(), LostBrokers::default());
    let schemas = Schemas::new(SchemaParts {
        node_id: config.identity.node_id,
        is_enabled: starting.config.schema_registry_listener().is_some(),
        clock: starting.clock.clone(),
        applied: applied.clone(),
        partitions: partitions.clone(),
        auto_create: AutoCreate::new(controller.clone(), starting.config.clone(), applied.clone()),
        peers: InterBrokerClient::new(replication::peers(&config, routing, ("schemas", LEADER_WAIT))),
        offload: starting.offload,
        access: starting.access.clone(),
        audit: starting.audit.clone(),
        health: starting.health.clone(),
        resources: starting.metrics.resources.clone(),
    });
    starting.spawn_until_cancelled(schemas.clone().run());
    schemas
}

/// A simulation has neither threads nor real sockets. Its clients use the private request.
fn address(starting: &StartupContext) -> Option<String> {
    starting.config.schema_registry_listener().filter(|_| starting.offload == Offload::Threads)
}

/// Fails the start before the node joins its cluster if the address is wrong. The port then stays closed until the node
/// can serve it, so that clients try another broker.
pub(super) async fn check_port(starting: &StartupContext) -> Result<(), StartError> {
    let Some(address) = address(starting) else { return Ok(()) };
    let thread = Background::current(starting.tracker.clone(), starting.cancel.clone());
    bind(starting, &thread, LISTENER, address).await.map(drop)
}

/// Opens the registry's port, and returns its address.
pub(super) async fn serve(starting: &mut StartupContext, node: &Arc<Node>) -> Result<Option<SocketAddr>, StartError> {
    let Some((address, config)) = address(starting).zip(starting.config.http()) else { return Ok(None) };
    let thread = Background::current(starting.tracker.clone(), starting.cancel.clone()).on_thread("schemas");
    thread.spawn(starting.metrics.threads.sampler("schemas"));
    let port = bind(starting, &thread, LISTENER, address).await?;
    let address = port.address();
    if !address.ip().is_loopback() && config.mechanisms.is_some() && config.is_unencrypted() && !config.needs_tls() {
        tracing::warn!(%address, "logins to the schema registry are not encrypted; set http.ssl.enable=true or use a TLS proxy and set http.ssl.proxy.enable=true");
    }
    let allowed_hosts = config.allowed_hosts.clone();
    let server = RegistryServer::new(
        Authenticator::new(node, config, address, starting.seed()),
        allowed_hosts,
        node.metrics.resources.clone(),
    );
    thread.spawn(server.serve(port, starting.certificates.of(HTTP_LISTENER)));
    tracing::info!(%address, "serving the schema registry");
    Ok(Some(address))
}
