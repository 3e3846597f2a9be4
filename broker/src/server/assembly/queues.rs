//! Builds the parts of work queues that reach other brokers.

use std::sync::Arc;

use goatq_auth::owners::Owners;
use goatq_cluster::auto_create::AutoCreate;
use goatq_cluster::inter_broker::InterBrokerClient;
use goatq_cluster::lost::LostBrokers;
use goatq_cluster::metadata::applied::AppliedMetadata;
use goatq_controller::Controller;
use goatq_partition::PartitionRegistry;
use goatq_queues::dead_letters::{COMMIT_TIMEOUT, DeadLetterParts, DeadLetters};

use super::replication;
use super::start::StartupContext;

pub(super) fn dead_letters(
    starting: &StartupContext,
    controller: &Controller,
    partitions: &Arc<PartitionRegistry>,
    applied: &AppliedMetadata,
) -> DeadLetters {
    let config = starting.config.current();
    let routing = (starting.dialer.clone(), applied.clone(), LostBrokers::default());
    DeadLetters::new(DeadLetterParts {
        node_id: config.identity.node_id,
        config: starting.config.clone(),
        clock: starting.clock.clone(),
        applied: applied.clone(),
        partitions: partitions.clone(),
        auto_create: AutoCreate::new(controller.clone(), starting.config.clone(), applied.clone()),
        peers: InterBrokerClient::new(replication::peers(&config, routing, ("dead-letters", COMMIT_TIMEOUT))),
        offload: starting.offload,
        owners: Owners::new(starting.access.clone(), starting.audit.clone()),
    })
}
