//! RemoveRaftVoter (key 81, version 0): removes a controller from the voter set (KIP-853). If still running, it
//! continues as an observer.

use goatq_controller::service::voters::RemoveVoter;
use goatq_protocol::message::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};

use super::RequestContext;
use super::common::voter_error::change_members;

pub(crate) async fn handle(cx: &RequestContext, request: RemoveRaftVoterRequest) -> RemoveRaftVoterResponse {
    let remove =
        RemoveVoter { cluster_id: request.cluster_id, id: request.voter_id, directory_id: request.voter_directory_id };
    let (error_code, error_message) = change_members(cx, remove, 0).await;
    if error_code == 0 {
        cx.log_change("removed voter", request.voter_id, format_args!("directory_id={}", request.voter_directory_id));
    }
    RemoveRaftVoterResponse { throttle_time_ms: 0, error_code, error_message }
}
