//! AuditEvents, a private request: another node hands its events to the leader of the audit trail.
//!
//! The sender must use the inter-broker listener and have ClusterAction.

use bytes::Bytes;
use goatq_net::{CloseReason, Outcome};
use goatq_protocol::ErrorCode;
use goatq_protocol::wire::Versioned;
use goatq_rpc::audit_events::{AuditEventsRequest, AuditEventsResponse, VERSION};

use super::RequestContext;
use super::common::submit::error_fields;

const DENIED: &str = "nodes need ClusterAction and the same inter.broker.listener.name to reach its leader";

pub(super) async fn handle(cx: RequestContext, body: Bytes) -> Outcome {
    let error = if !cx.is_from_node() {
        Some((ErrorCode::ClusterAuthorizationFailed, DENIED.into()))
    } else {
        match AuditEventsRequest::from_bytes(body, VERSION) {
            Ok(request) => {
                let stored = cx.node.audit_trail.append(&request).await;
                stored.err().map(|reason| (ErrorCode::NotLeaderOrFollower, reason.to_string().into()))
            }
            Err(error) => return Outcome::Close(CloseReason::InvalidRequest(error.to_string())),
        }
    };
    let (error_code, error_message) = error_fields(error);
    cx.reply(&AuditEventsResponse { error_code, error_message })
}
