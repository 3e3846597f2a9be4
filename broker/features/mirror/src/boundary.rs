//! The rules for copying ACLs while some topics are promoted and others still follow the source.
//!
//! The source has no say over a promoted topic, nor over a group that has offsets for one. An ACL that also applies to
//! names which still follow is split into literal ACLs, so that the change reaches only those. An application needs
//! more than its topic, so a principal with a grant on a promoted topic also keeps its other groups, its transactional
//! ids and IdempotentWrite. The ACLs of subjects belong to the topic `_schemas`.

use std::collections::BTreeSet;

use bytestring::ByteString;
use goatq_config::schemas;
use goatq_metadata::decide::mirrors::literal_acls;
use goatq_metadata::image::{Acl, AclOperation, ResourceType};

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
    /// The principals with a grant on a promoted topic.
    principals: BTreeSet<ByteString>,
}

/// What makes this cluster's ACLs follow the source's.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct AclPlan {
    /// The ACLs that the mirror should have, whether they exist or not.
    pub(crate) wanted: BTreeSet<Acl>,
    /// Literal ACLs that take over for promoted names, before a wider ACL goes. They belong to the operator.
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
        let grants = local.filter(|acl| {
            acl.allows
                && acl.resource_type == ResourceType::Topic
                && literal_acls(acl, &topics.promoted).next().is_some()
        });
        Self { principals: grants.map(|acl| acl.principal.clone()).collect(), topics, groups }
    }

    /// Returns whether a principal has a grant on a promoted topic.
    pub(crate) fn serves(&self, principal: &str) -> bool {
        let is_any = principal == EVERYONE && !self.principals.is_empty();
        is_any || self.principals.contains(principal) || self.principals.contains(EVERYONE)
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
        let locks_out = is_needed && acl.allows != add && self.serves(&acl.principal);
        (locks_out || !promoted.is_empty()).then(|| [promoted, literal_acls(acl, &sides.following).collect()])
    }

    /// Compares the `source`'s ACLs with those that the mirror has `copied`.
    pub(crate) fn plan(
        &self,
        source: &BTreeSet<Acl>,
        copied: &BTreeSet<Acl>,
        exists: impl Fn(&Acl) -> bool,
    ) -> AclPlan {
        let mut plan = AclPlan::default();
        for acl in source {
            match if exists(acl) { None } else { self.split(acl, true) } {
                None => plan.wanted.extend([acl.clone()]),
                Some([_, following]) => {
                    plan.not_added.extend((!following.contains(acl)).then(|| acl.clone()));
                    plan.wanted.extend(following);
                }
            }
        }
        for acl in copied.difference(&plan.wanted) {
            match if exists(acl) { self.split(acl, false) } else { None } {
                Some([_, following]) if following.is_empty() => plan.not_removed.push(acl.clone()),
                split => {
                    plan.pinned.extend(split.into_iter().flat_map(|[promoted, _]| promoted));
                    plan.removed.push(acl.clone());
                }
            }
        }
        plan
    }
}
