//! WriteDeadLetters, a private request: commits the dead letters of another broker.

use bytes::Bytes;
use goatq_metadata::image::AclOperation;
use goatq_net::Outcome;
use goatq_protocol::wire::Versioned;
use goatq_rpc::write_dead_letters::{VERSION as WRITE_DEAD_LETTERS, WriteDeadLettersRequest, WriteDeadLettersResponse};

use super::RequestContext;

pub(super) async fn handle(cx: RequestContext, body: Bytes) -> Outcome {
    let error = write(&cx, body).await.err().unwrap_or_default().into();
    cx.reply(&WriteDeadLettersResponse { error })
}

async fn write(cx: &RequestContext, body: Bytes) -> Result<(), String> {
    cx.check_cluster(AclOperation::ClusterAction)
        .map_err(|_| "brokers need the ClusterAction permission on the cluster")?;
    let request = WriteDeadLettersRequest::from_bytes(body, WRITE_DEAD_LETTERS)
        .map_err(|error| format!("invalid request: {error}"))?;
    cx.node.shares.dead_letters.append(request).await.map_err(|error| error.to_string())
}
