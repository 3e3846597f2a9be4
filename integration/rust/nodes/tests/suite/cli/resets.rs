//! `goatq group reset-offsets` with running members, with missing rights and below format level 6.

use bytestring::ByteString;
use goatq_integration::cluster::send_request;
use goatq_protocol::wire::Message;
use rdkafka::Message as _;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};

use super::security::Secured;
use super::*;
use crate::data_safety::upgrade::start_on_fixture;

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10054", flexible = "10054+")]
struct ResetGroupRequest {
    group: ByteString,
    removes_members: bool,
    /// Always empty, so its element type does not matter.
    topics: Vec<i32>,
}

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10054", flexible = "10054+")]
struct ResetGroupResponse {
    error_code: i16,
    error_message: Option<ByteString>,
    error_topic: Option<ByteString>,
    removed: Vec<i32>,
}

/// Returns a member of group `g` that has read the three records of a new topic `skip`, and committed the first.
fn stuck_consumer(node: &Node, cli: &Cli, protocol: &str) -> BaseConsumer {
    cli.pipe("topic produce skip", numbers(0..3));
    let mut config = client::config(node);
    config.set("group.id", "g").set("group.protocol", protocol).set("client.id", "billing");
    config.set("auto.offset.reset", "earliest").set("enable.auto.commit", "false");
    if protocol == "classic" {
        config.set("heartbeat.interval.ms", "100");
    }
    let consumer: BaseConsumer = config.create().unwrap();
    consumer.subscribe(&["skip"]).unwrap();
    let mut read = (0..3).map(|_| client::next(&consumer).unwrap());
    consumer.commit_message(&read.next().unwrap(), CommitMode::Sync).unwrap();
    assert_eq!(Vec::from_iter(read.map(|record| record.offset())), [1, 2]);
    consumer
}

#[test]
fn a_running_consumer_rejoins_and_continues_from_the_new_offset() {
    let heartbeats = ["group.consumer.min.heartbeat.interval.ms=100", "group.consumer.heartbeat.interval.ms=100"];
    for protocol in ["classic", "consumer"] {
        let node = Node::start(&[&SMALL[..], &heartbeats].concat()).unwrap();
        let cli = Cli::of(&node);
        cli.ok("cluster wait");
        let consumer = stuck_consumer(&node, &cli, protocol);
        cli.fails("group reset-offsets g --to +1 -y", 1, "or pass --remove-members");
        let reset = cli.spawn("group reset-offsets g --to +1 --remove-members --wait 2m -y", &[]);
        assert_eq!(client::next(&consumer).unwrap().offset(), 2);
        let text = reset.ends_with(0).split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(text.contains("also in partitions that this reset does not name"), "{text}");
        assert!(text.ends_with("billing 127.0.0.1 - skip 0 2 1 of 1 member rejoined group g."), "{text}");
        consumer.commit_consumer_state(CommitMode::Sync).unwrap();
        assert_eq!(cli.ok("group export-offsets g"), "skip,0,3\n");
        // It no longer polls, so it cannot give up its partition.
        let (_, warnings) = cli.both("group reset-offsets g --to 0 --remove-members --wait 0 -y");
        assert!(warnings.contains("Not back yet: billing@127.0.0.1"), "{warnings}");
        drop(consumer);
        assert_eq!(cli.ok("group export-offsets g"), "skip,0,0\n");
    }
}

#[test]
fn a_reset_is_whole_and_audited_or_says_what_it_has_changed() {
    let secured = Secured::start();
    let root = secured.login("root", "secret");
    let app = secured.add_user("app");
    root.ok("topic produce a --value v");
    root.ok("topic produce b --value v");
    root.ok("group reset-offsets g --topics a,b --to start -y");
    root.ok("acl create --allow-principal app --operation describe --group * --topic b");
    root.ok("acl create --allow-principal app --operation read --topic a");
    app.fails("group reset-offsets g --to end -y", 4, "on the group that allows Read");
    root.ok("acl create --allow-principal app --operation read --group *");
    app.fails("group reset-offsets g --to end -y", 4, "topic b: permission denied");
    assert_eq!(root.ok("group export-offsets g"), "a,0,0\nb,0,0\n");

    let several = app.output("group reset-offsets --all-groups --from-file - -y", b"g,a,0,1\nh,b,0,1");
    let error = String::from_utf8_lossy(&several.stderr);
    assert!(error.contains("reset the first 1 of 2 groups, and stopped at group h"), "{error}");
    let is_event = |line: &str| line.contains("User:app") && line.contains("removed_members=0 offsets=a-0:0->1");
    wait_until("the reset is in the audit log", || Ok(secured.log().lines().any(is_event).then_some(()))).unwrap();

    // Kafka's request for a share group has a result for each partition.
    root.ok("queue create jobs --topic a");
    app.fails("group reset-offsets jobs --topics a,b --to end -y", 4, "reset 1 of 2 offsets, but not all");
}

#[test]
fn below_level_6_only_an_idle_group_is_reset() {
    let node = start_on_fixture("a26beba");
    let cli = Cli::of(&node);
    cli.ok("cluster wait");
    cli.ok("topic create skip --partitions 1");
    let consumer = stuck_consumer(&node, &cli, "consumer");
    cli.fails("group reset-offsets g --to +1 --remove-members -y", 1, "run `goatq cluster upgrade`");
    let request = ResetGroupRequest { group: "g".into(), removes_members: true, topics: Vec::new() };
    let refusal = send_request(&node, &request, 10_054).unwrap().error_message;
    assert!(refusal.as_ref().is_some_and(|it| it.contains("needs format level 6")), "{refusal:?}");
    drop(consumer);
    cli.shows("group list g", "Empty");
    cli.ok("group reset-offsets g --to +1 --remove-members -y");
    assert_eq!(cli.ok("group export-offsets g"), "skip,0,2\n");
}
