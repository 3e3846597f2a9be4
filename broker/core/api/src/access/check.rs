//! Says whether a principal may do an operation, and which ACL decides that.

use goatq_auth::authorizer::{Authorizer, CLUSTER, PrincipalContext, UNUSED_ADDRESS, Verdict};
use goatq_auth::groups::Groups;
use goatq_metadata::decide::acls::applies_to;
use goatq_metadata::image::{Acl, AclOperation, GROUP_PREFIX, ROLE_PREFIX, ResourceType};
use goatq_rpc::access::{Check, Checked, Reason};
use goatq_rpc::mirror::MirrorError;

use super::require_describe;
use crate::RequestContext;

/// Stands for a member of a role or a group who has no other rights.
const UNNAMED_USER: &str = "User:";

pub(super) fn check(cx: &RequestContext, question: Check) -> Result<Checked, MirrorError> {
    let mut client = cx.connection.principal_context();
    let principal = question.principal.clone().unwrap_or_else(|| client.principal.to_owned());
    let is_caller = principal == client.principal && question.groups.is_empty();
    if !is_caller {
        require_describe(cx, "Asking about another principal")?;
    }
    let settled = |reason| Checked { principal: principal.clone(), allowed: true, reason, depends_on_host: false };
    let Some(mut access) = cx.node.access.as_deref() else { return Ok(settled(Reason::NoAuthorizer)) };
    if is_caller && cx.authorizer().is_none() {
        return Ok(settled(Reason::SuperUser));
    }
    let with_member;
    if !is_caller {
        let mut groups = question.groups.clone();
        client = PrincipalContext { principal: UNNAMED_USER, groups: Groups::default(), address: UNUSED_ADDRESS };
        if let Some(role) = principal.strip_prefix(ROLE_PREFIX) {
            let mut acls = cx.node.image().acls.clone();
            acls.add(Acl::membership(role, UNNAMED_USER));
            with_member = access.supposing(&acls);
            access = &with_member;
        } else if principal.starts_with(GROUP_PREFIX) {
            groups.push(principal.clone());
        } else {
            client.principal = &principal;
        }
        if !groups.is_empty() && !access.reads_groups() {
            return Err(MirrorError::invalid("No client has groups. Set sasl.oauthbearer.groups.claim.name."));
        }
        client.groups = Groups::new(&groups, false);
    }
    client.address = question.host.map_or(client.address, |host| host.to_canonical());
    let verdict = explain(access, &client, &question);
    let is_for_hosts = |acl: &Acl| {
        acl.host != "*" && acl.resource_type == question.resource_type && applies_to(acl, &question.resource_name)
    };
    Ok(Checked {
        depends_on_host: question.host.is_none() && access.roles_and_acls(&client).1.iter().any(is_for_hosts),
        principal,
        allowed: verdict.allows(),
        reason: match verdict {
            Verdict::SuperUser => Reason::SuperUser,
            Verdict::Acl(acl) => Reason::Acl(acl),
            Verdict::Open => Reason::Open,
            Verdict::NoAcl => Reason::NoAcl,
        },
    })
}

/// Create and Delete on the cluster count for every topic.
fn explain(access: &Authorizer, client: &PrincipalContext<'_>, question: &Check) -> Verdict<Acl> {
    let Check { operation, resource_type, .. } = *question;
    if resource_type == ResourceType::Topic && matches!(operation, AclOperation::Create | AclOperation::Delete) {
        let on_cluster = access.explain(client, operation, ResourceType::Cluster, CLUSTER);
        if on_cluster.allows() {
            return on_cluster;
        }
    }
    access.explain(client, operation, resource_type, &question.resource_name)
}
