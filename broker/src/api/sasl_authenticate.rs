//! SaslAuthenticate (key 36, versions 0-2; KIP-152): carries the tokens of a SASL mechanism.
//!
//! When authentication fails, the broker waits for `connection.failed.authentication.delay.ms`, responds without naming
//! the cause and closes the connection.

use std::sync::Arc;

use bytes::Bytes;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};

use super::RequestContext;
use super::common::sasl_failure::on_failure;
use crate::net::{CloseReason, ConnectionInfo, Outcome, Reply};
use crate::node::Node;

pub(crate) async fn handle(cx: &RequestContext, request: SaslAuthenticateRequest) -> SaslAuthenticateResponse {
    if cx.connection.login.is_done() {
        return error_response(
            ErrorCode::IllegalSaslState,
            "No SASL authentication is in progress on this connection.",
        );
    }
    match evaluate(&cx.node, &cx.connection, &request.auth_bytes).await {
        Some(auth_bytes) => SaslAuthenticateResponse { auth_bytes, ..Default::default() },
        None => error_response(
            ErrorCode::SaslAuthenticationFailed,
            "Authentication failed: unknown user or wrong password.",
        ),
    }
}

/// Handles a token that follows SaslHandshake v0. This framing has no error code, so a failure gets no response.
pub(super) async fn handle_raw_token(node: Arc<Node>, connection: Arc<ConnectionInfo>, token: Bytes) -> Outcome {
    let Some(challenge) = evaluate(&node, &connection, &token).await else { return Outcome::NoReply };
    let Ok(length) = i32::try_from(challenge.len()) else {
        return Outcome::Close(CloseReason::Encode("the SASL challenge is too long".to_owned()));
    };
    let frame = Bytes::from([&length.to_be_bytes()[..], &challenge].concat());
    Outcome::Reply(Reply { chunks: vec![frame.into()], ..Reply::default() })
}

/// Advances the exchange by one client token. Returns the broker's token, or `None` if authentication failed.
async fn evaluate(node: &Node, connection: &ConnectionInfo, token: &[u8]) -> Option<Bytes> {
    let login = &connection.login;
    let evaluated = node.users.authenticate(login.take()?, token, &node.image());
    match evaluated {
        Ok((step, exchange)) => {
            match &step.user {
                Some(user) => {
                    login.set_authenticated(user);
                    node.metrics.network.listener(&connection.listener).logins.add(1);
                }
                None => login.begin(exchange),
            }
            Some(step.response)
        }
        Err(reason) => {
            on_failure(node, connection, reason).await;
            None
        }
    }
}

fn error_response(error: ErrorCode, message: &'static str) -> SaslAuthenticateResponse {
    SaslAuthenticateResponse {
        error_code: error.code(),
        error_message: Some(message.into()),
        auth_bytes: Bytes::new(),
        session_lifetime_ms: 0,
    }
}
