//! The rules for copying ACLs while some topics are promoted and others still follow the source.
//!
//! The source has no say over a promoted topic, nor over a group that has offsets for one. An ACL that also applies to
//! names which still follow is split into literal ACLs, so that the change reaches only those. An application needs
//! more than its topic, so a principal with a grant on a promoted topic also keeps its other groups, its transactional
//! ids and IdempotentWrite. The ACLs of subjects belong to the topic `_schemas`.
//!
//! A membership counts as its role's ACLs for its member. If only some of them may change, ACLs for the member replace
//! the membership.

use std::collections::BTreeSet;

use bytestring::ByteString;
use goatq_config::schemas;
use goatq_metadata::decide::mirrors::{RoleAcls, literal_acls};
use goatq_metadata::image::{Acl, AclOperation, GROUP_PREFIX, PatternType, ResourceType};

const EVERYONE: &str = "User:*";

/// The names of one resource type on both sides of the boundary.
#[derive(Debug, Default)]
pub(crate) struct Sides {
    pub(crate) promoted: BTreeSet<ByteString>,
    pub(crate) following: BTreeSet<ByteString>,
}

/// What has moved to this cluster, and what has not.
#[derive(Debug, Default)]
pub(crate) struct Boundary {
    pub(crate) topics: Sides,
    pub(crate) groups: Sides,
    /// The copies whose originals the source has deleted.
    pub(crate) orphans: BTreeSet<ByteString>,
    /// The principals with a grant on a promoted topic, also through a role.
    principals: BTreeSet<ByteString>,
    /// The roles with a member that may use a promoted topic.
    roles: BTreeSet<ByteString>,
}

/// What makes this cluster's ACLs follow the source's.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct AclPlan {
    /// The ACLs that the mirror should have, whether they exist or not.
    pub(crate) wanted: BTreeSet<Acl>,
    /// ACLs that take over for promoted names, before a wider ACL or a membership goes. They belong to the operator.
    pub(crate) pinned: BTreeSet<Acl>,
    pub(crate) removed: Vec<Acl>,
    /// The source's ACLs that are not created as they are.
    pub(crate) not_added: Vec<Acl>,
    /// The copies that stay although the source lacks them.
    pub(crate) not_removed: Vec<Acl>,
}

pub(crate) fn is_on_subject(acl: &Acl) -> bool {
    acl.resource_type == ResourceType::Topic && acl.resource_name.starts_with(schemas::SUBJECT_ACL_PREFIX)
}

impl Boundary {
    /// `local` has this cluster's ACLs.
    pub(crate) fn new<'a>(topics: Sides, groups: Sides, local: impl Iterator<Item = &'a Acl>) -> Self {
        let (memberships, acls): (Vec<_>, Vec<_>) = local.partition(|acl| acl.is_membership());
        let grants = acls.into_iter().filter(|acl| {
            acl.allows
                && acl.resource_type == ResourceType::Topic
                && literal_acls(acl, &topics.promoted).next().is_some()
        });
        let grants: Vec<_> = grants.collect();
        let granted_roles: BTreeSet<_> = grants.iter().filter_map(|acl| acl.role()).collect();
        let members = memberships.iter().filter(|it| granted_roles.contains(&*it.resource_name));
        let principals = grants.iter().chain(members).map(|acl| acl.principal.clone()).collect();
        let mut boundary = Self { topics, groups, principals, ..Self::default() };
        let in_use = memberships.iter().filter(|membership| boundary.may_serve(membership));
        boundary.roles = in_use.map(|membership| membership.resource_name.clone()).collect();
        boundary
    }

    /// Returns whether a principal has a grant on a promoted topic.
    pub(crate) fn serves(&self, principal: &str) -> bool {
        let is_any = principal == EVERYONE && !self.principals.is_empty();
        is_any || self.principals.contains(principal) || self.principals.contains(EVERYONE)
    }

    /// Returns whether a client with a grant on a promoted topic may depend on a principal's ACLs. The cluster does not
    /// know who is in a group of the identity provider.
    fn may_serve(&self, acl: &Acl) -> bool {
        let is_group = |principal: &ByteString| principal.starts_with(GROUP_PREFIX);
        let serves_group = self.principals.range(ByteString::from_static(GROUP_PREFIX)..).next().is_some_and(is_group);
        self.serves(&acl.principal)
            || serves_group
            || (is_group(&acl.principal) && !self.principals.is_empty())
            || acl.role().is_some_and(|role| self.roles.contains(role))
    }

    /// Returns whether a change would open up the records of a topic that the source no longer has.
    pub(crate) fn opens_orphan(&self, acl: &Acl, add: bool) -> bool {
        let is_wide_grant = acl.allows && (acl.pattern_type != PatternType::Literal || acl.resource_name == "*");
        let is_on_orphan =
            acl.resource_type == ResourceType::Topic && literal_acls(acl, &self.orphans).next().is_some();
        acl.allows == add && is_on_orphan && !is_wide_grant
    }

    /// Returns `None` if the change may apply as it is. Otherwise returns literal ACLs for the promoted names and for
    /// the following ones.
    fn split(&self, acl: &Acl, add: bool) -> Option<[Vec<Acl>; 2]> {
        if is_on_subject(acl) {
            return self.topics.promoted.contains(schemas::TOPIC).then(Default::default);
        }
        let none = Sides::default();
        let (sides, is_needed) = match acl.resource_type {
            ResourceType::Topic => (&self.topics, false),
            ResourceType::Group => (&self.groups, true),
            ResourceType::TransactionalId => (&none, true),
            _ => (&none, acl.operation == AclOperation::IdempotentWrite),
        };
        let promoted: Vec<_> = literal_acls(acl, &sides.promoted).collect();
        let locks_out = is_needed && acl.allows != add && self.may_serve(acl);
        (locks_out || !promoted.is_empty()).then(|| [promoted, literal_acls(acl, &sides.following).collect()])
    }

    /// Compares the `source`'s ACLs with those that the mirror has `copied`. `local` has all of this cluster's.
    pub(crate) fn plan(&self, source: &BTreeSet<Acl>, copied: &BTreeSet<Acl>, local: &BTreeSet<&Acl>) -> AclPlan {
        let mut planner = Planner { boundary: self, local, roles: RoleAcls::default(), plan: AclPlan::default() };
        // The roles' ACLs come first, because they decide what a membership means.
        planner.compare(source, copied, |acl| acl.role().is_some());
        let AclPlan { wanted, pinned, removed, .. } = &planner.plan;
        let gone: BTreeSet<_> = removed.iter().filter(|acl| !self.opens_orphan(acl, false)).collect();
        let new = wanted.union(pinned).filter(|acl| !local.contains(acl));
        planner.roles = RoleAcls::new(local.difference(&gone).copied().chain(new));
        planner.compare(source, copied, |acl| acl.role().is_none());
        planner.plan
    }
}

