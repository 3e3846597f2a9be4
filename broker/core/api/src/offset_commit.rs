//! OffsetCommit (8), versions 2-10: commits a group's offsets, from a member or a standalone client.
//!
//! Version 9 adds GROUP_ID_NOT_FOUND, and 10 identifies topics by id (KIP-848). Offsets for unknown topics or
//! partitions are rejected individually.
//!
//! Unlike in Kafka, a connection's commits are pipelined, because each waits for a sync. The first poll appends the
//! offsets, which keeps their order.

use goatq_coordinator::group::request::CommitRequest;
use goatq_protocol::message::offset_commit::{OffsetCommitRequest, OffsetCommitResponse};

use super::RequestContext;
use super::common::commit_offsets::commit_existing;
use super::common::group_error::error_code;

/// First version that identifies topics by id.
const TOPIC_ID_VERSION: i16 = 10;

pub(crate) async fn handle(cx: &RequestContext, request: OffsetCommitRequest) -> OffsetCommitResponse {
    let commit = CommitRequest {
        group: request.group_id,
        member: request.member_id,
        instance: request.group_instance_id,
        generation: request.generation_id_or_member_epoch,
        retention_ms: (request.retention_time_ms >= 0).then_some(request.retention_time_ms),
        supports_group_not_found: cx.api_version >= 9,
        transaction: None,
        topics: Vec::new(),
    };
    let write = |commit| async move { cx.node.groups.commit(cx.holder(), commit).await.map_err(error_code) };
    let topics = commit_existing(cx, commit, &request.topics, cx.api_version >= TOPIC_ID_VERSION, write).await;
    OffsetCommitResponse { topics, ..OffsetCommitResponse::default() }
}
