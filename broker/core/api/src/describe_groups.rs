//! DescribeGroups (15), versions 0-6: state and members of classic groups.
//!
//! An unknown group is reported as "Dead". From version 6 it is also an error (KIP-1043).

use std::collections::BTreeSet;

use bytestring::ByteString;
use goatq_coordinator::group::error::GroupError;
use goatq_coordinator::group::request;
use goatq_coordinator::group::state::GroupState;
use goatq_metadata::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::describe_groups::{
    DescribeGroupsRequest, DescribeGroupsResponse, DescribedGroup, DescribedGroupMember,
};

use super::RequestContext;
use super::common::authorized;
use super::common::group_error::error_code;

/// Limit on response bytes spent on duplicate group ids. Kafka describes every occurrence, so a few request bytes can
/// each cost a large group description.
const MAX_DUPLICATE_BYTES: usize = 1 << 20;

pub(crate) async fn handle(cx: &RequestContext, request: DescribeGroupsRequest) -> DescribeGroupsResponse {
    let mut seen = BTreeSet::new();
    let mut duplicate_bytes = 0;
    let mut groups = Vec::new();
    for group in request.groups {
        let is_duplicate = !seen.insert(group.clone());
        if is_duplicate && duplicate_bytes > MAX_DUPLICATE_BYTES {
            groups.push(failed(group, ErrorCode::InvalidRequest));
            continue;
        }
        if let Err(error) = cx.check_group(AclOperation::Describe, &group) {
            groups.push(failed(group, error));
            continue;
        }
        let mut described = match cx.node.groups.describe(&group).await {
            Ok(found) => describe(group, found),
            Err(GroupError::GroupNotFound) => missing(group, cx.api_version, "not found"),
            Err(GroupError::NotClassic) => missing(group, cx.api_version, "is not a classic group"),
            Err(error) => failed(group, error_code(error)),
        };
        duplicate_bytes += if is_duplicate { size(&described) } else { 0 };
        let include_operations = request.include_authorized_operations && described.error_code == 0;
        described.authorized_operations = authorized::on_group(cx, include_operations, &described.group_id);
        groups.push(described);
    }
    DescribeGroupsResponse { groups, ..DescribeGroupsResponse::default() }
}

/// Estimates the description's size in memory and on the wire.
fn size(group: &DescribedGroup) -> usize {
    let member_size = |member: &DescribedGroupMember| {
        let texts = member.member_id.len() + member.client_id.len() + member.client_host.len();
        size_of::<DescribedGroupMember>() + texts + member.member_metadata.len() + member.member_assignment.len()
    };
    size_of::<DescribedGroup>() + group.members.iter().map(member_size).sum::<usize>()
}

fn failed(group_id: ByteString, error: ErrorCode) -> DescribedGroup {
    DescribedGroup { group_id, error_code: error.code(), ..DescribedGroup::default() }
}

fn describe(group_id: ByteString, found: request::DescribedGroup) -> DescribedGroup {
    let members = found.members.into_iter().map(|member| DescribedGroupMember {
        member_id: member.member,
        group_instance_id: member.instance,
        client_id: member.client_id,
        client_host: member.client_host,
        member_metadata: member.metadata,
        member_assignment: member.assignment,
    });
    DescribedGroup {
        group_id,
        group_state: found.state.name().into(),
        protocol_type: found.protocol_type,
        protocol_data: found.protocol,
        members: members.collect(),
        ..DescribedGroup::default()
    }
}

fn missing(group_id: ByteString, version: i16, reason: &str) -> DescribedGroup {
    let error = if version >= 6 { ErrorCode::GroupIdNotFound } else { ErrorCode::None };
    let error_message = (version >= 6).then(|| format!("Group {group_id} {reason}.").into());
    let group_state = GroupState::Dead.name().into();
    DescribedGroup { group_id, group_state, error_code: error.code(), error_message, ..DescribedGroup::default() }
}
