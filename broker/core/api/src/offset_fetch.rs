//! OffsetFetch (9), versions 1-10: returns groups' committed offsets.
//!
//! Version 7 can require stable offsets (KIP-447), 8 batches groups (KIP-709), and 10 identifies topics by id
//! (KIP-848). The member id and epoch (version 9) apply to consumer groups and are ignored for classic groups.

use bytestring::ByteString;
use goatq_coordinator::group::request::{FetchRequest, FetchedOffset, FetchedTopic};
use goatq_metadata::image::{AclOperation, MetadataImage};
use goatq_protocol::message::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics, OffsetFetchResponse,
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions, OffsetFetchResponseTopic,
    OffsetFetchResponseTopics,
};
use goatq_protocol::{ErrorCode, Uuid};

use super::RequestContext;
use super::common::distinct::{distinct, few_repeats};
use super::common::group_error::{code, error_code};
use super::common::group_membership::client_host;
use super::common::join::join_bounded;
use super::common::submit::catch_up;

/// First version that batches multiple groups.
const BATCHED_GROUPS_VERSION: i16 = 8;
/// First version that identifies topics by id.
const TOPIC_ID_VERSION: i16 = 10;

pub(crate) async fn handle(cx: &RequestContext, request: OffsetFetchRequest) -> OffsetFetchResponse {
    let stable = request.require_stable;
    if cx.api_version >= BATCHED_GROUPS_VERSION {
        let groups: Vec<_> = distinct(request.groups, |group| group.group_id.clone()).collect();
        let groups = join_bounded(groups.len(), groups, |group| fetch(cx, group, stable)).await;
        return OffsetFetchResponse { groups, ..OffsetFetchResponse::default() };
    }
    let topics = request.topics.map(|topics| {
        let topics = topics.into_iter().map(|topic| OffsetFetchRequestTopics {
            name: topic.name,
            partition_indexes: topic.partition_indexes,
            ..OffsetFetchRequestTopics::default()
        });
        topics.collect::<Vec<_>>()
    });
    let requested =
        OffsetFetchRequestGroup { group_id: request.group_id, topics, ..OffsetFetchRequestGroup::default() };
    let per_partition = (cx.api_version < 2).then(|| requested.topics.clone()).flatten();
    let group = fetch(cx, requested, stable).await;
    match per_partition {
        // Version 1 has no top-level error code.
        Some(topics) if group.error_code != 0 => OffsetFetchResponse {
            topics: topics.into_iter().map(|topic| failed(topic, group.error_code)).map(to_legacy_topic).collect(),
            ..OffsetFetchResponse::default()
        },
        _ => OffsetFetchResponse {
            topics: group.topics.into_iter().map(to_legacy_topic).collect(),
            error_code: group.error_code,
            ..OffsetFetchResponse::default()
        },
    }
}

