//! The scrubber, `goatq cluster verify`, and the commands for what they cannot repair.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use goatq_integration::cluster::{CLUSTER_ID, Cluster};
use goatq_protocol::record::BatchHeader;
use serde_json::json;

use super::security::Secured;
use super::*;
use crate::data_safety::support::metric;

const OFF: &str = "log.scrub.bytes.per.second=0";
const DOCTOR: &str = "cluster doctor --ignore disks,replication-factor,topic-configs";
/// The bytes of a batch's base offset.
const OFFSET_BYTES: usize = 8;

/// Creates a topic with four batches of one size. They are in the segment file when they are acknowledged.
fn fill(cli: &Cli, topic: &str, replicas: usize) {
    cli.ok(&format!("topic create {topic} -p 1 -r {replicas} -c durability=page-cache"));
    for value in 0..4 {
        cli.ok(&format!("topic produce {topic} --value {value}"));
    }
}

fn segment(node: &Node, topic: &str) -> PathBuf {
    node.data().join(format!("{topic}-0/{:020}.log", 0))
}

/// Changes a segment in place. `change` also gets the size of a batch.
fn edit(node: &Node, topic: &str, change: impl FnOnce(&mut [u8], usize)) {
    let mut bytes = fs::read(segment(node, topic)).unwrap();
    let size = BatchHeader::parse(&bytes).unwrap().size();
    change(&mut bytes, size);
    let file = OpenOptions::new().write(true).open(segment(node, topic)).unwrap();
    file.write_all_at(&bytes, 0).and_then(|()| file.sync_all()).unwrap();
}

fn flip_bit(node: &Node, topic: &str, batch: usize) {
    edit(node, topic, |bytes, size| bytes[(batch + 1) * size - 2] ^= 0x10);
}

/// Gives offset 1 the content of offset 2, which only a comparison can find.
fn misdirect_write(node: &Node, topic: &str) {
    edit(node, topic, |bytes, size| bytes.copy_within(2 * size + OFFSET_BYTES..3 * size, size + OFFSET_BYTES));
}

fn are_equal(cluster: &Cluster, topic: &str, expected: &[u8]) -> bool {
    let holders = cluster.nodes.iter().filter(|node| segment(node, topic).parent().unwrap().exists());
    holders.map(|node| fs::read(segment(node, topic))).all(|bytes| bytes.is_ok_and(|bytes| bytes == expected))
}

