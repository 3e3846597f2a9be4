//! SyncGroup (14), versions 0-5: distributes the leader's assignments to the members of a classic group.
//!
//! From version 5, the member must send the protocol type and name it expects the group to use (KIP-559).

use goatq_coordinator::group::error::GroupError;
use goatq_coordinator::group::request::SyncRequest;
use goatq_metadata::image::AclOperation;
use goatq_protocol::message::sync_group::{SyncGroupRequest, SyncGroupResponse};

use super::RequestContext;
use super::common::group_error::error_code;

pub(crate) async fn handle(cx: &RequestContext, request: SyncGroupRequest) -> SyncGroupResponse {
    let error_response =
        |error| SyncGroupResponse { error_code: error_code(error).code(), ..SyncGroupResponse::default() };
    if cx.api_version >= 5 && (request.protocol_type.is_none() || request.protocol_name.is_none()) {
        return error_response(GroupError::InconsistentProtocol);
    }
    if let Err(error) = cx.check_group(AclOperation::Read, &request.group_id) {
        return SyncGroupResponse { error_code: error.code(), ..SyncGroupResponse::default() };
    }
    let synced = cx.node.groups.sync(
        cx.holder(),
        SyncRequest {
            group: request.group_id,
            member: request.member_id,
            instance: request.group_instance_id,
            generation: request.generation_id,
            protocol_type: request.protocol_type,
            protocol: request.protocol_name,
            assignments: request.assignments.into_iter().map(|entry| (entry.member_id, entry.assignment)).collect(),
            image: cx.node.image(),
        },
    );
    match synced.await {
        Ok(synced) => SyncGroupResponse {
            protocol_type: synced.protocol_type,
            protocol_name: synced.protocol,
            assignment: synced.assignment,
            ..SyncGroupResponse::default()
        },
        Err(error) => error_response(error),
    }
}