async fn fetch(
    cx: &RequestContext,
    requested: OffsetFetchRequestGroup,
    require_stable: bool,
) -> OffsetFetchResponseGroup {
    if let Err(error) = cx.check_group(AclOperation::Describe, &requested.group_id) {
        return OffsetFetchResponseGroup { group_id: requested.group_id, topics: Vec::new(), error_code: error.code() };
    }
    if may_miss_an_undelete(&cx.node.image(), &requested) && catch_up(cx).await.is_err() {
        let error_code = ErrorCode::CoordinatorLoadInProgress.code();
        return OffsetFetchResponseGroup { group_id: requested.group_id, topics: Vec::new(), error_code };
    }
    let may_describe = |name: &str| cx.check_topic(AclOperation::Describe, name);
    let image = cx.node.image();
    let by_id = cx.api_version >= TOPIC_ID_VERSION;
    let mut unknown = Vec::new();
    let topics = requested.topics.map(|topics| {
        let mut known = Vec::new();
        let mut passes = few_repeats();
        for mut topic in topics {
            match name(&image, by_id, &topic) {
                Some((name, id)) => match may_describe(&name) {
                    Ok(()) => {
                        // Each offset may carry kilobytes of metadata. Only a topic that exists has any.
                        if let Some(existing) = image.topics.id_of(&name) {
                            topic.partition_indexes.retain(|index| passes((existing, *index)));
                        }
                        known.push((name, id, topic.partition_indexes));
                    }
                    Err(error) => unknown.push(failed(topic, error.code())),
                },
                None => unknown.push(failed(topic, ErrorCode::UnknownTopicId.code())),
            }
        }
        known
    });
    let all = topics.is_none();
    let member = requested.member_id.unwrap_or_default();
    let member = (!member.is_empty() || requested.member_epoch >= 0).then_some((member, requested.member_epoch));
    let client = Some((cx.client_id.clone().unwrap_or_default(), client_host(cx)));
    let request = FetchRequest { group: requested.group_id.clone(), topics, require_stable, member, client };
    match cx.node.groups.fetch(request).await {
        Ok(fetched) => {
            // When responding by id, offsets of deleted topics are omitted because they no longer have one.
            let visible = fetched.into_iter().filter(|topic| !all || may_describe(&topic.topic).is_ok());
            let encoded = visible.filter_map(|topic| encode_topic(&image, by_id && all, topic));
            let topics = encoded.chain(unknown).collect();
            OffsetFetchResponseGroup { group_id: requested.group_id, topics, error_code: 0 }
        }
        Err(error) => {
            let error_code = error_code(error).code();
            OffsetFetchResponseGroup { group_id: requested.group_id, topics: Vec::new(), error_code }
        }
    }
}

/// Returns whether the client may know of an undelete that this broker does not. A response without offsets would make
/// the consumer reset its position.
fn may_miss_an_undelete(image: &MetadataImage, requested: &OffsetFetchRequestGroup) -> bool {
    let mut by_name = requested.topics.iter().flatten().filter(|topic| topic.topic_id.is_zero());
    image.topics.deletions().recoverable().next().is_some()
        && by_name.any(|topic| image.topics.by_name(&topic.name).is_none())
}

/// Resolves a requested topic to its name and id. A topic requested by name does not need to exist.
fn name(image: &MetadataImage, by_id: bool, topic: &OffsetFetchRequestTopics) -> Option<(ByteString, Uuid)> {
    if by_id {
        return image.topics.by_id(&topic.topic_id).map(|known| (known.name.clone(), known.id));
    }
    Some((topic.name.clone(), image.topics.id_of(&topic.name).unwrap_or_default()))
}

fn encode_topic(image: &MetadataImage, find_id: bool, topic: FetchedTopic) -> Option<OffsetFetchResponseTopics> {
    let topic_id = if find_id { image.topics.id_of(&topic.topic)? } else { topic.topic_id };
    let partitions = topic.offsets.into_iter().map(encode_partition).collect();
    Some(OffsetFetchResponseTopics { topic_id, name: topic.topic, partitions })
}

fn encode_partition(offset: FetchedOffset) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        partition_index: offset.partition,
        committed_offset: offset.offset,
        committed_leader_epoch: offset.leader_epoch,
        metadata: Some(offset.metadata),
        error_code: code(offset.error),
    }
}

fn failed(topic: OffsetFetchRequestTopics, error_code: i16) -> OffsetFetchResponseTopics {
    let partitions = topic.partition_indexes.into_iter().map(|partition_index| OffsetFetchResponsePartitions {
        partition_index,
        committed_offset: -1,
        committed_leader_epoch: -1,
        metadata: Some(ByteString::new()),
        error_code,
    });
    OffsetFetchResponseTopics { topic_id: topic.topic_id, name: topic.name, partitions: partitions.collect() }
}

/// Converts a topic to the response format used before [`BATCHED_GROUPS_VERSION`].
fn to_legacy_topic(topic: OffsetFetchResponseTopics) -> OffsetFetchResponseTopic {
    let partitions = topic.partitions.into_iter().map(|partition| OffsetFetchResponsePartition {
        partition_index: partition.partition_index,
        committed_offset: partition.committed_offset,
        committed_leader_epoch: partition.committed_leader_epoch,
        metadata: partition.metadata,
        error_code: partition.error_code,
    });
    OffsetFetchResponseTopic { name: topic.name, partitions: partitions.collect() }
}
