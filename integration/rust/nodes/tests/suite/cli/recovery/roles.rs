//! Roles and guardrails in restores, promotions and reversals.

use goatq_integration::cluster::send_request;
use goatq_metadata::image::ResourceType;
use goatq_protocol::message::create_acls::AclCreation;
use goatq_protocol::message::delete_acls::DeleteAclsFilter;
use goatq_protocol::message::{CreateAclsRequest, DeleteAclsRequest};

use super::*;
use crate::data_safety::upgrade::start_on_fixture;

const USERS: [&str; 3] = ["ada", "bob", "eve"];
const TOPICS: [&str; 2] = ["shop.carts", "shop.orders"];

fn join(node: &Node, role: &str, user: &str) {
    let creations = vec![AclCreation {
        resource_type: ResourceType::Role.id(),
        resource_name: role.into(),
        resource_pattern_type: 3,
        principal: format!("User:{user}").into(),
        host: "*".into(),
        operation: 2,
        permission_type: 3,
    }];
    assert_eq!(send_request(node, &CreateAclsRequest { creations }, 3).unwrap().results[0].error_code, 0);
}

fn leave(node: &Node, role: &str, user: &str) {
    let filters = vec![DeleteAclsFilter {
        resource_type_filter: ResourceType::Role.id(),
        resource_name_filter: Some(role.into()),
        pattern_type_filter: 1,
        principal_filter: Some(format!("User:{user}").into()),
        host_filter: None,
        operation: 1,
        permission_type: 1,
    }];
    assert_eq!(send_request(node, &DeleteAclsRequest { filters }, 3).unwrap().filter_results[0].matching_acls.len(), 1);
}

/// Returns a cluster in which ada and eve have the role `shop`, and a second role bans eve from `shop.orders`.
fn shop() -> (Secured, Cli) {
    let secured = Secured::start();
    let root = Cli::of(&secured.node);
    USERS.iter().for_each(|user| _ = secured.add_user(user));
    TOPICS.iter().for_each(|topic| _ = root.ok(&format!("topic create {topic} -p 1")));
    root.ok("acl create --allow-principal Role:shop --operation Read --topic shop. --resource-pattern-type prefixed");
    root.ok("acl create --deny-principal Role:banned --operation All --topic shop.orders");
    root.ok("guardrail set shop. --max-partitions 3");
    for (role, user) in [("shop", "ada"), ("shop", "eve"), ("banned", "eve")] {
        join(&secured.node, role, user);
    }
    (secured, root)
}

fn empty() -> (Secured, Cli) {
    let secured = Secured::start();
    let root = Cli::of(&secured.node);
    (secured, root)
}

/// Lists the users to whom a topic is visible.
fn users_of(secured: &Secured, topic: &str) -> String {
    let sees = |user: &&str| secured.login(user, "meadow").ok("topic list").split_whitespace().any(|it| it == topic);
    USERS.into_iter().filter(sees).collect::<Vec<_>>().join(" ")
}

fn mirror(source: &Secured, flags: &str) -> String {
    format!("mirror create m --source {} {flags}", source.node.bootstrap())
}

/// Has the mirror copy everything now, and returns its warnings.
fn sync(root: &Cli) -> String {
    let checked = wait_until("the checks pass", || {
        let output = root.output("mirror promote m --dry-run", b"");
        anyhow::ensure!(output.status.success(), "{output:?}");
        Ok(Some(String::from_utf8(output.stdout)?))
    });
    checked.unwrap()
}

#[track_caller]
fn assert_has(output: &str, texts: &[&str]) {
    texts.iter().for_each(|text| assert!(output.contains(text), "{text}: {output}"));
}

#[test]
fn a_restore_brings_back_roles_and_guardrails_and_compare_names_a_membership() {
    let (_old, old_root) = shop();
    let (new, root) = empty();
    let dir = tempfile::tempdir().unwrap();
    let at = dir.path().display();
    let backup = old_root.json(&format!("backup create {at}"));
    assert_eq!(json!([backup["acls"], backup["memberships"]]), json!([2, 3]));
    let planned = root.ok(&format!("backup restore {at} --dry-run"));
    assert_has(&planned, &["User:eve is a member of role banned", "create guardrail shop.*: max_partitions=3"]);
    root.ok(&format!("backup restore {at}"));
    assert_eq!(TOPICS.map(|topic| users_of(&new, topic)), ["ada eve", "ada"]);
    assert_differs(&root, &format!("--with-backup {at}"), &[]);

    leave(&new.node, "banned", "eve");
    assert_eq!(
        root.shows(&format!("cluster compare --with-backup {at}"), "User:eve is a member of role banned"),
        Some(7)
    );
    root.ok("guardrail set shop. --max-partitions 5");
    let again = root.ok(&format!("backup restore {at} --exclude-topics .*"));
    assert_has(&again, &["memberships (3)", "guardrail shop.*: kept this cluster's"]);
    assert_eq!(users_of(&new, "shop.orders"), "ada eve");
}

#[test]
fn a_renamed_topic_keeps_a_roles_deny_for_its_present_and_former_members() {
    let (secured, root) = shop();
    let dir = tempfile::tempdir().unwrap();
    let at = dir.path().display();
    root.ok(&format!("backup create {at}"));
    leave(&secured.node, "banned", "eve");
    join(&secured.node, "banned", "bob");
    join(&secured.node, "shop", "bob");
    root.ok(&format!("backup restore {at} --topic shop.orders --rename-to shop.old"));
    assert_eq!(["shop.orders", "shop.old"].map(|topic| users_of(&secured, topic)), ["ada eve", "ada"]);
}

