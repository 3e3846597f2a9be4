//! Wire representation of ACLs, shared by CreateAcls, DeleteAcls and DescribeAcls.
//!
//! Unlike in Kafka, these APIs have the resource type 100, for the memberships of roles. A filter for any type leaves
//! those out, because Kafka's tools do not know it.

use bytestring::ByteString;
use goatq_auth::authorizer::{Hosts, can_be_member};
use goatq_controller::service::calls::LeaderRequest;
use goatq_metadata::decide::acls::{AclFilter, NamePattern, TooManyAcls};
use goatq_metadata::format::Gate;
use goatq_metadata::image::{Acl, AclOperation, PatternType, ResourceType};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::create_acls::AclCreation;

use super::access::CLUSTER;
use super::submit::{WireError, refusal, submit};
use crate::RequestContext;

/// Wildcard value for a filter field.
const ANY: i8 = 1;
/// Pattern type that selects every ACL applying to a resource name.
const MATCH: i8 = 2;
const DENY: i8 = 2;
const ALLOW: i8 = 3;
/// The longest name of a role, as of a topic.
const MAX_ROLE_BYTES: usize = 249;

/// Returns Kafka's permission type code for an ACL.
pub(crate) fn permission(acl: &Acl) -> i8 {
    if acl.allows { ALLOW } else { DENY }
}

/// Checks that an authorizer is configured and that the client is authorized for `operation` on the cluster.
///
/// # Errors
/// Returns `SECURITY_DISABLED` or `CLUSTER_AUTHORIZATION_FAILED`.
pub(crate) fn check(cx: &RequestContext, operation: AclOperation) -> Result<(), WireError> {
    if cx.node.access.is_none() {
        let message = "No Authorizer is configured. Set authorizer.class.name to enable ACLs.";
        return Err((ErrorCode::SecurityDisabled, message.into()));
    }
    cx.check_cluster(operation).map_err(refusal)
}

/// Submits an ACL change to the active controller, unless authorization has already failed.
///
/// # Errors
/// Returns the error in `allowed`, or the reason the change failed.
pub(crate) async fn submit_acl_change<C, T>(
    cx: &RequestContext,
    allowed: Result<(), WireError>,
    command: C,
    too_many_code: ErrorCode,
) -> Result<T, WireError>
where
    C: LeaderRequest<Answer = Result<T, TooManyAcls>>,
{
    allowed?;
    let changed = submit(cx, command, 0).await?;
    changed.map_err(|too_many| (too_many_code, too_many.to_string().into()))
}

fn invalid<T>(message: impl Into<ByteString>) -> Result<T, WireError> {
    Err((ErrorCode::InvalidRequest, message.into()))
}

/// Parses an ACL filter from its resource (type, name, pattern type), principal, host, operation and permission type.
pub(crate) fn filter(
    (resource_type, resource_name, pattern): (i8, Option<ByteString>, i8),
    (principal, host): (Option<ByteString>, Option<ByteString>),
    (operation, permission): (i8, i8),
) -> Result<AclFilter, WireError> {
    fn part<T>(id: i8, from_id: impl Fn(i8) -> Option<T>) -> Result<Option<T>, WireError> {
        match from_id(id) {
            None if id != ANY => invalid("The filter contains UNKNOWN elements."),
            part => Ok(part),
        }
    }
    let pattern = match pattern {
        ANY => NamePattern::Any,
        MATCH => NamePattern::Match,
        other => part(other, PatternType::from_id)?.map_or(NamePattern::Any, NamePattern::Only),
    };
    Ok(AclFilter {
        resource_type: part(resource_type, ResourceType::from_id)?,
        resource_name,
        pattern,
        principal,
        host,
        operation: part(operation, AclOperation::from_id)?,
        allows: part(permission, allows)?,
    })
}

fn allows(permission: i8) -> Option<bool> {
    match permission {
        DENY => Some(false),
        ALLOW => Some(true),
        _ => None,
    }
}

/// Validates an ACL creation entry and converts it to an ACL.
pub(crate) fn parse_acl(cx: &RequestContext, new: &AclCreation) -> Result<Acl, WireError> {
    let Some(resource_type) = ResourceType::from_id(new.resource_type) else { return invalid("Invalid resourceType") };
    let Some(pattern_type) = PatternType::from_id(new.resource_pattern_type) else {
        return invalid("Invalid patternType");
    };
    let Some(operation) = AclOperation::from_id(new.operation) else { return invalid("Invalid operation") };
    let Some(allows) = allows(new.permission_type) else { return invalid("Invalid permissionType") };
    if new.resource_name.is_empty() {
        return invalid("Invalid empty resource name");
    }
    if resource_type == ResourceType::Cluster && &*new.resource_name != CLUSTER {
        return invalid(format!("The only valid name for the CLUSTER resource is {CLUSTER}"));
    }
    if !new.principal.contains(':') {
        return invalid("The principal must have the form Type:name, such as User:alice.");
    }
    if new.host.is_empty() {
        return invalid("The host is empty. Use * for all hosts.".to_owned());
    }
    if new.host.contains('/') && Hosts::parse(&new.host).is_none() {
        return invalid(format!("The host {:.100} is not a network in CIDR notation, such as 10.0.0.0/8.", new.host));
    }
    let resource_name = new.resource_name.clone();
    let principal = new.principal.clone();
    let host = new.host.clone();
    let acl = Acl { resource_type, resource_name, pattern_type, principal, host, operation, allows };
    if acl.is_membership() {
        check_membership(cx, &acl)?;
    }
    Ok(acl)
}

fn check_membership(cx: &RequestContext, acl: &Acl) -> Result<(), WireError> {
    let Acl { resource_name: role, principal: member, .. } = acl;
    if !cx.node.image().features.allows(Gate::Roles) {
        return invalid(format!("Roles need format level {}. Run `goatq cluster upgrade`.", Gate::Roles.level()));
    }
    if *acl != Acl::membership(role, member) {
        return invalid("A membership is a literal ACL that allows All from the host *.");
    }
    if role.len() > MAX_ROLE_BYTES {
        return invalid(format!("The name of a role has at most {MAX_ROLE_BYTES} bytes."));
    }
    if !can_be_member(member) {
        return invalid("A member of a role is one User:NAME or one Group:NAME.");
    }
    Ok(())
}
