use super::*;

/// Parses ACLs such as `Role:r +topic shop.*, User:u -txn tx, User:u in r`. A `*` after a name makes it a prefix.
fn acls(text: &str) -> BTreeSet<Acl> {
    let parse = |text: &str| {
        let [principal, kind, name] = text.split(' ').collect::<Vec<_>>()[..] else { panic!("{text}") };
        let resource_type = match kind.trim_start_matches(['+', '-']) {
            "in" => return Acl::membership(name, principal),
            "topic" => ResourceType::Topic,
            "txn" => ResourceType::TransactionalId,
            _ => ResourceType::Cluster,
        };
        Acl {
            resource_type,
            resource_name: name.trim_end_matches('*').into(),
            pattern_type: if name.ends_with('*') { PatternType::Prefixed } else { PatternType::Literal },
            principal: principal.into(),
            host: "*".into(),
            operation: AclOperation::All,
            allows: kind.starts_with('+'),
        }
    };
    text.split_terminator(", ").map(parse).collect()
}

/// `shop.orders` is promoted, `shop.carts` and `other` follow, and the source has deleted `gone`.
fn boundary(local: &BTreeSet<Acl>) -> Boundary {
    let topics =
        Sides { promoted: ["shop.orders".into()].into(), following: ["shop.carts".into(), "other".into()].into() };
    Boundary { orphans: ["gone".into()].into(), ..Boundary::new(topics, Sides::default(), local.iter()) }
}

/// Returns the ACLs after a round of copying, and checks that another round would change nothing.
fn follow(before: &str, source: &str) -> BTreeSet<Acl> {
    let mut copied = acls(before);
    let mut pinned = BTreeSet::new();
    let rounds = [1, 2].map(|_| {
        let local = &copied | &pinned;
        let boundary = boundary(&local);
        let plan = boundary.plan(&acls(source), &copied, &local.iter().collect());
        copied.retain(|acl| !plan.removed.contains(acl) || boundary.opens_orphan(acl, false));
        copied.extend(plan.wanted.into_iter().filter(|acl| !local.contains(acl) && !boundary.opens_orphan(acl, true)));
        pinned.extend(plan.pinned);
        &copied | &pinned
    });
    assert_eq!(rounds[0], rounds[1]);
    rounds[0].clone()
}

#[test]
fn a_membership_changes_nothing_about_a_promoted_topic() {
    // The role's ACLs; then what the user has after it joins on the source, and after it leaves.
    for (role, joined, left) in [
        ("Role:r +topic other", "User:u in r", ""),
        ("Role:r +topic shop.orders", "", "User:u in r"),
        ("Role:r -topic shop.orders", "", "User:u in r"),
        ("Role:r +topic shop.*", "User:u +topic shop.carts", "User:u +topic shop.orders"),
        ("Role:r -topic shop.*", "User:u -topic shop.carts", "User:u -topic shop.orders"),
        (
            "Role:r +topic shop.orders, Role:r +txn tx, Role:r +cluster c",
            "User:u +txn tx, User:u +cluster c",
            "User:u +topic shop.orders, User:u +txn tx",
        ),
        ("Role:r -topic gone, Role:r +topic other", "User:u in r", "User:u -topic gone"),
        ("Role:r +topic gone, Role:r -topic other", "User:u -topic other", ""),
    ] {
        let with_member = format!("{role}, User:u in r");
        assert_eq!(follow(role, &with_member), &acls(role) | &acls(joined), "joins {role}");
        assert_eq!(follow(&with_member, role), &acls(role) | &acls(left), "leaves {role}");
    }
}

#[test]
fn a_role_that_the_source_deletes_stays_for_the_promoted_topics() {
    let before = "Role:r +topic shop.*, Role:r +txn tx, User:u in r";
    assert_eq!(follow(before, ""), acls("Role:r +topic shop.orders, Role:r +txn tx, User:u in r"));
    // Its former member does not get the role's next grant.
    assert_eq!(
        follow("Role:r +topic shop.orders, User:u in r", "Role:r +topic other"),
        acls("Role:r +topic shop.orders, Role:r +topic other, User:u +topic shop.orders")
    );
}

#[test]
fn a_user_of_a_promoted_topic_keeps_what_it_needs_whichever_role_gives_it() {
    for kept in [
        "Role:r +topic shop.orders, User:u in r, User:u +txn tx",
        "User:u +topic shop.orders, User:u in r, Role:r +txn tx",
        "Role:r +topic shop.orders, User:u in r, User:u in s, Role:s +txn tx",
        "Role:r +topic shop.orders, Group:g in r, User:u +txn tx",
        "User:u +topic shop.orders, Group:g +txn tx",
    ] {
        assert_eq!(follow(kept, ""), acls(kept));
    }
    let app = "Role:r +topic shop.orders, User:u in r";
    assert_eq!(follow(&format!("{app}, User:v in s, Role:s +txn tx"), app), acls(app));
    let denial = format!("{app}, Role:s -txn tx");
    assert_eq!(follow(app, &format!("{denial}, User:u in s")), acls(&denial));
    let served = boundary(&acls(&format!("{app}, Group:g in r")));
    assert_eq!(["User:u", "User:v"].map(|user| served.serves(user)), [true, false]);
}
