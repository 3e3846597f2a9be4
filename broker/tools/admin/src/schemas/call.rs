//! One call of the registry's HTTP API, and its errors.

use std::fmt::Display;

use bytes::Bytes;
use goatq_protocol::ErrorCode;
use goatq_rpc::schema_registry::{SchemaRegistryRequest, SchemaRegistryResponse, VERSION};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::{Admin, AdminError, ErrorKind, Result, Target, check};

/// The registry's error codes for a timeout, a failure to reach its leader, and an unknown leader.
const TRANSIENT_CODES: [i32; 3] = [50_002, 50_003, 50_004];

/// Encodes a path segment or a query parameter.
pub(super) fn encode(text: &str) -> impl Display {
    utf8_percent_encode(text, NON_ALPHANUMERIC)
}

/// Whether the error says that the broker has no registry.
pub(super) fn is_off(error: &AdminError) -> bool {
    error.code == Some(ErrorCode::PolicyViolation)
}

fn off(message: &str) -> AdminError {
    AdminError { code: Some(ErrorCode::PolicyViolation), ..AdminError::new(ErrorKind::Conflict, message) }
}

impl Admin {
    pub(crate) async fn lacks_registry(&self) -> Result<bool> {
        let response = RegistryCall::get("/".to_owned()).exchange(self).await?;
        Ok(successful_body(response).is_err_and(|error| is_off(&error)))
    }
}

pub(super) struct RegistryCall(SchemaRegistryRequest);

impl RegistryCall {
    fn new(method: &'static str, target: String, body: Bytes) -> Self {
        Self(SchemaRegistryRequest { method: method.into(), target: target.into(), body })
    }

    pub(super) fn get(target: String) -> Self {
        Self::new("GET", target, Bytes::new())
    }

    pub(super) fn delete(target: String) -> Self {
        Self::new("DELETE", target, Bytes::new())
    }

    pub(super) fn with_body(method: &'static str, target: String, body: &Value) -> Self {
        Self::new(method, target, body.to_string().into())
    }

    /// Makes the call, and retries transient failures.
    pub(super) async fn send<T: DeserializeOwned>(&self, admin: &Admin) -> Result<T> {
        let body = admin.retrying(|| async { successful_body(self.exchange(admin).await?) }).await?;
        serde_json::from_slice(&body).map_err(|error| {
            AdminError::new(ErrorKind::Failed, format!("the schema registry sent an invalid response: {error}"))
        })
    }

    /// Kafka and older releases close the connection on this request every time, although they serve others.
    async fn exchange(&self, admin: &Admin) -> Result<SchemaRegistryResponse> {
        for _ in 0..2 {
            match admin.send(Target::Any, &self.0, VERSION).await {
                Err(error) if error.is_connection_closed => drop(admin.try_cluster().await?),
                result => return result,
            }
        }
        Err(off("this broker has no schema registry; upgrade it, or name another with --bootstrap-server"))
    }
}

#[derive(Deserialize)]
struct ErrorBody {
    error_code: i32,
    message: String,
}

fn successful_body(response: SchemaRegistryResponse) -> Result<Bytes> {
    if response.error_code == ErrorCode::PolicyViolation.code() {
        return Err(off("the schema registry is off; set schema.registry.listener on every broker"));
    }
    check(response.error_code, None)?;
    if (200..300).contains(&response.status) {
        return Ok(response.body);
    }
    let ErrorBody { error_code, message } = serde_json::from_slice(&response.body).unwrap_or_else(|_| ErrorBody {
        error_code: response.status.into(),
        message: format!("the schema registry responded with status {}", response.status),
    });
    let kind = match response.status {
        401 => ErrorKind::Unauthenticated,
        403 => ErrorKind::Denied,
        404 => ErrorKind::NotFound,
        409 => ErrorKind::Conflict,
        429 | 503 => ErrorKind::Unreachable,
        400..500 => ErrorKind::Invalid,
        _ if TRANSIENT_CODES.contains(&error_code) => ErrorKind::Unreachable,
        _ => ErrorKind::Failed,
    };
    Err(AdminError::new(kind, message.trim_end_matches('.')))
}
