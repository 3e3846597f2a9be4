//! The `session` route: describes, starts and ends a browser's login.

use axum::Json;
use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{Method, header};
use axum::response::{AppendHeaders, IntoResponse, Response};
use serde_json::json;

use super::call::{invalid, read_body};
use crate::server::http::error::Result;
use crate::server::http::login::Visitor;

const MAX_LOGIN_BYTES: usize = 64 << 10;

pub(super) async fn handle(visitor: &Visitor<'_>, request: &Parts, body: Body) -> Result<Response> {
    let (principal, cookie) = match request.method {
        Method::GET => (visitor.identify().await.ok().map(|user| user.principal), None),
        Method::POST => {
            let credentials = serde_json::from_slice(&read_body(body, MAX_LOGIN_BYTES).await?);
            let credentials = credentials.map_err(|_| invalid("send a username and a password, or a token"))?;
            let (principal, cookie) = visitor.log_in(&credentials).await?;
            (Some(principal), Some(cookie))
        }
        Method::DELETE => (None, Some(visitor.log_out())),
        _ => return Err(invalid("use GET, POST or DELETE")),
    };
    let session = json!({
        "has_quorum": principal.is_some().then(|| visitor.node.controller.quorum_problem().is_none()),
        "principal": principal,
        "methods": visitor.methods().unwrap_or_default(),
        "node": visitor.node.id,
        "version": env!("CARGO_PKG_VERSION"),
    });
    Ok((AppendHeaders(cookie.map(|cookie| (header::SET_COOKIE, cookie))), Json(session)).into_response())
}
