//! The controller and the offline replicas as responses report them.

use goatq_metadata::image::{LOST_DIRECTORY, MetadataImage, PartitionImage};
use goatq_protocol::Uuid;

use crate::RequestContext;

/// Returns the node for admin requests: the quorum leader if it is an unfenced broker, else any unfenced broker.
pub(crate) fn advertised_controller(cx: &RequestContext, image: &MetadataImage) -> i32 {
    let leader = cx.node.controller.status().leader;
    let visible = leader.filter(|id| image.brokers.get(*id).is_some_and(|broker| !broker.fenced));
    visible.or_else(|| image.brokers.unfenced().next().map(|broker| broker.id)).unwrap_or(-1)
}

/// Returns the replicas whose broker is fenced or lacks this listener, or whose log directory is offline.
pub(crate) fn offline_replicas(image: &MetadataImage, listener: &str, partition: &PartitionImage) -> Vec<i32> {
    let is_offline = |(index, id): &(usize, &i32)| {
        let Some(broker) = image.brokers.get(**id) else { return true };
        let directory = partition.directories.get(*index).copied().unwrap_or(Uuid::ZERO);
        let is_gone = !directory.is_reserved() && !broker.log_dirs.is_empty() && !broker.log_dirs.contains(&directory);
        let lost = directory == LOST_DIRECTORY || is_gone;
        broker.fenced || broker.endpoint(listener).is_none() || lost
    };
    partition.replicas.iter().enumerate().filter(is_offline).map(|(_, id)| *id).collect()
}
