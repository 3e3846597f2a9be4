//! DescribeTiering (key 58, private version 10007, not advertised): the state of a broker's tiered storage.

use bytes::Bytes;
use goatq_controller::image::AclOperation;
use goatq_protocol::wire::Message;

use super::RequestContext;

pub(crate) const VERSION: i16 = 10_007;

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10007", flexible = "10007+")]
pub(crate) struct DescribeTieringRequest {}

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10007", flexible = "10007+")]
pub(crate) struct DescribeTieringResponse {
    pub(crate) error_code: i16,
    /// A `TieringStatus` in JSON.
    pub(crate) status: Bytes,
}

pub(super) fn handle(cx: &RequestContext) -> DescribeTieringResponse {
    if let Err(error) = cx.check_cluster(AclOperation::Describe) {
        return DescribeTieringResponse { error_code: error.code(), ..Default::default() };
    }
    let status = serde_json::json!(cx.node.tiering.status()).to_string().into();
    DescribeTieringResponse { status, ..Default::default() }
}
