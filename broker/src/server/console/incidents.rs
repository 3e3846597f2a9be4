//! The routes that show who is doing what, and who changed what.

use std::str::FromStr;

use axum::response::Response;
use goatq_admin::audit::{self, AuditQuery};
use goatq_admin::clients::{self, ClientSelection, TrafficQuery};
use goatq_text::typed;

use super::call::{Call, invalid, json};
use crate::server::http::error::Result;

/// A form sends the fields that were left empty too.
fn text(call: &Call, name: &str) -> Option<String> {
    call.query.get(name).filter(|value| !value.is_empty()).cloned()
}

fn number<T: FromStr>(call: &Call, name: &str) -> Result<Option<T>> {
    let parsed = text(call, name).map(|value| value.parse()).transpose();
    parsed.map_err(|_| invalid(format!("query parameter {name} must be a whole number")))
}

fn selection(call: &Call) -> ClientSelection {
    ClientSelection {
        principal: text(call, "principal"),
        client_id: text(call, "client_id"),
        address: text(call, "address"),
    }
}

pub(super) async fn traffic(call: &Call) -> Result<Response> {
    let interval = text(call, "interval").map(|text| typed::duration(&text)).transpose().map_err(invalid)?;
    let query = TrafficQuery {
        clients: selection(call),
        topic: text(call, "topic"),
        by: text(call, "by"),
        sort: text(call, "sort"),
        interval: interval.unwrap_or(clients::DEFAULT_INTERVAL),
        limit: number(call, "limit")?.unwrap_or(clients::DEFAULT_LIMIT),
    };
    json(call.admin.top(&query).await)
}

pub(super) async fn connections(call: &Call) -> Result<Response> {
    json(call.admin.connections(&selection(call)).await)
}

pub(super) async fn audit(call: &Call) -> Result<Response> {
    let query = AuditQuery {
        since_ms: number(call, "since_ms")?,
        until_ms: number(call, "until_ms")?,
        principal: text(call, "principal"),
        resource: text(call, "resource"),
        limit: number(call, "limit")?.unwrap_or(audit::DEFAULT_LIMIT),
        before: number(call, "before")?,
    };
    json(call.admin.search_audit(&query).await)
}
