//! DescribeActivity (key 58, private version 10002, not advertised): a broker's recent throughput and latency, and its
//! current problems.

use std::collections::BTreeMap;

use bytes::Bytes;
use goatq_controller::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::wire::Message;
use serde::{Deserialize, Serialize};

use super::RequestContext;
use crate::telemetry::health::Problem;
use crate::telemetry::metrics::activity::Activity;

pub(crate) const VERSION: i16 = 10_002;

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10002", flexible = "10002+")]
pub(crate) struct DescribeActivityRequest {}

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10002", flexible = "10002+")]
pub(crate) struct DescribeActivityResponse {
    pub(crate) error_code: i16,
    /// One JSON object with the fields of an [`Activity`] and of a [`NodeHealth`].
    pub(crate) activity: Bytes,
}

/// What `cluster doctor` and `cluster status` learn from a broker. Older releases do not send it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct NodeHealth {
    pub(crate) node_id: i32,
    /// The last metadata entry that the node has applied.
    pub(crate) metadata_offset: i64,
    pub(crate) checks: BTreeMap<String, Vec<Problem>>,
}

#[derive(Serialize)]
struct Body<'a> {
    #[serde(flatten)]
    activity: &'a Activity,
    #[serde(flatten)]
    health: NodeHealth,
}

fn encode(cx: &RequestContext) -> Result<Vec<u8>, ErrorCode> {
    let node = &cx.node;
    let (metadata_offset, checks) = (node.image().applied_index, node.health.problems_by_check());
    let health = NodeHealth { node_id: node.id, metadata_offset, checks };
    serde_json::to_vec(&Body { activity: &node.metrics.activity.lock(), health })
        .map_err(|_| ErrorCode::UnknownServerError)
}

pub(super) fn handle(cx: &RequestContext) -> DescribeActivityResponse {
    match cx.check_cluster(AclOperation::Describe).and_then(|()| encode(cx)) {
        Ok(activity) => DescribeActivityResponse { activity: activity.into(), ..Default::default() },
        Err(error) => DescribeActivityResponse { error_code: error.code(), ..Default::default() },
    }
}
