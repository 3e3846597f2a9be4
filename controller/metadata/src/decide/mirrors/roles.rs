//! What a membership means for those who copy it: it gives its member the ACLs of its role.

use std::collections::BTreeMap;

use crate::image::{Acl, GROUP_PREFIX};

/// The ACLs of each role.
#[derive(Debug, Default)]
pub struct RoleAcls(BTreeMap<String, Vec<Acl>>);

impl RoleAcls {
    pub fn new<'a>(acls: impl IntoIterator<Item = &'a Acl>) -> Self {
        let mut roles = Self::default();
        for acl in acls {
            if let Some(role) = acl.role() {
                roles.0.entry(role.to_owned()).or_default().push(acl.clone());
            }
        }
        roles
    }

    /// Returns the ordinary ACLs that have the same effect as `acl`. For a membership, those are its role's ACLs with
    /// the member as their principal.
    pub fn expand(&self, acl: &Acl) -> Vec<Acl> {
        if !acl.is_membership() {
            return vec![acl.clone()];
        }
        let of_role = self.0.get(&*acl.resource_name).into_iter().flatten();
        of_role.map(|of_role| Acl { principal: acl.principal.clone(), ..of_role.clone() }).collect()
    }

    /// Divides creations (`true`) and deletions (`false`) into requests of about `size` changes. In that order, no
    /// request gives a principal a right that it has neither before the first nor after the last.
    pub fn in_safe_order(&self, changes: Vec<(Acl, bool)>, size: usize) -> Vec<Vec<(Acl, bool)>> {
        let mut steps: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (acl, add) in changes {
            steps.entry((self.phase(&acl, add), acl.principal.clone())).or_default().push((acl, add));
        }
        let mut requests: Vec<Vec<_>> = Vec::new();
        for ((phase, _), changes) in steps {
            // One role may deny what another grants, so no order is safe among a principal's mixed roles.
            let at_once = if phase == Phase::MixedMembership { changes.len() } else { 1 };
            for step in changes.chunks(at_once) {
                match requests.last_mut() {
                    Some(request) if request.len() < size => request.extend_from_slice(step),
                    _ => requests.push(step.to_vec()),
                }
            }
        }
        requests
    }

    fn phase(&self, acl: &Acl, add: bool) -> Phase {
        let effects = self.expand(acl);
        let widens = effects.iter().any(|effect| effect.allows == add);
        let restricts = effects.iter().any(|effect| effect.allows != add);
        match (acl.is_membership(), widens, restricts) {
            (false, false, _) => Phase::RestrictingAcl,
            (true, false, _) => Phase::RestrictingMembership,
            (true, true, true) => Phase::MixedMembership,
            (true, true, false) => Phase::WideningMembership,
            (false, true, _) => Phase::WideningAcl,
        }
    }
}

/// Memberships change while the roles have the fewest rights.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    RestrictingAcl,
    RestrictingMembership,
    MixedMembership,
    WideningMembership,
    WideningAcl,
}

/// Returns whether an ACL needs [`crate::format::Gate::Roles`] to protect as it does in a cluster that has roles.
pub fn needs_roles(acl: &Acl) -> bool {
    acl.is_membership() || (!acl.allows && acl.principal.starts_with(GROUP_PREFIX))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::image::{AclOperation, PatternType, ResourceType};

    fn on_topic(principal: &str, topic: &str, allows: bool) -> Acl {
        Acl {
            resource_type: ResourceType::Topic,
            resource_name: topic.into(),
            pattern_type: PatternType::Literal,
            principal: principal.into(),
            host: "*".into(),
            operation: AclOperation::Read,
            allows,
        }
    }

    fn may_read(acls: &BTreeSet<Acl>, topic: &str) -> bool {
        let roles = RoleAcls::new(acls);
        let effects: Vec<_> = acls.iter().flat_map(|acl| roles.expand(acl)).collect();
        effects.contains(&on_topic("User:u", topic, true)) && !effects.contains(&on_topic("User:u", topic, false))
    }

    #[test]
    fn no_request_opens_a_topic_that_is_closed_before_and_after() {
        let all = [
            on_topic("Role:a", "x", true),
            on_topic("Role:a", "y", false),
            on_topic("Role:b", "x", false),
            on_topic("Role:b", "y", true),
            on_topic("User:u", "x", true),
            Acl::membership("a", "User:u"),
            Acl::membership("b", "User:u"),
        ];
        let subset = |bits: u32| (0..).zip(&all).filter(move |(n, _)| bits >> n & 1 == 1).map(|(_, acl)| acl.clone());
        let states: Vec<BTreeSet<Acl>> = (0..1 << all.len()).map(|bits| subset(bits).collect()).collect();
        for (before, after) in states.iter().flat_map(|before| states.iter().map(move |after| (before, after))) {
            let changes = before.symmetric_difference(after).map(|acl| (acl.clone(), after.contains(acl))).collect();
            let mut current = before.clone();
            for request in RoleAcls::new(before.union(after)).in_safe_order(changes, 1) {
                for (acl, add) in request {
                    assert!(if add { current.insert(acl) } else { current.remove(&acl) });
                }
                for topic in ["x", "y"] {
                    let is_closed = !may_read(before, topic) && !may_read(after, topic);
                    assert!(!is_closed || !may_read(&current, topic), "{before:?} to {after:?}: {current:?}");
                }
            }
            assert_eq!(&current, after);
        }
    }
}
