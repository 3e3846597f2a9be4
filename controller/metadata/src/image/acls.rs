//! ACLs in the metadata image (KIP-11, KIP-290).
//!
//! A role's membership is stored as an ACL on the role. It therefore has the rights, the bounds and the owners of ACLs,
//! and all that copies ACLs copies it.

use std::fmt;

use bytestring::ByteString;
use serde::{Deserialize, Serialize};

use super::ordered::OrderedMap;

/// Starts the principal that stands for the members of a role.
pub const ROLE_PREFIX: &str = "Role:";
/// Starts the principal that stands for the clients whose bearer token names a group.
pub const GROUP_PREFIX: &str = "Group:";

/// Defines an enum with Kafka's numeric ids.
macro_rules! numbered {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $id:literal $variant:ident),+ $(,)? }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum $name {
            $($(#[$variant_doc])* $variant),+
        }

        impl $name {
            /// Returns Kafka's numeric id.
            pub fn id(self) -> i8 {
                match self { $($name::$variant => $id),+ }
            }

            /// Converts from Kafka's numeric id.
            pub fn from_id(id: i8) -> Option<Self> {
                match id { $($id => Some($name::$variant),)+ _ => None }
            }
        }
    };
}

numbered! {
    /// The type of resource that an ACL applies to.
    ResourceType {
        /// A topic, by name.
        2 Topic,
        /// A group, by id.
        3 Group,
        /// The cluster, which is called `kafka-cluster`.
        4 Cluster,
        /// A transactional id.
        5 TransactionalId,
        /// A delegation token.
        6 DelegationToken,
        /// A user, by principal.
        7 User,
        /// A role, for its [memberships](Acl::membership). Kafka lacks this type.
        100 Role,
    }
}

numbered! {
    /// How an ACL matches resource names.
    PatternType {
        /// The exact name, or any name for `*`.
        3 Literal,
        /// Any name with this prefix.
        4 Prefixed,
    }
}

numbered! {
    /// An operation that an ACL allows or denies.
    AclOperation {
        /// All operations.
        2 All,
        /// Read from the resource.
        3 Read,
        /// Write to the resource.
        4 Write,
        /// Create the resource.
        5 Create,
        /// Delete the resource.
        6 Delete,
        /// Alter the resource.
        7 Alter,
        /// Describe the resource.
        8 Describe,
        /// Inter-broker and controller requests.
        9 ClusterAction,
        /// Describe the resource's config.
        10 DescribeConfigs,
        /// Alter the resource's config.
        11 AlterConfigs,
        /// Produce with a producer id.
        12 IdempotentWrite,
        /// Create delegation tokens for another user.
        13 CreateTokens,
        /// Describe another user's delegation tokens.
        14 DescribeTokens,
        /// Take part in externally coordinated transactions.
        15 TwoPhaseCommit,
    }
}

/// One ACL binding. The sort order groups ACLs by resource.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Acl {
    /// The resource type.
    pub resource_type: ResourceType,
    /// The resource name or prefix.
    pub resource_name: ByteString,
    /// Whether the name is literal or a prefix.
    pub pattern_type: PatternType,
    /// The principal as `Type:name`; `User:*` matches all users.
    pub principal: ByteString,
    /// The client address; `*` matches all.
    pub host: ByteString,
    /// The operation.
    pub operation: AclOperation,
    /// The permission type: `true` for ALLOW, `false` for DENY.
    pub allows: bool,
}

impl Acl {
    /// Returns the entry that makes a user or a group a member of a role.
    pub fn membership(role: &str, member: &str) -> Self {
        Self {
            resource_type: ResourceType::Role,
            resource_name: role.into(),
            pattern_type: PatternType::Literal,
            principal: member.into(),
            host: ByteString::from_static("*"),
            operation: AclOperation::All,
            allows: true,
        }
    }

    /// Whether this makes its principal a member of the role that is its resource.
    pub fn is_membership(&self) -> bool {
        self.resource_type == ResourceType::Role
    }

    /// Returns the role that the principal names.
    pub fn role(&self) -> Option<&str> {
        self.principal.strip_prefix(ROLE_PREFIX)
    }
}

impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Acl { resource_type, resource_name, pattern_type, principal, host, operation, allows } = self;
        if self.is_membership() {
            return write!(f, "{principal} is a member of role {resource_name}");
        }
        let verb = if *allows { "may" } else { "may not" };
        write!(f, "{principal} from {host} {verb} {operation:?} {resource_type:?} {resource_name} ({pattern_type:?})")
    }
}

/// All ACLs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AclsImage {
    acls: OrderedMap<Acl, ()>,
}

impl AclsImage {
    /// Iterates over the ACLs and memberships in sort order.
    pub fn iter(&self) -> impl Iterator<Item = &Acl> + '_ {
        self.acls.keys()
    }

    /// Iterates over the memberships, sorted by role.
    pub fn memberships(&self) -> impl Iterator<Item = &Acl> + '_ {
        self.acls.equal_range(|acl| acl.resource_type.cmp(&ResourceType::Role)).map(|(acl, ())| acl)
    }

    /// Iterates over the members of a role.
    pub fn members<'a>(&'a self, role: &'a str) -> impl Iterator<Item = &'a ByteString> {
        let locate = move |acl: &Acl| (acl.resource_type, &*acl.resource_name).cmp(&(ResourceType::Role, role));
        self.acls.equal_range(locate).map(|(acl, ())| &acl.principal)
    }

    /// Whether this exact ACL exists.
    pub fn contains(&self, acl: &Acl) -> bool {
        self.acls.contains_key(acl)
    }

    /// Whether any ACL was created or deleted between this image and `after`.
    pub(crate) fn differs(&self, after: &AclsImage) -> bool {
        let mut differs = false;
        self.acls.diff(&after.acls, |_, before, now| differs |= before != now);
        differs
    }

    /// Calls `visit` with each ACL that only one of the images has, and with whether that is `after`.
    pub fn changes(&self, after: &AclsImage, mut visit: impl FnMut(&Acl, bool)) {
        self.acls.diff(&after.acls, |acl, before, now| {
            if before != now {
                visit(acl, now.is_some());
            }
        });
    }

    /// Returns the number of ACLs.
    pub fn count(&self) -> usize {
        self.acls.len()
    }

    pub(crate) fn map(&self) -> &OrderedMap<Acl, ()> {
        &self.acls
    }

    pub fn add(&mut self, acl: Acl) {
        self.acls.insert(acl, ());
    }

    pub fn remove(&mut self, acl: &Acl) {
        self.acls.remove(acl);
    }
}
