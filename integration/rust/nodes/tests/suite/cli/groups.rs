//! `goatq group`, with each type of group.

use goatq_integration::cluster::send_request;
use goatq_protocol::message::streams_group_heartbeat::{Subtopology, Topology};
use goatq_protocol::message::{ShareGroupHeartbeatRequest, StreamsGroupHeartbeatRequest};
use rdkafka::consumer::{BaseConsumer, Consumer};
use serde_json::json;

use super::*;

fn start_with_records() -> (Node, Cli) {
    let (node, cli) = start();
    cli.pipe("topic produce t", numbers(0..10));
    cli.fails("group describe g", 5, "group g: not found");
    (node, cli)
}

/// Checks every command on group `g`, whose only member reads topic `t` until `leave`.
fn check_group(cli: &Cli, group_type: &str, leave: impl FnOnce()) {
    let group = cli.json("group describe g");
    assert_eq!((&group["type"], &group["members"][0]["assignment"]), (&json!(group_type), &json!({ "t": [0] })));
    cli.fails("group reset-offsets g --to start -y", 1, "1 active member");
    if matches!(group_type, "share" | "streams") {
        cli.fails("group reset-offsets g --to start --remove-members -y", 1, "group, whose members");
    }
    cli.fails("group delete g -y", 1, "active members");
    let from_file = "group reset-offsets g --from-file - -y";
    assert!(String::from_utf8_lossy(&cli.output(from_file, b"t,0,2").stderr).contains("1 active member"));
    leave();
    cli.shows(&format!("group list --type {group_type}"), &format!("g {group_type} Empty 0"));
    cli.pipe(from_file, "t,0,2");
    assert_eq!(cli.ok("group export-offsets g"), "t,0,2\n");
    match group_type {
        "share" => cli.fails("group export-offsets --all-groups", 5, "leaving out share group g"),
        _ => assert_eq!(cli.ok("group export-offsets --all-groups"), "g,t,0,2\n"),
    }
    cli.ok("group reset-offsets g --to 4 --topic t -y");
    cli.ok("group reset-offsets g --to +2 -y");
    assert_eq!(cli.json("group reset-offsets g --to -100 --dry-run")["changes"][0]["to"], 0);
    cli.fails("group reset-offsets g --to end", 2, "--yes");
    cli.shows("group lag", "g t 0 6 10 4");
    cli.ok("topic trim t --before 9 -y");
    assert_eq!(cli.json("group describe g")["lag"], 1);
    cli.ok("group delete-offsets g --topic t -y");
    assert_eq!(cli.json("group describe g")["offsets"], json!([]));
    cli.ok("group delete g -y");
    assert_eq!(cli.json("group delete g --if-exists -y")[0]["status"], "absent");
}

#[test]
fn classic_and_consumer_groups() {
    for protocol in ["classic", "consumer"] {
        let (node, cli) = start_with_records();
        let mut config = client::config(&node);
        config.set("group.id", "g").set("group.protocol", protocol).set("auto.offset.reset", "earliest");
        let consumer: BaseConsumer = config.create().unwrap();
        consumer.subscribe(&["t"]).unwrap();
        client::next(&consumer).unwrap();
        check_group(&cli, protocol, || drop(consumer));
    }
}

#[test]
fn share_groups() {
    let (node, cli) = start_with_records();
    let mut request = ShareGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        subscribed_topic_names: Some(vec!["t".into()]),
        ..Default::default()
    };
    let assigned = wait_until("an assignment", || {
        let response = send_request(&node, &request, 1)?;
        request.member_epoch = response.member_epoch;
        Ok(response.assignment.filter(|assignment| !assignment.topic_partitions.is_empty()))
    });
    assigned.unwrap();
    request.member_epoch = -1;
    check_group(&cli, "share", || assert_eq!(send_request(&node, &request, 1).unwrap().error_code, 0));
}

#[test]
fn streams_groups() {
    let (node, cli) = start_with_records();
    cli.ok("cluster config set --group g streams.initial.rebalance.delay.ms=0");
    let member = StreamsGroupHeartbeatRequest { group_id: "g".into(), member_id: "m".into(), ..Default::default() };
    let subtopology = Subtopology { subtopology_id: "0".into(), source_topics: vec!["t".into()], ..Default::default() };
    let join = StreamsGroupHeartbeatRequest {
        rebalance_timeout_ms: 60_000,
        process_id: Some("p".into()),
        topology: Some(Topology { epoch: 0, subtopologies: vec![subtopology] }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..member.clone()
    };
    wait_until("a task", || Ok(send_request(&node, &join, 0)?.active_tasks.filter(|tasks| !tasks.is_empty()))).unwrap();
    let leave = StreamsGroupHeartbeatRequest { member_epoch: -1, ..member };
    check_group(&cli, "streams", || assert_eq!(send_request(&node, &leave, 0).unwrap().error_code, 0));
}

#[test]
fn consume_commits_what_it_printed_and_names_stay_text() {
    let (_node, cli) = start_with_records();
    let consume = "topic consume t -g a\x1b[2J\nb";
    assert_eq!(cli.ok(&format!("{consume} -n 3")), numbers(0..3));
    cli.shows("group list", r"a\u{1b}[2J\nb classic Empty 0 7");
    cli.ok("topic trim t --before 5 -y");
    assert_eq!(cli.ok(&format!("{consume} -e")), numbers(5..10));
    assert_eq!(cli.ok(&format!("{consume} -e")), "");
    cli.fails("topic delete __consumer_offsets -y", 1, "internal topic");
}
