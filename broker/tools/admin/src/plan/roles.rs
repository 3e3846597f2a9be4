//! Plans changes of roles.

use std::collections::BTreeSet;

use goatq_auth::authorizer::can_be_member;

use super::acls::one_name;
use super::{Plan, Step, figure, invalid, typed_principal};
use crate::acls::Acl;
use crate::queue_setup::configs::{if_allowed, if_found};
use crate::roles::{Role, role_name};
use crate::{Admin, AdminError, ErrorKind, Result};

/// Checks the name of a role that may be new.
pub(super) fn typed_role(text: &str) -> Result<&str> {
    let name = role_name(text);
    if name.is_empty() || name.trim() != name || name == "*" || name.contains(char::is_control) {
        return Err(invalid(format!("{name:?} is no name for a role; write one name without spaces around it")));
    }
    Ok(name)
}

fn typed_members(typed: &[String]) -> Result<BTreeSet<String>> {
    let member = |text: &String| {
        let member = typed_principal(text)?;
        if !can_be_member(&member) {
            return Err(invalid(format!("{member} cannot be a member; write one User:NAME or one Group:NAME")));
        }
        Ok(member)
    };
    typed.iter().map(member).collect()
}

/// Adds those who are not yet members to the plan's changes, and returns their memberships.
pub(super) fn add_members(plan: &mut Plan, role: &Role, typed: &[String]) -> Result<Vec<Acl>> {
    let mut added = Vec::new();
    for member in typed_members(typed)?.into_iter().filter(|member| !role.members.contains(member)) {
        plan.changes.push(format!("Add {member} to role {}.", role.name));
        plan.warnings.extend(one_name(&member));
        plan.warnings.extend(role.denials().map(|acl| format!("This binds {member} by the ACL to {acl}.")));
        added.push(Acl::membership(&role.name, &member)?);
    }
    Ok(added)
}

impl Admin {
    /// The first member creates the role.
    pub async fn plan_member_addition(&self, role: &str, members: &[String]) -> Result<Plan> {
        let name = typed_role(role)?;
        self.require_roles().await?;
        let role = if_found(self.role(name).await)?.unwrap_or(Role { name: name.to_owned(), ..Role::default() });
        let mut plan = Plan::default();
        let added = add_members(&mut plan, &role, members)?;
        if role.acls.is_empty() {
            plan.warnings.push(format!("No ACL names Role:{name} yet, so its members gain no rights."));
        }
        self.plan_creation(&mut plan, added).await;
        Ok(plan)
    }

    pub async fn plan_member_removal(&self, role: &str, members: &[String]) -> Result<Plan> {
        let role = self.role(role).await?;
        let name = &role.name;
        let mut plan = Plan::default();
        let mut removed = Vec::new();
        // A malformed member, which Kafka's API can create, is selected by its own spelling.
        let (exact, typed): (Vec<_>, Vec<_>) = members.iter().cloned().partition(|it| role.members.contains(it));
        for member in &typed_members(&typed)? | &BTreeSet::from_iter(exact) {
            if !role.members.contains(&member) {
                return Err(AdminError::new(ErrorKind::NotFound, format!("{member} is no member of role {name}")));
            }
            plan.changes.push(format!("Remove {member} from role {name}."));
            plan.warnings.extend(role.denials().map(|acl| format!("This frees {member} from the ACL to {acl}.")));
            removed.push(Acl::membership(name, &member)?);
        }
        self.plan_deletion(&mut plan, removed).await;
        Ok(plan)
    }

    /// Deletes the role's ACLs too. A later role of that name would otherwise inherit them.
    pub async fn plan_role_deletion(&self, role: &str) -> Result<Plan> {
        let role = self.role(role).await?;
        let name = &role.name;
        let mut plan = Plan::default();
        let mut removed = role.acls.clone();
        plan.changes.extend(role.acls.iter().map(|acl| format!("Delete the ACL to {acl}.")));
        for member in &role.members {
            plan.changes.push(format!("Remove {member} from role {name}."));
            removed.push(Acl::membership(name, member)?);
        }
        plan.warnings.extend(role.denials().map(|acl| format!("This frees all members from the ACL to {acl}.")));
        self.plan_deletion(&mut plan, removed).await;
        Ok(plan)
    }

    /// Adds the step that creates ACLs and memberships at once, with its warnings.
    pub(super) async fn plan_creation(&self, plan: &mut Plan, added: Vec<Acl>) {
        if !added.is_empty() {
            plan.steps.push(Step::CreateAcls(added));
            plan.warn_of_new_acls(self).await;
        }
    }

    /// Adds the step that deletes ACLs and memberships at once, with its warnings.
    pub(super) async fn plan_deletion(&self, plan: &mut Plan, removed: Vec<Acl>) {
        plan.warnings.extend(self.stops(&[], &removed).await);
        plan.warnings.extend(self.undone_revocations().await);
        plan.steps.push(Step::DeleteAcls(removed));
    }

    pub(super) async fn stops(&self, added: &[Acl], removed: &[Acl]) -> Vec<String> {
        let impact = async {
            if !self.knows_roles().await? {
                return Ok(Vec::new());
            }
            // Without the right, the change itself fails and says why.
            Ok(if_allowed(self.impact(added, removed).await)?.unwrap_or_default())
        };
        let unknown = || vec!["No broker has said whether this stops a queue or a mirror.".to_owned()];
        figure(impact).await.unwrap_or_else(unknown)
    }
}
