//! ACL authorization (KIP-11, KIP-290, KIP-1276), with the semantics of Kafka's `StandardAuthorizer`.
//!
//! Deny overrides allow, and anything not allowed is denied. Super users may do everything. Read, Write, Delete and
//! Alter imply Describe, and AlterConfigs implies DescribeConfigs; these implications apply only to allow rules.
//!
//! Unlike in Kafka, a client also has the ACLs of its [groups](Groups), and of the roles that have it or one of its
//! groups as a member. Only Alter on the cluster gives any right on the audit trail's topic, which a wildcard ACL
//! therefore neither opens nor lists.

mod latest;
mod rules;
mod search;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytestring::ByteString;
use goatq_metadata::format::Gate;
use goatq_metadata::image::{
    Acl, AclOperation, AclsImage, GROUP_PREFIX, MetadataImage, PatternType, ROLE_PREFIX, ResourceType,
};
use goatq_metadata::topic_name::AUDIT_TOPIC;
use parking_lot::RwLock;

use super::groups::Groups;
pub use latest::LatestDecision;
pub use rules::Hosts;
pub(crate) use rules::Rules;
use rules::naming;

/// Matches every principal.
pub const WILDCARD_PRINCIPAL: &str = "User:*";
/// A name that no resource has.
const UNUSED_NAME: &str = "\u{10ffff}";
/// An address that no client has.
pub const UNUSED_ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::BROADCAST);
/// The cluster's ACL resource name.
pub const CLUSTER: &str = "kafka-cluster";

/// Returns whether a principal can be a member of a role: it is one user or one group.
pub fn can_be_member(principal: &str) -> bool {
    principal != WILDCARD_PRINCIPAL && (principal.starts_with("User:") || principal.starts_with(GROUP_PREFIX))
}

/// Authorizer settings, present if `authorizer.class.name` is set.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AccessConfig {
    /// `super.users`.
    pub super_users: BTreeSet<String>,
    /// `allow.everyone.if.no.acl.found`.
    pub open_without_rules: bool,
}

/// The principal, groups and address of a client.
#[derive(Debug, Clone)]
pub struct PrincipalContext<'a> {
    /// In the form `Type:name`.
    pub principal: &'a str,
    pub groups: Groups,
    pub address: IpAddr,
}

/// Why an operation is allowed or denied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict<A> {
    SuperUser,
    /// The first DENY that applies, or else the first ALLOW.
    Acl(A),
    /// The resource has no ACL, and `allow.everyone.if.no.acl.found` is set.
    Open,
    NoAcl,
}

impl<A: std::borrow::Borrow<Acl>> Verdict<A> {
    pub fn allows(&self) -> bool {
        match self {
            Self::SuperUser | Self::Open => true,
            Self::Acl(acl) => acl.borrow().allows,
            Self::NoAcl => false,
        }
    }
}

/// The principals whose ACLs a client has.
struct Principals<'a> {
    client: &'a PrincipalContext<'a>,
    roles: &'a [ByteString],
    of_groups: Option<Arc<[ByteString]>>,
}

impl<'a> Principals<'a> {
    fn new(rules: &'a Arc<Rules>, client: &'a PrincipalContext<'a>) -> Self {
        Self { client, roles: rules.roles_of(client.principal), of_groups: client.groups.relevant(rules) }
    }

    /// Returns each principal, and whether its ALLOW rules count.
    fn iter(&self) -> impl Iterator<Item = (&str, bool)> {
        let own = [self.client.principal, WILDCARD_PRINCIPAL].into_iter().chain(self.roles.iter().map(|role| &**role));
        let of_groups = self.of_groups.as_deref().unwrap_or_default().iter();
        let groups_grant = !self.client.groups.only_deny();
        own.map(|principal| (principal, true)).chain(of_groups.map(move |principal| (&**principal, groups_grant)))
    }
}

/// Authorizes operations against the ACLs.
#[derive(Debug, Default)]
pub struct Authorizer {
    config: AccessConfig,
    /// `listener.name.<listener>.super.users` by listener.
    listener_super_users: BTreeMap<String, BTreeSet<String>>,
    reads_groups: bool,
    rules: RwLock<Arc<Rules>>,
    /// Grows after each change of the rules.
    version: AtomicU64,
}

impl Authorizer {
    /// Creates an authorizer with no ACLs.
    pub fn new(config: AccessConfig) -> Self {
        Self { config, ..Self::default() }
    }

    pub fn with_listener_super_users(self, listener_super_users: BTreeMap<String, BTreeSet<String>>) -> Self {
        Self { listener_super_users, ..self }
    }

    /// `reads_groups` says whether a listener takes groups from bearer tokens.
    pub fn with_groups(self, reads_groups: bool) -> Self {
        Self { reads_groups, ..self }
    }

    pub fn reads_groups(&self) -> bool {
        self.reads_groups
    }

    /// Returns whether the principal is a super user everywhere or on this listener.
    pub fn is_super_user(&self, principal: &str, listener: &str) -> bool {
        self.config.super_users.contains(principal)
            || self.listener_super_users.get(listener).is_some_and(|users| users.contains(principal))
    }

    /// Replaces the ACLs with those in the metadata, at the cost of those that differ.
    pub fn update(&self, image: &MetadataImage) {
        let mut rules = self.rules().with(&image.acls);
        rules.has_groups = image.features.allows(Gate::Roles);
        *self.rules.write() = Arc::new(rules);
        self.version.fetch_add(1, Ordering::Release);
    }

