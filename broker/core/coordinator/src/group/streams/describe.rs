//! Describes streams groups, and keeps the topology descriptions that members send (KIP-1331).

use bytestring::ByteString;
use goatq_metadata::image::MetadataImage;
use goatq_protocol::message::StreamsGroupTopologyDescriptionUpdateRequest;
use goatq_protocol::message::streams_group_describe::{Assignment, DescribedGroup, Member, Subtopology, Topology};
use goatq_protocol::message::streams_group_heartbeat::TopicInfo;

use super::{StreamsGroup, VolatileState, VolatileStates, assignor, deep_copy_message};
use crate::footprint::Footprint;
use crate::group::error::GroupError;
use crate::group::request::streams::{StreamsError, StreamsResponse, StreamsResult};
use crate::group::state::streams::{Tasks, encode};
use crate::own::own;

/// Values of `topology_description_status`.
const NOT_REQUESTED: i8 = 0;
const NOT_STORED: i8 = 1;
const AVAILABLE: i8 = 3;

impl StreamsGroup {
    pub(in crate::group) fn describe(
        &self,
        id: &ByteString,
        with_description: bool,
        volatile: Option<&VolatileState>,
        image: &MetadataImage,
    ) -> StreamsResponse {
        let description = volatile.filter(|_| with_description).and_then(|volatile| volatile.description.clone());
        StreamsResponse::Describe(Box::new(DescribedGroup {
            group_id: id.clone(),
            group_state: self.state().into(),
            group_epoch: self.metadata.epoch,
            assignment_epoch: self.target_metadata.assignment_epoch,
            topology: Some(self.describe_topology(image)),
            members: self.describe_members(volatile),
            topology_description_status: match description {
                Some(_) => AVAILABLE,
                None if with_description => NOT_STORED,
                None => NOT_REQUESTED,
            },
            topology_description: description,
            assignor_name: Some(assignor::NAME.into()),
            ..DescribedGroup::default()
        }))
    }

    pub(in crate::group) fn update_topology_description(
        &self,
        request: &StreamsGroupTopologyDescriptionUpdateRequest,
        volatile: &mut VolatileStates,
    ) -> StreamsResult {
        self.members.get(&request.member_id).ok_or(GroupError::UnknownMember)?;
        let sent = request.topology_epoch;
        let current = self.topology.epoch;
        if sent != current {
            let message = format!("The description has topology epoch {sent}, but the group is at {current}.");
            return Err(StreamsError::InvalidRequest(message));
        }
        let description = deep_copy_message(request)?.topology_description;
        let volatile = volatile.entry(own(&request.group_id)).or_default();
        volatile.description_bytes = description.footprint();
        volatile.description = Some(description);
        Ok(StreamsResponse::UpdateDescription)
    }

    /// Once the topology is ready, internal topics show their actual partition counts.
    fn describe_topology(&self, image: &MetadataImage) -> Topology {
        let is_ready = self.metadata.validated_topology_epoch == self.topology.epoch;
        let with_count = |topic: &TopicInfo| match image.topics.by_name(&topic.name).filter(|_| is_ready) {
            Some(existing) => TopicInfo { partitions: existing.partition_count(), ..topic.clone() },
            None => topic.clone(),
        };
        let subtopologies = self.topology.subtopologies.iter().map(|subtopology| Subtopology {
            subtopology_id: subtopology.subtopology_id.clone(),
            source_topics: subtopology.source_topics.clone(),
            repartition_sink_topics: subtopology.repartition_sink_topics.clone(),
            state_changelog_topics: subtopology.state_changelog_topics.iter().map(with_count).collect(),
            repartition_source_topics: subtopology.repartition_source_topics.iter().map(with_count).collect(),
        });
        Topology { epoch: self.topology.epoch, subtopologies: Some(subtopologies.collect()) }
    }

    fn describe_members(&self, volatile: Option<&VolatileState>) -> Vec<Member> {
        let describe_tasks = |tasks: &Tasks| Assignment {
            active_tasks: encode(&tasks.active),
            standby_tasks: encode(&tasks.standby),
            warmup_tasks: Vec::new(),
        };
        let members = self.members.iter().map(|(id, member)| {
            let member = (**member).clone();
            let current = self.assignment(id);
            let offsets = volatile.and_then(|volatile| volatile.task_offsets.get(id)).cloned().unwrap_or_default();
            Member {
                member_id: id.clone(),
                member_epoch: current.epoch,
                instance_id: member.instance_id,
                rack_id: member.rack_id,
                client_id: member.client_id,
                client_host: member.client_host,
                topology_epoch: member.topology_epoch,
                process_id: member.process_id,
                user_endpoint: member.user_endpoint,
                client_tags: member.client_tags,
                task_offsets: offsets.restored,
                task_end_offsets: offsets.end,
                assignment: describe_tasks(&current.assigned),
                target_assignment: describe_tasks(&self.target(id)),
                is_classic: false,
            }
        });
        members.collect()
    }
}
