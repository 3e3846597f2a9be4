//! Builds the node's scrubber.

use std::sync::Arc;
use std::time::Duration;

use goatq_cluster::inter_broker::InterBrokerClient;
use goatq_cluster::lost::LostBrokers;
use goatq_cluster::metadata::applied::AppliedMetadata;
use goatq_cluster::replica::scrub::{Scrubber, ScrubberParts};
use goatq_controller::Controller;
use goatq_partition::PartitionRegistry;
use goatq_partition::directories::Directories;
use goatq_runtime::threads::background::Background;

use super::replication::peers;
use super::start::StartupContext;

/// How long another replica may take to read a chunk from its disk.
const MAX_READ_TIME: Duration = Duration::from_secs(5);

pub(super) fn start(
    starting: &StartupContext,
    controller: &Controller,
    applied: &AppliedMetadata,
    partitions: &Arc<PartitionRegistry>,
    directories: &Directories,
) -> Arc<Scrubber> {
    let config = starting.config.current();
    let routing = (starting.dialer.clone(), applied.clone(), LostBrokers::default());
    let parts = ScrubberParts {
        node_id: config.identity.node_id,
        config: starting.config.clone(),
        clock: starting.clock.clone(),
        offload: starting.offload,
        background: Background::current(starting.tracker.clone(), starting.cancel.clone()),
        controller: controller.clone(),
        applied: applied.clone(),
        partitions: partitions.clone(),
        peers: InterBrokerClient::new(peers(&config, routing, ("scrubber", MAX_READ_TIME))),
    };
    Scrubber::start(parts, directories.open())
}
