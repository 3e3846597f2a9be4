//! SaslAuthenticate (key 36, versions 0-2; KIP-152): carries the tokens of a SASL mechanism.
//!
//! When authentication fails, the broker waits for `connection.failed.authentication.delay.ms`, responds without naming
//! the cause and closes the connection.

use std::sync::Arc;

use bytes::Bytes;
use goatq_net::{ConnectionInfo, Outcome};
use goatq_node::Node;
use goatq_protocol::message::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};

use super::RequestContext;

pub(crate) async fn handle(cx: &RequestContext, request: SaslAuthenticateRequest) -> SaslAuthenticateResponse {
    cx.node.sasl.authenticate(&cx.connection, request.auth_bytes, cx.node.image()).await
}

/// Handles a token that follows SaslHandshake v0.
pub(super) async fn handle_raw_token(node: Arc<Node>, connection: Arc<ConnectionInfo>, token: Bytes) -> Outcome {
    node.sasl.authenticate_raw(&connection, token, node.image()).await
}
