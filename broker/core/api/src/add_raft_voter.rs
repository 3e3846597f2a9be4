//! AddRaftVoter (key 80, versions 0-1): promotes an observer controller to a voter (KIP-853).
//!
//! The response always waits for the change to commit, even where version 1 allows responding earlier (KIP-1186),
//! because auto-joining goatQ controllers do not use this API. The voter's endpoints are the ones it reported itself.

use goatq_controller::service::voters::AddVoter;
use goatq_metadata::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::{AddRaftVoterRequest, AddRaftVoterResponse};

use super::RequestContext;
use super::common::voter_error::change_members;

pub(crate) async fn handle(cx: &RequestContext, request: AddRaftVoterRequest) -> AddRaftVoterResponse {
    let response =
        |(error_code, error_message)| AddRaftVoterResponse { throttle_time_ms: 0, error_code, error_message };
    if let Err(error) = cx.check_cluster(AclOperation::Alter) {
        return response((error.code(), Some(error.name().into())));
    }
    // A wrong cluster id, which the controller reports, takes precedence over a missing listener.
    let is_this_cluster = request.cluster_id.as_ref().is_none_or(|id| *id == cx.node.image().cluster_id);
    let config = cx.node.config.current();
    let names = config.quorum.listener_names.first().filter(|_| is_this_cluster);
    if let Some(name) = names.filter(|name| !request.listeners.iter().any(|listener| *listener.name == ***name)) {
        let message = format!("The request does not include the voter's endpoint for listener {name}.");
        return response((ErrorCode::InvalidRequest.code(), Some(message.into())));
    }
    if is_this_cluster && is_broker_only(cx, request.voter_id) {
        let message = format!(
            "Node {} is only a broker. Add controller to its process.roles, give it a controller listener and restart it.",
            request.voter_id
        );
        return response((ErrorCode::InvalidRequest.code(), Some(message.into())));
    }
    let add =
        AddVoter { cluster_id: request.cluster_id, id: request.voter_id, directory_id: request.voter_directory_id };
    let (error_code, error_message) = change_members(cx, add, request.timeout_ms).await;
    if error_code == 0 {
        cx.log_change("added voter", request.voter_id, format_args!("directory_id={}", request.voter_directory_id));
    }
    response((error_code, error_message))
}

/// An observer without the controller role is known to the quorum by one of its client listeners.
fn is_broker_only(cx: &RequestContext, id: i32) -> bool {
    let image = cx.node.image();
    let (Some((node, false)), Some(broker)) = (cx.node.controller.member(id), image.brokers.get(id)) else {
        return false;
    };
    node.endpoints.iter().all(|endpoint| broker.endpoint(&endpoint.listener).is_some())
}
