//! What belongs to one cluster, and what a drill or a restore leaves behind.

use super::*;

/// Starts a cluster whose nodes log in as `node`, who is no super user.
fn site(password: &str) -> (Node, Cli) {
    cluster_with(&format!("sasl.jaas.config=ScramLoginModule required username=\"node\" password=\"{password}\";"))
}

#[test]
fn a_restore_leaves_out_brokers_and_places_and_agrees_with_its_backup() {
    let ((old, old_cli), (_new, cli), dir) = (site("east"), site("west"), tempfile::tempdir().unwrap());
    let at = dir.path().display();
    for cli in [&old_cli, &cli] {
        cli.pipe("user create node --update --password-file -", "password");
    }
    old_cli.ok("topic create t -p 1 -c preferred.leader.rack=east -c retention.bytes=1");
    old_cli.ok("topic produce t --value v");
    old_cli.ok("topic create strict -p 1 -c min.insync.replicas=2");
    old_cli.ok("cluster config set balancer.drain=7 balancer.maintenance=1");
    old_cli.ok(&format!("backup create {at}"));
    cli.ok(&format!("backup restore {at}"));
    assert!(!cli.ok("cluster config list").contains("balancer") && !cli.ok("topic describe t").contains("east"));
    let compared = cli.ok(&format!("cluster compare --with-backup {at}"));
    for item in ["user node", "topic t: retention.bytes", "topic strict: min.insync.replicas"] {
        assert!(compared.contains(&format!("Expected: {item}")), "{compared}");
    }
    assert_differs(&cli, &format!("--with-cluster {}", old.bootstrap()), &["topics"]);
    cli.ok("topic alter t -c retention.ms=3600000");
    assert_differs(&cli, &format!("--with-backup {at}"), &["topics"]);
}

#[test]
fn a_reversal_keeps_the_nodes_login_and_the_acls_of_topics_that_stay() {
    let ((old, old_cli), (standby, cli)) = (site("east"), site("west"));
    old_cli.pipe("user create node --update --password-file -", "east");
    old_cli.ok("topic create t -p 1");
    old_cli.ok("acl create --allow-principal revoked --operation Read --topic *");
    switch(&old, &cli);
    cli.pipe("user create node --update --password-file -", "west");
    cli.ok("acl delete --principal revoked -y");
    old_cli.ok("topic create payroll -p 1");
    old_cli.ok("acl create --deny-principal analyst --operation All --topic pay --resource-pattern-type prefixed");
    old_cli.ok("acl create --allow-principal clerk --operation Read --topic payroll");
    let reversed = old_cli.ok(&format!("mirror reverse m --source {} -y", standby.bootstrap()));
    assert!(reversed.contains("User:node runs this cluster"), "{reversed}");
    assert!(old_cli.ok("mirror promote m -y").contains("nodes log in with it"));
    let acls = old_cli.ok("acl list");
    assert_eq!(["analyst", "clerk", "revoked"].map(|user| acls.contains(user)), [true, true, false], "{acls}");
}

/// Follows "Run a drill" in docs/operate/standby.md.
#[test]
fn a_standby_follows_revocations_after_a_drill() {
    let ((old, old_cli), (_standby, cli)) = (primary(), cluster());
    let create = format!("mirror create m --source {} {MIRROR_ALL}", old.bootstrap());
    let with_primary = format!("--with-cluster {}", old.bootstrap());
    cli.ok(&create);
    await_agreement(&cli, &with_primary);
    cli.ok("mirror promote m --force -y");
    change(&cli, "records", "2");
    cli.ok("mirror delete m");
    assert!(cli.ok(&format!("{create} --dry-run")).contains("promoted topics remain"));
    for line in ["schema delete s1 --permanent -y", "topic delete t jobs dlq.jobs _schemas -y"] {
        cli.ok(line);
    }
    assert!(cli.ok(&create).contains("follow the source again"));
    REVOCATIONS.iter().for_each(|line| _ = old_cli.ok(line));
    change(&old_cli, "quotas", "2");
    await_agreement(&cli, &with_primary);
}

#[test]
fn a_restore_of_an_earlier_state_gives_no_schema_id_a_second_meaning() {
    let ((_old, old_cli), dir) = (cluster(), tempfile::tempdir().unwrap());
    let at = dir.path().display();
    for number in ["1", "2"] {
        change(&old_cli, "schemas", number);
        old_cli.ok(&format!("backup create {at}"));
    }
    let first = &old_cli.json(&format!("backup list {at}"))[0];
    for (flag, field) in [("--backup", "id"), ("--at", "time")] {
        let (_new, cli) = cluster();
        cli.ok(&format!(
            "backup restore {at} {flag} {} --config cleanup.policy=delete",
            first[field].as_str().unwrap()
        ));
        change(&cli, "schemas", "3");
        assert!(cli.json("schema list s3")[0]["id"].as_i64() > Some(2), "{flag}");
    }
}
