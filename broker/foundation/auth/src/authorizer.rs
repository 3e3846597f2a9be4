//! ACL authorization (KIP-11, KIP-290, KIP-1276), with the semantics of Kafka's `StandardAuthorizer`.
//!
//! Deny overrides allow, and anything not allowed is denied. Super users may do everything. Read, Write, Delete and
//! Alter imply Describe, and AlterConfigs implies DescribeConfigs; these implications apply only to allow rules.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use bytestring::ByteString;
use goatq_metadata::image::ordered::OrderedMap;
use goatq_metadata::image::{Acl, AclOperation, AclsImage, PatternType, ResourceType};
use ipnet::IpNet;
use parking_lot::RwLock;

/// Matches every principal.
const WILDCARD_PRINCIPAL: &str = "User:*";
/// Matches every resource of a type, or every host.
const WILDCARD: &str = "*";
/// A name that no resource has.
const UNUSED_NAME: &str = "\u{10ffff}";
/// An address that no client has.
const UNUSED_ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::BROADCAST);
/// The cluster's ACL resource name.
pub const CLUSTER: &str = "kafka-cluster";

/// Authorizer settings, present if `authorizer.class.name` is set.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AccessConfig {
    /// `super.users`.
    pub super_users: BTreeSet<String>,
    /// `allow.everyone.if.no.acl.found`.
    pub open_without_rules: bool,
}

/// The principal and address of a client.
#[derive(Debug, Clone, Copy)]
pub struct PrincipalContext<'a> {
    /// In the form `Type:name`.
    pub principal: &'a str,
    pub address: IpAddr,
}

/// Authorizes operations against the ACLs.
#[derive(Debug, Default)]
pub struct Authorizer {
    config: AccessConfig,
    /// `listener.name.<listener>.super.users` by listener.
    listener_super_users: BTreeMap<String, BTreeSet<String>>,
    rules: RwLock<Arc<Rules>>,
}

/// The rules of each resource name or prefix, sorted by principal and never empty.
type Names = OrderedMap<ByteString, Arc<Vec<Rule>>>;

/// ACLs indexed by resource type and name. A copy shares what it does not change.
#[derive(Debug, Default, Clone)]
struct Rules {
    acls: AclsImage,
    literal: BTreeMap<ResourceType, Names>,
    prefixed: BTreeMap<ResourceType, Names>,
    /// The resource patterns for which each principal has rules.
    by_principal: OrderedMap<(ByteString, ResourceType, PatternType, ByteString), ()>,
}

#[derive(Debug, Clone, PartialEq)]
struct Rule {
    principal: ByteString,
    /// `None` matches no client.
    hosts: Option<Hosts>,
    operation: AclOperation,
    allows: bool,
}

/// The host of an ACL.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Hosts {
    Any,
    Network(IpNet),
}

impl Hosts {
    /// Parses `*`, an IP address or a network in CIDR notation.
    pub fn parse(host: &str) -> Option<Self> {
        if host == WILDCARD {
            return Some(Self::Any);
        }
        let network = host.parse().or_else(|_| host.parse::<IpAddr>().map(IpNet::from)).ok()?;
        // Clients' addresses are never IPv4-mapped.
        let address = network.addr().to_canonical();
        let mapping_bits = if address == network.addr() { 0 } else { 96 };
        IpNet::new(address, network.prefix_len().checked_sub(mapping_bits)?).ok().map(Self::Network)
    }

    fn contains(self, address: IpAddr) -> bool {
        match self {
            Self::Any => true,
            Self::Network(network) => network.contains(&address),
        }
    }
}

impl Rule {
    /// Returns whether the rule applies to this client and operation.
    fn applies_to(&self, client: PrincipalContext<'_>, operation: AclOperation) -> bool {
        let principal_matches = &*self.principal == client.principal || &*self.principal == WILDCARD_PRINCIPAL;
        principal_matches && self.hosts.is_some_and(|hosts| hosts.contains(client.address)) && self.covers(operation)
    }

    fn covers(&self, operation: AclOperation) -> bool {
        use AclOperation::{All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
        let implies = match operation {
            Describe => matches!(self.operation, Read | Write | Delete | Alter),
            DescribeConfigs => self.operation == AlterConfigs,
            _ => false,
        };
        self.operation == All || self.operation == operation || (self.allows && implies)
    }
}

/// Returns the rules of a resource that name this principal.
fn naming<'a>(rules: &'a [Rule], principal: &str) -> impl Iterator<Item = &'a Rule> {
    let first = rules.partition_point(|rule| &*rule.principal < principal);
    rules[first..].iter().take_while(move |rule| &*rule.principal == principal)
}

