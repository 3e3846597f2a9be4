//! Access: asks a broker what its authorizer decides, as JSON. No call changes anything.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use bytes::Bytes;
use goatq_metadata::image::{Acl, AclOperation, ResourceType};
use goatq_protocol::Uuid;
use goatq_protocol::wire::Message;
use serde::{Deserialize, Serialize};

use super::mirror::MirrorResponse;

/// The private version of Envelope.
pub const VERSION: i16 = 10_050;

#[derive(Debug, Clone, Message)]
#[message(key = Envelope, versions = "10050", flexible = "10050+")]
pub struct AccessRequest {
    /// An [`AccessCall`].
    pub json: Bytes,
}

#[derive(Debug, Clone, Message)]
#[message(key = Envelope, versions = "10050", flexible = "10050+")]
pub struct AccessResponse {
    pub outcome: MirrorResponse,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AccessCall {
    /// Returns the caller's [`Own`].
    Own,
    /// Returns the topic, partition and bytes of this broker's replicas, as far as the caller may describe them. A
    /// recoverable topic has its hidden name.
    Sizes { topic: Option<String> },
    /// Returns a [`Checked`].
    Check(Check),
    /// Returns one sentence for each thing that would stop working after this change of ACLs and memberships.
    Impact { added: Vec<Acl>, removed: Vec<Acl> },
    /// Fails if the broker would refuse the caller this name for a recoverable topic.
    Undelete { topic_id: Uuid, name: String },
    /// Fails if the broker would refuse to delete this user, because the nodes log in with it.
    UserDeletion { user: String },
}

/// What a client may know about itself.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Own {
    pub principal: String,
    /// Each is `Group:NAME`.
    pub groups: Vec<String>,
    pub roles: BTreeSet<String>,
    pub acls: Vec<Acl>,
    pub has_authorizer: bool,
    pub is_super_user: bool,
    /// Whether a listener of the broker takes groups from bearer tokens.
    pub reads_groups: bool,
    pub quotas: Vec<OwnQuota>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct OwnQuota {
    /// Maps `user`, `client-id` or `ip` to a name, or to `None` for the default.
    pub entity: BTreeMap<String, Option<String>>,
    pub values: BTreeMap<String, f64>,
}

/// Whether a principal may do an operation on a resource.
#[derive(Debug, Serialize, Deserialize)]
pub struct Check {
    /// A user, or any member of a role or group. `None` is the caller.
    pub principal: Option<String>,
    /// The groups of the user's token, as `Group:NAME`.
    pub groups: Vec<String>,
    /// `None` is the caller's address if it asks about itself, and otherwise one that no ACL names.
    pub host: Option<IpAddr>,
    pub operation: AclOperation,
    pub resource_type: ResourceType,
    pub resource_name: String,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Checked {
    pub principal: String,
    pub allowed: bool,
    pub reason: Reason,
    /// Whether the question names no host, although an ACL of the principal on this resource does.
    pub depends_on_host: bool,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reason {
    NoAuthorizer,
    SuperUser,
    Acl(Acl),
    /// The resource has no ACL, and `allow.everyone.if.no.acl.found` is set.
    Open,
    NoAcl,
}
