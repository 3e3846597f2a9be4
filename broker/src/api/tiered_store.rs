//! TieredStore (key 58, private version 10021, not advertised): remote sizes, and the takeover of the object store.
//!
//! The sizes need DESCRIBE on the topic. A takeover needs ALTER on the cluster.

use bytes::Bytes;
use bytestring::ByteString;
use goatq_controller::format::ANNOTATIONS_LEVEL;
use goatq_controller::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::wire::{Message, Versioned};

use super::RequestContext;
use super::common::submit::{WireError, error_fields, refusal};
use crate::net::{CloseReason, Outcome};
use crate::replica::tiering::TierError;

pub(crate) const VERSION: i16 = 10_021;

pub(crate) const SIZES: i8 = 0;
pub(crate) const CLAIM: i8 = 1;

#[derive(Debug, Clone, Message)]
#[message(key = Envelope, versions = "10021", flexible = "10021+")]
pub(crate) struct TieredStoreRequest {
    /// [`SIZES`] or [`CLAIM`].
    pub(crate) operation: i8,
    /// The topic of [`SIZES`].
    pub(crate) topic: ByteString,
    /// Whether [`CLAIM`] accepts a store that lacks objects.
    pub(crate) force: bool,
}

#[derive(Debug, Clone, Message)]
#[message(key = Envelope, versions = "10021", flexible = "10021+")]
pub(crate) struct TieredStoreResponse {
    pub(crate) error_code: i16,
    pub(crate) error_message: Option<ByteString>,
    /// The tiered partitions of the topic that the broker leads.
    pub(crate) sizes: Vec<RemoteSize>,
    /// The objects that a forced takeover found missing.
    pub(crate) missing_objects: i64,
}

#[derive(Debug, Clone, PartialEq, Message)]
pub(crate) struct RemoteSize {
    pub(crate) partition: i32,
    pub(crate) bytes: i64,
}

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
    if cx.node.image().features.format_level() < ANNOTATIONS_LEVEL {
        let message = format!("A claim needs format level {ANNOTATIONS_LEVEL}. Run `goatq cluster upgrade`.");
        return Err((ErrorCode::InvalidRequest, message.into()));
    }
    let missing = cx.node.tiering.take_over(force).await.map_err(|error| {
        let code = match error {
            TierError::Controller(_) | TierError::Raced => ErrorCode::RequestTimedOut,
            _ => ErrorCode::PolicyViolation,
        };
        (code, format!("Node {} did not claim its object store: {error}.", cx.node.id).into())
    })?;
    cx.log_change("claimed object store", "tiered storage", format_args!("force={force} missing_objects={missing}"));
    Ok(TieredStoreResponse { missing_objects: missing as i64, ..Default::default() })
}
