//! SaslHandshake (key 17, versions 0-1; KIP-43): selects the SASL mechanism.
//!
//! After version 1 the client sends its tokens in SaslAuthenticate requests. After version 0 (kafka-python 2.0, older
//! Sarama) both sides send them as frames without a header.

use goatq_protocol::ErrorCode;
use goatq_protocol::message::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};

use super::RequestContext;
use super::common::sasl_failure::on_failure;
use crate::security::users::Exchange;

pub(crate) async fn handle(cx: &RequestContext, request: SaslHandshakeRequest) -> SaslHandshakeResponse {
    let login = &cx.connection.login;
    let illegal_state =
        || SaslHandshakeResponse { error_code: ErrorCode::IllegalSaslState.code(), ..Default::default() };
    if login.is_done() {
        return illegal_state();
    }
    if login.take().is_some() {
        on_failure(&cx.node, &cx.connection, "second SaslHandshake request").await;
        return illegal_state();
    }
    let enabled = &cx.node.users.mechanisms;
    let selected = enabled.iter().find(|mechanism| mechanism.name() == &*request.mechanism);
    login.begin(selected.map(|mechanism| Exchange::Started(*mechanism)));
    if selected.is_none() {
        on_failure(&cx.node, &cx.connection, "the client's mechanism is not in sasl.enabled.mechanisms").await;
    } else if cx.api_version == 0 {
        login.use_raw_tokens();
    }
    SaslHandshakeResponse {
        error_code: selected.map_or(ErrorCode::UnsupportedSaslMechanism, |_| ErrorCode::None).code(),
        mechanisms: enabled.iter().map(|mechanism| mechanism.name().into()).collect(),
    }
}
