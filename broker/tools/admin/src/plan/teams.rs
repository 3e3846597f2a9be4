//! Plans the onboarding of a team: a role with all rights on the names that begin with its prefix.

use goatq_config::schemas::SUBJECT_ACL_PREFIX;
use goatq_metadata::image::ROLE_PREFIX;
use goatq_metadata::topic_name;
use serde::Deserialize;

use super::roles::{add_members, typed_role};
use super::{Plan, figure, invalid};
use crate::acls::{Acl, Operation, PatternType, Permission, ResourceType};
use crate::queue_setup::DEFAULT_PREFIX;
use crate::queue_setup::configs::dead_letter_prefix;
use crate::roles::Role;
use crate::{Admin, AdminError, ErrorKind, Result, count};

/// Begins the names of the brokers' and the registry's own topics.
const INTERNAL_PREFIX: &str = "_";
/// Kafka Connect puts this before a sink's name for its group.
const SINK_PREFIX: &str = "connect-";
/// An exactly-once worker of Kafka Connect puts this before its group id for its transactional id.
const WORKER_PREFIX: &str = "connect-cluster-";

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NewTeam {
    /// The name of its role.
    pub name: String,
    pub prefix: String,
    #[serde(default)]
    pub members: Vec<String>,
}

fn overlap(one: &str, other: &str) -> bool {
    one.starts_with(other) || other.starts_with(one)
}

fn check_prefix(prefix: &str, dead_letters: &str) -> Result<()> {
    if topic_name::check(&format!("{prefix}x")).is_err() || prefix.is_empty() {
        return Err(invalid(format!("{prefix:?} begins no topic name; write letters, digits, '.', '_' and '-'")));
    }
    for (reserved, what) in [
        (dead_letters, "all dead-letter topics"),
        (INTERNAL_PREFIX, "the internal topics"),
        (SINK_PREFIX, "the groups of every team's Connect sinks"),
    ] {
        if overlap(prefix, reserved) {
            return Err(invalid(format!(
                "the prefix {prefix} overlaps {reserved}, which begins {what}; choose another"
            )));
        }
    }
    Ok(())
}

/// A queue is a group and a topic, so it needs no ACL of its own.
fn team_acls(role: &str, prefix: &str, dead_letters: &str) -> Vec<Acl> {
    let resources = [
        (ResourceType::Topic, ""),
        (ResourceType::Topic, dead_letters),
        (ResourceType::Topic, SUBJECT_ACL_PREFIX),
        (ResourceType::Group, ""),
        (ResourceType::Group, SINK_PREFIX),
        (ResourceType::TransactionalId, ""),
        (ResourceType::TransactionalId, WORKER_PREFIX),
    ];
    let acl = |(resource_type, start)| Acl {
        principal: format!("{ROLE_PREFIX}{role}"),
        host: "*".to_owned(),
        resource_type,
        resource_name: format!("{start}{prefix}"),
        pattern_type: PatternType::Prefixed,
        operation: Operation::All,
        permission: Permission::Allow,
    };
    resources.map(acl).into()
}

/// A role that may do everything under a prefix is a team. One that only reads across teams is none.
fn owns_part_of(other: &Acl, new: &Acl) -> bool {
    (other.permission, other.operation, other.pattern_type) == (new.permission, new.operation, new.pattern_type)
        && other.resource_type == new.resource_type
        && overlap(&other.resource_name, &new.resource_name)
        && ![DEFAULT_PREFIX, SUBJECT_ACL_PREFIX, SINK_PREFIX, WORKER_PREFIX].contains(&&*other.resource_name)
}

impl Admin {
    /// Also returns the team's ACLs. A second run adds only what is missing, such as another prefix.
    pub async fn plan_team(&self, team: &NewTeam) -> Result<(Plan, Vec<Acl>)> {
        let name = typed_role(&team.name)?;
        let prefix = &team.prefix;
        self.require_roles().await?;
        let configured = dead_letter_prefix(self).await?.filter(|prefix| !prefix.is_empty());
        let dead_letters = configured.as_deref().unwrap_or(DEFAULT_PREFIX);
        check_prefix(prefix, dead_letters)?;
        let acls = team_acls(name, prefix, dead_letters);
        let mut role = Role { name: name.to_owned(), ..Role::default() };
        for other in self.roles().await? {
            if other.name == name {
                role = other;
            } else if let Some(taken) = other.acls.iter().find(|it| acls.iter().any(|new| owns_part_of(it, new))) {
                let message = format!(
                    "the prefix {prefix} overlaps {}, which belongs to team {}; choose another",
                    taken.resource_name, other.name
                );
                return Err(AdminError::new(ErrorKind::Conflict, message));
            }
        }
        let mut plan = Plan::default();
        let mut added = Vec::from_iter(acls.iter().filter(|acl| !role.acls.contains(acl)).cloned());
        plan.changes.extend(added.iter().map(|acl| format!("Create an ACL to {acl}.")));
        if !added.is_empty() {
            if !role.members.is_empty() {
                let members = count(role.members.len(), "member");
                let first = Vec::from_iter(role.members.iter().take(20).map(String::as_str)).join(", ");
                plan.warnings.push(format!("Role {name} has {members} already, who get these rights too: {first}."));
            }
            let topics = figure(self.topics(None)).await.unwrap_or_default();
            let existing = topics.iter().filter(|topic| topic.name.starts_with(prefix)).count();
            if existing > 0 {
                plan.warnings.push(format!("The team gets all rights on {}.", count(existing, "existing topic")));
            }
        }
        let others = role.acls.iter().filter(|acl| acl.permission == Permission::Allow && !acls.contains(acl)).count();
        let joining = add_members(&mut plan, &role, &team.members)?;
        if others > 0 && !joining.is_empty() {
            plan.warnings
                .push(format!("Role {name} exists, so new members also get its {}.", count(others, "other ACL")));
        }
        added.extend(joining);
        self.plan_creation(&mut plan, added).await;
        Ok((plan, acls))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_may_not_reach_dead_letters_internal_topics_or_another_team() {
        for refused in ["", "d", "dlq", "dlq.", "dlq.pay", "_", "_schemas", "connect-", "pay*", "pay ", "/subjects/"] {
            assert!(check_prefix(refused, "dlq.").is_err(), "{refused:?}");
        }
        for accepted in ["pay.", "dlq-", "data_"] {
            assert!(check_prefix(accepted, "dlq.").is_ok(), "{accepted:?}");
        }
        let taken = team_acls("payments", "pay.", "dlq.");
        let collides = |prefix| {
            team_acls("new", prefix, "dlq.").iter().any(|new| taken.iter().any(|other| owns_part_of(other, new)))
        };
        assert_eq!(["pay", "pay.", "pay.eu.", "payroll.", "pay-"].map(collides), [true, true, true, false, false]);
    }
}
