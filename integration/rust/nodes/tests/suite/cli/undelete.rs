//! `goatq topic undelete` and `purge`.

use std::path::PathBuf;

use goatq_integration::cluster::{metadata, send_request};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::fetch::{FetchPartition, FetchTopic};
use goatq_protocol::message::{DescribeLogDirsRequest, FetchRequest};
use serde_json::json;

use super::cluster::start_cluster;
use super::*;
use crate::groups::shares;

const RETAIN: &str = "deleted.topic.retention.ms=3600000";

/// Starts a node whose topic `t` has ten records.
fn start_retaining() -> (Node, Cli) {
    let (node, cli) = start();
    cli.ok(&format!("cluster config set {RETAIN}"));
    cli.pipe("topic produce t", numbers(0..10));
    (node, cli)
}

fn folders(node: &Node, part: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(node.data()).unwrap().map(Result::unwrap);
    entries.filter(|entry| entry.file_name().to_string_lossy().contains(part)).map(|entry| entry.path()).collect()
}

fn restart(node: &mut Node, cli: &Cli) {
    node.restart().unwrap();
    cli.ok("cluster wait");
}

#[test]
fn a_topic_is_invisible_and_returns_with_its_records_configs_and_offsets() {
    let (mut node, cli) = start_retaining();
    cli.ok("topic alter t -c max.message.bytes=12345");
    cli.ok("topic trim t --before 2 -y");
    cli.ok("topic consume t -g g -n 4");
    let before = cli.json("topic describe t");
    cli.ok("topic delete t -y");

    let topic_id = before["id"].as_str().unwrap().parse().unwrap();
    let topics = vec![FetchTopic { topic_id, partitions: vec![FetchPartition::default()], ..Default::default() }];
    let fetched = send_request(&node, &FetchRequest { topics, ..Default::default() }, 17).unwrap();
    assert_eq!(fetched.responses[0].partitions[0].error_code, ErrorCode::UnknownTopicId.code());
    assert_eq!((cli.json("topic list"), &cli.json("group describe g")["offsets"]), (json!([]), &json!([])));
    let dirs = send_request(&node, &DescribeLogDirsRequest { topics: None }, 4).unwrap();
    let shown = format!("{:?} {dirs:?} {}", metadata(&node).unwrap(), node.get("/metrics").unwrap());
    assert!(!shown.contains("deleted@") && shown.contains("goatq_deleted_topics 1"), "{shown}");

    node.kill().unwrap();
    restart(&mut node, &cli);
    assert_eq!(column(&cli.json("topic undelete"), "name"), json!(["t"]));
    cli.ok("topic undelete t");
    let after = cli.json("topic describe t");
    assert_eq!((&after["id"], &after["configs"]), (&before["id"], &before["configs"]));
    assert_eq!(cli.ok("topic consume t -e"), numbers(2..10));
    assert_eq!(cli.ok("topic consume t -e -g g"), numbers(6..10));
    cli.fails("topic undelete t", 5, "no such topic is recoverable");
}

#[test]
fn a_share_group_keeps_its_start_offset() {
    let (mut node, cli) = start_retaining();
    shares::create_queue(&node, "jobs");
    cli.pipe("topic produce jobs", numbers(0..10));
    let mut seek = shares::rewind("jobs");
    seek.topics[0].partitions[0].start_offset = 4;
    send_request(&node, &seek, 0).unwrap();
    shares::await_start_offset(&node, 4);
    cli.ok("topic delete jobs -y");
    node.kill().unwrap();
    restart(&mut node, &cli);
    cli.ok("topic undelete jobs --as work");
    shares::await_start_offset(&node, 4);
}

