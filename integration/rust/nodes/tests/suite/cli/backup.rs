//! `goatq backup` with a directory. `integration/suites/tiering` covers S3, three nodes and concurrent transactions.

mod histories;
mod restores;
mod running;

use std::path::{Path, PathBuf};

use goatq_integration::cluster::{Cluster, partition, send_request};
use goatq_protocol::message::AlterShareGroupOffsetsRequest;
use goatq_protocol::message::alter_share_group_offsets::{AlterSharePartition, AlterShareTopic};
use serde_json::json;
use tempfile::TempDir;

use super::security::Secured;
use super::*;
use crate::data_safety::support::{copy, while_stopped};

fn location() -> (TempDir, String) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().display().to_string();
    (dir, path)
}

fn segments(folder: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let mut found: Vec<_> = paths.flat_map(|path| if path.is_dir() { segments(&path) } else { vec![path] }).collect();
    found.retain(|path| path.extension().is_some_and(|extension| extension == "segment"));
    found.sort();
    found
}

/// Returns `offset:value` of each record in a topic with one partition.
fn records(cli: &Cli, topic: &str) -> String {
    cli.ok(&format!("topic consume {topic} --exit --format %o:%v,"))
}

fn bounds(cli: &Cli, topic: &str) -> Value {
    let partition = &cli.json(&format!("topic describe {topic}"))["partitions"][0];
    json!([partition["start_offset"], partition["end_offset"]])
}

/// Sets a group's start offset in `t-0`, and creates the group if necessary. -1 leaves it without one.
pub(super) fn set_share_offset(node: &Node, group: &str, start_offset: i64) {
    let partitions = vec![AlterSharePartition { partition_index: 0, start_offset }];
    let topics = vec![AlterShareTopic { topic_name: "t".into(), partitions }];
    let request = AlterShareGroupOffsetsRequest { group_id: group.into(), topics };
    let altered = wait_until("the share group has an offset", || {
        let response = send_request(node, &request, 0)?;
        Ok((response.error_code == 0 && response.responses[0].partitions[0].error_code == 0).then_some(()))
    });
    altered.unwrap();
}

#[test]
fn a_new_cluster_gets_the_same_offsets_configs_and_groups() {
    let ((node, old), (_dir, at)) = (start(), location());
    old.ok("cluster config set log.retention.ms=-1");
    old.ok("topic create t -c max.message.bytes=54321");
    old.ok("topic create unused --partitions 2");
    for (topic, start) in [("t", 3), ("emptied", 5)] {
        old.pipe(&format!("topic produce {topic}"), numbers(0..5));
        old.ok(&format!("topic trim {topic} --before {start} -y"));
    }
    old.ok("group reset-offsets g --to 4 --topic t -y");
    set_share_offset(&node, "s", 4);
    old.ok("cluster config set --group s share.auto.offset.reset=earliest");
    let _open = open_transaction(&node, "t", "open");
    old.ok("topic produce t --value last");
    old.ok(&format!("backup create {at}"));
    assert_eq!(old.json(&format!("backup create {at}"))["copied_bytes"], 0);
    old.fails(&format!("backup restore {at}"), 6, "topic emptied exists");

    let (mut node, new) = start();
    new.ok(&format!("backup restore {at} --dry-run"));
    new.fails(&format!("backup restore {at} --replication-factor 2"), 1, "topic emptied");
    assert_eq!(new.json("topic list"), json!([]));
    assert_eq!(new.json(&format!("backup restore {at}"))["groups"], json!(["g", "s"]));
    node.kill().and_then(|()| node.restart()).unwrap();
    new.ok("topic produce t --value next --wait 1m");
    assert_eq!(records(&new, "t"), "3:3,4:4,6:last,7:next,");
    assert_eq!(json!(["t", "emptied", "unused"].map(|topic| bounds(&new, topic))), json!([[3, 8], [5, 5], [0, 0]]));
    new.shows("topic describe t", "54321");
    new.shows("cluster config list", "log.retention.ms");
    new.shows("cluster config list --group s", "earliest");
    new.shows("group lag", "g t 0 4 8");
    new.shows("group lag", "s t 0 4 8");
    assert_eq!((&new.json("group describe s")["type"], new.json("mirror status")), (&json!("share"), json!([])));
}

#[test]
fn a_backup_fails_while_a_group_has_no_coordinator() {
    let settings = ["offsets.topic.num.partitions=1", "offsets.topic.replication.factor=1"];
    let (mut cluster, (_dir, at)) = (Cluster::start_with(3, &settings).unwrap(), location());
    let first = Cli::of(cluster.node(1));
    first.ok("cluster wait --brokers 3");
    first.ok("topic create t --partitions 1 --replication-factor 3");
    first.ok("group reset-offsets g --to 0 --topic t -y");
    let offsets = wait_until("the topic is known", || partition(cluster.node(1), "__consumer_offsets", 0)).unwrap();
    let (coordinator, cli) = (offsets.leader_id, Cli::of(cluster.node(offsets.leader_id % 3 + 1)));
    set_share_offset(cluster.node(coordinator), "s", 0);

    cluster.node(coordinator).terminate().unwrap();
    let output = cli.output(&format!("backup create {at} --wait 2s"), b"");
    assert!(
        !output.status.success() && String::from_utf8_lossy(&output.stderr).contains("__consumer_offsets"),
        "{output:?}"
    );
    cluster.node(coordinator).restart().unwrap();
    cli.ok(&format!("backup create {at} --wait 1m"));
    let (_node, new) = start();
    assert_eq!(new.json(&format!("backup restore {at}"))["groups"], json!(["g", "s"]));
}

