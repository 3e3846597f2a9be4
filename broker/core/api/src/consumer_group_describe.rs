//! ConsumerGroupDescribe (69), versions 0-1: state and members of consumer groups (KIP-848, KIP-1099).

use bytestring::ByteString;
use goatq_coordinator::group::request;
use goatq_metadata::image::{AclOperation, MetadataImage};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::consumer_group_describe::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribedConsumer, DescribedConsumerGroup,
};

use super::RequestContext;
use super::common::authorized;
use super::common::distinct::distinct;
use super::common::group_description::{authorize_topics, describe_assignment, describe_error_message};
use super::common::group_error::error_code;
use super::common::group_protocols::check_consumer;

/// Member types: the group protocol a member uses.
const CLASSIC: i8 = 0;
const CONSUMER: i8 = 1;

pub(crate) async fn handle(
    cx: &RequestContext,
    request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let mut groups = Vec::new();
    for id in distinct(request.group_ids, Clone::clone) {
        let described = describe_authorized(cx, &id, request.include_authorized_operations).await;
        groups.push(described.unwrap_or_else(|error| failed(id, error)));
    }
    ConsumerGroupDescribeResponse { groups, ..ConsumerGroupDescribeResponse::default() }
}

async fn describe_authorized(
    cx: &RequestContext,
    id: &ByteString,
    with_operations: bool,
) -> Result<DescribedConsumerGroup, ErrorCode> {
    check_consumer(cx).map_err(|(code, _)| code)?;
    cx.check_group(AclOperation::Describe, id)?;
    let found = cx.node.groups.describe_consumers(id).await.map_err(error_code)?;
    let group = describe(&cx.node.image(), id.clone(), found);
    authorize_topics(cx, group.members.iter().flat_map(|member| [&member.assignment, &member.target_assignment]))?;
    Ok(DescribedConsumerGroup { authorized_operations: authorized::on_group(cx, with_operations, id), ..group })
}

fn failed(group_id: ByteString, error: ErrorCode) -> DescribedConsumerGroup {
    let error_message = describe_error_message(&group_id, error);
    DescribedConsumerGroup { group_id, error_code: error.code(), error_message, ..DescribedConsumerGroup::default() }
}

fn describe(image: &MetadataImage, group_id: ByteString, found: request::DescribedConsumers) -> DescribedConsumerGroup {
    let members = found.members.into_iter().map(|member| DescribedConsumer {
        member_id: member.id,
        instance_id: member.subscriber.instance.clone(),
        rack_id: member.subscriber.rack.clone(),
        member_epoch: member.current.epoch,
        client_id: member.subscriber.client_id.clone(),
        client_host: member.subscriber.client_host.clone(),
        subscribed_topic_names: member.subscriber.topics.iter().cloned().collect(),
        // Kafka returns an empty string for members with no regex.
        subscribed_topic_regex: Some(member.subscriber.pattern.clone().unwrap_or_default()),
        assignment: describe_assignment(image, &member.current.partitions()),
        target_assignment: describe_assignment(image, &member.target),
        member_type: if member.subscriber.classic.is_some() { CLASSIC } else { CONSUMER },
    });
    DescribedConsumerGroup {
        group_id,
        group_state: found.state.name().into(),
        group_epoch: found.epoch,
        assignment_epoch: found.assignment_epoch,
        assignor_name: found.assignor.into(),
        members: members.collect(),
        ..DescribedConsumerGroup::default()
    }
}