impl Rules {
    /// Adds a new ACL, or removes an existing one.
    fn change(&mut self, acl: &Acl, is_new: bool) {
        // As in Kafka, a host name matches no client, but the resource then has an ACL.
        let hosts = Hosts::parse(&acl.host);
        let rule = Rule { principal: acl.principal.clone(), hosts, operation: acl.operation, allows: acl.allows };
        let names = self.names(acl);
        let mut rules = Arc::unwrap_or_clone(names.remove(&acl.resource_name).unwrap_or_default());
        let first = rules.partition_point(|other| other.principal < acl.principal);
        if is_new {
            // Most resources have few rules.
            rules.reserve_exact(1);
            rules.insert(first, rule);
        } else if let Some(at) = rules[first..].iter().position(|other| *other == rule) {
            rules.remove(first + at);
        }
        let is_named = naming(&rules, &acl.principal).next().is_some();
        if !rules.is_empty() {
            names.insert(acl.resource_name.clone(), Arc::new(rules));
        }
        let pattern = (acl.principal.clone(), acl.resource_type, acl.pattern_type, acl.resource_name.clone());
        if is_named {
            self.by_principal.insert(pattern, ());
        } else {
            self.by_principal.remove(&pattern);
        }
    }

    fn names(&mut self, acl: &Acl) -> &mut Names {
        let types = match acl.pattern_type {
            PatternType::Literal => &mut self.literal,
            PatternType::Prefixed => &mut self.prefixed,
        };
        types.entry(acl.resource_type).or_default()
    }

    /// Calls `visit` with the rules of each pattern that matches the resource, until it returns true.
    fn visit_matching(&self, kind: ResourceType, name: &str, mut visit: impl FnMut(&[Rule]) -> bool) {
        let literal = self.literal.get(&kind);
        let mut named = [name, WILDCARD].into_iter().filter_map(|name| literal?.get(name));
        if named.any(|rules| visit(rules)) {
            return;
        }
        let Some(prefixes) = self.prefixed.get(&kind) else { return };
        // Scan backwards from the name, skipping entries that are not prefixes of it.
        let mut end = name;
        while let Some((prefix, rules)) = prefixes.floor(end) {
            let common = name.chars().zip(prefix.chars()).take_while(|(a, b)| a == b).map(|(a, _)| a.len_utf8()).sum();
            if common == prefix.len() {
                if visit(rules) || prefix.is_empty() {
                    return;
                }
                // The next matching prefix must be shorter.
                end = &name[..common - prefix.chars().next_back().map_or(0, char::len_utf8)];
            } else {
                end = &name[..common];
            }
        }
    }
}

impl Authorizer {
    /// Creates an authorizer with no ACLs.
    pub fn new(config: AccessConfig) -> Self {
        Self { config, ..Self::default() }
    }

    pub fn with_listener_super_users(self, listener_super_users: BTreeMap<String, BTreeSet<String>>) -> Self {
        Self { listener_super_users, ..self }
    }

    /// Returns whether the principal is a super user everywhere or on this listener.
    pub fn is_super_user(&self, principal: &str, listener: &str) -> bool {
        self.config.super_users.contains(principal)
            || self.listener_super_users.get(listener).is_some_and(|users| users.contains(principal))
    }

    /// Replaces the ACLs with those in the metadata, at the cost of those that differ.
    pub fn update(&self, acls: &AclsImage) {
        let before = Arc::clone(&self.rules.read());
        let mut rules = Rules { acls: acls.clone(), ..Rules::clone(&before) };
        before.acls.changes(acls, |acl, is_new| rules.change(acl, is_new));
        *self.rules.write() = Arc::new(rules);
    }

    /// Returns whether the client may perform the operation on the resource.
    pub fn allows(
        &self,
        client: PrincipalContext<'_>,
        operation: AclOperation,
        kind: ResourceType,
        name: &str,
    ) -> bool {
        if self.config.super_users.contains(client.principal) {
            return true;
        }
        let rules = Arc::clone(&self.rules.read());
        let mut allowed = false;
        let mut denied = false;
        let mut has_rules = false;
        rules.visit_matching(kind, name, |rules| {
            has_rules = true;
            let named = naming(rules, client.principal).chain(naming(rules, WILDCARD_PRINCIPAL));
            for rule in named.filter(|rule| rule.applies_to(client, operation)) {
                allowed |= rule.allows;
                denied |= !rule.allows;
            }
            denied
        });
        !denied && (allowed || (!has_rules && self.config.open_without_rules))
    }

    /// Returns whether the client may perform the operation on any resource of this type, existing or not.
    pub fn allows_any(&self, client: PrincipalContext<'_>, operation: AclOperation, kind: ResourceType) -> bool {
        self.allows_any_with_prefix(client, operation, kind, "")
    }

