//! Access rules as the three APIs about them write them.

use bytestring::ByteString;
use goatq_controller::decide::acls::{AclFilter, NamePattern, TooManyAcls};
use goatq_controller::image::{Acl, AclOperation, PatternType, ResourceType};
use goatq_controller::service::calls::LeaderRequest;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::create_acls::AclCreation;

use super::RequestContext;
use super::access::CLUSTER;
use super::submit::{WireError, refusal, submit};

/// Leaves a part of a filter open.
const ANY: i8 = 1;
/// All rules that hold for a name.
const MATCH: i8 = 2;
const DENY: i8 = 2;
const ALLOW: i8 = 3;

/// Kafka's number of what a rule says.
pub(super) fn permission(acl: &Acl) -> i8 {
    if acl.allows { ALLOW } else { DENY }
}

/// There are access rules, and the client may ask for this with them.
///
/// # Errors
/// There are none, or it may not.
pub(super) fn check(cx: &RequestContext, operation: AclOperation) -> Result<(), WireError> {
    if cx.node.access.is_none() {
        let what_to_do = "No Authorizer is configured: authorizer.class.name says which.";
        return Err((ErrorCode::SecurityDisabled, what_to_do.into()));
    }
    cx.check_cluster(operation).map_err(refusal)
}

/// Has the leader change access rules, unless the client was refused already.
///
/// # Errors
/// It was, or the rules stay as they are.
pub(super) async fn change<C, T>(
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

fn invalid<T>(why: impl Into<ByteString>) -> Result<T, WireError> {
    Err((ErrorCode::InvalidRequest, why.into()))
}

/// The rules that are meant: type, name and pattern of the resource, whom they are for and from where, operation and permission.
pub(super) fn filter(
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

/// The rule that is to be made.
pub(super) fn rule(new: &AclCreation) -> Result<Acl, WireError> {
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
    let (resource_name, principal, host) = (new.resource_name.clone(), new.principal.clone(), new.host.clone());
    Ok(Acl { resource_type, resource_name, pattern_type, principal, host, operation, allows })
}
