//! What the principals of a source's ACLs mean in this cluster.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::image::{Acl, GROUP_PREFIX, ROLE_PREFIX};
use crate::record::MirrorRecord;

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

    pub fn is_empty(&self) -> bool {
        *self == Self::default()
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
