//! TieredStore, a private request: remote sizes, and the takeover of the object store.
//!
//! The sizes need DESCRIBE on the topic. A takeover needs ALTER on the cluster.

use bytes::Bytes;
use bytestring::ByteString;
use goatq_cluster::tiering::TierError;
use goatq_metadata::image::AclOperation;
use goatq_net::{CloseReason, Outcome};
use goatq_protocol::ErrorCode;
use goatq_protocol::wire::Versioned;
use goatq_rpc::tiered_store::{CLAIM, RemoteSize, SIZES, TieredStoreRequest, TieredStoreResponse, VERSION};

use super::RequestContext;
use super::common::outside::unless_stopped;
use super::common::submit::{WireError, error_fields, refusal};

pub(super) async fn handle(cx: RequestContext, body: Bytes) -> Outcome {
    let request = match TieredStoreRequest::from_bytes(body, VERSION) {
        Ok(request) => request,
        Err(error) => return Outcome::Close(CloseReason::InvalidRequest(error.to_string())),
    };
    let result = match request.operation {
        SIZES => sizes(&cx, &request.topic),
        CLAIM => claim(&cx, request.force).await,
        other => Err((ErrorCode::InvalidRequest, format!("Unknown operation {other}.").into())),
    };
    let (error_code, error_message) = error_fields(result.as_ref().err().cloned());
    cx.reply(&TieredStoreResponse { error_code, error_message, ..result.unwrap_or_default() })
}

fn sizes(cx: &RequestContext, topic: &ByteString) -> Result<TieredStoreResponse, WireError> {
    cx.check_topic(AclOperation::Describe, topic).map_err(refusal)?;
    let sizes = cx.node.image().topics.id_of(topic).map(|id| cx.node.tiering.remote_sizes(id)).unwrap_or_default();
    let sizes = sizes.into_iter().map(|(partition, bytes)| RemoteSize { partition, bytes }).collect();
    Ok(TieredStoreResponse { sizes, ..Default::default() })
}

async fn claim(cx: &RequestContext, force: bool) -> Result<TieredStoreResponse, WireError> {
    cx.check_cluster(AclOperation::Alter).map_err(refusal)?;
    let Some(claimed) = unless_stopped(cx, cx.node.tiering.take_over(force)).await else {
        return Err((ErrorCode::RequestTimedOut, format!("Node {} is stopping. Try again.", cx.node.id).into()));
    };
    let missing = claimed.map_err(|error| {
        let code = match error {
            TierError::Controller(_) | TierError::Raced => ErrorCode::RequestTimedOut,
            _ => ErrorCode::PolicyViolation,
        };
        (code, format!("Node {} did not claim its object store: {error}.", cx.node.id).into())
    })?;
    cx.log_change("claimed object store", "tiered storage", format_args!("force={force} missing_objects={missing}"));
    Ok(TieredStoreResponse { missing_objects: missing as i64, ..Default::default() })
}
