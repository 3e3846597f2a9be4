//! What the principals of a source's ACLs mean in this cluster.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::image::{Acl, GROUP_PREFIX, ROLE_PREFIX};
use crate::record::{MirrorRecord, SourceProperty};

/// The property of a mirror that holds its [`Principals`] as JSON.
pub const PRINCIPALS_PROPERTY: &str = "goatq.principals";

/// The operator's decisions about principals that cannot match here.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Principals {
    /// The `Role:NAME` that takes the place of each of these principals in the copied ACLs.
    pub mapped: BTreeMap<String, String>,
    /// The principals whose DENYs may apply to nobody.
    pub accepted: BTreeSet<String>,
}

impl Principals {
    pub fn of(mirror: &MirrorRecord) -> serde_json::Result<Self> {
        let stored = mirror.properties.iter().find(|property| property.key == PRINCIPALS_PROPERTY);
        stored.map_or(Ok(Self::default()), |property| serde_json::from_str(&property.value))
    }

    /// Keeps the mappings of a replaced mirror, unless the new one decides on those principals. Its DENYs would get
    /// lost otherwise, while the copied records stay.
    pub fn inherit(mirror: &mut MirrorRecord, old: &MirrorRecord) -> serde_json::Result<()> {
        let mut principals = Self::of(mirror)?;
        for (principal, role) in Self::of(old)?.mapped {
            if !principals.accepted.contains(&principal) {
                principals.mapped.entry(principal).or_insert(role);
            }
        }
        if !principals.is_empty() {
            let value = serde_json::to_string(&principals)?.into();
            mirror.properties.retain(|property| property.key != PRINCIPALS_PROPERTY);
            mirror.properties.push(SourceProperty { key: PRINCIPALS_PROPERTY.into(), value });
        }
        Ok(())
    }

    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns whether an ACL is a membership of a mapped role. The operator adds those here.
    pub fn fills_role(&self, acl: &Acl) -> bool {
        acl.is_membership()
            && self.mapped.values().any(|role| role.strip_prefix(ROLE_PREFIX) == Some(&acl.resource_name))
    }

    /// Returns the copy of a source's ACL.
    pub fn map(&self, acl: Acl) -> Acl {
        match self.mapped.get(&*acl.principal) {
            Some(role) if !acl.is_membership() => Acl { principal: role.as_str().into(), ..acl },
            _ => acl,
        }
    }
}

/// Why no client has the ACLs of a principal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unmatched {
    UnknownType,
    BelowLevel,
    NoMembers,
    NoClaim,
}

impl Unmatched {
    /// A user may be known to an outside provider, so it always matches. `reads_groups` says whether a listener takes
    /// groups from bearer tokens.
    pub fn of(
        principal: &str,
        has_roles: bool,
        reads_groups: bool,
        has_members: impl Fn(&str) -> bool,
    ) -> Option<Self> {
        match principal.strip_prefix(ROLE_PREFIX) {
            None if principal.starts_with("User:") => None,
            None if !principal.starts_with(GROUP_PREFIX) => Some(Self::UnknownType),
            _ if !has_roles => Some(Self::BelowLevel),
            Some(role) => (!has_members(role)).then_some(Self::NoMembers),
            None => (!reads_groups).then_some(Self::NoClaim),
        }
    }

    pub fn cause(self) -> &'static str {
        match self {
            Self::UnknownType => "goatQ has no principals of that type",
            Self::BelowLevel => "roles and groups need format level 6",
            Self::NoMembers => "the role has no members",
            Self::NoClaim => "no listener takes groups from bearer tokens",
        }
    }

    pub fn remedy(self) -> &'static str {
        match self {
            Self::UnknownType => "Name User:NAME, Role:NAME or Group:NAME instead.",
            Self::BelowLevel => "Run `goatq cluster upgrade`.",
            Self::NoMembers => "Add members with `goatq role add`.",
            Self::NoClaim => "Set sasl.oauthbearer.groups.claim.name on the brokers.",
        }
    }
}
