//! Validation and results for OffsetCommit and TxnOffsetCommit.

use goatq_coordinator::group::request::{CommitRequest, OffsetToCommit, TopicOutcomes, TopicToCommit};
use goatq_metadata::image::{AclOperation, MetadataImage, TopicImage};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::offset_commit::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};

use super::group_error::code;
use crate::RequestContext;

/// Passes the authorized offsets of existing partitions, if any, to `write`. Returns the results in request order.
pub(crate) async fn commit_existing<F: Future<Output = Result<TopicOutcomes, ErrorCode>>>(
    cx: &RequestContext,
    commit: CommitRequest,
    requested: &[OffsetCommitRequestTopic],
    by_id: bool,
    write: impl FnOnce(CommitRequest) -> F,
) -> Vec<OffsetCommitResponseTopic> {
    let image = cx.node.image();
    let allowed = cx.check_group(AclOperation::Read, &commit.group);
    let resolved = requested.iter().map(|topic| resolve_topic(cx, (&image, by_id), allowed, topic));
    let (mut topics, to_commit): (Vec<_>, Vec<_>) = resolved.unzip();
    if to_commit.iter().flatten().next().is_none() {
        return topics;
    }
    let valid = to_commit.iter().flatten().cloned().collect();
    match write(CommitRequest { topics: valid, ..commit }).await {
        Ok(outcomes) => {
            let rows = topics.iter_mut().zip(&to_commit).filter(|(_, valid)| valid.is_some());
            for ((row, _), (_, outcomes)) in rows.zip(outcomes) {
                let codes = outcomes.into_iter().map(|(_, error)| code(error));
                fill_error_codes(row, codes);
            }
        }
        Err(error) => topics.iter_mut().for_each(|row| fill_error_codes(row, std::iter::repeat(error.code()))),
    }
    topics
}

/// Assigns `codes`, in order, to the partitions that have no error yet.
fn fill_error_codes(row: &mut OffsetCommitResponseTopic, codes: impl Iterator<Item = i16>) {
    let pending = row.partitions.iter_mut().filter(|partition| partition.error_code == 0);
    for (partition, code) in pending.zip(codes) {
        partition.error_code = code;
    }
}

/// Authorizes and looks up a topic. Returns its preliminary response and the offsets to commit.
fn resolve_topic(
    cx: &RequestContext,
    (image, by_id): (&MetadataImage, bool),
    allowed: Result<(), ErrorCode>,
    topic: &OffsetCommitRequestTopic,
) -> (OffsetCommitResponseTopic, Option<TopicToCommit>) {
    let (known, missing) = if by_id {
        (image.topics.by_id(&topic.topic_id), ErrorCode::UnknownTopicId)
    } else {
        (image.topics.by_name(&topic.name), ErrorCode::UnknownTopicOrPartition)
    };
    let name = known.map_or(&topic.name, |known| &known.name);
    let allowed =
        allowed.and_then(|()| if by_id && known.is_none() { Ok(()) } else { cx.check_topic(AclOperation::Read, name) });
    let known = known.filter(|_| allowed.is_ok());
    let missing = allowed.err().unwrap_or(missing);
    let exists = |known: &TopicImage, index| known.partition(index).is_some();
    let partitions = topic.partitions.iter().map(|partition| OffsetCommitResponsePartition {
        partition_index: partition.partition_index,
        error_code: match known {
            None => missing.code(),
            Some(known) if !exists(known, partition.partition_index) => ErrorCode::UnknownTopicOrPartition.code(),
            Some(_) => 0,
        },
    });
    let row = OffsetCommitResponseTopic {
        topic_id: topic.topic_id,
        name: topic.name.clone(),
        partitions: partitions.collect(),
    };
    let to_commit = known.map(|known| TopicToCommit {
        topic: known.name.clone(),
        topic_id: known.id,
        offsets: topic
            .partitions
            .iter()
            .filter(|entry| exists(known, entry.partition_index))
            .map(offset_to_commit)
            .collect(),
    });
    (row, to_commit.filter(|topic| !topic.offsets.is_empty()))
}

fn offset_to_commit(partition: &OffsetCommitRequestPartition) -> OffsetToCommit {
    OffsetToCommit {
        partition: partition.partition_index,
        offset: partition.committed_offset,
        leader_epoch: partition.committed_leader_epoch,
        metadata: partition.committed_metadata.clone(),
    }
}
