//! UnregisterBroker (key 64, version 0): unregisters a decommissioned broker (KIP-631). Its replicas stay assigned to
//! it until they are reassigned, and a broker that is still running registers again. If the node is an inactive
//! observer, it is also removed from metadata replication.

use goatq_controller::decide::brokers::UnregisterBroker;
use goatq_controller::image::AclOperation;
use goatq_controller::service::voters::ForgetNode;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::{UnregisterBrokerRequest, UnregisterBrokerResponse};

use super::RequestContext;
use super::common::submit::{submit, submit_authorized};

pub(crate) async fn handle(cx: &RequestContext, request: UnregisterBrokerRequest) -> UnregisterBrokerResponse {
    let id = request.broker_id;
    let (code, message) = match submit_authorized(cx, AclOperation::Alter, UnregisterBroker { id }, 0).await {
        Ok(Ok(())) => {
            cx.log_change("unregistered broker", id, "");
            // Best effort: the broker is unregistered either way.
            if let Ok(Err(reason)) = submit(cx, ForgetNode { id }, 0).await {
                tracing::debug!(broker = id, %reason, "broker unregistered, but its node remains in the metadata quorum");
            }
            (ErrorCode::None, None)
        }
        Ok(Err(unknown)) => (ErrorCode::BrokerIdNotRegistered, Some(unknown.to_string().into())),
        Err((code, message)) => (code, Some(message)),
    };
    UnregisterBrokerResponse { throttle_time_ms: 0, error_code: code.code(), error_message: message }
}
