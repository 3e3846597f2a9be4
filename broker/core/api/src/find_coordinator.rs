//! FindCoordinator (10), versions 0-6: finds the coordinator of a group, transactional id or share partition.
//!
//! Version 4 batches keys (KIP-699) and version 6 adds share groups. `__consumer_offsets`, `__transaction_state` and
//! `__share_group_state` are each created by the first request that needs them. Kafka returns COORDINATOR_NOT_AVAILABLE
//! during creation; goatQ waits for it to finish. For a group without a coordinator, [`librdkafka`] may get a fenced
//! broker instead of that error.

use bytestring::ByteString;
use goatq_config::internal_topic::InternalTopic;
use goatq_metadata::image::{AclOperation, BrokerImage, Endpoint};
use goatq_protocol::message::find_coordinator::{Coordinator, FindCoordinatorRequest, FindCoordinatorResponse};
use goatq_protocol::{ErrorCode, Uuid};

use super::RequestContext;
use super::common::librdkafka;

/// Key type of groups.
const GROUP: i8 = 0;
/// Key type of transactions.
const TRANSACTION: i8 = 1;
/// Key type of share partitions: `group:topicId:partition`.
const SHARE: i8 = 2;

pub(crate) async fn handle(cx: &RequestContext, request: FindCoordinatorRequest) -> FindCoordinatorResponse {
    if cx.api_version >= 4 {
        let mut coordinators = Vec::new();
        for key in request.coordinator_keys {
            let found = find(cx, request.key_type, &key).await;
            coordinators.push(coordinator(key, found));
        }
        return FindCoordinatorResponse { coordinators, ..FindCoordinatorResponse::default() };
    }
    let found = find(cx, request.key_type, &request.key).await;
    let error = found.as_ref().err().copied().unwrap_or(ErrorCode::None);
    let entry = coordinator(request.key, found);
    FindCoordinatorResponse {
        error_code: entry.error_code,
        error_message: Some(error.name().into()),
        node_id: entry.node_id,
        host: entry.host,
        port: entry.port,
        ..FindCoordinatorResponse::default()
    }
}

async fn find(cx: &RequestContext, key_type: i8, key: &ByteString) -> Result<(i32, Endpoint), ErrorCode> {
    let topic = match key_type {
        GROUP => cx.check_group(AclOperation::Describe, key).and(Ok(InternalTopic::ConsumerOffsets)),
        TRANSACTION => cx.check_transaction(AclOperation::Describe, key).and(Ok(InternalTopic::TransactionState)),
        SHARE if cx.api_version >= 6 => {
            cx.check_cluster(AclOperation::ClusterAction).and(Ok(InternalTopic::ShareGroupState))
        }
        _ => Err(ErrorCode::InvalidRequest),
    }?;
    if key_type == SHARE && !is_share_key(key) {
        return Err(ErrorCode::InvalidRequest);
    }
    if cx.node.image().topics.by_name(topic.name()).is_none() && cx.node.auto_create.internal(topic).await.is_err() {
        return Err(ErrorCode::CoordinatorNotAvailable);
    }
    let partition = match key_type {
        GROUP => cx.node.groups.partition_of(key),
        TRANSACTION => cx.node.txns.partition_of(key),
        _ => cx.node.share_states.partition_of(key),
    };
    leader(cx, topic, partition).ok_or(ErrorCode::CoordinatorNotAvailable)
}

fn is_share_key(key: &str) -> bool {
    let mut parts = key.rsplitn(3, ':');
    let partition = parts.next().and_then(|partition| partition.parse::<i32>().ok());
    let topic = parts.next().and_then(|topic| topic.parse::<Uuid>().ok());
    partition.is_some() && topic.is_some() && parts.next().is_some_and(|group| !group.trim().is_empty())
}

/// Returns the partition's leader and its endpoint on the client's listener.
fn leader(cx: &RequestContext, topic: InternalTopic, partition: i32) -> Option<(i32, Endpoint)> {
    let image = cx.node.image();
    let shard = image.topics.by_name(topic.name())?.partition(partition)?;
    let broker: &BrokerImage = match image.brokers.get(shard.leader).filter(|broker| !broker.fenced) {
        None if topic == InternalTopic::ConsumerOffsets => librdkafka::awaited_coordinator(cx, &image, shard)?,
        leader => leader?,
    };
    Some((broker.id, broker.endpoint(&cx.connection.listener)?.clone()))
}

fn coordinator(key: ByteString, found: Result<(i32, Endpoint), ErrorCode>) -> Coordinator {
    let error_message = Some(ByteString::new());
    match found {
        Ok((node_id, endpoint)) => {
            Coordinator { key, node_id, host: endpoint.host, port: endpoint.port.into(), error_code: 0, error_message }
        }
        Err(error) => {
            Coordinator { key, node_id: -1, host: ByteString::new(), port: -1, error_code: error.code(), error_message }
        }
    }
}
