//! SaslHandshake (key 17, versions 0-1; KIP-43, KIP-368): selects the SASL mechanism, or starts re-authentication.
//!
//! After version 1 the client sends its tokens in SaslAuthenticate requests. After version 0 (kafka-python 2.0, older
//! Sarama) both sides send them as frames without a header.

use goatq_protocol::message::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};

use super::RequestContext;

pub(crate) async fn handle(cx: &RequestContext, request: SaslHandshakeRequest) -> SaslHandshakeResponse {
    cx.node.sasl.handshake(&cx.connection, &request.mechanism, cx.api_version).await
}