#[test]
fn roles_and_guardrails_follow_through_a_promotion_and_a_reversal() {
    let (old, old_root) = shop();
    let (standby, root) = empty();
    assert_has(&root.ok(&mirror(&old, "--dry-run")), &["guardrails: shop.*; use --copy guardrails"]);
    let create = mirror(&old, "--copy users,guardrails --exclude-topics local");
    assert_has(
        &root.ok(&format!("{create} --dry-run")),
        &["2 ACL(s), with 3 membership(s)", "would add member Role:banned: User:eve", "would create guardrail"],
    );
    root.ok(&create);
    root.ok("mirror promote m -y");
    assert_eq!(TOPICS.map(|topic| users_of(&standby, topic)), ["ada eve", "ada"]);
    root.shows("guardrail list", "shop.*");

    // Only the former primary has the topic `local`.
    old_root.ok("topic create local -p 1");
    old_root.ok("acl create --allow-principal Role:shop --operation Read --topic local");
    old_root.ok("acl create --deny-principal Role:banned --operation All --topic local");
    old_root.ok("guardrail set late. --max-partitions 1");
    leave(&old.node, "shop", "ada");
    leave(&standby.node, "banned", "eve");
    join(&standby.node, "shop", "bob");
    root.ok("guardrail set shop. --max-partitions 5");
    let reversed = old_root.ok(&format!("mirror reverse m --source {} -y", standby.node.bootstrap()));
    assert_has(
        &reversed,
        &[
            "removed member Role:banned: User:eve",
            "return from the source: User:ada is a member of role shop",
            "also applies to topics outside the mirror: User:bob is a member of role shop",
            "deleted guardrail late.*",
            "altered guardrail shop.*: max_partitions=5",
        ],
    );
    old_root.ok("mirror promote m -y");
    assert_eq!(["shop.orders", "local"].map(|topic| users_of(&old, topic)), ["ada bob eve", "ada bob"]);
    assert_eq!(old_root.json("guardrail list"), root.json("guardrail list"));
}

#[test]
fn a_membership_on_the_source_has_no_say_over_a_promoted_topic() {
    let (source, source_root) = shop();
    let (standby, root) = empty();
    source_root.ok("acl create --allow-principal Role:shop --operation Describe --cluster");
    root.ok(&mirror(&source, "--copy users,guardrails"));
    sync(&root);
    root.ok("mirror promote m --topics shop.orders -y");
    leave(&source.node, "banned", "eve");
    source_root.ok("user delete ada -y");
    join(&source.node, "shop", "bob");
    assert_has(
        &sync(&root),
        &["promoted: User:bob is a member of role shop", "promoted: User:eve is a member of role banned"],
    );
    assert_eq!(TOPICS.map(|topic| users_of(&standby, topic)), ["bob eve", "ada"]);
    standby.login("ada", "meadow").fails("acl list", 4, "");

    assert_has(&root.ok("mirror delete m --delete-topics -y"), &["deleted guardrail shop.*"]);
    let sees = |user| standby.login(user, "meadow").ok("topic list").contains("shop.orders");
    assert_eq!(["ada", "eve"].map(sees), [true, false]);
}

#[test]
fn a_mirror_that_is_rebuilt_after_a_drill_takes_over_memberships_and_guardrails() {
    let (source, source_root) = shop();
    let (standby, root) = empty();
    let create = mirror(&source, "--copy users,guardrails");
    root.ok(&create);
    root.ok("mirror promote m -y");
    join(&standby.node, "shop", "bob");
    root.ok("topic delete shop.carts shop.orders -y");
    root.ok("mirror delete m -y");
    assert_has(&root.ok(&create), &["\"User:bob is a member of role shop\" exists only in this cluster"]);
    leave(&source.node, "shop", "ada");
    source_root.ok("guardrail delete shop. -y");
    sync(&root);
    assert_eq!(users_of(&standby, "shop.orders"), "bob");
    assert!(!root.ok("guardrail list").contains("shop."));
}

#[test]
fn a_cluster_below_their_format_level_refuses_roles_and_guardrails() {
    let (source, source_root) = shop();
    let mut node = start_on_fixture("a26beba");
    node.terminate().unwrap();
    let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    node.restart_with_all(&[authorizer, "super.users=User:ANONYMOUS"]).unwrap();
    let root = Cli::of(&node);
    root.ok("cluster wait");
    let dir = tempfile::tempdir().unwrap();
    let restore = format!("backup restore {} --include acls", dir.path().display());
    source_root.ok(&format!("backup create {}", dir.path().display()));
    for line in [
        format!("{restore} --skip guardrails"),
        format!("backup restore {}", dir.path().display()),
        mirror(&source, "--topics shop.*"),
        mirror(&source, "--no-acls --copy guardrails"),
    ] {
        root.fails(&line, 1, "`goatq cluster upgrade`");
    }
    assert!(!root.ok("topic list").contains("shop."));

    // A mirror that is older than the roles goes on revoking, and grants nothing.
    [("shop", "ada"), ("shop", "eve"), ("banned", "eve")]
        .iter()
        .for_each(|(role, user)| leave(&source.node, role, user));
    source_root.ok("acl create --allow-principal revoked --operation Read --topic *");
    root.ok(&mirror(&source, "--topics shop.*"));
    root.shows("acl list", "User:revoked");
    source_root.ok("acl create --deny-principal Group:interns --operation Read --topic *");
    source_root.ok("acl create --allow-principal granted --operation Read --topic *");
    source_root.ok("acl delete --principal revoked -y");
    wait_until("the grant is revoked", || Ok((!root.ok("acl list").contains("User:revoked")).then_some(()))).unwrap();
    assert_eq!(root.shows("mirror status", "`goatq cluster upgrade`"), Some(1));
    assert!(!root.ok("acl list").contains("User:granted"));
    root.ok("cluster upgrade -y");
    root.shows("acl list", "User:granted");
}
