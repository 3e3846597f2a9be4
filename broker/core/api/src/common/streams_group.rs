//! Shared by the streams group APIs.

use bytestring::ByteString;
use goatq_coordinator::group::streams::request::{StreamsError, StreamsRequest, StreamsResponse};
use goatq_metadata::feature::STREAMS_VERSION;
use goatq_metadata::image::AclOperation;
use goatq_protocol::ErrorCode;

use super::group_error::error_code;
use super::group_protocols::check_listed;
use super::submit::{WireError, refusal};
use crate::RequestContext;

/// Maximum size of a member's request. The coordinator keeps its content, and a topology must fit in one record.
const MAX_REQUEST_BYTES: u64 = 768 << 10;

/// Checks that streams groups are enabled, and authorizes `operation` on the group.
pub(crate) fn check_access(cx: &RequestContext, operation: AclOperation, group: &str) -> Result<(), WireError> {
    if cx.node.image().features.level(STREAMS_VERSION) < 1 {
        let message = "streams.version is 0; raise it with kafka-features.sh to enable streams groups.";
        return Err((ErrorCode::UnsupportedVersion, message.into()));
    }
    check_listed(cx, "streams")?;
    cx.check_group(operation, group).map_err(refusal)
}

/// Checks the size of a member's request. `code` is the API's error for an oversized one.
pub(crate) fn check_size(cx: &RequestContext, code: ErrorCode) -> Result<(), WireError> {
    match cx.size {
        ..=MAX_REQUEST_BYTES => Ok(()),
        size => Err((code, format!("The request has {size} bytes; the limit is {MAX_REQUEST_BYTES}.").into())),
    }
}

/// Passes a request to the group's coordinator shard.
pub(crate) async fn call(
    cx: &RequestContext,
    group: &ByteString,
    request: StreamsRequest,
) -> Result<StreamsResponse, WireError> {
    cx.node.groups.streams(cx.holder(), group, request).await.map_err(|error| {
        let code = match error {
            StreamsError::Group(error) => error_code(error),
            StreamsError::OtherGroupType(_) => ErrorCode::GroupIdNotFound,
            StreamsError::InvalidRequest(_) => ErrorCode::InvalidRequest,
            StreamsError::InvalidTopology(_) => ErrorCode::StreamsInvalidTopology,
        };
        (code, error.to_string().into())
    })
}
