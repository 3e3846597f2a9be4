//! Shared by the APIs that join a group or heartbeat in it.

use bytestring::ByteString;
use goatq_config::GroupSettings;
use goatq_config::group::assignment::AssignmentSettings;
use goatq_coordinator::group::consumer::Partitions;
use goatq_metadata::image::{ConfigKind, ConfigResource};
use goatq_protocol::message::consumer_group_heartbeat::HeldPartitions;

use crate::RequestContext;

/// Returns the group's effective configuration.
pub(crate) fn group_settings(cx: &RequestContext, group: &str) -> GroupSettings {
    let resource = ConfigResource { kind: ConfigKind::Group, name: group.to_owned() };
    cx.node.config.group(cx.node.image().config(&resource))
}

pub(crate) fn consumer_assignment(cx: &RequestContext, group: &str) -> AssignmentSettings {
    let image = cx.node.image();
    let overrides = image.config(&ConfigResource::group(group));
    cx.node.config.with_layers(|layers| AssignmentSettings::of_consumer_group(overrides, layers))
}

pub(crate) fn share_assignment(cx: &RequestContext, group: &str) -> AssignmentSettings {
    let image = cx.node.image();
    let overrides = image.config(&ConfigResource::group(group));
    cx.node.config.with_layers(|layers| AssignmentSettings::of_share_group(overrides, layers))
}

/// Formats the client's address as Java does, which is what Kafka's tools show.
pub(crate) fn client_host(cx: &RequestContext) -> ByteString {
    format!("/{}", cx.connection.peer.ip()).into()
}

/// Converts an assignment to its form in a heartbeat response.
pub(crate) fn encode_partitions(partitions: Partitions) -> Vec<HeldPartitions> {
    let topics = partitions.into_iter();
    topics.map(|(topic_id, indexes)| HeldPartitions { topic_id, partitions: indexes.into_iter().collect() }).collect()
}