#[test]
fn a_tiered_topic_of_three_nodes_fits_one_node_without_tiering() {
    let (_dir, at) = location();
    let cluster = Cluster::start_with(3, &[&format!("remote.log.storage.url={at}")]).unwrap();
    let old = Cli::of(cluster.any().unwrap());
    old.ok("cluster wait --brokers 3 --wait 1m");
    old.ok("topic create t --replication-factor 3 -c min.insync.replicas=2 -c remote.storage.enable=true");
    old.ok("topic produce t --value a");
    old.ok(&format!("backup create {at}"));
    let (_node, new) = start();
    let output = new.ok(&format!("backup restore {at}"));
    assert!(output.contains("replication factor 3 get 1") && output.contains("t stays on local disks"), "{output}");
    new.ok("topic produce t --value b");
    assert_eq!(records(&new, "t"), "0:a,1:b,");
}

#[test]
fn a_topic_returns_as_of_a_time_under_a_new_name() {
    let ((node, cli), (_dir, at)) = (start(), location());
    cli.ok("topic create t -c retention.ms=-1");
    let (late, early) = (open_transaction(&node, "t", "late"), open_transaction(&node, "t", "early"));
    early.commit_transaction(CLIENT_TIMEOUT).unwrap();
    cli.ok("group reset-offsets g --to 0 --topic t -y");
    set_share_offset(&node, "s", 0);
    let first = cli.json(&format!("backup create {at}"));
    late.commit_transaction(CLIENT_TIMEOUT).unwrap();
    cli.ok("topic produce t --value mistake");
    cli.ok("group reset-offsets g --to 2 -y");
    set_share_offset(&node, "s", 2);
    let second = cli.json(&format!("backup create {at}"));

    let (id, time) = (second["id"].as_str().unwrap(), first["time"].as_str().unwrap());
    let restore = format!("backup restore {at} --backup {id} --topic t --rename-to");
    cli.ok(&format!("{restore} then --at {time}"));
    assert_eq!((records(&cli, "then").as_str(), bounds(&cli, "then")), ("1:early,", json!([0, 3])));
    cli.shows("group lag", "g then 0 0 3");
    cli.shows("group lag", "s then 0 0 3");
    cli.ok(&format!("{restore} now"));
    assert_eq!(records(&cli, "now"), records(&cli, "t"));
    cli.shows(&format!("{restore} x -c retention.ms=0 --dry-run"), "older than its retention.ms");
    cli.fails(&format!("{restore} x --at 2999-01-01"), 5, "create a backup");
    cli.fails(&format!("{restore} x --at 2h"), 2, "expected a time");
    cli.fails(&format!("{restore} __transaction_state"), 1, "internal topic");
    cli.fails(&format!("backup restore {at} --topics t,typo"), 5, "matches typo");
}

#[test]
fn a_corrupt_object_stops_a_restore_that_then_continues() {
    let ((_node, cli), (dir, at)) = (start(), location());
    let copied = ["a", "b"].map(|value| {
        cli.ok(&format!("topic produce t --value {value}"));
        cli.json(&format!("backup create {at}"))["copied_bytes"].clone()
    });
    let path = &segments(dir.path())[1];
    let intact = std::fs::read(path).unwrap();
    // The base offset, which the batch's CRC does not cover.
    std::fs::write(path, [&intact[..7], &[9], &intact[8..]].concat()).unwrap();
    assert_eq!(cli.shows(&format!("backup verify {at}"), "partition t-0: object"), Some(1));
    let restore = format!("backup restore {at} --topic t --rename-to copy");
    cli.fails(&restore, 1, "is corrupt");
    cli.fails("topic produce copy --value x", 1, "read-only");
    cli.shows("cluster doctor", "has not finished");
    cli.fails(&format!("{restore} -c retention.ms=-1"), 6, "has not finished");
    let status: Value = serde_json::from_slice(&cli.output("mirror status --json", b"").stdout).unwrap();
    let name = status[0]["name"].as_str().unwrap();
    cli.fails(&format!("mirror promote {name} --force -y"), 1, "has not finished");
    cli.ok(&format!("mirror delete {name} --delete-topics -y"));
    cli.fails(&restore, 1, "is corrupt");
    std::fs::write(path, intact).unwrap();
    assert_eq!(cli.json(&restore)["copied_bytes"], copied[1]);
    assert_eq!(records(&cli, "copy"), "0:a,1:b,");

    std::fs::remove_file(path).unwrap();
    cli.ok(&format!("backup create {at}"));
    cli.ok(&format!("backup verify {at}"));
    assert_eq!(cli.shows(&format!("backup verify {at} --all"), "does not exist"), Some(1));
}

