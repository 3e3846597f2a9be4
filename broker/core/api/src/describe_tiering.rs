//! DescribeTiering, a private request: the state of a broker's tiered storage.

use goatq_metadata::image::AclOperation;
use goatq_rpc::describe_tiering::DescribeTieringResponse;

use super::RequestContext;

pub(super) fn handle(cx: &RequestContext) -> DescribeTieringResponse {
    if let Err(error) = cx.check_cluster(AclOperation::Describe) {
        return DescribeTieringResponse { error_code: error.code(), ..Default::default() };
    }
    let status = serde_json::json!(cx.node.tiering.status()).to_string().into();
    DescribeTieringResponse { status, ..Default::default() }
}
