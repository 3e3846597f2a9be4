//! ShareGroupDescribe (77), version 1: state and members of share groups (KIP-932).

use bytestring::ByteString;
use goatq_coordinator::group::share::ASSIGNOR;
use goatq_coordinator::group::share::request::ShareGroupDescription;
use goatq_metadata::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::share_group_describe::{
    DescribedShareGroup, DescribedShareMember, ShareGroupDescribeRequest, ShareGroupDescribeResponse,
};

use super::RequestContext;
use super::common::authorized;
use super::common::distinct::distinct;
use super::common::group_description::{authorize_topics, describe_assignment, describe_error_message};
use super::common::group_error::error_code;
use super::common::share_group::{describe_share_group, share_groups_enabled};

pub(crate) async fn handle(cx: &RequestContext, request: ShareGroupDescribeRequest) -> ShareGroupDescribeResponse {
    let mut groups = Vec::new();
    for id in distinct(request.group_ids, Clone::clone) {
        let described = describe_authorized(cx, &id, request.include_authorized_operations).await;
        groups.push(described.unwrap_or_else(|error| failed(id, error)));
    }
    ShareGroupDescribeResponse { groups, ..ShareGroupDescribeResponse::default() }
}

async fn describe_authorized(
    cx: &RequestContext,
    id: &ByteString,
    with_operations: bool,
) -> Result<DescribedShareGroup, ErrorCode> {
    if !share_groups_enabled(cx) {
        return Err(ErrorCode::UnsupportedVersion);
    }
    cx.check_group(AclOperation::Describe, id)?;
    let group = describe(cx, id.clone(), describe_share_group(cx, id).await.map_err(error_code)?);
    authorize_topics(cx, group.members.iter().map(|member| &member.assignment))?;
    Ok(DescribedShareGroup { authorized_operations: authorized::on_group(cx, with_operations, id), ..group })
}

fn failed(group_id: ByteString, error: ErrorCode) -> DescribedShareGroup {
    let error_message = describe_error_message(&group_id, error);
    DescribedShareGroup { group_id, error_code: error.code(), error_message, ..DescribedShareGroup::default() }
}

fn describe(cx: &RequestContext, group_id: ByteString, found: ShareGroupDescription) -> DescribedShareGroup {
    let image = cx.node.image();
    let members = found.members.into_iter().map(|member| DescribedShareMember {
        member_id: member.id,
        rack_id: member.metadata.rack.clone(),
        member_epoch: member.assignment.epoch,
        client_id: member.metadata.client_id.clone(),
        client_host: member.metadata.client_host.clone(),
        subscribed_topic_names: member.metadata.topics.iter().cloned().collect(),
        assignment: describe_assignment(&image, &member.assignment.partitions),
    });
    DescribedShareGroup {
        group_id,
        group_state: found.state.into(),
        group_epoch: found.epoch,
        assignment_epoch: found.epoch,
        assignor_name: ASSIGNOR.into(),
        members: members.collect(),
        ..DescribedShareGroup::default()
    }
}
