//! `goatq transaction`.

use serde_json::json;

use super::security::Secured;
use super::*;

#[test]
fn an_open_transaction_is_listed_described_and_aborted() {
    let secured = Secured::start();
    let (root, app) = (secured.login("root", "secret"), secured.add_user("app"));
    root.shows("transaction list", "No transactions.");
    root.ok("topic create t -c retention.ms=-1");
    let (stuck, done) = (open_transaction(&secured.node, "t", "stuck"), open_transaction(&secured.node, "t", "done"));
    done.commit_transaction(CLIENT_TIMEOUT).unwrap();
    root.shows("transaction list", "done CompleteCommit");
    assert_eq!(column(&root.json("transaction list --open"), "transactional_id"), json!(["stuck"]));
    assert_eq!(root.json("transaction describe stuck")["partitions"], json!({ "t": [0] }));
    assert_eq!(root.json("transaction abort done")["status"], "unchanged");
    root.fails("transaction describe other", 5, "no transactional id other");

    assert_eq!(app.json("transaction list"), json!([]));
    app.fails("transaction describe stuck", 4, "transactional id");
    root.ok("acl create --allow-principal app --operation describe --transactional-id stuck");
    assert_eq!(column(&app.json("transaction list"), "state"), json!(["Ongoing"]));
    app.fails("transaction abort stuck -y", 4, "transactional id");
    root.ok("acl create --allow-principal app --operation write --transactional-id stuck");
    app.fails("transaction abort stuck", 2, "fenced");
    assert_eq!(app.json("transaction abort stuck -y")["status"], "aborted");
    assert_eq!(root.ok("topic consume t --read-committed -n 1"), "done\n");
    assert!(stuck.commit_transaction(CLIENT_TIMEOUT).is_err());
}
