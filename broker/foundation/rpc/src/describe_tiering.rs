//! DescribeTiering: the state of a broker's tiered storage.

use bytes::Bytes;
use goatq_protocol::wire::Message;
use serde::{Deserialize, Serialize};

pub const VERSION: i16 = 10_007;

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10007", flexible = "10007+")]
pub struct DescribeTieringRequest {}

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10007", flexible = "10007+")]
pub struct DescribeTieringResponse {
    pub error_code: i16,
    /// A `TieringStatus` in JSON.
    pub status: Bytes,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TieringStatus {
    /// Why the last probe of the store failed.
    pub store_error: Option<String>,
    pub probe_seconds: f64,
    /// Bytes of the remote records of the partitions that the broker leads.
    pub remote_bytes: i64,
    /// Bytes of their sealed segments that are not uploaded.
    pub copy_lag_bytes: i64,
    pub failing_partitions: i64,
    /// Jobs whose last run failed.
    pub failures: Vec<String>,
    /// Whether the store is another one, or another cluster may use it.
    pub is_store_in_doubt: bool,
    pub damaged_objects: i64,
    /// Missing and corrupt objects that fetches and checks have found.
    pub damage: Vec<String>,
    /// Partitions whose uploads are falling behind.
    pub lagging: Vec<String>,
}