    /// Like [`Self::allows_any`], for the names that start with `prefix`.
    pub fn allows_any_with_prefix(
        &self,
        client: PrincipalContext<'_>,
        operation: AclOperation,
        kind: ResourceType,
        prefix: &str,
    ) -> bool {
        let rules = Arc::clone(&self.rules.read());
        let patterns = [client.principal, WILDCARD_PRINCIPAL].into_iter().flat_map(|wanted| {
            rules.by_principal.equal_range(move |(principal, other, ..)| (&**principal, *other).cmp(&(wanted, kind)))
        });
        let names = patterns.map(|((.., pattern, name), ())| match pattern {
            PatternType::Literal => name.to_string(),
            // Test each prefix with a suffix that no rule names.
            PatternType::Prefixed => format!("{name}{UNUSED_NAME}"),
        });
        let mut names = names.filter(|name| name.starts_with(prefix)).chain([format!("{prefix}{UNUSED_NAME}")]);
        names.any(|name| self.allows(client, operation, kind, &name))
    }

    /// Names a user who passes a test of its rights on these resources.
    ///
    /// It tries the principals in their ACLs, and `User:*` for all others. It tries each from an address that no ACL
    /// names, and from both ends of each network that the ACLs name for it.
    pub(crate) fn find_user(
        &self,
        resources: &[(ResourceType, &str)],
        test: impl Fn(PrincipalContext<'_>) -> bool,
    ) -> Option<String> {
        let rules = Arc::clone(&self.rules.read());
        let mut named = BTreeMap::<ByteString, BTreeSet<IpAddr>>::new();
        for (kind, name) in resources {
            rules.visit_matching(*kind, name, |rules| {
                for rule in rules {
                    let addresses = named.entry(rule.principal.clone()).or_default();
                    if let Some(Hosts::Network(network)) = rule.hosts {
                        addresses.extend([network.network(), network.broadcast()]);
                    }
                }
                false
            });
        }
        let shared = named.remove(WILDCARD_PRINCIPAL).unwrap_or_default();
        let none = BTreeSet::new();
        let users = named.iter().map(|(principal, own)| (&**principal, own));
        std::iter::once((WILDCARD_PRINCIPAL, &none)).chain(users).find_map(|(principal, own)| {
            let mut addresses = std::iter::once(&UNUSED_ADDRESS).chain(own).chain(&shared).copied();
            let address = addresses.find(|&address| test(PrincipalContext { principal, address }))?;
            Some(if address == UNUSED_ADDRESS { principal.to_owned() } else { format!("{principal} at {address}") })
        })
    }
}

#[cfg(test)]
mod tests {
    use AclOperation::{
        All, Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs, Read, Write,
    };
    use goatq_metadata::{image::MetadataImage, record::AclRecord, replay::replay};
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    const OPERATIONS: [AclOperation; 10] =
        [All, Read, Write, Create, Delete, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs];
    const NAMES: [&str; 7] = ["*", "", "a", "ab", "abc", "b", "é"];
    const HOSTS: [&str; 6] = ["*", "10.0.0.1", "10.0.0.2", "10.0.0.0/30", "10.0.1.0/24", "localhost"];
    const USERS: [&str; 3] = ["User:*", "User:ada", "User:bob"];

    fn authorizer(acls: &[Acl], open_without_rules: bool) -> Authorizer {
        let authorizer =
            Authorizer::new(AccessConfig { super_users: BTreeSet::from(["User:root".to_owned()]), open_without_rules });
        authorizer.update(&image(acls));
        authorizer
    }

    fn image(acls: &[Acl]) -> AclsImage {
        let mut image = MetadataImage::default();
        for Acl { resource_type, resource_name, pattern_type, principal, host, operation, allows } in
            acls.iter().cloned()
        {
            let record = AclRecord {
                resource_type: resource_type.id(),
                resource_name,
                pattern_type: pattern_type.id(),
                principal,
                host,
                operation: operation.id(),
                allows,
                removed: false,
            };
            replay(&mut image, &record.into()).unwrap();
        }
        image.acls
    }

    #[test]
    fn a_new_acl_keeps_the_rules_of_other_resources() {
        let acls = ["a", "b"].map(|name| Acl {
            resource_type: ResourceType::Topic,
            resource_name: name.into(),
            pattern_type: PatternType::Literal,
            principal: "User:ada".into(),
            host: "*".into(),
            operation: Read,
            allows: true,
        });
        let authorizer = authorizer(&acls[..1], false);
        let rules_of = |name: &str| authorizer.rules.read().literal[&ResourceType::Topic].get(name).cloned();
        let before = rules_of("a").unwrap();
        authorizer.update(&image(&acls));
        assert!(Arc::ptr_eq(&before, &rules_of("a").unwrap()) && rules_of("b").is_some());
        authorizer.update(&image(&[]));
        assert!(rules_of("a").is_none() && authorizer.rules.read().by_principal.is_empty());
    }

