use AclOperation::{All, Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs, Read, Write};
use goatq_metadata::record::FormatLevelRecord;
use goatq_metadata::replay::replay;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};

use super::*;

const OPERATIONS: [AclOperation; 10] =
    [All, Read, Write, Create, Delete, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs];
const NAMES: [&str; 7] = ["*", "", "a", "ab", "abc", "b", "é"];
const HOSTS: [&str; 6] = ["*", "10.0.0.1", "10.0.0.2", "10.0.0.0/30", "10.0.1.0/24", "localhost"];
const PRINCIPALS: [&str; 9] =
    ["User:*", "User:ada", "User:bob", "Role:r", "Role:s", "Group:g", "Group:h", "Group:i", "Group:j"];
const MEMBERS: [&str; 4] = ["User:ada", "User:bob", "Group:g", "Group:h"];
const GROUPS: [&str; 4] = ["Group:g", "Group:h", "Group:i", "Group:j"];

fn authorizer(acls: &[Acl], open_without_rules: bool) -> Authorizer {
    let authorizer =
        Authorizer::new(AccessConfig { super_users: BTreeSet::from(["User:root".to_owned()]), open_without_rules })
            .with_groups(true);
    authorizer.update(&image(acls));
    authorizer
}

fn image(acls: &[Acl]) -> MetadataImage {
    let mut image = MetadataImage::default();
    replay(&mut image, &FormatLevelRecord { level: Gate::Roles.level() }.into()).unwrap();
    acls.iter().for_each(|acl| image.acls.add(acl.clone()));
    image
}

fn client<'a>(principal: &'a str, groups: Groups, from: &str) -> PrincipalContext<'a> {
    PrincipalContext { principal, groups, address: from.parse().unwrap() }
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
fn oracle(all: &[Acl], open: bool, client: &PrincipalContext<'_>, operation: AclOperation, name: &str) -> bool {
    let matches_resource = |acl: &&Acl| match acl.pattern_type {
        PatternType::Literal => &*acl.resource_name == name || &*acl.resource_name == "*",
        PatternType::Prefixed => name.starts_with(&*acl.resource_name),
    };
    let acls: Vec<_> = all.iter().filter(|acl| !acl.is_membership()).filter(matches_resource).collect();
    let has_match = |allows: bool| {
        let mut own = vec![client.principal];
        if !(allows && client.groups.only_deny()) {
            own.extend(client.groups.principals().iter().map(|group| &**group));
        }
        let is_member = |role: &str| own.iter().any(|member| all.contains(&Acl::membership(role, member)));
        acls.iter().any(|acl| {
            let implied: &[AclOperation] = match operation {
                Describe if allows => &[Describe, Read, Write, Delete, Alter],
                DescribeConfigs if allows => &[DescribeConfigs, AlterConfigs],
                _ => std::slice::from_ref(&operation),
            };
            acl.allows == allows
                && (acl.principal == "User:*" || own.contains(&&*acl.principal) || acl.role().is_some_and(is_member))
                && ["*", "10.0.0.0/30", &client.address.to_string()].contains(&&*acl.host)
                && (acl.operation == All || implied.contains(&acl.operation))
        })
    };
    !has_match(false) && (has_match(true) || acls.is_empty() && open)
}

fn entry() -> impl Strategy<Value = Acl> {
    let membership = (select(&["r", "s"][..]), select(&MEMBERS[..])).prop_map(|(role, it)| Acl::membership(role, it));
    prop_oneof![3 => acl(), 1 => membership]
}

