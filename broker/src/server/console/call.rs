//! One authenticated API call and its arguments.

use std::collections::BTreeMap;

use axum::Json;
use axum::body::Body;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use goatq_admin::{Admin, ErrorKind};
use goatq_api::relay::User;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::server::http::error::{HttpError, Result};

pub(super) struct Call {
    /// Acts as the user. All cluster data in a response must come from here.
    pub(super) admin: Admin,
    pub(super) user: User,
    pub(super) query: BTreeMap<String, String>,
    pub(super) body: Bytes,
}

impl Call {
    pub(super) fn parameter(&self, name: &str) -> Result<&str> {
        self.query.get(name).map(String::as_str).ok_or_else(|| invalid(format!("query parameter {name} is missing")))
    }

    /// Reads a query parameter such as `dry_run=true`. A typo must not turn a preview into a change.
    pub(super) fn flag(&self, name: &str) -> Result<bool> {
        let value = self.query.get(name).map_or(Ok(false), |value| value.parse());
        value.map_err(|_| invalid(format!("query parameter {name} must be true or false")))
    }

    pub(super) fn body<T: DeserializeOwned>(&self) -> Result<T> {
        let text = goatq_text::encoding::decode(&self.body)
            .map_err(|error| invalid(format!("invalid request body: {error}")))?;
        serde_json::from_str(&text).map_err(|error| invalid(format!("invalid request body: {error}")))
    }
}

pub(super) async fn read_body(body: Body, limit: usize) -> Result<Bytes> {
    let message = || format!("the request body is incomplete or exceeds {limit} bytes");
    axum::body::to_bytes(body, limit).await.map_err(|_| HttpError::Body(StatusCode::PAYLOAD_TOO_LARGE, message()))
}

pub(super) fn invalid(message: impl Into<String>) -> HttpError {
    HttpError::new(ErrorKind::Invalid, message)
}

pub(super) fn json(result: goatq_admin::Result<impl Serialize>) -> Result<Response> {
    Ok(Json(result?).into_response())
}