    /// A straightforward reference implementation that scans all ACLs.
    fn oracle(acls: &[Acl], open: bool, user: &str, from: &str, operation: AclOperation, name: &str) -> bool {
        let matches_resource = |acl: &&Acl| match acl.pattern_type {
            PatternType::Literal => &*acl.resource_name == name || &*acl.resource_name == "*",
            PatternType::Prefixed => name.starts_with(&*acl.resource_name),
        };
        let acls: Vec<_> = acls.iter().filter(matches_resource).collect();
        let has_match = |allows: bool| {
            acls.iter().any(|acl| {
                let implied: &[AclOperation] = match operation {
                    Describe if allows => &[Describe, Read, Write, Delete, Alter],
                    DescribeConfigs if allows => &[DescribeConfigs, AlterConfigs],
                    _ => std::slice::from_ref(&operation),
                };
                acl.allows == allows
                    && ["User:*", user].contains(&&*acl.principal)
                    && ["*", "10.0.0.0/30", from].contains(&&*acl.host)
                    && (acl.operation == All || implied.contains(&acl.operation))
            })
        };
        !has_match(false) && (has_match(true) || acls.is_empty() && open)
    }

    fn acl() -> impl Strategy<Value = Acl> {
        let of = |all: &'static [&'static str]| proptest::sample::select(all);
        (of(&NAMES), of(&USERS), of(&HOSTS), proptest::sample::select(&OPERATIONS[..]), any::<(bool, bool)>()).prop_map(
            |(name, principal, host, operation, (prefixed, allows))| Acl {
                resource_type: ResourceType::Topic,
                resource_name: name.into(),
                pattern_type: if prefixed { PatternType::Prefixed } else { PatternType::Literal },
                principal: principal.into(),
                host: host.into(),
                operation,
                allows,
            },
        )
    }

    proptest! {
        #[test]
        fn the_rules_are_kafkas(acls in vec(acl(), 0..8), deleted in vec(acl(), 0..8), open: bool) {
            let access = authorizer(&[&deleted, &acls[..acls.len() / 2]].concat(), open);
            access.update(&image(&acls));
            for (user_name, from) in [("User:ada", "10.0.0.1"), ("User:eve", "10.0.0.2")] {
                let caller = PrincipalContext { principal: user_name, address: from.parse().unwrap() };
                for operation in OPERATIONS.into_iter().skip(1) {
                    let wanted = |name: &str| oracle(&acls, open, user_name, from, operation, name);
                    for name in ["a", "ab", "abcd", "b", "é", "éa", "z"] {
                        let found = access.allows(caller, operation, ResourceType::Topic, name);
                        prop_assert_eq!(found, wanted(name), "{} {:?} {}", user_name, operation, name);
                    }
                    let any = access.allows_any(caller, operation, ResourceType::Topic);
                    let some = ["*", "a", "ab", "abc", "abd", "b", "ba", "é", "éz", "z"].into_iter().any(wanted);
                    prop_assert!(!some || any, "{} should be allowed to {:?} some resource", user_name, operation);
                }
            }
        }
    }

    #[test]
    fn networks_contain_their_addresses() {
        for (host, inside, outside) in [
            ("10.1.2.3/16", "10.1.255.255", "10.2.0.0"),
            ("0.0.0.0/0", "192.0.2.1", "::1"),
            ("2001:db8::/32", "2001:db8:1::1", "2001:db9::"),
            ("0:0:0:0:0:0:0:1", "::1", "::2"),
            ("::ffff:10.0.0.0/104", "10.9.9.9", "11.0.0.0"),
        ] {
            let contains = |address: &str| Hosts::parse(host).unwrap().contains(address.parse().unwrap());
            assert!(contains(inside) && !contains(outside), "{host}");
        }
        assert!(
            ["10.0.0.0/33", "10.0.0/8", "::/129", "host/8", "/"].into_iter().all(|host| Hosts::parse(host).is_none())
        );
    }

    #[test]
    fn super_users_may_do_everything() {
        let denied = Acl {
            resource_type: ResourceType::Topic,
            resource_name: "*".into(),
            pattern_type: PatternType::Literal,
            principal: "User:*".into(),
            host: "*".into(),
            operation: All,
            allows: false,
        };
        let authorizer = authorizer(&[denied], true);
        let may = |principal| {
            let client = PrincipalContext { principal, address: IpAddr::from([127, 0, 0, 1]) };
            authorizer.allows(client, Read, ResourceType::Topic, "a")
        };
        assert!(may("User:root") && !may("User:ada"));
    }
}
