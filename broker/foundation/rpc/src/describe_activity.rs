//! DescribeActivity: a broker's recent throughput and latency, and its current problems.

use std::collections::BTreeMap;

use bytes::Bytes;
use goatq_protocol::wire::Message;
use goatq_runtime::telemetry::health::Problem;
use serde::{Deserialize, Serialize};

pub const VERSION: i16 = 10_002;

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10002", flexible = "10002+")]
pub struct DescribeActivityRequest {}

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10002", flexible = "10002+")]
pub struct DescribeActivityResponse {
    pub error_code: i16,
    /// One JSON object with the fields of the broker's `Activity` and of a [`NodeHealth`], and its `profile` for the balancer.
    pub activity: Bytes,
}

/// What `cluster doctor` and `cluster status` learn from a broker. Older releases do not send it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct NodeHealth {
    pub node_id: i32,
    /// The last metadata entry that the node has applied.
    pub metadata_offset: i64,
    pub checks: BTreeMap<String, Vec<Problem>>,
    /// Release 0.5 and earlier do not send it.
    #[serde(default)]
    pub passwords: Option<PasswordRisks>,
}

/// The SCRAM users whose old password may outlive a change.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct PasswordRisks {
    /// One of their two credentials has been changed or deleted.
    pub leftover: Vec<String>,
    /// A change to one of their credentials would leave the other.
    pub unpaired: Vec<String>,
}

impl PasswordRisks {
    /// The most names in each list.
    pub const MAX_USERS: usize = 200;
}
