//! The ACLs and the memberships of roles, indexed for the authorizer.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use bytestring::ByteString;
use goatq_metadata::image::ordered::OrderedMap;
use goatq_metadata::image::{Acl, AclOperation, AclsImage, PatternType, ROLE_PREFIX, ResourceType};
use ipnet::IpNet;

/// Matches every resource of a type, or every host.
const WILDCARD: &str = "*";

/// The rules of each resource name or prefix, sorted by principal and never empty.
type Names = OrderedMap<ByteString, Arc<Vec<Rule>>>;

/// ACLs indexed by resource type and name. A copy shares what it does not change.
#[derive(Debug, Default, Clone)]
pub(crate) struct Rules {
    pub(super) acls: AclsImage,
    /// Whether the cluster's format level lets groups match.
    pub(super) has_groups: bool,
    pub(super) literal: BTreeMap<ResourceType, Names>,
    prefixed: BTreeMap<ResourceType, Names>,
    /// The resource patterns for which each principal has rules.
    pub(super) by_principal: OrderedMap<(ByteString, ResourceType, PatternType, ByteString), ()>,
    /// The roles of each member, as `Role:NAME` and never empty.
    roles: OrderedMap<ByteString, Arc<[ByteString]>>,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Rule {
    pub(super) acl: Acl,
    /// `None` matches no client.
    pub(super) hosts: Option<Hosts>,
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

    pub(super) fn contains(self, address: IpAddr) -> bool {
        match self {
            Self::Any => true,
            Self::Network(network) => network.contains(&address),
        }
    }
}

impl Rule {
    pub(super) fn applies_to(&self, address: IpAddr, operation: AclOperation) -> bool {
        self.hosts.is_some_and(|hosts| hosts.contains(address)) && self.covers(operation)
    }

    fn covers(&self, operation: AclOperation) -> bool {
        use AclOperation::{All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
        let own = self.acl.operation;
        let implies = match operation {
            Describe => matches!(own, Read | Write | Delete | Alter),
            DescribeConfigs => own == AlterConfigs,
            _ => false,
        };
        own == All || own == operation || (self.acl.allows && implies)
    }
}

/// Returns the rules of a resource that name this principal.
pub(super) fn naming<'a>(rules: &'a [Rule], principal: &str) -> impl Iterator<Item = &'a Rule> {
    let first = rules.partition_point(|rule| &*rule.acl.principal < principal);
    rules[first..].iter().take_while(move |rule| &*rule.acl.principal == principal)
}

impl Rules {
    /// Returns the index of other ACLs, at the cost of those that differ.
    pub(super) fn with(&self, acls: &AclsImage) -> Self {
        let mut rules = Self { acls: acls.clone(), ..self.clone() };
        self.acls.changes(acls, |acl, is_new| {
            if acl.is_membership() {
                rules.change_membership(acl, is_new);
            } else {
                rules.change(acl, is_new);
            }
        });
        rules
    }

    /// Adds a new ACL, or removes an existing one.
    fn change(&mut self, acl: &Acl, is_new: bool) {
        let names = self.names(acl);
        let mut rules = Arc::unwrap_or_clone(names.remove(&acl.resource_name).unwrap_or_default());
        let first = rules.partition_point(|other| other.acl.principal < acl.principal);
        if is_new {
            // Most resources have few rules.
            rules.reserve_exact(1);
            // As in Kafka, a host name matches no client, but the resource then has an ACL.
            rules.insert(first, Rule { acl: acl.clone(), hosts: Hosts::parse(&acl.host) });
        } else if let Some(at) = rules[first..].iter().position(|other| other.acl == *acl) {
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

    fn change_membership(&mut self, membership: &Acl, is_new: bool) {
        let role = ByteString::from(format!("{ROLE_PREFIX}{}", membership.resource_name));
        let mut roles = self.roles_of(&membership.principal).to_vec();
        roles.retain(|other| *other != role);
        if is_new {
            roles.insert(roles.partition_point(|other| *other < role), role);
        }
        if roles.is_empty() {
            self.roles.remove(&membership.principal);
        } else {
            self.roles.insert(membership.principal.clone(), roles.into());
        }
    }

    fn names(&mut self, acl: &Acl) -> &mut Names {
        let types = match acl.pattern_type {
            PatternType::Literal => &mut self.literal,
            PatternType::Prefixed => &mut self.prefixed,
        };
        types.entry(acl.resource_type).or_default()
    }

    pub(super) fn roles_of(&self, member: &str) -> &[ByteString] {
        self.roles.get(member).map_or(&[], |roles| roles)
    }

    /// Returns those of the groups that have ACLs, and the roles of all of them.
    pub(crate) fn reached_by(&self, groups: &[ByteString]) -> Arc<[ByteString]> {
        let mut reached = BTreeSet::new();
        if self.has_groups {
            for group in groups {
                if self.by_principal.equal_range(|(principal, ..)| principal.cmp(group)).next().is_some() {
                    reached.insert(group.clone());
                }
                reached.extend(self.roles_of(group).iter().cloned());
            }
        }
        reached.into_iter().collect()
    }

    /// Calls `visit` with the rules of each pattern that matches the resource, until it returns true.
    pub(super) fn visit_matching<'a>(
        &'a self,
        kind: ResourceType,
        name: &str,
        mut visit: impl FnMut(&'a [Rule]) -> bool,
    ) {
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
