//! StreamsGroupTopologyDescriptionUpdate (93), version 0: a member sends its processor graph (KIP-1331).
//!
//! Kafka needs a plugin to store it. Here the coordinator keeps it in memory while the group has members, and a new
//! coordinator requests it again.

use goatq_coordinator::group::streams::request::StreamsRequest;
use goatq_metadata::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::{
    StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse,
};

use super::RequestContext;
use super::common::streams_group::{call, check_access, check_size};
use super::common::submit::{WireError, error_fields};

pub(crate) async fn handle(
    cx: &RequestContext,
    request: StreamsGroupTopologyDescriptionUpdateRequest,
) -> StreamsGroupTopologyDescriptionUpdateResponse {
    let (error_code, error_message) = error_fields(update(cx, request).await.err());
    StreamsGroupTopologyDescriptionUpdateResponse { throttle_time_ms: 0, error_code, error_message }
}

async fn update(cx: &RequestContext, request: StreamsGroupTopologyDescriptionUpdateRequest) -> Result<(), WireError> {
    let group = request.group_id.clone();
    check_access(cx, AclOperation::Read, &group)?;
    if group.trim().is_empty() || request.member_id.trim().is_empty() {
        return Err((ErrorCode::InvalidRequest, "GroupId and MemberId can't be empty.".into()));
    }
    check_size(cx, ErrorCode::StreamsTopologyDescriptionUpdateFailed)?;
    call(cx, &group, StreamsRequest::UpdateDescription(request)).await.map(drop)
}