#[track_caller]
fn failed_verify(cli: &Cli, arguments: &str, code: i32) -> Value {
    let output = cli.output(&format!("cluster verify {arguments} --json"), b"");
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Returns the last command in the first remedy.
fn remedy(report: &Value) -> &str {
    report["findings"][0]["remedy"].as_str().unwrap().rsplit('`').nth(1).unwrap().strip_prefix("goatq ").unwrap()
}

fn three_nodes() -> (Cluster, Cli) {
    let cluster = Cluster::start_with(3, &[OFF, "log.cleaner.backoff.ms=100"]).unwrap();
    let cli = Cli::of(&cluster.nodes[0]);
    cli.ok("cluster wait --brokers 3");
    (cluster, cli)
}

#[test]
fn verify_and_the_scrubber_repair_replicas() {
    let (mut cluster, cli) = three_nodes();
    fill(&cli, "t", 3);
    assert_eq!(cli.shows(DOCTOR, "its scrubber is off"), Some(1));
    let good = fs::read(segment(&cluster.nodes[0], "t")).unwrap();
    let report = cli.json("cluster verify");
    assert_eq!([&report["replicas"], &report["bytes"], &report["repaired_segments"]], [3, 3 * good.len(), 0]);

    cluster.nodes.iter().enumerate().for_each(|(batch, node)| flip_bit(node, "t", batch));
    assert_eq!(cli.json("cluster verify t")["status"], "intact");
    assert!(are_equal(&cluster, "t", &good));
    misdirect_write(&cluster.nodes[1], "t");
    assert_eq!(cli.json("cluster verify t")["repaired_segments"], 1);
    assert!(are_equal(&cluster, "t", &good));

    cli.ok("cluster config set log.scrub.bytes.per.second=1000000 log.scrub.interval.ms=200");
    for damage in [misdirect_write, |node: &Node, topic: &str| flip_bit(node, topic, 1)] {
        damage(&cluster.nodes[2], "t");
        wait_until("the scrubber repairs the replica", || Ok(are_equal(&cluster, "t", &good).then_some(()))).unwrap();
    }
    cli.shows(DOCTOR, "Damaged segments on node 3 since its start");
    assert_eq!(cli.shows(DOCTOR, "No risks found."), Some(0));

    cluster.node(3).kill().unwrap();
    let report = failed_verify(&cli, "t --wait 0", 1);
    assert!(report["findings"].to_string().contains("node 3: cannot check its logs"), "{report}");

    for node in &cluster.nodes[..2] {
        edit(node, "t", |bytes, size| bytes[size..3 * size].fill(0));
    }
    for id in [1, 2] {
        cli.shows(DOCTOR, &format!("node {id} cannot repair t-0 at offsets 1-2"));
    }
    cli.fails("cluster skip-lost t:0 --offsets 2-2 --yes", 1, "must include them all");
    cli.fails("cluster skip-lost t:0 --offsets 1-2", 2, "broker 3 may have a good copy");
}

#[test]
fn bytes_overwritten_in_the_page_cache_are_not_served() {
    let (mut node, cli) = start();
    cli.ok("topic create t -p 1 -c durability=page-cache");
    // Shorter reads are always checked.
    cli.pipe("topic produce t", "a".repeat(100_000));
    // The tail cache has a good copy until the restart.
    node.terminate().unwrap();
    node.restart().unwrap();
    let cli = Cli::of(&node);
    assert_eq!(cli.ok("topic consume t --exit").len(), 100_001);
    cli.ok("cluster verify");
    flip_bit(&node, "t", 0);
    cli.fails("topic consume t --exit --wait 0", 1, "its leader cannot read offset 0");
}

/// Stops the brokers one by one, has the last lose half of its log, and starts it in the given turn.
fn lose_the_end_of_the_last_in_sync_replica(is_killed: bool, start_order: [usize; 2]) {
    let cluster = Cluster::start_with(1, &[]).unwrap();
    let mut brokers = [2, 3].map(|id| cluster.start_broker(id, CLUSTER_ID).unwrap());
    let cli = Cli::of(&cluster.nodes[0]);
    cli.ok("cluster wait --brokers 3");
    fill(&cli, "t", 2);
    cli.ok("cluster move t:0 --to 2,3 --yes");
    brokers[0].terminate().unwrap();
    if is_killed {
        brokers[1].kill().unwrap();
    } else {
        brokers[1].terminate().unwrap();
    }
    let file = OpenOptions::new().write(true).open(segment(&brokers[1], "t")).unwrap();
    file.set_len(file.metadata().unwrap().len() / 2).unwrap();
    for index in start_order {
        brokers[index].restart().unwrap();
        Cli::of(&brokers[index]).ok("topic list");
    }
    cli.ok("topic produce t --value 4");
    assert_eq!(cli.ok("topic consume t --exit"), "0\n1\n2\n3\n4\n");
}

#[test]
fn the_last_in_sync_replica_gets_back_what_looks_like_a_torn_write() {
    lose_the_end_of_the_last_in_sync_replica(true, [0, 1]);
}

#[test]
fn the_last_in_sync_replica_waits_for_a_copy_of_its_lost_end() {
    lose_the_end_of_the_last_in_sync_replica(false, [1, 0]);
}

#[test]
fn doctor_reports_lost_log_start_offsets() {
    let (mut node, cli) = start();
    fill(&cli, "t", 1);
    cli.ok("topic trim t --before 2 --yes");
    node.terminate().unwrap();
    fs::remove_file(node.data().join("log-start-offset-checkpoint")).unwrap();
    node.restart().unwrap();
    assert_ne!(cli.shows(DOCTOR, "trimmed records may be readable again"), Some(0));
    cli.ok("topic trim t --before 2 --yes");
    node.terminate().and_then(|_| node.restart()).unwrap();
    assert_eq!(cli.shows(DOCTOR, "No risks found."), Some(0));
    assert_eq!(cli.ok("topic consume t --exit"), "2\n3\n");
}

#[test]
fn an_operator_decides_a_tie() {
    let (cluster, cli) = three_nodes();
    fill(&cli, "t", 2);
    let holders: Vec<_> = (1..).zip(&cluster.nodes).filter(|(_, node)| segment(node, "t").exists()).collect();
    let [(source, sound), (_, altered)] = holders[..] else { panic!("the topic needs two replicas") };
    let good = fs::read(segment(sound, "t")).unwrap();
    misdirect_write(altered, "t");
    let report = failed_verify(&cli, "t", 7);
    assert_eq!(cli.shows(DOCTOR, "t-0 differs at offset 1"), Some(7));
    assert_eq!(metric(sound, "goatq_scrub_tied_partitions"), 1);
    cli.fails(&remedy(&report).replace("ID", "9"), 1, "are on brokers");
    cli.ok(&remedy(&report).replace("ID", &format!("{source} --yes")));
    assert!(are_equal(&cluster, "t", &good));
    assert_eq!(metric(sound, "goatq_scrub_tied_partitions"), 0);
}

#[test]
fn a_compacted_replica_that_lacks_a_key_is_not_intact() {
    let (mut cluster, cli) = three_nodes();
    cli.ok("topic create t -p 1 -r 3 -c cleanup.policy=compact -c durability=page-cache");
    for key in 0..4 {
        cli.pipe("topic produce t --key-separator :", format!("{key}:v\n"));
    }
    cluster.node(3).terminate().unwrap();
    let good = fs::read(segment(&cluster.nodes[0], "t")).unwrap();
    let size = BatchHeader::parse(&good).unwrap().size();
    fs::write(segment(&cluster.nodes[2], "t"), [&good[..size], &good[2 * size..]].concat()).unwrap();
    cluster.node(3).restart().unwrap();
    cli.ok("cluster wait --brokers 3 --healthy");
    let report = failed_verify(&cli, "t", 7);
    assert_eq!(cli.shows(DOCTOR, "t-0 differs at offset 1"), Some(7));
    cli.ok(&remedy(&report).replace("ID", "1 --yes"));
    // The repair seals the segment, so the cleaner may be replacing its file.
    wait_until("the replicas are equal", || Ok(are_equal(&cluster, "t", &good).then_some(()))).unwrap();
}

#[test]
fn replicas_that_compact_at_different_times_raise_no_alarm() {
    let (mut cluster, cli) = three_nodes();
    cluster.node(3).terminate().unwrap();
    cluster.node(3).restart_with("log.cleaner.enable=false").unwrap();
    cli.ok("cluster wait --brokers 3");
    cli.ok("topic create t -p 1 -r 3 -c cleanup.policy=compact -c segment.ms=1 -c min.cleanable.dirty.ratio=0");
    for round in 0..4 {
        cli.pipe("topic produce t --key-separator :", format!("a:{round}\nkey{}:v\n", round / 2));
    }
    wait_until("a replica compacts", || Ok(cluster.nodes[0].log().contains("log compacted").then_some(()))).unwrap();
    assert_eq!(cli.json("cluster verify")["repaired_segments"], 0);
    cli.ok("topic alter t -c cleanup.policy=delete --yes");
    assert_eq!(cli.json("cluster verify")["repaired_segments"], 0);
}

#[test]
fn the_printed_command_moves_past_records_without_a_copy() {
    let (mut node, cli) = start();
    fill(&cli, "t", 1);
    assert_eq!(cli.shows(DOCTOR, "no copy to compare with: 1. No risks found."), Some(0));
    cli.fails("cluster verify absent", 5, "absent");
    cli.fails("cluster skip-lost t:0 --offsets 1-2 --yes", 1, "reports damage");
    cli.fails("cluster skip-lost t:0 --offsets 2-1", 2, "expected FIRST-LAST");
    flip_bit(&node, "t", 1);
    let report = failed_verify(&cli, "t", 7);
    assert_eq!(report["lost"], json!([{ "topic": "t", "partition": 0, "first_offset": 1, "last_offset": 1 }]));
    node.terminate().and_then(|_| node.restart_with("log.scrub.interval.ms=200")).unwrap();
    assert_eq!(cli.shows(DOCTOR, remedy(&report)), Some(7));
    assert_eq!(metric(&node, "goatq_log_lost_partitions"), 1);
    cli.fails("topic consume t --offset 1 --exit --wait 0", 1, "cannot read offset 1; `goatq cluster doctor`");
    cli.fails(remedy(&report), 2, "--yes");
    assert_eq!(cli.ok(&format!("{} --yes", remedy(&report))), "Skipped offsets 1-1 of t-0.\n");
    assert_eq!(cli.ok("topic consume t --exit"), "0\n2\n3\n");
    assert_eq!(cli.shows(DOCTOR, "Offsets 1-1 of t-0 were lost and skipped."), Some(0));
    node.kill().and_then(|()| node.restart()).unwrap();
    cli.ok("cluster verify");
}

#[test]
fn a_pass_continues_after_a_restart() {
    let mut node = Node::start(&[OFF]).unwrap();
    let cli = Cli::of(&node);
    cli.ok("topic create t -p 100");
    cli.ok("cluster config set log.scrub.bytes.per.second=100000 log.scrub.interval.ms=1");
    let path = node.data().join(".goatq-scrub");
    let checkpoint = || Ok(serde_json::from_slice::<Value>(&fs::read(&path)?)?["checkpoint"].take());
    let index = |checkpoint: &Value| checkpoint["position"]["id"]["index"].as_i64();
    wait_until("a position is saved", || checkpoint().map(|saved| index(&saved))).unwrap();
    node.kill().unwrap();
    let before = checkpoint().unwrap();
    node.restart().unwrap();
    let after = wait_until("the next save", || checkpoint().map(|saved| (saved != before).then_some(saved))).unwrap();
    assert!(index(&after) > index(&before) && after["started_ms"] == before["started_ms"], "{before} {after}");
}

#[test]
fn discarding_records_needs_rights_on_the_cluster_and_the_topic() {
    let secured = Secured::start();
    let root = secured.login("root", "secret");
    fill(&root, "t", 1);
    flip_bit(&secured.node, "t", 1);
    let skip = format!("{} --yes", remedy(&failed_verify(&root, "t", 7)));
    let pick = "cluster pick-replica t:0 --broker 1 --yes";
    root.pipe("user create app --password-file -", "password");
    let app = secured.login("app", "password");
    let acl = |verb: &str, right: &str| root.ok(&format!("acl {verb} --allow-principal app --operation {right} --yes"));
    for right in ["Describe --cluster", "Describe --topic t", "Delete --topic t"] {
        acl("create", right);
    }
    for line in ["cluster verify", &skip, pick] {
        app.fails(line, 4, "permission denied");
    }
    acl("create", "Alter --cluster");
    acl("delete", "Delete --topic t");
    for line in [&skip, pick] {
        app.fails(line, 4, "permission denied");
    }
    failed_verify(&app, "t", 7);
    acl("create", "Delete --topic t");
    app.ok(&skip);
    assert!(secured.log().lines().any(|line| line.contains("accepted loss") && line.contains("User:app")));
}
