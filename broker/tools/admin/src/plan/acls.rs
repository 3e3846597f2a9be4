//! Plans new ACLs. It refuses those that can never match, which Kafka's API accepts.

use goatq_auth::authorizer::Hosts;
use goatq_config::schemas::SUBJECT_ACL_PREFIX;
use goatq_metadata::topic_name::{self, TopicNameError};

use super::{Plan, Step, invalid};
use crate::Result;
use crate::acls::{Acl, Operation, PatternType, ResourceType};

const SUBJECT_OPERATIONS: [Operation; 7] = {
    use Operation::{All, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
    [All, Read, Write, Delete, Describe, DescribeConfigs, AlterConfigs]
};

/// Completes `NAME` or `user:NAME` to `User:NAME`.
pub fn principal(text: &str) -> String {
    match text.split_once(':') {
        Some((kind, name)) if kind.eq_ignore_ascii_case("user") => format!("User:{name}"),
        Some((kind, _)) if !kind.contains('=') => text.to_owned(),
        _ => format!("User:{text}"),
    }
}

impl Plan {
    /// Also returns the ACLs as they will be stored.
    pub fn create_acls(mut acls: Vec<Acl>) -> Result<(Self, Vec<Acl>)> {
        let mut plan = Self::default();
        for acl in &mut acls {
            acl.principal = principal(&acl.principal);
            check(acl)?;
            let Acl { principal, host, resource_type, resource_name, pattern_type, operation, permission } = &*acl;
            plan.changes.push(format!(
                "Create an ACL to {permission} {principal} at host {host} the operation {operation} on the \
                 {pattern_type} {resource_type} {resource_name}."
            ));
        }
        plan.steps.push(Step::CreateAcls(acls.clone()));
        Ok((plan, acls))
    }
}

fn check(Acl { principal, host, resource_type, resource_name: name, pattern_type, operation, .. }: &Acl) -> Result<()> {
    let subject = name.strip_prefix(SUBJECT_ACL_PREFIX).filter(|_| *resource_type == ResourceType::Topic);
    let noun = if subject.is_some() { "subject".to_owned() } else { resource_type.to_string() };
    let has_spaces = |text: &str| text.trim() != text;
    if principal.split_once(':').is_none_or(|(kind, user)| has_spaces(kind) || has_spaces(user) || user.is_empty()) {
        return Err(invalid(format!("{principal:?} matches no principal; write User:NAME without spaces around it")));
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