    /// Returns the authorizer that other ACLs would give.
    pub fn supposing(&self, acls: &AclsImage) -> Self {
        Self {
            config: self.config.clone(),
            listener_super_users: self.listener_super_users.clone(),
            reads_groups: self.reads_groups,
            rules: RwLock::new(Arc::new(self.rules().with(acls))),
            version: AtomicU64::default(),
        }
    }

    fn rules(&self) -> Arc<Rules> {
        Arc::clone(&self.rules.read())
    }

    /// Returns whether the client may perform the operation on the resource.
    pub fn allows(
        &self,
        client: &PrincipalContext<'_>,
        operation: AclOperation,
        kind: ResourceType,
        name: &str,
    ) -> bool {
        self.judge(&self.rules(), client, operation, (kind, name)).allows()
    }

    /// Like [`Self::allows`], for a topic. Create on the cluster counts for every topic.
    pub fn allows_on_topic(&self, client: &PrincipalContext<'_>, operation: AclOperation, topic: &str) -> bool {
        self.allows(client, operation, ResourceType::Topic, topic)
            || operation == AclOperation::Create && self.allows(client, operation, ResourceType::Cluster, CLUSTER)
    }

    /// Like [`Self::allows`], with the reason.
    pub fn explain(
        &self,
        client: &PrincipalContext<'_>,
        operation: AclOperation,
        kind: ResourceType,
        name: &str,
    ) -> Verdict<Acl> {
        match self.judge(&self.rules(), client, operation, (kind, name)) {
            Verdict::SuperUser => Verdict::SuperUser,
            Verdict::Acl(acl) => Verdict::Acl(acl.clone()),
            Verdict::Open => Verdict::Open,
            Verdict::NoAcl => Verdict::NoAcl,
        }
    }

    fn judge<'a>(
        &self,
        rules: &'a Arc<Rules>,
        client: &PrincipalContext<'_>,
        operation: AclOperation,
        (kind, name): (ResourceType, &str),
    ) -> Verdict<&'a Acl> {
        if self.config.super_users.contains(client.principal) {
            return Verdict::SuperUser;
        }
        if kind == ResourceType::Topic && name == AUDIT_TOPIC {
            return self.judge(rules, client, AclOperation::Alter, (ResourceType::Cluster, CLUSTER));
        }
        let principals = Principals::new(rules, client);
        let mut allowing = None;
        let mut denying = None;
        let mut has_rules = false;
        rules.visit_matching(kind, name, |rules| {
            has_rules = true;
            for (principal, grants) in principals.iter() {
                for rule in naming(rules, principal).filter(|rule| rule.applies_to(client.address, operation)) {
                    if !rule.acl.allows {
                        denying = Some(&rule.acl);
                        return true;
                    }
                    if grants {
                        allowing.get_or_insert(&rule.acl);
                    }
                }
            }
            false
        });
        match denying.or(allowing) {
            Some(acl) => Verdict::Acl(acl),
            None if !has_rules && self.config.open_without_rules => Verdict::Open,
            None => Verdict::NoAcl,
        }
    }

    /// Returns whether the client may perform the operation on any resource of this type, existing or not.
    pub fn allows_any(&self, client: &PrincipalContext<'_>, operation: AclOperation, kind: ResourceType) -> bool {
        self.allows_any_with_prefix(client, operation, kind, "")
    }

    /// Like [`Self::allows_any`], for the names that start with `prefix`.
    pub fn allows_any_with_prefix(
        &self,
        client: &PrincipalContext<'_>,
        operation: AclOperation,
        kind: ResourceType,
        prefix: &str,
    ) -> bool {
        let rules = self.rules();
        let principals = Principals::new(&rules, client);
        let patterns = principals.iter().flat_map(|(wanted, _)| {
            rules.by_principal.equal_range(move |(principal, other, ..)| (&**principal, *other).cmp(&(wanted, kind)))
        });
        let names = patterns.map(|((.., pattern, name), ())| match pattern {
            PatternType::Literal => name.to_string(),
            // Test each prefix with a suffix that no rule names.
            PatternType::Prefixed => format!("{name}{UNUSED_NAME}"),
        });
        let mut names = names.filter(|name| name.starts_with(prefix)).chain([format!("{prefix}{UNUSED_NAME}")]);
        names.any(|name| self.judge(&rules, client, operation, (kind, &name)).allows())
    }

    /// Returns the names of the client's roles, and the ACLs that count for it from some address.
    pub fn roles_and_acls(&self, client: &PrincipalContext<'_>) -> (BTreeSet<String>, Vec<Acl>) {
        let rules = self.rules();
        let principals = Principals::new(&rules, client);
        let roles = principals.iter().filter_map(|(principal, _)| principal.strip_prefix(ROLE_PREFIX));
        let mut grants = BTreeMap::<&str, bool>::new();
        principals.iter().for_each(|(principal, counts)| *grants.entry(principal).or_default() |= counts);
        let counts = |acl: &&Acl| {
            !acl.is_membership() && grants.get(&*acl.principal).is_some_and(|grants| *grants || !acl.allows)
        };
        (roles.map(str::to_owned).collect(), rules.acls.iter().filter(counts).cloned().collect())
    }
}
