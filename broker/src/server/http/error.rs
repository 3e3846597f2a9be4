//! Error responses in JSON.

use std::time::Duration;

use axum::Json;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use goatq_admin::{AdminError, ErrorKind};
use goatq_protocol::ErrorCode;
use serde_json::json;

pub(in crate::server) type Result<T> = std::result::Result<T, HttpError>;

#[derive(Debug)]
pub(in crate::server) enum HttpError {
    /// The status follows from the error's kind.
    Failed(AdminError),
    /// The request's body is unacceptable.
    Body(StatusCode, String),
    /// The user has exceeded a quota and must wait this long.
    Throttled(Duration),
}

impl HttpError {
    pub(in crate::server) fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self::Failed(AdminError::new(kind, message))
    }
}

impl From<AdminError> for HttpError {
    fn from(error: AdminError) -> Self {
        Self::Failed(error)
    }
}

impl From<ErrorCode> for HttpError {
    fn from(code: ErrorCode) -> Self {
        Self::Failed(code.into())
    }
}

impl IntoResponse for HttpError {
    fn into_response(self) -> Response {
        let body = |kind, message| Json(json!({ "error": { "kind": kind, "code": null, "message": message } }));
        match self {
            Self::Failed(error) => (status(error.kind), Json(json!({ "error": error }))).into_response(),
            Self::Body(status, message) => (status, body("invalid", message)).into_response(),
            Self::Throttled(time) => {
                let seconds = time.as_secs() + 1;
                let body = body("throttled", format!("this user has exceeded a quota; try again in {seconds} s"));
                (StatusCode::TOO_MANY_REQUESTS, [(header::RETRY_AFTER, seconds)], body).into_response()
            }
        }
    }
}

pub(in crate::server) fn status(kind: ErrorKind) -> StatusCode {
    match kind {
        ErrorKind::Invalid => StatusCode::BAD_REQUEST,
        ErrorKind::Unauthenticated => StatusCode::UNAUTHORIZED,
        ErrorKind::Denied => StatusCode::FORBIDDEN,
        ErrorKind::NotFound => StatusCode::NOT_FOUND,
        ErrorKind::AlreadyExists | ErrorKind::Conflict => StatusCode::CONFLICT,
        ErrorKind::Failed => StatusCode::BAD_GATEWAY,
        ErrorKind::Unreachable => StatusCode::SERVICE_UNAVAILABLE,
    }
}
