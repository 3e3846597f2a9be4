//! ACLs in the metadata image (KIP-11, KIP-290).

use std::fmt;

use bytestring::ByteString;
use serde::{Deserialize, Serialize};

use super::ordered::OrderedMap;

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

impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Acl { resource_type, resource_name, pattern_type, principal, host, operation, allows } = self;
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
    /// Iterates over the ACLs in sort order.
    pub fn iter(&self) -> impl Iterator<Item = &Acl> + '_ {
        self.acls.keys()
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

    pub(crate) fn add(&mut self, acl: Acl) {
        self.acls.insert(acl, ());
    }

    pub(crate) fn remove(&mut self, acl: &Acl) {
        self.acls.remove(acl);
    }
}
