//! DescribeActivity (key 58, private version 10002, not advertised): a broker's recent throughput and latency.

use bytes::Bytes;
use goatq_controller::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::wire::Message;

use super::RequestContext;

pub(crate) const VERSION: i16 = 10_002;

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10002", flexible = "10002+")]
pub(crate) struct DescribeActivityRequest {}

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10002", flexible = "10002+")]
pub(crate) struct DescribeActivityResponse {
    pub(crate) error_code: i16,
    /// An `Activity` in JSON.
    pub(crate) activity: Bytes,
}

pub(super) fn handle(cx: &RequestContext) -> DescribeActivityResponse {
    let encode = |()| serde_json::to_vec(&*cx.node.metrics.activity.lock()).map_err(|_| ErrorCode::UnknownServerError);
    match cx.check_cluster(AclOperation::Describe).and_then(encode) {
        Ok(activity) => DescribeActivityResponse { activity: activity.into(), ..Default::default() },
        Err(error) => DescribeActivityResponse { error_code: error.code(), ..Default::default() },
    }
}