#[test]
fn a_broker_that_was_down_follows_two_topics_that_swapped_names() {
    let (mut cluster, cli) = start_cluster(&[RETAIN]);
    cli.ok("topic create a b -r 3");
    for (topic, records, consumed) in [("a", 0..10, 3), ("b", 10..30, 5)] {
        cli.pipe(&format!("topic produce {topic}"), numbers(records));
        cli.ok(&format!("topic consume {topic} -g g -n {consumed}"));
    }
    cluster.node(3).kill().unwrap();
    cli.shows("topic list", "under-replicated");
    cli.ok("topic delete a b -y");
    cli.ok("topic undelete a --as b --wait 1m");
    cli.fails("topic undelete b", 6, "--as");
    cli.ok("topic undelete b --as a --wait 1m");
    cluster.node(3).restart().unwrap();
    for (topic, records) in [("b", 3..10), ("a", 15..30)] {
        cli.ok(&format!("cluster move {topic} --to 3 -y"));
        assert_eq!(cli.ok(&format!("topic consume {topic} -e -g g --wait 1m")), numbers(records));
    }
    assert_eq!(folders(cluster.node(3), "-stray"), [] as [PathBuf; 0]);

    // A drain takes the only replica of a deleted topic along.
    cli.ok("topic delete b -y");
    assert!(String::from_utf8(cli.output("cluster drain 3", b"").stdout).unwrap().contains("deleted@"));
    cluster.node(3).terminate().unwrap();
    cli.ok("topic undelete b --wait 1m");
    assert_eq!(cli.ok("topic consume b -e --wait 1m"), numbers(0..10));
}

#[test]
fn the_name_is_free_at_once_and_purge_or_expiry_frees_the_space() {
    let (node, cli) = start_retaining();
    cli.ok("topic consume t -g g -n 7");
    cli.ok("topic delete t -y");
    cli.pipe("topic produce t", numbers(10..19));
    assert_eq!(cli.ok("topic consume t -e -g g"), numbers(10..19));
    cli.ok("topic delete t -y");
    cli.fails("topic undelete t", 2, "--id");
    let first = format!("topic undelete --id {}", cli.json("topic undelete")[1]["id"].as_str().unwrap());
    cli.fails(&format!("{first} --as a/b"), 1, "name is invalid");
    cli.ok(&format!("{first} --as old"));
    assert_eq!(cli.ok("topic consume old -e -g g"), numbers(7..10));
    cli.fails("topic purge t", 2, "--yes");
    cli.ok("topic purge t -y");

    cli.ok("cluster config set deleted.topic.retention.ms=1");
    cli.ok("topic delete old -y");
    cli.shows("topic undelete", "No recoverable topics");
    wait_until("the logs are removed", || Ok(folders(&node, "deleted@").is_empty().then_some(()))).unwrap();
    cli.ok("cluster config set deleted.topic.retention.ms=0");
    cli.ok("topic create final");
    cli.ok("topic delete final -y");
    cli.fails("topic undelete final", 5, "deleted.topic.retention.ms");
}

#[test]
fn transactions_that_were_open_at_the_deletion_end_as_their_producers_decide() {
    let (node, cli) = start_retaining();
    let [aborted, early, late] = ["aborted", "early", "late"].map(|id| open_transaction(&node, "t", id));
    cli.ok("topic delete t -y");
    aborted.abort_transaction(CLIENT_TIMEOUT).unwrap();
    early.commit_transaction(CLIENT_TIMEOUT).unwrap();
    cli.ok("topic undelete t --as u");
    late.commit_transaction(CLIENT_TIMEOUT).unwrap();
    cli.shows("topic consume u -e --read-committed", "8 9 early late");
}

#[test]
fn a_topic_whose_only_log_was_removed_needs_force() {
    let (mut node, cli) = start_retaining();
    cli.ok("topic delete t -y");
    node.terminate().unwrap();
    std::fs::remove_dir_all(&folders(&node, "deleted@")[0]).unwrap();
    restart(&mut node, &cli);
    cli.fails("topic undelete t", 1, "may have lost records");
    assert!(cli.ok("topic undelete t --force").contains("incomplete (partitions 0)"));
}

#[test]
fn a_log_that_is_missing_at_the_undelete_is_offline_instead_of_empty() {
    let (node, cli) = start_retaining();
    cli.ok("topic delete t -y");
    let (folder, aside) = (folders(&node, "deleted@").remove(0), node.data().join("aside"));
    std::fs::rename(&folder, &aside).unwrap();
    cli.fails("topic undelete t --wait 0", 1, "partitions [0] are offline");
    std::fs::rename(&aside, &folder).unwrap();
    cli.shows("topic consume t -e", "0 1 2 3 4 5 6 7 8 9");
}
