//! DescribeShareGroupOffsets (90), versions 0-1: share group start offsets (KIP-932) and lag (KIP-1226).

use std::collections::BTreeMap;

use bytestring::ByteString;
use goatq_coordinator::group::error::GroupError;
use goatq_coordinator::share::error::ShareStateError;
use goatq_coordinator::share::state::{ShareKey, UNINITIALIZED_START_OFFSET};
use goatq_metadata::image::AclOperation;
use goatq_metadata::topic_name::is_hidden;
use goatq_protocol::message::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, DescribedShareOffsets,
    DescribedSharePartition, DescribedShareTopic, ShareOffsetsGroup, ShareOffsetsTopic,
};
use goatq_protocol::message::list_offsets::{
    LATEST_TIMESTAMP, ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use goatq_protocol::{ErrorCode, Uuid};

use super::RequestContext;
use super::common::distinct::few_repeats;
use super::common::group_error::error_code;
use super::common::join::join_bounded;
use super::common::share_group::{describe_share_group, share_groups_enabled};
use super::common::share_state_error;
use super::common::share_states::has_state_topic;
use super::common::submit::{error_fields, refusal};

/// ListOffsets version used between brokers.
const LIST_OFFSETS_VERSION: i16 = 10;
/// Marks an unknown offset or lag.
const UNKNOWN: i64 = -1;

pub(crate) async fn handle(
    cx: &RequestContext,
    request: DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    let mut groups = Vec::new();
    let mut passes = few_repeats();
    for group in request.groups {
        if group.topics.is_none() && !passes(group.group_id.clone()) {
            continue;
        }
        let group_id = group.group_id.clone();
        let found =
            if share_groups_enabled(cx) { describe(cx, group).await } else { Err(ErrorCode::UnsupportedVersion) };
        groups.push(match found {
            Ok(topics) => DescribedShareOffsets { group_id, topics, ..DescribedShareOffsets::default() },
            Err(code) => DescribedShareOffsets {
                group_id,
                error_code: code.code(),
                error_message: Some(code.name().into()),
                ..DescribedShareOffsets::default()
            },
        });
    }
    DescribeShareGroupOffsetsResponse { groups, ..DescribeShareGroupOffsetsResponse::default() }
}

async fn describe(cx: &RequestContext, group: ShareOffsetsGroup) -> Result<Vec<DescribedShareTopic>, ErrorCode> {
    let id = group.group_id;
    cx.check_group(AclOperation::Describe, &id)?;
    let may_describe = |topic: &str| cx.check_topic(AclOperation::Describe, topic).is_ok();
    let requested = match group.topics {
        Some(topics) => topics,
        None => topics_with_state(cx, &id)
            .await
            .map_err(error_code)?
            .into_iter()
            .filter(|one| may_describe(&one.topic_name))
            .collect(),
    };
    let image = cx.node.image();
    let entries = requested.iter().map(|topic| 1 + topic.partitions.len()).sum();
    let topics = join_bounded(entries, requested, async |ShareOffsetsTopic { topic_name, partitions }| {
        let topic_id = image.topics.id_of(&topic_name).filter(|_| may_describe(&topic_name)).unwrap_or_default();
        let found = |partition| describe_partition(cx, &id, (&topic_name, topic_id), partition);
        let partitions = join_bounded(entries, partitions, found).await;
        DescribedShareTopic { topic_name, topic_id, partitions }
    });
    Ok(topics.await)
}

/// Returns the partitions the group has share state for.
async fn topics_with_state(cx: &RequestContext, group: &ByteString) -> Result<Vec<ShareOffsetsTopic>, GroupError> {
    let found = match describe_share_group(cx, group).await {
        Err(GroupError::GroupNotFound | GroupError::InvalidGroupId) => return Ok(Vec::new()),
        found => found?,
    };
    let image = cx.node.image();
    let topics = found.states.partitions().filter_map(|(id, name, all)| {
        let name = image.topics.any_by_id(&id).map_or(name, |topic| &topic.name);
        (!is_hidden(name)).then(|| (name.clone(), all.clone()))
    });
    let topics: BTreeMap<_, _> = topics.collect();
    let topics = topics.into_iter();
    Ok(topics
        .map(|(topic_name, all)| ShareOffsetsTopic { topic_name, partitions: all.into_iter().collect() })
        .collect())
}

async fn describe_partition(
    cx: &RequestContext,
    group: &ByteString,
    (name, topic): (&ByteString, Uuid),
    partition_index: i32,
) -> DescribedSharePartition {
    let unknown =
        DescribedSharePartition { partition_index, start_offset: UNKNOWN, lag: UNKNOWN, ..Default::default() };
    if let Err(error) = cx.check_topic(AclOperation::Describe, name) {
        let (error_code, error_message) = error_fields(Some(refusal(error)));
        return DescribedSharePartition { error_code, error_message, ..unknown };
    }
    if !has_state_topic(cx) {
        return unknown;
    }
    let key = ShareKey { group: group.clone(), topic, partition: partition_index };
    let summary = match cx.node.share_states.read_summary(key).await {
        Ok(Some(summary)) if summary.start_offset != UNINITIALIZED_START_OFFSET => summary,
        Ok(_) | Err(ShareStateError::UnknownPartition) => return unknown,
        Err(error) => {
            let (error_code, error_message) = error_fields(Some(share_state_error::to_wire_error(error)));
            return DescribedSharePartition { error_code, error_message, ..unknown };
        }
    };
    let done = i64::from(summary.delivery_complete_count.max(0));
    let end = fetch_high_watermark(cx, name, partition_index).await;
    DescribedSharePartition {
        start_offset: summary.start_offset,
        leader_epoch: summary.leader_epoch,
        lag: end.map_or(UNKNOWN, |end| end.saturating_sub(summary.start_offset).saturating_sub(done).max(0)),
        ..unknown
    }
}

/// Gets the partition's high watermark from its leader.
async fn fetch_high_watermark(cx: &RequestContext, topic: &ByteString, partition: i32) -> Option<i64> {
    let image = cx.node.image();
    let leader = image.topics.by_name(topic)?.partition(partition)?.leader;
    if leader == cx.node.id {
        return Some(cx.node.partitions.get(topic, partition)?.high_watermark());
    }
    let requested =
        ListOffsetsPartition { partition_index: partition, timestamp: LATEST_TIMESTAMP, ..Default::default() };
    let topics = vec![ListOffsetsTopic { name: topic.clone(), partitions: vec![requested] }];
    let request = ListOffsetsRequest { replica_id: -1, topics, ..ListOffsetsRequest::default() };
    let response = cx.node.inter_broker.send(leader, &request, LIST_OFFSETS_VERSION).await.ok()?;
    let found = response.topics.into_iter().flat_map(|topic| topic.partitions).next()?;
    (found.error_code == ErrorCode::None.code()).then_some(found.offset)
}