struct Planner<'a> {
    boundary: &'a Boundary,
    local: &'a BTreeSet<&'a Acl>,
    /// As they will be after the plan.
    roles: RoleAcls,
    plan: AclPlan,
}

impl Planner<'_> {
    fn compare(&mut self, source: &BTreeSet<Acl>, copied: &BTreeSet<Acl>, selects: fn(&Acl) -> bool) {
        for acl in source.iter().filter(|acl| selects(acl)) {
            if !self.want(acl) {
                self.plan.not_added.push(acl.clone());
            }
        }
        let lacking: Vec<_> = copied.iter().filter(|acl| selects(acl) && !self.plan.wanted.contains(acl)).collect();
        for acl in lacking {
            let fate = if self.local.contains(acl) { self.replace(acl) } else { Fate::Goes };
            match fate {
                Fate::Stays => self.plan.not_removed.push(acl.clone()),
                Fate::Goes => self.plan.removed.push(acl.clone()),
            }
        }
    }

    /// Plans as much of an ACL as may apply. Returns whether that is the ACL itself.
    fn want(&mut self, acl: &Acl) -> bool {
        let boundary = self.boundary;
        let allowed = if self.local.contains(acl) {
            vec![acl.clone()]
        } else if acl.is_membership() {
            let effects = self.roles.expand(acl);
            if effects.iter().any(|it| boundary.split(it, true).is_some() || boundary.opens_orphan(it, true)) {
                for effect in &effects {
                    self.want(effect);
                }
                return false;
            }
            vec![acl.clone()]
        } else {
            boundary.split(acl, true).map_or_else(|| vec![acl.clone()], |[_, following]| following)
        };
        let is_whole = allowed.contains(acl);
        self.plan.wanted.extend(allowed);
        is_whole
    }

    /// Plans the ACLs that must take the place of one that the source lacks, unless it has to stay as a whole.
    fn replace(&mut self, acl: &Acl) -> Fate {
        let effects = self.roles.expand(acl);
        let mut staying = Vec::new();
        for effect in &effects {
            match self.boundary.split(effect, false) {
                Some([_, following]) if following.is_empty() => staying.push(effect.clone()),
                Some([promoted, _]) => self.plan.pinned.extend(promoted),
                None => {}
            }
        }
        if !effects.is_empty() && staying.len() == effects.len() {
            return Fate::Stays;
        }
        self.plan.pinned.extend(staying);
        if acl.is_membership() {
            let denials = effects.iter().filter(|effect| self.boundary.opens_orphan(effect, false));
            self.plan.wanted.extend(denials.flat_map(|denial| literal_acls(denial, &self.boundary.orphans)));
        }
        Fate::Goes
    }
}

enum Fate {
    Stays,
    Goes,
}

#[cfg(test)]
mod tests;
