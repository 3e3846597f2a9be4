//! Roles. A role exists while it has a member or an ACL.

use std::collections::{BTreeMap, BTreeSet};

use goatq_metadata::decide::mirrors::Unmatched;
use goatq_metadata::format::Gate;
use goatq_metadata::image::ROLE_PREFIX;
use serde::Serialize;

use super::acls::{Acl, AclFilter, Permission};
use super::format::only_in_goatq;
use super::{Admin, AdminError, ErrorKind, Result};

#[derive(Debug, Default, Serialize)]
pub struct Role {
    pub name: String,
    /// Each is `User:NAME` or `Group:NAME`.
    pub members: Vec<String>,
    /// Those whose principal is `Role:NAME`.
    pub acls: Vec<Acl>,
}

impl Role {
    pub(crate) fn denials(&self) -> impl Iterator<Item = &Acl> {
        self.acls.iter().filter(|acl| acl.permission == Permission::Deny)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RoleSupport {
    Kafka,
    /// The contacted broker's release has no roles.
    OlderRelease,
    BelowLevel,
    Enabled,
}

impl Admin {
    /// Lists the roles, sorted by name.
    pub async fn roles(&self) -> Result<Vec<Role>> {
        let everything = AclFilter::default();
        let (acls, memberships) = tokio::try_join!(self.acls(&everything), self.memberships())?;
        let mut roles = BTreeMap::<String, Role>::new();
        for acl in acls {
            if let Some(name) = acl.principal.strip_prefix(ROLE_PREFIX) {
                roles.entry(name.to_owned()).or_default().acls.push(acl);
            }
        }
        for membership in memberships {
            roles.entry(membership.resource_name).or_default().members.push(membership.principal);
        }
        Ok(roles.into_iter().map(|(name, role)| Role { name, ..role }).collect())
    }

    /// `name` may have the form `Role:NAME`.
    pub async fn role(&self, name: &str) -> Result<Role> {
        let name = role_name(name);
        let granted = AclFilter { principal: Some(format!("{ROLE_PREFIX}{name}")), ..AclFilter::default() };
        let (acls, memberships) = tokio::try_join!(self.acls(&granted), self.memberships_of(Some(name)))?;
        if acls.is_empty() && memberships.is_empty() {
            return Err(AdminError::new(ErrorKind::NotFound, format!("role {name} has no members and no ACLs")));
        }
        let members = memberships.into_iter().map(|membership| membership.principal).collect();
        Ok(Role { name: name.to_owned(), members, acls })
    }

    /// Asks the cluster, until the result is one that no upgrade can change.
    pub(crate) async fn role_support(&self) -> Result<RoleSupport> {
        if let Some(support) = self.final_role_support.get() {
            return Ok(*support);
        }
        let needed = Gate::Roles.level();
        let support = match self.goatq_levels().await? {
            None => RoleSupport::Kafka,
            Some((level, _)) if level >= needed => RoleSupport::Enabled,
            Some((_, supported)) if supported >= needed => return Ok(RoleSupport::BelowLevel),
            Some(_) => return Ok(RoleSupport::OlderRelease),
        };
        Ok(*self.final_role_support.get_or_init(|| support))
    }

    pub(crate) async fn has_roles(&self) -> Result<bool> {
        Ok(self.role_support().await? == RoleSupport::Enabled)
    }

    /// Whether the contacted broker serves Access. Kafka and older releases would close the connection on a call.
    pub(crate) async fn knows_roles(&self) -> Result<bool> {
        Ok(self.role_support().await? >= RoleSupport::BelowLevel)
    }

    pub(crate) async fn require_roles(&self) -> Result<()> {
        match self.role_support().await? {
            RoleSupport::Enabled => Ok(()),
            RoleSupport::Kafka => Err(only_in_goatq("roles")),
            RoleSupport::OlderRelease | RoleSupport::BelowLevel => {
                let level = Gate::Roles.level();
                let message =
                    format!("roles need a goatQ cluster at format level {level}: run `goatq cluster upgrade`");
                Err(AdminError::new(ErrorKind::Conflict, message))
            }
        }
    }

    /// Returns the principals that no client can have. A user may be known to an outside provider, so it is never
    /// among them. Nor is any principal on Kafka, where plugins define the types.
    pub async fn unmatched<'a>(&self, principals: BTreeSet<&'a str>) -> Result<Vec<(&'a str, Unmatched)>> {
        let others = Vec::from_iter(principals.into_iter().filter(|principal| !principal.starts_with("User:")));
        if others.is_empty() || !self.knows_roles().await? {
            return Ok(Vec::new());
        }
        let (has_roles, reads_groups, memberships) =
            tokio::try_join!(self.has_roles(), self.reads_groups(), self.memberships())?;
        let filled = BTreeSet::from_iter(memberships.iter().map(|membership| membership.resource_name.as_str()));
        let why = |principal| Unmatched::of(principal, has_roles, reads_groups, |role| filled.contains(role));
        Ok(others.into_iter().filter_map(|principal| Some((principal, why(principal)?))).collect())
    }
}

/// Drops `Role:` from the start of a typed name.
pub(crate) fn role_name(text: &str) -> &str {
    match text.split_at_checked(ROLE_PREFIX.len()) {
        Some((prefix, name)) if prefix.eq_ignore_ascii_case(ROLE_PREFIX) => name,
        _ => text,
    }
}
