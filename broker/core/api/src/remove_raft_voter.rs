//! RemoveRaftVoter (key 81, version 0): removes a controller from the voter set (KIP-853). If still running, it
//! continues as an observer. Unlike Kafka, it refuses if the voters that respond would be no majority afterwards.

use goatq_controller::raft::voters::VoterError;
use goatq_controller::service::voters::RemoveVoter;
use goatq_metadata::image::AclOperation;
use goatq_protocol::message::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};

use super::RequestContext;
use super::common::submit::submit_authorized;
use super::common::voter_error::response_fields;

pub(crate) async fn handle(cx: &RequestContext, request: RemoveRaftVoterRequest) -> RemoveRaftVoterResponse {
    let remove =
        RemoveVoter { cluster_id: request.cluster_id, id: request.voter_id, directory_id: request.voter_directory_id };
    let result = submit_authorized(cx, AclOperation::Alter, remove, 0).await;
    let is_needed = matches!(result, Ok(Err(VoterError::InUse(_))));
    let (error_code, mut error_message) = response_fields(result);
    if is_needed {
        error_message = Some(needed(request.voter_id).into());
    }
    if error_code == 0 {
        cx.log_change("removed voter", request.voter_id, format_args!("directory_id={}", request.voter_directory_id));
    }
    RemoveRaftVoterResponse { throttle_time_ms: 0, error_code, error_message }
}

fn needed(id: i32) -> String {
    format!(
        "Without the vote of node {id}, the voters that respond would be no majority. Start or remove the voters that \
         are down first; `goatq cluster status` names them."
    )
}
