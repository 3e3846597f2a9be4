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
use super::replication;
use super::start::StartupContext;
use crate::server::http::HttpServer;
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
    // A broker of an older release closes the connection, and must not count as lost.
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
    });
    starting.tracker.spawn(starting.cancel.clone().run_until_cancelled_owned(schemas.clone().run()));
    schemas
}

/// The registry's port, before the node can serve it.
pub(super) struct BoundRegistry {
    server: HttpServer,
    thread: Background,
}

/// Binds the port early, so that a wrong address fails the start before the node joins its cluster.
pub(super) async fn bind(starting: &StartupContext) -> Result<Option<BoundRegistry>, StartError> {
    // A simulation has neither threads nor real sockets. Its clients use the private request.
    let address = starting.config.schema_registry_listener().filter(|_| starting.offload == Offload::Threads);
    let Some(address) = address else { return Ok(None) };
    let thread = Background::current(starting.tracker.clone(), starting.cancel.clone()).on_thread("schemas");
    Ok(Some(BoundRegistry { server: super::http::bind(&thread, LISTENER, address).await?, thread }))
}

impl BoundRegistry {
    /// Starts to serve, and returns the address.
    pub(super) fn attach(self, starting: &mut StartupContext, node: &Arc<Node>) -> Option<SocketAddr> {
        let (address, config) = (self.server.address(), starting.config.http()?);
        if !address.ip().is_loopback() {
            if config.mechanisms.is_none() && !config.requires_certificate {
                tracing::warn!(%address, "the schema registry is reachable from other machines, and no listener authenticates clients");
            } else if !config.has_tls {
                tracing::warn!(%address, "logins to the schema registry are not encrypted; set http.ssl.enable=true or use a TLS proxy");
            }
        }
        let allowed_hosts = config.allowed_hosts.clone();
        let server = RegistryServer::new(Authenticator::new(node, config, starting.seed()), allowed_hosts);
        self.thread.spawn(server.serve(self.server.into_listener(), starting.certificates.of(HTTP_LISTENER)));
        tracing::info!(%address, "serving the schema registry");
        Some(address)
    }
}
