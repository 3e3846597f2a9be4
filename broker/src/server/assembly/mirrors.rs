//! Builds the node's part in mirrors.

use std::sync::Arc;

use goatq_auth::owners::Owners;
use goatq_cluster::auto_create::AutoCreate;
use goatq_cluster::inter_broker::InterBrokerClient;
use goatq_cluster::lost::LostBrokers;
use goatq_cluster::metadata::applied::AppliedMetadata;
use goatq_controller::Controller;
use goatq_coordinator_host::group::GroupCoordinator;
use goatq_coordinator_host::txn::TxnCoordinator;
use goatq_mirror::{Links, Mirrors, PEER_WAIT};
use goatq_partition::PartitionRegistry;
use goatq_partition::directories::Directories;
use goatq_queues::Shares;

use super::replication;
use super::start::StartupContext;

pub(super) fn start(
    starting: &StartupContext,
    (controller, applied): (&Controller, &AppliedMetadata),
    (partitions, directories): (&Arc<PartitionRegistry>, &Arc<Directories>),
    (groups, shares, txns): (&Arc<GroupCoordinator>, &Arc<Shares>, &Arc<TxnCoordinator>),
) -> Arc<Mirrors> {
    let config = starting.config.current();
    // A connection that closes while idle must not make Metadata report its broker as lost.
    let routing = (starting.dialer.clone(), applied.clone(), LostBrokers::default());
    let mirrors = Arc::new(Mirrors {
        node_id: config.identity.node_id,
        config: starting.config.clone(),
        clock: starting.clock.clone(),
        controller: controller.clone(),
        applied: applied.clone(),
        partitions: partitions.clone(),
        directories: directories.clone(),
        groups: groups.clone(),
        shares: shares.clone(),
        txns: txns.clone(),
        users: starting.users.clone(),
        auto_create: AutoCreate::new(controller.clone(), starting.config.clone(), applied.clone()),
        peers: InterBrokerClient::new(replication::peers(&config, routing, ("mirror", PEER_WAIT))),
        transport: starting.transport.clone(),
        reloads: starting.reloads.clone(),
        offload: starting.offload,
        audit: starting.audit.clone(),
        owners: Owners::new(starting.access.clone(), starting.audit.clone()),
        links: Links::default(),
    });
    starting.spawn(mirrors.clone().run(starting.cancel.clone()));
    mirrors
}
