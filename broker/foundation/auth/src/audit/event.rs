//! One record of the audit trail.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EventKind {
    #[default]
    Change,
    /// Says how many events of a principal the trail lacks.
    Dropped,
    /// Says that a node may have lost events.
    Gap,
}

/// The value of a record, as JSON. Each text is bounded, and none has a secret.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Event {
    /// A node that resends an event uses the same id.
    pub id: String,
    pub time_ms: i64,
    /// The node that received the request.
    pub node: i32,
    pub kind: EventKind,
    /// Empty for a gap, and for the dropped events of principals that did not fit.
    pub principal: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<IpAddr>,
    pub action: String,
    pub resource: String,
    pub details: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub config: Option<ConfigValues>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dropped: Option<u64>,
}

/// A config before and after a change. `None` is unset.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigValues {
    pub key: String,
    pub old: Option<String>,
    pub new: Option<String>,
}

impl Event {
    pub fn encode(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    pub fn decode(json: &[u8]) -> Option<Self> {
        serde_json::from_slice(json).ok()
    }
}
