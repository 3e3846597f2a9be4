//! Clients: measures the traffic of a broker's clients, or lists their connections, as JSON.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use goatq_protocol::wire::Message;
use goatq_runtime::telemetry::traffic::{ClientFilter, Scope, Source, Usage};
use serde::{Deserialize, Serialize};

use super::mirror::MirrorResponse;

/// The private version of Envelope.
pub const VERSION: i16 = 10_052;
/// The longest measurement. It ends before a request times out.
pub const MAX_INTERVAL: Duration = Duration::from_secs(20);
/// The most connections that one broker lists.
pub const MAX_CONNECTIONS: usize = 10_000;

#[derive(Debug, Clone, Message)]
#[message(key = Envelope, versions = "10052", flexible = "10052+")]
pub struct ClientsRequest {
    /// A [`ClientsCall`].
    pub json: Bytes,
}

#[derive(Debug, Clone, Message)]
#[message(key = Envelope, versions = "10052", flexible = "10052+")]
pub struct ClientsResponse {
    pub outcome: MirrorResponse,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClientsCall {
    /// Returns a [`Measured`] after the interval.
    Measure { filter: ClientFilter, scope: Scope, interval: Duration },
    /// Returns [`Connections`].
    Connections(ClientFilter),
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Measured {
    pub elapsed: Duration,
    pub rows: Vec<(Source, Usage)>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Connections {
    /// The oldest ones that match.
    pub listed: Vec<Connection>,
    /// How many match.
    pub total: usize,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Connection {
    pub broker: i32,
    pub listener: String,
    pub address: SocketAddr,
    /// Empty until the client has logged in.
    pub principal: String,
    pub mechanism: Option<String>,
    pub client_id: String,
    /// Clients that predate KIP-511 name none.
    pub software: Option<String>,
    pub software_version: Option<String>,
    pub age_ms: u64,
    /// How long a quota still mutes the connection.
    pub throttled_ms: u64,
}
