//! The memory that the parts of a group hold.

use bytestring::ByteString;
use goatq_metadata::image::MetadataImage;
use goatq_protocol::message::streams_group_heartbeat::{
    CopartitionGroup, Endpoint, KeyValue, Subtopology, TaskOffset, TopicInfo,
};
use goatq_protocol::message::streams_group_topology_description_update::{
    TopologyDescription, TopologyDescriptionGlobalStore, TopologyDescriptionNode, TopologyDescriptionSubtopology,
};

use super::records::{StoredGroup, StoredMember};
use super::state::{classic, consumer, share, streams};
use crate::footprint::sum_of_fields;

/// A member's timers and pending call, and the fixed part of its state.
pub(super) const MEMBER: usize = 768;
/// A partition or task in the target, in its member's assignment and in the index of owners.
pub(super) const ASSIGNED_PARTITION: usize = 192;

/// What a request is expected to add to its group, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Growth {
    /// A new member, or the offsets of a new group.
    New(usize),
    /// More state for a member or group that exists.
    Existing(usize),
}

impl Growth {
    /// For a member whose metadata will have `after` bytes. `before` is `None` if the member is new.
    pub(super) fn of_member(before: Option<usize>, after: usize) -> Self {
        before.map_or(Self::New(MEMBER + after), |before| Self::Existing(after.saturating_sub(before)))
    }
}

/// Returns the bytes that it takes to assign these topics.
pub(super) fn assignment_bytes<'a>(topics: impl Iterator<Item = &'a ByteString>, image: &MetadataImage) -> usize {
    topics.filter_map(|name| image.topics.by_name(name)).map(|topic| topic.partitions.len() * ASSIGNED_PARTITION).sum()
}

sum_of_fields! {
    StoredGroup { protocol_type, protocol, members }
    StoredMember { id, instance, client_id, client_host, subscription, assignment }
    classic::Protocol { name, metadata }
    consumer::Subscriber { instance, rack, client_id, client_host, topics, pattern, assignor, classic }
    consumer::ClassicMetadata { protocols }
    consumer::CurrentAssignment { assigned, revoking, assignment_epochs }
    share::ShareMember { rack, client_id, client_host, topics }
    share::ShareAssignment { partitions }
    share::StatePartitions { initialized, deleting }
    streams::MemberMetadata { instance_id, rack_id, client_id, client_host, process_id, user_endpoint, client_tags }
    streams::Tasks { active, standby }
    streams::CurrentAssignment { assigned, revoking, assignment_epochs }
    Endpoint { host }
    KeyValue { key, value }
    TaskOffset { subtopology_id }
    TopicInfo { name, topic_configs }
    CopartitionGroup { source_topics, source_topic_regex, repartition_source_topics }
    Subtopology {
        subtopology_id, source_topics, source_topic_regex, state_changelog_topics, repartition_sink_topics,
        repartition_source_topics, copartition_groups
    }
    TopologyDescription { subtopologies, global_stores }
    TopologyDescriptionSubtopology { subtopology_id, nodes }
    TopologyDescriptionGlobalStore { source, processor }
    TopologyDescriptionNode { name, source_topics, sink_topic, stores, successors }
}
