//! StreamProgress: see [`goatq_rpc::stream_progress`].

use bytes::Bytes;
use goatq_controller::image::AclOperation;
use goatq_net::{CloseReason, Outcome};
use goatq_protocol::wire::Versioned;
use goatq_rpc::stream_progress::{StreamProgressRequest, VERSION};

use super::{RequestContext, fetch};

pub(super) fn handle(cx: &RequestContext, body: Bytes) -> Outcome {
    let request = match StreamProgressRequest::from_bytes(body, VERSION) {
        Ok(request) => request,
        Err(error) => return Outcome::Close(CloseReason::InvalidRequest(error.to_string())),
    };
    if cx.check_cluster(AclOperation::ClusterAction).is_err() {
        return Outcome::Close(CloseReason::InvalidRequest("StreamProgress needs CLUSTER_ACTION".to_owned()));
    }
    fetch::record_progress(cx, &request);
    fetch::StreamState::on_progress(&cx.connection, &request);
    Outcome::NoReply
}
