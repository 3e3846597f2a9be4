//! AlterShareGroupOffsets (91), version 0: sets the start offsets of a share group that is empty or does not exist yet
//! (KIP-932).

use std::collections::BTreeMap;

use bytestring::ByteString;
use goatq_coordinator::group::consumer::Partitions;
use goatq_coordinator::group::error::GroupError;
use goatq_coordinator::group::share::request::{ShareGroupRequest, ShareGroupResponse};
use goatq_coordinator::share::state::UNINITIALIZED_START_OFFSET;
use goatq_coordinator_host::placement::Coordinator;
use goatq_metadata::image::AclOperation;
use goatq_protocol::message::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, AlterSharePartition, AlteredSharePartition,
    AlteredShareTopic,
};
use goatq_protocol::{ErrorCode, Uuid};

use super::RequestContext;
use super::common::distinct::distinct;
use super::common::group_error::error_code;
use super::common::share_group::share_groups_enabled;
use super::common::share_state_error;
use super::common::share_states::{Initialization, delete_state, initialize_state};
use super::common::submit::{WireError, error_fields, refusal};

pub(crate) async fn handle(
    cx: &RequestContext,
    request: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    let altered = if share_groups_enabled(cx) { alter(cx, request).await } else { Err(ErrorCode::UnsupportedVersion) };
    altered.unwrap_or_else(|code| AlterShareGroupOffsetsResponse {
        error_code: code.code(),
        error_message: Some(code.name().into()),
        ..AlterShareGroupOffsetsResponse::default()
    })
}

async fn alter(
    cx: &RequestContext,
    request: AlterShareGroupOffsetsRequest,
) -> Result<AlterShareGroupOffsetsResponse, ErrorCode> {
    cx.check_group(AclOperation::Read, &request.group_id)?;
    // This is often a group's first request, and franz-go does not retry it after a coordinator error.
    cx.node.groups.wait_for_shard(&request.group_id).await;
    let image = cx.node.image();
    let mut start_offsets = Vec::new();
    for topic in &request.topics {
        let Some(known) = image.topics.by_name(&topic.topic_name) else { continue };
        if cx.check_topic(AclOperation::Read, &topic.topic_name).is_err() {
            continue;
        }
        let partitions = topic.partitions.iter().filter(|entry| known.partition(entry.partition_index).is_some());
        start_offsets.extend(partitions.map(|entry| (known.id, entry.partition_index, start_offset(entry))));
    }
    // Each entry writes a record with the group's id. Of several for one partition, the last counts.
    start_offsets.reverse();
    let start_offsets = distinct(start_offsets, |(topic, index, _)| (*topic, *index)).collect();
    let group = &request.group_id;
    let outcomes = reset_offsets(cx, group, start_offsets).await.map_err(error_code)?;
    let responses = request.topics.into_iter().map(|topic| {
        let may = |operation| cx.check_topic(operation, &topic.topic_name).is_ok();
        let is_visible = may(AclOperation::Read) || may(AclOperation::Describe);
        let topic_id = image.topics.id_of(&topic.topic_name).filter(|_| is_visible).unwrap_or_default();
        let partition = |entry: AlterSharePartition| {
            let denied = cx.check_topic(AclOperation::Read, &topic.topic_name).err();
            let unknown = || Some(refusal(denied.unwrap_or(ErrorCode::UnknownTopicOrPartition)));
            let outcome = outcomes.get(&(topic_id, entry.partition_index)).cloned().unwrap_or_else(unknown);
            let (error_code, error_message) = error_fields(outcome);
            if error_code == 0 {
                let name = &topic.topic_name;
                let index = entry.partition_index;
                let offset = entry.start_offset;
                let details = format_args!("topic={name} partition={index} start_offset={offset}");
                cx.log_change("altered share group offset", group, details);
            }
            AlteredSharePartition { partition_index: entry.partition_index, error_code, error_message }
        };
        let partitions = topic.partitions.into_iter().map(partition).collect();
        AlteredShareTopic { topic_name: topic.topic_name, topic_id, partitions }
    });
    Ok(AlterShareGroupOffsetsResponse { responses: responses.collect(), ..AlterShareGroupOffsetsResponse::default() })
}

/// -1 leaves the start offset to `share.auto.offset.reset`. Lower offsets mean the log start offset.
fn start_offset(partition: &AlterSharePartition) -> i64 {
    if partition.start_offset < UNINITIALIZED_START_OFFSET { 0 } else { partition.start_offset }
}

/// Resets the start offsets and returns the result for each partition.
async fn reset_offsets(
    cx: &RequestContext,
    group: &ByteString,
    partitions: Vec<(Uuid, i32, i64)>,
) -> Result<BTreeMap<(Uuid, i32), Option<WireError>>, GroupError> {
    if partitions.is_empty() {
        cx.node.groups.share(group, ShareGroupRequest::ValidateRestart(group.clone())).await?;
        return Ok(BTreeMap::new());
    }
    let ShareGroupResponse::Epoch(epoch) =
        cx.node.groups.share_for(cx.holder(), group, ShareGroupRequest::ResetOffsets(group.clone())).await?
    else {
        return Err(GroupError::Unexpected);
    };
    // The share coordinator keeps existing state when it initializes a partition without a start offset.
    let mut unset = Partitions::new();
    for (topic, index, _) in partitions.iter().filter(|(.., offset)| *offset == UNINITIALIZED_START_OFFSET) {
        unset.entry(*topic).or_default().insert(*index);
    }
    if !delete_state(cx, group, &unset).await.is_empty() {
        return Err(GroupError::NotAvailable);
    }
    let outcomes = initialize_state(cx, Initialization { group, epoch, partitions }).await?;
    let outcomes = outcomes.into_iter();
    Ok(outcomes
        .map(|(topic, index, outcome)| ((topic, index), outcome.err().map(share_state_error::to_wire_error)))
        .collect())
}
