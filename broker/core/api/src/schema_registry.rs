//! SchemaRegistry, a private request: one call of the registry's API, for commands and the console.

use bytes::Bytes;
use goatq_net::{CloseReason, Outcome};
use goatq_node::schemas::{Call, Caller, Response};
use goatq_protocol::ErrorCode;
use goatq_protocol::wire::Versioned;
use goatq_rpc::schema_registry::{SchemaRegistryRequest, SchemaRegistryResponse, VERSION};

use super::RequestContext;

pub(super) async fn handle(cx: RequestContext, body: Bytes) -> Outcome {
    let SchemaRegistryRequest { method, target, body } = match SchemaRegistryRequest::from_bytes(body, VERSION) {
        Ok(request) => request,
        Err(error) => return Outcome::Close(CloseReason::InvalidRequest(error.to_string())),
    };
    if !cx.node.schemas.is_enabled() {
        return cx
            .reply(&SchemaRegistryResponse { error_code: ErrorCode::PolicyViolation.code(), ..Default::default() });
    }
    let caller = Caller::from(&*cx.connection);
    let call = Call { caller, method: method.to_string(), target: target.to_string(), body };
    let Response { status, body } = cx.node.schemas.call(&call).await;
    cx.reply(&SchemaRegistryResponse { error_code: 0, status: status.cast_signed(), body })
}
