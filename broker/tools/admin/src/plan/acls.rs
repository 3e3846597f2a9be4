//! Plans new ACLs. It refuses those that can never match, which Kafka's API accepts.

use std::collections::BTreeSet;

use goatq_auth::authorizer::Hosts;
use goatq_config::schemas::SUBJECT_ACL_PREFIX;
use goatq_metadata::image::ROLE_PREFIX;
use goatq_metadata::topic_name::{self, TopicNameError};

use super::{Plan, Step, figure, invalid};
use crate::acls::{Acl, Operation, PatternType, ResourceType};
use crate::{Admin, Result};

const SUBJECT_OPERATIONS: [Operation; 7] = {
    use Operation::{All, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
    [All, Read, Write, Delete, Describe, DescribeConfigs, AlterConfigs]
};

const PRINCIPAL_TYPES: [&str; 3] = ["User", "Role", "Group"];

/// Completes `NAME` to `User:NAME`, and corrects the case of the types `User`, `Role` and `Group`.
pub fn principal(text: &str) -> String {
    match text.split_once(':') {
        Some((kind, name)) if !kind.contains('=') => {
            let known = PRINCIPAL_TYPES.into_iter().find(|known| known.eq_ignore_ascii_case(kind));
            format!("{}:{name}", known.unwrap_or(kind))
        }
        _ => format!("User:{text}"),
    }
}

/// Like [`principal`], but refuses a spelling that can never match.
pub(crate) fn typed_principal(text: &str) -> Result<String> {
    let principal = principal(text);
    let has_type = |part: &str| {
        part.split_once(':')
            .is_some_and(|(kind, _)| PRINCIPAL_TYPES.iter().any(|known| known.eq_ignore_ascii_case(kind)))
    };
    if text.trim().split([',', ';', ' ']).skip(1).any(has_type) || (is_list(text) && !text.contains(':')) {
        return Err(invalid(format!("{text:?} looks like several principals; name each by itself")));
    }
    if principal.split_once(':').is_none_or(|(kind, name)| has_spaces(kind) || has_spaces(name) || name.is_empty()) {
        return Err(invalid(format!("{principal:?} matches no principal; write User:NAME without spaces around it")));
    }
    if ["Role:*", "Group:*"].contains(&&*principal) {
        return Err(invalid(format!("{principal} matches no principal; for everyone, write User:*")));
    }
    Ok(principal)
}

/// The name in a certificate has commas too.
fn is_list(name: &str) -> bool {
    name.contains([',', ';']) && !name.contains('=')
}

/// Warns of a name that is valid, but reads like a list.
pub(super) fn one_name(name: &str) -> Option<String> {
    is_list(name).then(|| format!("{name:?} is one name, and not a list. To mean several, name each by itself."))
}

fn has_spaces(text: &str) -> bool {
    text.trim() != text
}

impl Plan {
    /// Also returns the ACLs as they will be stored.
    pub fn create_acls(mut acls: Vec<Acl>) -> Result<(Self, Vec<Acl>)> {
        let mut plan = Self::default();
        for acl in &mut acls {
            acl.principal = typed_principal(&acl.principal)?;
            plan.warnings.extend([&acl.principal, &acl.resource_name].into_iter().filter_map(|name| one_name(name)));
            check(acl)?;
            plan.changes.push(format!("Create an ACL to {acl}."));
        }
        plan.steps.push(Step::CreateAcls(acls.clone()));
        Ok((plan, acls))
    }

    /// Warns of what the new ACLs and memberships stop, and of each of their principals that no client can have.
    pub async fn warn_of_new_acls(&mut self, admin: &Admin) {
        let created =
            self.steps.iter().flat_map(|step| if let Step::CreateAcls(acls) = step { &acls[..] } else { &[] });
        self.warnings.extend(admin.stops(&Vec::from_iter(created.clone().cloned()), &[]).await);
        let mut principals = BTreeSet::from_iter(created.clone().map(|acl| acl.principal.as_str()));
        for membership in created.filter(|acl| acl.resource_type == ResourceType::Role) {
            principals.remove(&*format!("{ROLE_PREFIX}{}", membership.resource_name));
        }
        for (principal, why) in figure(admin.unmatched(principals)).await.unwrap_or_default() {
            self.warnings.push(format!("{principal} matches no client, because {}. {}", why.cause(), why.remedy()));
        }
    }
}

impl Admin {
    /// Takes the ACLs as they are stored, so that a malformed one can be deleted.
    pub async fn plan_acl_deletion(&self, acls: Vec<Acl>) -> Plan {
        let mut plan = Plan::default();
        plan.changes.extend(acls.iter().map(|acl| format!("Delete the ACL to {acl}.")));
        self.plan_deletion(&mut plan, acls).await;
        plan
    }
}

fn check(Acl { host, resource_type, resource_name: name, pattern_type, operation, .. }: &Acl) -> Result<()> {
    let subject = name.strip_prefix(SUBJECT_ACL_PREFIX).filter(|_| *resource_type == ResourceType::Topic);
    let noun = if subject.is_some() { "subject".to_owned() } else { resource_type.to_string() };
    if *resource_type == ResourceType::Role {
        return Err(invalid("an ACL names a role as its principal, Role:NAME; `goatq role add` adds members"));
    }
    if Hosts::parse(host).is_none() {
        return Err(invalid(format!("{host:?} matches no host; write an IP address, a CIDR range or *")));
    }
    if has_spaces(subject.unwrap_or(name)) {
        return Err(invalid(format!("{name:?} matches no {noun}; remove the spaces around it")));
    }
    if name == "*" && *pattern_type == PatternType::Prefixed {
        return Err(invalid(format!("the prefix * matches no {noun}; for all of them, use the pattern type literal")));
    }
    if name != "*" && (name.ends_with('*') || (*resource_type == ResourceType::Topic && name.contains('*'))) {
        return Err(invalid(format!(
            "{name:?} matches no {noun}; for a prefix, use the pattern type prefixed without *"
        )));
    }
    if *resource_type == ResourceType::Topic
        && name != "*"
        && !name.starts_with('/')
        && let Err(TopicNameError::Empty | TopicNameError::Characters(_)) = topic_name::check(name)
    {
        return Err(invalid(format!("{name:?} matches no topic; write one name of letters, digits, '.', '_' and '-'")));
    }
    if subject.is_some() && !SUBJECT_OPERATIONS.contains(operation) {
        let known = SUBJECT_OPERATIONS.map(|operation| operation.to_string()).join(", ");
        return Err(invalid(format!("subjects have no operation {operation}; use {known}")));
    }
    Ok(())
}
