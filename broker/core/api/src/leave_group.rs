//! LeaveGroup (13), versions 0-5: members leave a classic group, or are removed from it.
//!
//! From version 3, a request can list several members and identify static ones by instance id (KIP-345).

use goatq_coordinator::group::request::LeavingMember;
use goatq_metadata::image::AclOperation;
use goatq_protocol::message::leave_group::{LeaveGroupRequest, LeaveGroupResponse, MemberIdentity, MemberResponse};

use super::RequestContext;
use super::common::group_error::{code, error_code};

pub(crate) async fn handle(cx: &RequestContext, request: LeaveGroupRequest) -> LeaveGroupResponse {
    if let Err(error) = cx.check_group(AclOperation::Read, &request.group_id) {
        return LeaveGroupResponse { error_code: error.code(), ..LeaveGroupResponse::default() };
    }
    let single_member = cx.api_version < 3;
    let identities = if single_member {
        vec![MemberIdentity { member_id: request.member_id, ..MemberIdentity::default() }]
    } else {
        request.members
    };
    let leaving = identities.iter().map(|identity| LeavingMember {
        member: identity.member_id.clone(),
        instance: identity.group_instance_id.clone(),
        reason: identity.reason.clone(),
    });
    let outcomes = match cx.node.groups.leave(request.group_id, leaving.collect()).await {
        Ok(outcomes) => outcomes,
        Err(error) => {
            return LeaveGroupResponse { error_code: error_code(error).code(), ..LeaveGroupResponse::default() };
        }
    };
    if single_member {
        let error_code = code(outcomes.into_iter().next().flatten());
        return LeaveGroupResponse { error_code, ..LeaveGroupResponse::default() };
    }
    let members = identities.into_iter().zip(outcomes).map(|(identity, outcome)| MemberResponse {
        member_id: identity.member_id,
        group_instance_id: identity.group_instance_id,
        error_code: code(outcome),
    });
    LeaveGroupResponse { members: members.collect(), ..LeaveGroupResponse::default() }
}
