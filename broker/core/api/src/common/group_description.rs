//! Shared by the APIs that describe consumer groups and share groups.

use bytestring::ByteString;
use goatq_coordinator::group::consumer::Partitions;
use goatq_metadata::image::{AclOperation, MetadataImage};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::consumer_group_describe::{DescribedAssignment, DescribedPartitions};

use crate::RequestContext;

/// Converts an assignment for a response. Omits deleted topics, whose names are unknown.
pub(crate) fn describe_assignment(image: &MetadataImage, partitions: &Partitions) -> DescribedAssignment {
    let topics = partitions.iter().filter_map(|(id, indexes)| {
        let topic_name = image.topics.by_id(id)?.name.clone();
        Some(DescribedPartitions { topic_id: *id, topic_name, partitions: indexes.iter().copied().collect() })
    });
    DescribedAssignment { topic_partitions: topics.collect() }
}

/// A client may see a group's members only if it may describe every topic assigned to them.
pub(crate) fn authorize_topics<'a>(
    cx: &RequestContext,
    assignments: impl Iterator<Item = &'a DescribedAssignment>,
) -> Result<(), ErrorCode> {
    let mut topics = assignments.flat_map(|assignment| &assignment.topic_partitions);
    topics.try_for_each(|topic| cx.check_topic(AclOperation::Describe, &topic.topic_name))
}

/// The message for a group that cannot be described.
pub(crate) fn describe_error_message(group_id: &str, error: ErrorCode) -> Option<ByteString> {
    match error {
        ErrorCode::GroupIdNotFound => Some(format!("Group {group_id} not found.").into()),
        ErrorCode::TopicAuthorizationFailed => {
            Some("Describing a group requires the Describe permission on all its assigned topics.".into())
        }
        _ => None,
    }
}