fn acl() -> impl Strategy<Value = Acl> {
    let of = |all: &'static [&'static str]| select(all);
    (of(&NAMES), of(&PRINCIPALS), of(&HOSTS), select(&OPERATIONS[..]), any::<(bool, bool)>()).prop_map(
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
    fn the_rules_are_kafkas_with_roles_and_groups(
        acls in vec(entry(), 0..20),
        deleted in vec(entry(), 0..8),
        groups in subsequence(&GROUPS[..], 0..=3),
        only_deny: bool,
        open: bool,
    ) {
        let access = authorizer(&[&deleted, &acls[..acls.len() / 2]].concat(), open);
        let groups = Groups::new(&groups, only_deny);
        let callers = [client("User:ada", groups.clone(), "10.0.0.1"), client("User:eve", groups, "10.0.0.2")];
        // As on an open connection, the former ACLs have decided before.
        let latest = [LatestDecision::default(), LatestDecision::default()];
        latest[0].allows(&access, &callers[0], Read, (ResourceType::Topic, "a"));
        access.update(&image(&acls));
        for (caller, latest) in callers.iter().zip(&latest) {
            let (_, own) = access.roles_and_acls(caller);
            for operation in OPERATIONS.into_iter().skip(1) {
                let wanted = |name: &str| oracle(&acls, open, caller, operation, name);
                for name in ["a", "ab", "abcd", "b", "é", "éa", "z"] {
                    let found = latest.allows(&access, caller, operation, (ResourceType::Topic, name));
                    prop_assert_eq!(found, wanted(name), "{:?} {:?} {}", caller, operation, name);
                    if let Verdict::Acl(acl) = access.explain(caller, operation, ResourceType::Topic, name) {
                        prop_assert!(acl.allows == found && own.contains(&acl), "{} for {:?}", acl, caller);
                    }
                }
                let any = access.allows_any(caller, operation, ResourceType::Topic);
                let some = ["*", "a", "ab", "abc", "abd", "b", "ba", "é", "éz", "z"].into_iter().any(wanted);
                prop_assert!(!some || any, "{:?} should be allowed to {:?} some resource", caller, operation);
            }
        }
    }

    #[test]
    fn the_search_finds_a_client_if_any_user_with_any_groups_passes(mut acls in vec(entry(), 0..40)) {
        for acl in acls.iter_mut().filter(|acl| !acl.is_membership()) {
            acl.host = "*".into();
            acl.allows |= acl.operation != All;
            acl.operation = if acl.operation.id() % 2 == 0 { Read } else { Write };
        }
        let access = authorizer(&acls, false);
        let test = |caller: &PrincipalContext<'_>| {
            let may = |operation, name| oracle(&acls, false, caller, operation, name);
            may(Read, "b") && may(Write, "é") && !may(Read, "abc")
        };
        let exists = ["User:ada", "User:bob", "User:eve"].into_iter().any(|user| {
            (0..16).any(|bits| {
                let held = Vec::from_iter((0..4).filter(|bit| bits >> bit & 1 == 1).map(|bit| GROUPS[bit]));
                test(&client(user, Groups::new(&held, false), "10.9.9.9"))
            })
        });
        let found = access.find_user(&["b", "é", "abc"].map(|name| (ResourceType::Topic, name)), test);
        prop_assert_eq!(found.is_some(), exists, "{:?}", found);
    }
}

#[test]
fn groups_match_from_level_6() {
    let acl = Acl { resource_type: ResourceType::Topic, ..Acl::membership("a", "Group:g") };
    let access = authorizer(&[], false);
    let caller = client("User:ada", Groups::of_token(&["g".to_owned()]), "10.0.0.1");
    let mut below = MetadataImage::default();
    below.acls.add(acl.clone());
    let may_read = [below, image(&[acl])].map(|image| {
        access.update(&image);
        access.allows(&caller, Read, ResourceType::Topic, "a")
    });
    assert_eq!(may_read, [false, true]);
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
    assert!(["10.0.0.0/33", "10.0.0/8", "::/129", "host/8", "/"].into_iter().all(|host| Hosts::parse(host).is_none()));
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
        authorizer.allows(&client(principal, Groups::default(), "127.0.0.1"), Read, ResourceType::Topic, "a")
    };
    assert!(may("User:root") && !may("User:ada"));
}