#[test]
fn pruning_keeps_shared_objects_and_other_clusters() {
    let ((_node, cli), (_other_node, other), (dir, at)) = (start(), start(), location());
    let backups = [(&other, ""), (&cli, ""), (&cli, " --full"), (&cli, "")].map(|(cli, flag)| {
        cli.ok("topic produce t --value v");
        cli.json(&format!("backup create {at}{flag}"))
    });
    let [theirs, ours] =
        [0, 1].map(|n: usize| format!("{at} --cluster-id {}", backups[n]["cluster_id"].as_str().unwrap()));
    cli.fails(&format!("backup prune {at} --keep 1 -y"), 2, "--cluster-id");
    cli.fails(&format!("backup prune {ours} --keep 1"), 2, "--yes");
    cli.ok(&format!("backup prune {ours} --keep 1 --keep-within 1d -y"));
    cli.ok(&format!("backup prune {ours} --keep 1 --dry-run"));
    assert_eq!(segments(dir.path()).len(), 4);
    cli.ok(&format!("backup prune {ours} --keep 0 -y"));
    assert_eq!(segments(dir.path()).len(), 3);
    assert_eq!(column(&cli.json(&format!("backup list {ours}")), "id"), json!([backups[3]["id"]]));
    cli.ok(&format!("backup verify {ours}"));
    cli.ok(&format!("backup verify {theirs}"));
    cli.fails(&format!("backup list {at}/typo"), 5, "not a directory");
}

#[test]
fn a_key_stays_deleted_when_compaction_removes_its_tombstone_between_backups() {
    let mut node = Node::start(&["log.cleaner.backoff.ms=50"]).unwrap();
    let (cli, (_dir, at)) = (Cli::of(&node), location());
    cli.ok("topic create t -c cleanup.policy=compact -c segment.ms=1 -c delete.retention.ms=1 \
            -c min.cleanable.dirty.ratio=0");
    cli.ok("topic produce t --key gone --value secret");
    cli.ok(&format!("backup create {at}"));
    // This ends the pause of compaction.
    node.terminate().and_then(|_| node.restart()).unwrap();
    cli.ok("topic produce t --key gone --value= --tombstone");
    let keys = |topic| cli.ok(&format!("topic consume {topic} --exit --format %k,"));
    let cleaned = wait_until("the tombstone is removed", || {
        cli.ok("topic produce t --key kept --value v");
        Ok((!keys("t").contains("gone")).then_some(()))
    });
    cleaned.unwrap();
    cli.ok(&format!("backup create {at}"));
    // Without compaction, the copy shows what the backup holds.
    cli.ok(&format!("backup restore {at} --topic t --rename-to copy -c cleanup.policy=delete"));
    assert!(keys("copy").starts_with("kept,"));
    assert_eq!(bounds(&cli, "copy")[1], bounds(&cli, "t")[1]);
    let as_of = format!("backup restore {at} --topic t --rename-to x --at 2020-01-01 --dry-run");
    assert!(!cli.ok(&as_of).contains("x is compacted"), "the first backup has the whole history");
    cli.ok(&format!("backup prune {at} --keep 1 -y"));
    assert!(cli.ok(&as_of).contains("x is compacted"));
}

#[test]
fn a_secured_cluster_returns_with_its_users_acls_and_quotas() {
    let (old, new, (_dir, at)) = (Secured::start(), Secured::start(), location());
    let (root, app, create) = (old.login("root", "secret"), old.login("app", "old"), format!("backup create {at}"));
    root.ok("topic produce a --value v");
    root.ok("topic produce b --value v");
    root.pipe("user create app --password-file -", "old");
    root.pipe("user create moved --password-file -", "old");
    root.ok("quota set --user app producer_byte_rate=1000000");
    root.ok("acl create --allow-principal app --operation Describe --topic *");
    root.ok("acl create --allow-principal app --operation Read --topic a");
    app.fails(&create, 4, "Alter permission");
    root.ok("acl create --allow-principal app --operation Alter --cluster");
    app.fails(&format!("{create} --parallel 1"), 4, "partition b-0");
    assert_eq!(root.json(&format!("backup list {at}")), json!([]));
    let [resumed, full] = ["", " --full"].map(|flag| root.json(&format!("{create}{flag}"))["copied_bytes"].as_u64());
    assert_eq!(Some(resumed.unwrap() * 2), full);

    let new_root = new.login("root", "secret");
    new_root.pipe("user create moved --password-file -", "new");
    new.login("moved", "new").fails(&format!("backup restore {at}"), 4, "Alter permission");
    for flag in [" --dry-run", ""] {
        new_root.shows(&format!("backup restore {at}{flag}"), "moved: kept this cluster's");
    }
    assert_eq!(records(&new.login("app", "old"), "a"), "0:v,");
    new.login("moved", "new").ok("topic list");
    for list in ["acl list", "quota list"] {
        assert_eq!(new_root.json(list), root.json(list));
    }
    assert_eq!(root.json(&format!("{create} --skip users"))["users"], 0);
}
