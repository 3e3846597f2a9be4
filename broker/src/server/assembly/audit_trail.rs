//! Builds the node's part of the audit trail.

use std::sync::Arc;

use goatq_cluster::auto_create::AutoCreate;
use goatq_cluster::inter_broker::InterBrokerClient;
use goatq_cluster::lost::LostBrokers;
use goatq_cluster::metadata::applied::AppliedMetadata;
use goatq_controller::Controller;
use goatq_node::audit_trail::{APPEND_TIMEOUT, AuditTrail, MARKER_FILE, TrailParts};
use goatq_partition::PartitionRegistry;
use goatq_storage::log_dir::LogDir;

use super::replication;
use super::start::StartupContext;

pub(super) fn start(
    starting: &StartupContext,
    controller: &Controller,
    applied: &AppliedMetadata,
    partitions: &Arc<PartitionRegistry>,
    metadata_dir: &LogDir,
) -> Arc<AuditTrail> {
    let config = starting.config.current();
    // A slow trail must not make a broker count as lost.
    let routing = (starting.dialer.clone(), applied.clone(), LostBrokers::default());
    let trail = AuditTrail::new(TrailParts {
        node_id: config.identity.node_id,
        is_broker: config.quorum.is_broker,
        controller: controller.clone(),
        audit: starting.audit.clone(),
        clock: starting.clock.clone(),
        applied: applied.clone(),
        partitions: partitions.clone(),
        auto_create: AutoCreate::new(controller.clone(), starting.config.clone(), applied.clone()),
        peers: InterBrokerClient::new(replication::peers(&config, routing, ("audit", APPEND_TIMEOUT))),
        health: starting.health.clone(),
        offload: starting.offload,
        disk: metadata_dir.disk().clone(),
        marker: metadata_dir.path().join(MARKER_FILE),
    });
    if starting.access.is_some() {
        starting.spawn_until_cancelled(trail.clone().run());
    }
    trail
}
