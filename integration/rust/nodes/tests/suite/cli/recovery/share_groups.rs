//! Plain share groups in a standby. `integration/suites/migration` has those of Kafka.

use goatq_integration::cluster::send_request;
use goatq_protocol::message::FindCoordinatorRequest;

use super::*;
use crate::cli::backup::set_share_offset;

/// Returns a cluster with the records `a` to `d`, of which the group `billing` has finished the first.
fn with_backlog() -> (Node, Cli) {
    let (node, cli) = start();
    cli.ok("topic create t -p 1");
    cli.pipe("topic produce t", "a\nb\nc\nd\n");
    send_request(&node, &FindCoordinatorRequest { key: "billing".into(), ..Default::default() }, 1).unwrap();
    set_share_offset(&node, "billing", 1);
    (node, cli)
}

#[test]
fn a_share_group_keeps_its_backlog_through_a_promotion_and_a_fail_back() {
    let (old, old_cli) = with_backlog();
    let (standby, cli) = start();
    let with_old = format!("--with-cluster {}", old.bootstrap());
    let created = cli.ok(&format!("mirror create m --source {}", old.bootstrap()));
    assert!(created.contains("1 group(s)") && !created.contains("share group"), "{created}");
    await_agreement(&cli, &with_old);
    assert_eq!(old_cli.ok("queue receive billing"), "b\n");
    let promoted = cli.both("mirror promote m -y");
    assert!(!format!("{promoted:?}").contains("billing"), "{promoted:?}");
    assert_differs(&cli, &with_old, &[]);
    assert_eq!(cli.ok("queue receive billing"), "c\n");
    assert_differs(&cli, &with_old, &["queues"]);

    let reversed = old_cli.ok(&format!("mirror reverse m --source {} -y", standby.bootstrap()));
    assert!(!reversed.contains("share group"), "{reversed}");
    old_cli.ok("mirror promote m -y");
    assert_eq!(old_cli.ok("queue receive billing"), "d\n");
}

#[test]
fn a_share_group_without_a_start_offset_begins_where_it_would_on_the_source() {
    let (old, old_cli) = with_backlog();
    let (_standby, cli) = start();
    ["early", "late"].iter().for_each(|group| set_share_offset(&old, group, -1));
    old_cli.ok("cluster config set --group early share.auto.offset.reset=earliest");
    cli.ok(&format!("mirror create m --source {}", old.bootstrap()));
    cli.ok("mirror promote m -y");
    assert_eq!(cli.ok("queue receive early"), "a\n");
    cli.fails("queue receive late --idle-timeout 1s", 5, "delivered no job");
}

#[test]
fn a_queue_without_its_dead_letter_topic_gets_its_start_offset_and_keeps_its_state_in_a_fail_back() {
    let (old, old_cli) = start();
    let (standby, cli) = start();
    old_cli.ok("queue create jobs -p 1");
    old_cli.pipe("topic produce jobs", "a\nb\nc\n");
    assert_eq!(old_cli.ok("queue receive jobs"), "a\n");
    cli.ok(&format!("mirror create m --source {} --topics jobs", old.bootstrap()));
    cli.ok("mirror promote m -y");
    cli.shows("group describe jobs --json", r#""committed": 1"#);
    assert_eq!(old_cli.ok("queue receive jobs"), "b\n");
    old_cli.ok(&format!("mirror reverse m --source {} -y", standby.bootstrap()));
    old_cli.ok("mirror promote m -y");
    assert_eq!(old_cli.ok("queue receive jobs"), "c\n");
}

#[test]
fn a_share_group_that_cannot_follow_the_source_blocks_the_promotion() {
    let (old, _old_cli) = with_backlog();
    let (_standby, cli) = start();
    cli.ok("topic create own -p 1");
    cli.ok("group reset-offsets billing --topic own --to end -y");
    cli.ok(&format!("mirror create m --source {}", old.bootstrap()));
    cli.shows("mirror status", "group billing: a group of another type has its name");
    assert_eq!(cli.shows("mirror promote m --dry-run", "a group of another type has its name"), Some(1));
    cli.ok("group delete billing -y");
    cli.shows("group describe billing --json", r#""committed": 1"#);

    let worker = cli.spawn("queue receive billing -n 9 --idle-timeout 10m", &[]);
    cli.shows("mirror status", "group billing: it has members in this cluster");
    assert_eq!(cli.shows("mirror promote m --dry-run", "stop them until the promotion"), Some(1));
    worker.interrupt();
    worker.ends_with(0);
    cli.ok("mirror promote m -y");
    assert_eq!(cli.ok("queue receive billing"), "b\n");
}
