//! `goatq mirror reverse`.

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::{Offset, TopicPartitionList};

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
    for text in ["gone: the source has deleted it", "would delete ACL", "would revoke access key", "cluster-configs"] {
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
    old_cli.ok("topic create atomic -p 1 -c retention.ms=-1");
    let open = open_transaction(&old, "atomic", "writer");
    cli.ok(&format!("mirror create m --source {} {MIRROR_ALL}", old.bootstrap()));
    cli.shows("mirror promote m --dry-run", "abort 1 open");
    cli.ok("mirror promote m --force -y");
    open.commit_transaction(CLIENT_TIMEOUT).unwrap();
    CHANGES.iter().for_each(|(kind, ..)| change(&old_cli, kind, "9"));
    old_cli.ok("topic produce jobs --value lost");
    old_cli.ok("queue purge jobs -y");
    ["schemas", "records", "offsets"].iter().for_each(|kind| change(&cli, kind, "2"));
    assert!(cli.json("schema list s2")[0]["id"].as_i64() > Some(1_000_000), "the primary has given out id 2");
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

#[test]
fn no_reader_stays_beyond_the_common_records_and_no_revoked_user_returns() {
    let ((old, old_cli), (standby, cli)) = (primary(), cluster());
    cli.ok(&format!("mirror create m --source {} --groups jobs,late {MIRROR_ALL}", old.bootstrap()));
    cli.ok("mirror promote m -y");
    old_cli.ok("topic produce jobs --value lost");
    old_cli.ok("group reset-offsets unselected --topic jobs --to end -y");
    for queue in ["late", "local"] {
        old_cli.ok(&format!("queue create {queue} --topic jobs --from start"));
        old_cli.ok(&format!("queue purge {queue} -y"));
    }
    old_cli.ok("user delete u1 -y");
    old_cli.ok("user create-key late");
    cli.ok("topic produce jobs --value new");
    assert!(old_cli.ok(&reverse(&standby)).contains("stay revoked here"));
    old_cli.ok("mirror promote m -y");
    assert_eq!(old_cli.ok("topic consume jobs -e -g unselected"), "new\n");
    assert_eq!(old_cli.json("queue purge local -y")["purged"], 1);
    assert!(!old_cli.ok("queue list").contains("late"));
    assert_eq!([old_cli.json("user list"), old_cli.json("user list-keys")], [json!([]), json!([])]);
}

#[test]
fn a_backup_of_a_forced_standby_keeps_the_skipped_schema_ids() {
    let ((old, _old_cli), (_standby, cli), (_new, new_cli)) = (primary(), cluster(), cluster());
    let dir = tempfile::tempdir().unwrap();
    cli.ok(&format!("mirror create m --source {}", old.bootstrap()));
    cli.shows("schema list", "s1");
    cli.ok("mirror promote m --force -y");
    cli.ok(&format!("backup create {}", dir.path().display()));
    new_cli.ok(&format!("backup restore {}", dir.path().display()));
    change(&new_cli, "schemas", "2");
    assert!(new_cli.json("schema list s2")[0]["id"].as_i64() > Some(1_000_000));
}

#[test]
fn a_reversal_aborts_only_the_transactions_of_its_topics() {
    let ((old, old_cli), (standby, cli)) = (cluster(), cluster());
    old_cli.ok("topic create t -p 1 -c retention.ms=-1");
    switch(&old, &cli);
    old_cli.ok("topic create local -p 1 -c retention.ms=-1");
    let [left, running] = ["t", "local"].map(|topic| open_transaction(&old, topic, topic));
    let consumer: BaseConsumer = client::config(&old).set("group.id", "g").create().unwrap();
    let mut offsets = TopicPartitionList::new();
    offsets.add_partition_offset("t", 0, Offset::Offset(1)).unwrap();
    left.send_offsets_to_transaction(&offsets, &consumer.group_metadata().unwrap(), CLIENT_TIMEOUT).unwrap();
    old_cli.ok(&reverse(&standby));
    old_cli.ok("mirror promote m -y");
    // The consumer asks for stable offsets.
    assert_eq!(consumer.committed_offsets(offsets, CLIENT_TIMEOUT).unwrap().elements()[0].offset(), Offset::Invalid);
    left.commit_transaction(CLIENT_TIMEOUT).unwrap_err();
    running.commit_transaction(CLIENT_TIMEOUT).unwrap();
}

#[test]
fn a_reversal_sets_aside_what_a_producer_writes_meanwhile() {
    const PARTITIONS: i32 = 100;
    let ((old, old_cli), (standby, cli)) = (cluster(), cluster());
    old_cli.ok(&format!("topic create t -p {PARTITIONS}"));
    switch(&old, &cli);
    let producer: BaseProducer = client::config(&old).set("linger.ms", "0").create().unwrap();
    producer.client().fetch_metadata(Some("t"), CLIENT_TIMEOUT).unwrap();
    let reversal = old_cli.spawn(&reverse(&standby), &[]);
    for partition in 0..PARTITIONS {
        producer.send(BaseRecord::<str, _>::to("t").partition(partition).payload("stray")).unwrap();
        wait_until("the response", || {
            producer.poll(std::time::Duration::from_millis(10));
            Ok((producer.in_flight_count() == 0).then_some(()))
        })
        .unwrap();
    }
    reversal.ends_with(0);
    old_cli.ok("mirror promote m -y");
    assert_eq!(old_cli.ok("topic consume t -e"), "");
}
