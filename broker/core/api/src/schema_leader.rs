//! SchemaLeader, a private request: another broker reads `_schemas`, or passes on a user's change.
//!
//! The sender vouches for the user. It must use the inter-broker listener and have ClusterAction.

use bytes::Bytes;
use goatq_auth::groups::Groups;
use goatq_net::{CloseReason, Outcome};
use goatq_node::schemas::{Call, Caller, Leadership, Response, WriteError};
use goatq_protocol::ErrorCode;
use goatq_protocol::wire::Versioned;
use goatq_rpc::schema_leader::{ForwardedCall, SchemaLeaderRequest, SchemaLeaderResponse, VERSION};

use super::RequestContext;

const DENIED: &str =
    "brokers need ClusterAction and the same inter.broker.listener.name to reach the leader of _schemas";

pub(super) async fn handle(cx: RequestContext, body: Bytes) -> Outcome {
    if !cx.is_from_node() {
        return cx.reply(&failure(ErrorCode::ClusterAuthorizationFailed, &DENIED));
    }
    match SchemaLeaderRequest::from_bytes(body, VERSION) {
        Ok(request) => cx.reply(&process(&cx, request).await),
        Err(error) => Outcome::Close(CloseReason::InvalidRequest(error.to_string())),
    }
}

async fn process(cx: &RequestContext, request: SchemaLeaderRequest) -> SchemaLeaderResponse {
    let leadership = Leadership { topic_id: request.topic_id, epoch: request.leader_epoch };
    let Some(ForwardedCall { principal, peer, listener, method, target, body, groups, groups_only_deny }) =
        request.call
    else {
        return match cx.node.schemas.read(leadership, request.offset).await {
            Ok((high_watermark, body)) => SchemaLeaderResponse { high_watermark, body, ..Default::default() },
            Err(reason) => failure(ErrorCode::NotLeaderOrFollower, &reason),
        };
    };
    let Ok(peer) = peer.parse() else { return failure(ErrorCode::InvalidRequest, &"the user's address is invalid") };
    let groups = Groups::new(&groups, groups_only_deny);
    let caller = Caller { principal: principal.to_string(), groups, peer, listener: listener.to_string() };
    let call = Call { caller, method: method.to_string(), target: target.to_string(), body };
    match cx.node.schemas.write(leadership, &call).await {
        Ok(Response { status, body }) => {
            SchemaLeaderResponse { status: status.cast_signed(), body, ..Default::default() }
        }
        Err(WriteError::Unavailable(reason)) => failure(ErrorCode::NotLeaderOrFollower, &reason),
        Err(WriteError::Unknown(reason)) => failure(ErrorCode::RequestTimedOut, &reason),
    }
}

fn failure(error: ErrorCode, reason: &dyn ToString) -> SchemaLeaderResponse {
    SchemaLeaderResponse {
        error_code: error.code(),
        error_message: Some(reason.to_string().into()),
        ..Default::default()
    }
}
