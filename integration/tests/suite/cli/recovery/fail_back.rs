//! `goatq mirror reverse`.

use super::*;

fn reverse(source: &Node) -> String {
    format!("mirror reverse m --source {} -y", source.bootstrap())
}

fn with(other: &Node) -> String {
    format!("--with-cluster {}", other.bootstrap())
}

#[test]
fn a_planned_fail_back_keeps_the_records_and_brings_each_kind_of_state_in_line() {
    let ((old, old_cli), (standby, cli)) = (primary(), cluster());
    old_cli.ok("topic create gone -p 1");
    old_cli.fails(&reverse(&standby), 5, "no mirror named m");
    switch(&old, &cli);
    CHANGES.iter().for_each(|(kind, ..)| change(&cli, kind, "2"));
    let changes = ["topic produce jobs --value open", "topic delete gone -y", "topic create new", "group delete g1 -y"];
    REVOCATIONS.iter().chain(&changes).for_each(|line| _ = cli.ok(line));

    let plan = old_cli.ok(&format!("{} --dry-run", reverse(&standby)));
    for text in ["gone: the source has deleted it", "deleted ACL", "revoked access key", "cluster-configs"] {
        assert!(plan.contains(text), "{text}: {plan}");
    }
    assert_eq!(old_cli.json("mirror status"), json!([]));
    let reversal = old_cli.json(&reverse(&standby));
    assert_eq!(reversal["kept"], json!(["_schemas", "dlq.jobs", "jobs", "t"]), "{reversal:#}");
    assert_eq!((&reversal["copied"], &reversal["diverged"]), (&json!(["new"]), &json!([])));
    old_cli.fails("mirror delete m --delete-topics -y", 1, "Promote it first");
    old_cli.ok("mirror promote m -y");
    assert_differs(&old_cli, &with(&standby), &["cluster-configs"]);

    CHANGES.iter().for_each(|(kind, ..)| change(&old_cli, kind, "3"));
    assert_eq!(old_cli.json("schema list s3")[0]["id"], 3);
    old_cli.fails(&reverse(&standby), 1, "run the command there");
    cli.ok(&reverse(&old));
    await_agreement(&cli, &with(&old));
}

#[test]
fn a_fail_back_after_a_forced_promotion_sets_aside_what_diverged() {
    let ((mut old, old_cli), (standby, cli)) = (primary(), cluster());
    old_cli.ok("topic create atomic -p 1");
    let open = open_transaction(&old, "atomic", "writer");
    cli.ok(&format!("mirror create m --source {} {MIRROR_ALL}", old.bootstrap()));
    cli.shows("mirror promote m --dry-run", "abort 1 open");
    cli.ok("mirror promote m --force -y");
    open.commit_transaction(CLIENT_TIMEOUT).unwrap();
    CHANGES.iter().for_each(|(kind, ..)| change(&old_cli, kind, "9"));
    old_cli.ok("topic produce jobs --value lost");
    old_cli.ok("queue purge jobs -y");
    ["schemas", "records", "offsets"].iter().for_each(|kind| change(&cli, kind, "2"));
    assert_eq!(cli.json("schema list s2")[0]["id"], 10_002, "the primary has given out id 2");
    ["jobs", "atomic"].iter().for_each(|topic| _ = cli.ok(&format!("topic produce {topic} --value later")));

    let reversal = old_cli.json(&reverse(&standby));
    assert_eq!(column(&reversal["diverged"], "topic"), json!(["_schemas", "atomic", "jobs", "t"]), "{reversal:#}");
    assert_eq!(
        reversal["diverged"][2],
        json!({ "topic": "jobs", "partition": 0, "first_offset": 2, "last_offset": 2 })
    );
    assert_eq!(reversal["copied"], json!(["_schemas"]));
    old_cli.ok("mirror promote m -y");
    old.terminate().unwrap();
    old.restart().unwrap();
    await_agreement(&old_cli, &with(&standby));
    assert_eq!(old_cli.ok("topic consume atomic -e --read-committed"), "later\n");

    let saved = std::fs::read_dir(old.data().join("jobs-0/diverged")).unwrap().next().unwrap().unwrap().path();
    assert!(String::from_utf8_lossy(&std::fs::read(saved).unwrap()).contains("lost"));
    old_cli.ok("topic undelete _schemas --as lost-schemas");
    old_cli.shows("topic consume lost-schemas -e", "s9");
}

#[test]
fn a_fail_back_leaves_alone_what_the_mirror_did_not_copy() {
    let ((old, old_cli), (standby, cli)) = (primary(), cluster());
    let dir = tempfile::tempdir().unwrap();
    old_cli.ok(&format!("backup create {}", dir.path().display()));
    cli.ok(&format!("mirror create m --source {} --topics t --groups none --no-acls", old.bootstrap()));
    old_cli.fails(&reverse(&standby), 1, "Promote all of it first");
    cli.ok("mirror promote m -y");
    assert!(old_cli.ok(&reverse(&standby)).contains("did not copy: users, acls, quotas, group-configs"));
    old_cli.ok("mirror promote m -y");
    assert_differs(&old_cli, &format!("--with-backup {}", dir.path().display()), &[]);
}
