//! Requests to the group coordinator.

use bytestring::ByteString;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::find_coordinator::FindCoordinatorRequest;
use goatq_protocol::message::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use goatq_protocol::message::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics};

use super::client::Client;
use super::random_sleep;

const FIND_COORDINATOR: i16 = 4;
/// The version of its OffsetCommit requests.
pub const OFFSET_COMMIT: i16 = 9;
const OFFSET_FETCH: i16 = 8;

/// The identity used in an offset commit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committer {
    /// The group id.
    pub group: &'static str,
    /// Empty for a non-member.
    pub member: ByteString,
    /// -1 for a non-member.
    pub generation: i32,
}

/// Finds a group's coordinator through a random node.
pub async fn coordinator(client: &mut Client, group: &'static str) -> i32 {
    let request = FindCoordinatorRequest { coordinator_keys: vec![group.into()], ..FindCoordinatorRequest::default() };
    loop {
        let node = client.random_node();
        if let Ok(response) = client.request(node, &request, FIND_COORDINATOR).await
            && let Some(found) = response.coordinators.first().filter(|found| found.error_code == 0)
        {
            return found.node_id;
        }
        random_sleep(&mut client.rng, 200).await;
    }
}

/// Commits an offset for a partition. Returns `None` if there is no response.
pub async fn commit(
    client: &mut Client,
    node: i32,
    committer: &Committer,
    offset: (&str, i32, i64),
) -> Option<ErrorCode> {
    send_commit(client, node, &commit_request(committer, offset)).await
}

pub(super) async fn send_commit(client: &mut Client, node: i32, request: &OffsetCommitRequest) -> Option<ErrorCode> {
    let response = client.request(node, request, OFFSET_COMMIT).await.ok()?;
    let partition = response.topics.into_iter().next()?.partitions.into_iter().next()?;
    ErrorCode::from_code(partition.error_code)
}

/// Builds the request that commits an offset for a partition.
pub fn commit_request(
    committer: &Committer,
    (topic, partition_index, committed_offset): (&str, i32, i64),
) -> OffsetCommitRequest {
    let partition =
        OffsetCommitRequestPartition { partition_index, committed_offset, ..OffsetCommitRequestPartition::default() };
    let topic = OffsetCommitRequestTopic {
        name: topic.into(),
        partitions: vec![partition],
        ..OffsetCommitRequestTopic::default()
    };
    OffsetCommitRequest {
        group_id: committer.group.into(),
        member_id: committer.member.clone(),
        generation_id_or_member_epoch: committer.generation,
        topics: vec![topic],
        ..OffsetCommitRequest::default()
    }
}

/// Fetches the committed offset of a partition, which is -1 if unset. Returns `None` if the request fails.
pub async fn committed(
    client: &mut Client,
    node: i32,
    group: &'static str,
    (topic, partition): (&str, i32),
) -> Option<i64> {
    let topic = OffsetFetchRequestTopics {
        name: topic.into(),
        partition_indexes: vec![partition],
        ..OffsetFetchRequestTopics::default()
    };
    let group = OffsetFetchRequestGroup {
        group_id: group.into(),
        topics: Some(vec![topic]),
        ..OffsetFetchRequestGroup::default()
    };
    let request = OffsetFetchRequest { groups: vec![group], ..OffsetFetchRequest::default() };
    let response = client.request(node, &request, OFFSET_FETCH).await.ok()?;
    let group = response.groups.into_iter().next().filter(|group| group.error_code == 0)?;
    let partition = group.topics.into_iter().next()?.partitions.into_iter().next()?;
    (partition.error_code == 0).then_some(partition.committed_offset)
}
