//! The subscriptions and assignments that consumers embed in JoinGroup and SyncGroup.

use bytes::Bytes;
use bytestring::ByteString;
use goatq_metadata::image::MetadataImage;
use goatq_protocol::message::internal::{
    AssignedPartition, ConsumerProtocolAssignment, ConsumerProtocolSubscription, decode_lenient, encode_versioned,
    split_version,
};
use goatq_protocol::wire::Versioned;

use crate::group::error::GroupError;
use crate::group::state::partitions::Partitions;

/// The protocol type of consumers.
pub(in crate::group) const CONSUMER: &str = "consumer";

/// Decodes the subscription from a member's JoinGroup metadata.
pub(in crate::group) fn decode_subscription(metadata: &Bytes) -> Result<ConsumerProtocolSubscription, GroupError> {
    decode_lenient(metadata.clone()).map(|(_, read)| read).map_err(|_| GroupError::InconsistentProtocol)
}

/// Maps topic names to ids, omitting deleted topics.
pub(in crate::group) fn by_id<'a>(
    named: impl Iterator<Item = (&'a ByteString, &'a Vec<i32>)>,
    image: &MetadataImage,
) -> Partitions {
    let mut partitions = Partitions::new();
    for (name, all) in named.filter(|(_, all)| !all.is_empty()) {
        if let Some(topic) = image.topics.by_name(name) {
            partitions.entry(topic.id).or_default().extend(all);
        }
    }
    partitions
}

/// Encodes an assignment for a classic protocol consumer, using the version of its subscription.
pub(in crate::group) fn encode_classic_assignment(
    partitions: &Partitions,
    metadata: &Bytes,
    image: &MetadataImage,
) -> Bytes {
    let topics = partitions.iter().filter_map(|(id, all)| {
        let topic = image.topics.by_id(id)?.name.clone();
        Some(AssignedPartition { topic, partitions: all.iter().copied().collect() })
    });
    let message = ConsumerProtocolAssignment { assigned_partitions: topics.collect(), user_data: None };
    let version = split_version(metadata.clone()).map_or(0, |(version, _)| version);
    let version = version.clamp(0, ConsumerProtocolAssignment::VERSIONS.max);
    encode_versioned(&message, version).unwrap_or_default()
}
