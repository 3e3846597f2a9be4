//! The routing table for interactive queries: which `application.server` has which input partitions.

use std::collections::{BTreeMap, BTreeSet};

use goatq_metadata::image::MetadataImage;
use goatq_protocol::message::StreamsGroupHeartbeatResponse;
use goatq_protocol::message::streams_group_heartbeat::{Endpoint, EndpointToPartitions, TopicPartition};
use goatq_protocol::wire::Versioned;

use super::topology::input_topics;
use super::{Endpoints, StreamsGroup};
use crate::group::state::streams::{TaskId, Tasks, encode};

impl StreamsGroup {
    /// Returns one entry per endpoint, with the tasks of all members that share it.
    pub(super) fn endpoints(&self, image: &MetadataImage) -> Endpoints {
        if self.members_with_endpoint == 0 {
            return Endpoints::default();
        }
        let mut by_endpoint: BTreeMap<_, Tasks> = BTreeMap::new();
        for (id, member) in self.members.iter() {
            let Some(Endpoint { host, port }) = member.user_endpoint.clone() else { continue };
            let tasks = by_endpoint.entry((host, port)).or_default();
            let current = self.assignment(id);
            tasks.active.extend(current.assigned.active.iter().cloned());
            tasks.standby.extend(current.assigned.standby.iter().cloned());
        }
        let entries = by_endpoint.into_iter().map(|((host, port), tasks)| EndpointToPartitions {
            user_endpoint: Endpoint { host, port },
            active_partitions: self.input_partitions(&tasks.active, image),
            standby_partitions: self.input_partitions(&tasks.standby, image),
        });
        let partitions_by_user_endpoint = Some(entries.collect());
        let message = StreamsGroupHeartbeatResponse { partitions_by_user_endpoint, ..Default::default() };
        let epoch = (crc32c::crc32c(&message.to_bytes(0).unwrap_or_default()) >> 1).max(1).cast_signed();
        Endpoints { epoch, entries: message.partitions_by_user_endpoint.unwrap_or_default() }
    }

    fn input_partitions(&self, tasks: &BTreeSet<TaskId>, image: &MetadataImage) -> Vec<TopicPartition> {
        let mut inputs = Vec::new();
        for tasks in encode(tasks) {
            let subtopology = self.topology.subtopologies.iter().find(|it| it.subtopology_id == tasks.subtopology_id);
            for topic in subtopology.into_iter().flat_map(input_topics).filter_map(|name| image.topics.by_name(name)) {
                let partitions = tasks.partitions.iter().copied().filter(|index| *index < topic.partition_count());
                inputs.push(TopicPartition { topic: topic.name.clone(), partitions: partitions.collect() });
            }
        }
        inputs
    }
}
