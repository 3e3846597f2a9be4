//! Searches all the clients that could exist for one with certain rights.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::once;
use std::net::IpAddr;

use bytestring::ByteString;
use goatq_metadata::image::{Acl, GROUP_PREFIX, ROLE_PREFIX, ResourceType};

use super::rules::{Hosts, Rule};
use super::{Authorizer, PrincipalContext, UNUSED_ADDRESS, WILDCARD_PRINCIPAL};
use crate::groups::Groups;

/// A test asks for at most three rights to be held or lacked, and one group can decide each.
const MAX_GROUPS: usize = 3;

/// A user or a group. It stands for all that have the same rules on the resources.
struct Candidate<'a> {
    principal: &'a str,
    /// Both ends of each network in its rules.
    addresses: BTreeSet<IpAddr>,
}

impl<'a> Candidate<'a> {
    fn new(principal: &'a str, rules: &[&Rule]) -> Self {
        let mut addresses = BTreeSet::new();
        for rule in rules {
            if let Some(Hosts::Network(network)) = rule.hosts {
                addresses.extend([network.network(), network.broadcast()]);
            }
        }
        Self { principal, addresses }
    }
}

/// Returns the sets of up to [`MAX_GROUPS`] indexes below `count`, the smaller ones first.
fn combinations(count: usize) -> Vec<Vec<usize>> {
    let mut all = vec![Vec::new()];
    let mut next = 0;
    while let Some(set) = all.get(next).filter(|set| set.len() < MAX_GROUPS).cloned() {
        all.extend((set.last().map_or(0, |last| last + 1)..count).map(|index| [&set[..], &[index]].concat()));
        next += 1;
    }
    all
}

impl Authorizer {
    /// Names a client that passes a test of its rights on these resources.
    ///
    /// It tries the users in their ACLs and the members of the roles there, and `User:*` for all others. Each may hold
    /// any of the groups in its token. It tries each from an address that no ACL names, and from both ends of each
    /// network that the ACLs name for it.
    pub(crate) fn find_user(
        &self,
        resources: &[(ResourceType, &str)],
        test: impl Fn(&PrincipalContext<'_>) -> bool,
    ) -> Option<String> {
        let rules = self.rules();
        let mut reached = BTreeMap::<&ByteString, Vec<&Rule>>::new();
        for (kind, name) in resources {
            rules.visit_matching(*kind, name, |matching| {
                for rule in matching {
                    match rule.acl.principal.strip_prefix(ROLE_PREFIX) {
                        Some(role) => rules.acls.members(role).for_each(|it| reached.entry(it).or_default().push(rule)),
                        None => reached.entry(&rule.acl.principal).or_default().push(rule),
                    }
                }
                false
            });
        }
        let mut everyone = Candidate::new(WILDCARD_PRINCIPAL, &[]);
        let mut users = Vec::new();
        let mut groups = Vec::new();
        let mut seen = BTreeSet::new();
        for (principal, own) in &reached {
            let is_group = principal.starts_with(GROUP_PREFIX);
            let effects = own.iter().map(|rule| Acl { principal: ByteString::new(), ..rule.acl.clone() });
            if *principal == WILDCARD_PRINCIPAL {
                everyone = Candidate::new(principal, own);
            } else if !self.config.super_users.contains(&***principal)
                && seen.insert((is_group, Vec::from_iter(effects)))
            {
                if is_group { &mut groups } else { &mut users }.push(Candidate::new(principal, own));
            }
        }
        if !self.reads_groups || !rules.has_groups {
            groups.clear();
        }
        combinations(groups.len()).into_iter().find_map(|indexes| {
            let held = Vec::from_iter(indexes.into_iter().map(|index| &groups[index]));
            once(&everyone).chain(&users).find_map(|user| try_client(user, &held, &everyone, &test))
        })
    }
}

fn try_client(
    user: &Candidate<'_>,
    held: &[&Candidate<'_>],
    everyone: &Candidate<'_>,
    test: impl Fn(&PrincipalContext<'_>) -> bool,
) -> Option<String> {
    let names = Vec::from_iter(held.iter().map(|group| group.principal));
    let groups = Groups::new(&names, false);
    let named = [user, everyone].into_iter().chain(held.iter().copied()).flat_map(|candidate| &candidate.addresses);
    let passes =
        |&address: &IpAddr| test(&PrincipalContext { principal: user.principal, groups: groups.clone(), address });
    let address = once(UNUSED_ADDRESS).chain(named.copied()).find(passes)?;
    let mut client = user.principal.to_owned();
    if !names.is_empty() {
        client += &format!(" with a token that could name {}", names.join(" and "));
    }
    if address != UNUSED_ADDRESS {
        client += &format!(" at {address}");
    }
    Some(client)
}
