//! DescribeQuorum (key 55, versions 0-2): voters, observers and their replication progress (KIP-595, KIP-836, KIP-853).
//!
//! Only the quorum leader has this information, so every node forwards the query to it. Kafka's followers fetch,
//! whereas goatQ's leader pushes, so the last fetch timestamp is the time of the follower's latest acknowledgement.

use goatq_controller::service::{QuorumNode, QuorumStatus};
use goatq_metadata::image::AclOperation;
use goatq_metadata::topic_name::METADATA_TOPIC;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::describe_quorum::{
    DescribeQuorumListener, DescribeQuorumNode, DescribeQuorumPartition, DescribeQuorumReplica, DescribeQuorumRequest,
    DescribeQuorumResponse, DescribeQuorumTopic,
};

use super::RequestContext;
use super::common::submit::submit_code;

pub(crate) async fn handle(cx: &RequestContext, request: DescribeQuorumRequest) -> DescribeQuorumResponse {
    if let Err(error) = cx.check_cluster(AclOperation::Describe) {
        return DescribeQuorumResponse { error_code: error.code(), ..Default::default() };
    }
    let names_quorum = matches!(&request.topics[..], [topic] if topic.topic_name == METADATA_TOPIC
        && matches!(&topic.partitions[..], [partition] if partition.partition_index == 0));
    if !names_quorum {
        return unknown_partitions(request);
    }
    let timeout = cx.node.config.current().network.controller_timeout;
    let status = match tokio::time::timeout(timeout, cx.node.controller.describe()).await {
        Ok(Ok(status)) => status,
        Ok(Err(error)) => return failed(submit_code(&error), error.to_string()),
        Err(_) => {
            return failed(ErrorCode::RequestTimedOut, "Timed out waiting for the active controller.".to_owned());
        }
    };
    let now_ms = cx.node.clock.wall_ms();
    let topic = DescribeQuorumTopic { topic_name: METADATA_TOPIC.into(), partitions: vec![partition(&status, now_ms)] };
    let nodes = status.voters.iter().chain(&status.learners).map(|(id, node)| listeners(*id, node));
    DescribeQuorumResponse {
        error_code: ErrorCode::None.code(),
        error_message: None,
        topics: vec![topic],
        nodes: nodes.collect(),
    }
}

fn unknown_partitions(request: DescribeQuorumRequest) -> DescribeQuorumResponse {
    let error_message = Some(format!("Request only {METADATA_TOPIC}-0.").into());
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| DescribeQuorumPartition {
            partition_index: partition.partition_index,
            error_code: ErrorCode::UnknownTopicOrPartition.code(),
            error_message: error_message.clone(),
            ..DescribeQuorumPartition::default()
        });
        DescribeQuorumTopic { topic_name: topic.topic_name, partitions: partitions.collect() }
    });
    DescribeQuorumResponse { topics: topics.collect(), ..DescribeQuorumResponse::default() }
}

fn failed(error: ErrorCode, message: String) -> DescribeQuorumResponse {
    DescribeQuorumResponse {
        error_code: error.code(),
        error_message: Some(message.into()),
        ..DescribeQuorumResponse::default()
    }
}

fn partition(status: &QuorumStatus, now_ms: i64) -> DescribeQuorumPartition {
    let replicas = |nodes: &std::collections::BTreeMap<i32, QuorumNode>| {
        nodes.iter().map(|(id, node)| replica(status, *id, node, now_ms)).collect()
    };
    DescribeQuorumPartition {
        partition_index: 0,
        error_code: ErrorCode::None.code(),
        error_message: None,
        leader_id: status.leader.unwrap_or(-1),
        leader_epoch: status.term,
        high_watermark: status.committed_index.saturating_add(1),
        current_voters: replicas(&status.voters),
        observers: replicas(&status.learners),
    }
}

/// Describes one quorum replica. Its log end offset is one past its last entry.
fn replica(status: &QuorumStatus, id: i32, node: &QuorumNode, now_ms: i64) -> DescribeQuorumReplica {
    let is_leader = status.leader == Some(id);
    let last = if is_leader { Some(status.last_index) } else { status.replicated.get(&id).copied() };
    let last_ack_ms =
        status.heard_ms.get(&id).map(|ago| now_ms.saturating_sub(i64::try_from(*ago).unwrap_or(i64::MAX)));
    let last_ack_ms = if is_leader { Some(now_ms) } else { last_ack_ms };
    let is_caught_up = last.is_some_and(|last| last >= status.committed_index);
    DescribeQuorumReplica {
        replica_id: id,
        replica_directory_id: node.directory_id,
        log_end_offset: last.map_or(-1, |last| last.saturating_add(1)),
        last_fetch_timestamp: last_ack_ms.unwrap_or(-1),
        last_caught_up_timestamp: last_ack_ms.filter(|_| is_caught_up).unwrap_or(-1),
    }
}

fn listeners(id: i32, node: &QuorumNode) -> DescribeQuorumNode {
    let listeners = node.endpoints.iter().map(|endpoint| DescribeQuorumListener {
        name: endpoint.listener.clone(),
        host: endpoint.host.clone(),
        port: endpoint.port,
    });
    DescribeQuorumNode { node_id: id, listeners: listeners.collect() }
}
