//! Heartbeat (12), versions 0-4: keeps a classic group member's session alive and notifies it of rebalances.

use goatq_coordinator::group::request;
use goatq_metadata::image::AclOperation;
use goatq_protocol::message::heartbeat::{HeartbeatRequest, HeartbeatResponse};

use super::RequestContext;
use super::common::group_error::code;

pub(crate) async fn handle(cx: &RequestContext, request: HeartbeatRequest) -> HeartbeatResponse {
    if let Err(error) = cx.check_group(AclOperation::Read, &request.group_id) {
        return HeartbeatResponse { error_code: error.code(), ..HeartbeatResponse::default() };
    }
    let result = cx.node.groups.heartbeat(request::HeartbeatRequest {
        group: request.group_id,
        member: request.member_id,
        instance: request.group_instance_id,
        generation: request.generation_id,
        image: cx.node.image(),
    });
    HeartbeatResponse { error_code: code(result.await.err()), ..HeartbeatResponse::default() }
}
