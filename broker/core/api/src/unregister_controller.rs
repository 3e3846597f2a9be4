//! UnregisterController (key 94, version 0): unregisters a decommissioned controller. Fails if it is still a voter or
//! still running.

use goatq_controller::service::voters::ForgetNode;
use goatq_protocol::message::{UnregisterControllerRequest, UnregisterControllerResponse};

use super::RequestContext;
use super::common::voter_error::change_members;

pub(crate) async fn handle(cx: &RequestContext, request: UnregisterControllerRequest) -> UnregisterControllerResponse {
    let (error_code, error_message) = change_members(cx, ForgetNode { id: request.controller_id }, 0).await;
    if error_code == 0 {
        cx.log_change("unregistered controller", request.controller_id, "");
    }
    UnregisterControllerResponse { throttle_time_ms: 0, error_code, error_message }
}
