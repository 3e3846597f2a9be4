//! A topic that returns under a new name keeps the DENY rules of its old one.

use serde_json::json;

use super::security::Secured;
use super::*;

/// Lets `eve` and `app` do everything with all topics, except that `eve` may not read `pay-1`.
fn start_with_denial() -> (Secured, Cli) {
    let secured = Secured::start();
    let root = Cli::of(&secured.node);
    root.ok("cluster config set deleted.topic.retention.ms=3600000");
    root.ok("topic create pay-1 taken");
    root.ok("topic produce pay-1 --value secret");
    root.ok("acl create --allow-principal eve --allow-principal app --operation All --topic *");
    root.ok("acl create --deny-principal eve --operation Read --topic pay- --resource-pattern-type prefixed");
    (secured, root)
}

fn denied_topics(cli: &Cli) -> Value {
    let acls = cli.json("acl list");
    let denials = acls.as_array().unwrap().iter().filter(|acl| acl["permission"] == "deny");
    denials.map(|acl| acl["resource_name"].clone()).collect()
}

#[test]
fn an_undelete_copies_the_denials_if_its_user_may() {
    let (secured, root) = start_with_denial();
    let [eve, app] = ["eve", "app"].map(|user| secured.add_user(user));
    root.ok("topic delete pay-1 -y");
    app.fails("topic undelete pay-1 --as open", 4, "needs Alter on the cluster");
    root.fails("topic undelete pay-1 --as taken", 6, "already exists");
    root.fails("topic undelete pay-1 --as *", 1, "name is invalid");
    app.ok("topic undelete pay-1 --as pay-2");
    assert_eq!(denied_topics(&root), json!(["pay-"]));

    root.ok("topic delete pay-2 -y");
    root.ok("topic undelete pay-2 --as open");
    assert_eq!(denied_topics(&root), json!(["open", "pay-"]));
    eve.fails("topic consume open -e", 4, "Read");
    assert_eq!(app.ok("topic consume open -e"), "secret\n");
}

#[test]
fn a_restore_creates_the_denials_before_the_topic() {
    let (secured, root) = start_with_denial();
    let [eve, app] = ["eve", "app"].map(|user| secured.add_user(user));
    let folder = tempfile::tempdir().unwrap();
    let restore = format!("backup restore {} --topic pay-1 --rename-to", folder.path().display());
    root.ok(&format!("backup create {}", folder.path().display()));
    // Only the backup has the first rule, and only the cluster the second, which covers the user who restores.
    root.ok("acl delete --topic pay- --resource-pattern-type prefixed -y");
    root.ok("acl create --deny-principal app --operation Write --topic pay-1");
    root.ok("acl create --allow-principal app --operation Alter --cluster");
    root.fails(&format!("{restore} taken"), 6, "exists");
    assert_eq!(root.json(&format!("{restore} open --dry-run"))["access"].as_array().unwrap().len(), 2);
    assert_eq!(denied_topics(&root), json!(["pay-1"]));

    app.ok(&format!("{restore} open"));
    eve.fails("topic consume open -e", 4, "Read");
    app.fails("topic produce open --value v", 4, "Write");
    assert_eq!(app.ok("topic consume open -e"), "secret\n");
    let order = wait_until("the audit log has both steps", || {
        let log = secured.log();
        Ok(log.find("Topic:Literal:open").zip(log.find("began restore")))
    });
    assert!(order.is_ok_and(|(denied, begun)| denied < begun), "{}", secured.log());

    let (_node, unguarded) = start();
    unguarded.fails(&format!("{restore} open"), 1, "--skip acls");
    unguarded.ok(&format!("{restore} open --skip acls"));
}
