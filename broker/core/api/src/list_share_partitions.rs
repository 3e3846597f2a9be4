//! ListSharePartitions, a private request: a share coordinator tells a broker which share
//! partitions that broker leads or follows.

use bytes::Bytes;
use goatq_metadata::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::wire::Versioned;
use goatq_rpc::list_share_partitions::{ListSharePartitionsRequest, ListSharePartitionsResponse, VERSION};

use super::RequestContext;

pub(super) fn handle(cx: &RequestContext, body: Bytes) -> ListSharePartitionsResponse {
    let decode = |()| ListSharePartitionsRequest::from_bytes(body, VERSION).map_err(|_| ErrorCode::InvalidRequest);
    match cx.check_cluster(AclOperation::ClusterAction).and_then(decode) {
        Ok(request) => cx.node.share_states.list_local(&request),
        Err(error) => ListSharePartitionsResponse { error_code: error.code(), ..Default::default() },
    }
}
