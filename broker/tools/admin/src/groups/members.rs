//! Reads the members of groups. Each group type has its own API.

use std::collections::BTreeMap;

use bytestring::ByteString;
use goatq_protocol::message::consumer_group_describe::{DescribedAssignment, DescribedConsumerGroup};
use goatq_protocol::message::describe_groups::DescribedGroup;
use goatq_protocol::message::internal::{ConsumerProtocolAssignment, decode_lenient};
use goatq_protocol::message::share_group_describe::DescribedShareGroup;
use goatq_protocol::message::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, ShareGroupDescribeRequest, StreamsGroupDescribeRequest,
    streams_group_describe,
};

use super::{ByGroup, GroupType, Member};
use crate::error::on_topic;
use crate::{Admin, Result, Target, check};

impl Admin {
    pub(super) async fn members(
        &self,
        coordinator: Target,
        group_type: GroupType,
        group_ids: Vec<ByteString>,
    ) -> Result<ByGroup<Member>> {
        Ok(match group_type {
            GroupType::Classic => {
                let request = DescribeGroupsRequest { groups: group_ids, ..Default::default() };
                self.send(coordinator, &request, 5).await?.groups.into_iter().map(classic).collect()
            }
            GroupType::Consumer => {
                let request = ConsumerGroupDescribeRequest { group_ids, ..Default::default() };
                self.send(coordinator, &request, 0).await?.groups.into_iter().map(consumer).collect()
            }
            GroupType::Share => {
                let request = ShareGroupDescribeRequest { group_ids, ..Default::default() };
                self.send(coordinator, &request, 1).await?.groups.into_iter().map(share).collect()
            }
            GroupType::Streams => {
                let request = StreamsGroupDescribeRequest { group_ids, ..Default::default() };
                self.send(coordinator, &request, 0).await?.groups.into_iter().map(streams).collect()
            }
        })
    }
}

fn classic(group: DescribedGroup) -> (String, Result<Vec<Member>>) {
    let members = group.members.into_iter().map(|member| {
        // Other protocols, such as Connect's, assign no partitions.
        let assignment = decode_lenient::<ConsumerProtocolAssignment>(member.member_assignment).ok();
        let assignment = assignment.filter(|_| group.protocol_type == "consumer");
        let topics = assignment.into_iter().flat_map(|(_, assignment)| assignment.assigned_partitions);
        Member {
            id: member.member_id.to_string(),
            instance_id: member.group_instance_id.as_deref().map(str::to_owned),
            client_id: member.client_id.to_string(),
            host: host(&member.client_host),
            assignment: assignment_of(topics.map(|topic| (topic.topic, topic.partitions))),
        }
    });
    (group.group_id.to_string(), check(group.error_code, None).map(|()| members.collect()))
}

fn consumer(group: DescribedConsumerGroup) -> (String, Result<Vec<Member>>) {
    let members = group.members.into_iter().map(|member| Member {
        id: member.member_id.to_string(),
        instance_id: member.instance_id.as_deref().map(str::to_owned),
        client_id: member.client_id.to_string(),
        host: host(&member.client_host),
        assignment: described(member.assignment),
    });
    (group.group_id.to_string(), check_described(group.error_code, group.error_message).map(|()| members.collect()))
}

fn share(group: DescribedShareGroup) -> (String, Result<Vec<Member>>) {
    let members = group.members.into_iter().map(|member| Member {
        id: member.member_id.to_string(),
        instance_id: None,
        client_id: member.client_id.to_string(),
        host: host(&member.client_host),
        assignment: described(member.assignment),
    });
    (group.group_id.to_string(), check_described(group.error_code, group.error_message).map(|()| members.collect()))
}

/// A Streams member's assignment is shown as the input partitions of its active tasks.
fn streams(group: streams_group_describe::DescribedGroup) -> (String, Result<Vec<Member>>) {
    let subtopologies = group.topology.and_then(|topology| topology.subtopologies).unwrap_or_default();
    let members = group.members.into_iter().map(|member| {
        let inputs = member.assignment.active_tasks.iter().flat_map(|tasks| {
            let subtopology = subtopologies.iter().filter(|it| it.subtopology_id == tasks.subtopology_id);
            let topics = subtopology
                .flat_map(|it| it.repartition_source_topics.iter().map(|topic| &topic.name).chain(&it.source_topics));
            topics.map(|topic| (topic.clone(), tasks.partitions.clone()))
        });
        Member {
            id: member.member_id.to_string(),
            instance_id: member.instance_id.as_deref().map(str::to_owned),
            client_id: member.client_id.to_string(),
            host: host(&member.client_host),
            assignment: assignment_of(inputs),
        }
    });
    (group.group_id.to_string(), check_described(group.error_code, group.error_message).map(|()| members.collect()))
}

/// Only a user who may describe a group's topics gets its members.
fn check_described(code: i16, message: Option<ByteString>) -> Result<()> {
    check(code, message.as_deref()).map_err(on_topic("Describe"))
}

/// Removes the slash that Java puts before an address.
fn host(client_host: &str) -> String {
    client_host.trim_start_matches('/').to_owned()
}

fn described(assignment: DescribedAssignment) -> BTreeMap<String, Vec<i32>> {
    assignment_of(assignment.topic_partitions.into_iter().map(|topic| (topic.topic_name, topic.partitions)))
}

fn assignment_of(topics: impl Iterator<Item = (ByteString, Vec<i32>)>) -> BTreeMap<String, Vec<i32>> {
    let mut assignment: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    for (topic, partitions) in topics {
        assignment.entry(topic.to_string()).or_default().extend(partitions);
    }
    assignment.values_mut().for_each(|partitions| partitions.sort_unstable());
    assignment
}
