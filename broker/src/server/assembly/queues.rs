//! Builds the parts of work queues that reach other brokers.

use std::sync::Arc;

use goatq_controller::Controller;

use super::replication;
use super::start::StartupContext;
use crate::cluster::auto_create::AutoCreate;
use crate::cluster::inter_broker::InterBrokerClient;
use crate::cluster::lost::LostBrokers;
use crate::cluster::metadata::applied::AppliedMetadata;
use crate::partition::PartitionRegistry;
use crate::security::owners::Owners;
use crate::share::dead_letters::{COMMIT_TIMEOUT, DeadLetterParts, DeadLetters};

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
