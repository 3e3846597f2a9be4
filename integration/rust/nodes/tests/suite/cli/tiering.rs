//! Tiered storage on a directory store, with one node. `integration/suites/tiering` uses S3.

mod damage;
mod identity;
mod queues;
mod replicas;

use std::ops::Range;
use std::path::{Path, PathBuf};

use goatq_integration::client::CLIENT_TIMEOUT;
use goatq_integration::cluster::{send_request, wait_until};
use goatq_integration::node::Node;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::list_offsets::*;
use goatq_protocol::message::{FetchRequest, ProduceRequest, fetch, produce};
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
use rdkafka::producer::Producer;

use super::{Cli, SMALL, numbers, open_transaction};
use crate::data_safety::support::{metric, tree, wait_ready, while_stopped};

const QUICK: [&str; 5] = [
    "remote.log.storage.system.enable=true",
    "remote.log.manager.task.interval.ms=50",
    "remote.log.manager.task.retry.backoff.ms=20",
    "remote.log.manager.task.retry.backoff.max.ms=100",
    "log.retention.ms=-1",
];
/// Each batch of [`write`] gets its own segment, which leaves the disk as soon as it may.
const CREATE: &str = "topic create t -p 1 -c remote.storage.enable=true -c local.retention.bytes=0 -c segment.ms=1000";
const CONSUME: &str = "topic consume t -e";

/// Starts a node with the default store, whose path it also returns, and creates the topic.
fn start() -> (Node, Cli, PathBuf) {
    let node = Node::start(&[&QUICK[..], &SMALL].concat()).unwrap();
    let (cli, store) = (Cli::of(&node), node.data().join("remote-storage"));
    cli.ok("cluster wait");
    cli.ok(CREATE);
    (node, cli, store)
}

fn timestamp(offset: i32) -> i64 {
    i64::from(offset) * 10_000
}

/// Writes the records `first` and `first + 1`, whose values are their offsets. Returns the first one's offset.
fn write_batch(node: &Node, first: i32, options: BatchOptions) -> i64 {
    let mut batch = BatchBuilder::new(options);
    for offset in [first, first + 1] {
        let value = offset.to_string();
        batch
            .push(NewRecord { timestamp: timestamp(offset), value: Some(value.as_bytes()), ..Default::default() })
            .unwrap();
    }
    let data = produce::PartitionProduceData { index: 0, records: Some(batch.build().unwrap().into()) };
    let topic = produce::TopicProduceData { name: "t".into(), partition_data: vec![data], ..Default::default() };
    let request = ProduceRequest { acks: -1, timeout_ms: 25_000, topic_data: vec![topic], ..Default::default() };
    let written = wait_until("the batch is written", || {
        let response = send_request(node, &request, 9)?.responses.remove(0).partition_responses.remove(0);
        anyhow::ensure!(response.error_code == 0, "{response:?}");
        Ok(Some(response.base_offset))
    });
    written.unwrap()
}

fn write(node: &Node, offsets: Range<i32>) {
    offsets
        .step_by(2)
        .for_each(|first| assert_eq!(write_batch(node, first, BatchOptions::default()), i64::from(first)));
}

/// Returns an offset of the node's replica, and its leader epoch.
fn list_offset(node: &Node, timestamp: i64) -> (i64, i32) {
    let partitions = vec![ListOffsetsPartition { timestamp, ..Default::default() }];
    let topics = vec![ListOffsetsTopic { name: "t".into(), partitions }];
    let request = ListOffsetsRequest { replica_id: -2, topics, ..Default::default() };
    let found = wait_until("the node lists the offset", || {
        let found = send_request(node, &request, 11)?.topics.remove(0).partitions.remove(0);
        Ok((found.error_code == 0).then_some((found.offset, found.leader_epoch)))
    });
    found.unwrap()
}

#[track_caller]
fn wait_for<T: PartialEq + std::fmt::Debug>(expected: T, actual: impl Fn() -> T) {
    wait_until("the value", || Ok((actual() == expected).then_some(()))).ok();
    assert_eq!(actual(), expected);
}

#[track_caller]
fn wait_for_local_start(node: &Node, offset: i64) {
    wait_for(offset, || list_offset(node, EARLIEST_LOCAL_TIMESTAMP).0);
}

/// Fetches without a wait of its own. Returns the error and whether there were records.
fn fetch_at(node: &Node, fetch_offset: i64) -> (ErrorCode, bool) {
    let partitions = vec![fetch::FetchPartition { fetch_offset, partition_max_bytes: 1, ..Default::default() }];
    let topics = vec![fetch::FetchTopic { topic: "t".into(), partitions, ..Default::default() }];
    let mut response = send_request(node, &FetchRequest { topics, ..Default::default() }, 12).unwrap();
    let data = response.responses.remove(0).partitions.remove(0);
    (ErrorCode::from_code(data.error_code).unwrap(), data.records.is_some_and(|records| !records.is_empty()))
}

/// Lists the files with an extension below a folder that may be changing.
fn files(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut found: Vec<_> = entries.flat_map(|path| [files(&path, extension), vec![path]].concat()).collect();
    found.retain(|path| path.extension().is_some_and(|found| found == extension));
    found.sort();
    found
}

#[test]
fn remote_records_are_found_by_offset_and_time_until_they_are_deleted() {
    let (mut node, cli, store) = start();
    let modes = [EARLIEST_TIMESTAMP, LATEST_TIERED_TIMESTAMP, EARLIEST_PENDING_UPLOAD_TIMESTAMP, MAX_TIMESTAMP];
    assert_eq!(modes.map(|mode| list_offset(&node, mode).0), [0, -1, 0, -1]);
    write(&node, 0..80);
    wait_for_local_start(&node, 80);
    wait_for(1, || files(&node.data().join("t-0"), "log").len());
    node.kill().and_then(|()| node.restart()).unwrap();
    wait_ready(&node);
    assert_eq!((files(&store, "segment").len(), files(&store, "manifest").len()), (40, 2));
    assert_eq!(cli.ok(CONSUME), numbers(0..80));
    assert_eq!(modes.map(|mode| list_offset(&node, mode).0), [0, 79, 80, 79]);
    for offset in [1, 31, 32, 79] {
        assert_eq!(list_offset(&node, timestamp(offset) - 1), (offset.into(), 0));
    }
    assert_eq!(list_offset(&node, timestamp(80)).0, -1);

    cli.ok("topic trim t --before 35 -y");
    assert_eq!([EARLIEST_TIMESTAMP, 0].map(|mode| list_offset(&node, mode)), [(35, 0); 2]);
    assert_eq!(fetch_at(&node, 34).0, ErrorCode::OffsetOutOfRange);
    wait_for((23, 1), || (files(&store, "segment").len(), files(&store, "manifest").len()));
    assert_eq!(cli.ok(CONSUME), numbers(35..80));

    // A batch has 81 bytes.
    cli.ok("topic alter t -c retention.bytes=800");
    wait_for((10, 810), || (files(&store, "segment").len(), metric(&node, "goatq_remote_log_bytes")));
    assert_eq!(cli.ok(CONSUME), numbers(60..80));
    assert!(cli.ok("topic describe t --json").contains(r#""remote_bytes": 810"#));
    assert!(cli.ok("topic describe t").contains("REMOTE"));
    cli.ok("topic alter t -c retention.ms=1000");
    wait_for(0, || files(&store, "segment").len() + files(&store, "manifest").len());
    assert_eq!(list_offset(&node, EARLIEST_TIMESTAMP).0, 80);
}

#[test]
fn an_open_transaction_stays_local_and_an_aborted_one_stays_hidden() {
    let (node, cli, _) = start();
    write(&node, 0..2);
    wait_for_local_start(&node, 2);
    let (aborted, committed) = (open_transaction(&node, "t", "aborted"), open_transaction(&node, "t", "committed"));
    write(&node, 4..8);
    committed.commit_transaction(CLIENT_TIMEOUT).unwrap();
    assert_eq!(list_offset(&node, LATEST_TIERED_TIMESTAMP).0, 1);
    aborted.abort_transaction(CLIENT_TIMEOUT).unwrap();
    wait_for_local_start(&node, 10);
    assert_eq!(cli.ok("topic consume t -e --read-committed"), format!("0\n1\ncommitted\n{}", numbers(4..8)));
    assert!(cli.ok("topic consume t -e --read-uncommitted").contains("aborted"));
}

#[test]
fn a_failing_store_blocks_only_remote_reads_and_a_corrupt_object_is_an_error() {
    let (mut node, cli, store) = start();
    write(&node, 0..4);
    wait_for_local_start(&node, 4);
    let away = node.data().with_extension("away");
    while_stopped(&mut node, || std::fs::rename(&store, &away).and_then(|()| std::fs::write(&store, "")).unwrap());
    write(&node, 4..8);
    cli.shows("cluster doctor", "cannot use the object store");
    assert_eq!(metric(&node, "goatq_remote_store_up"), 0);
    wait_for(true, || metric(&node, "goatq_remote_copy_lag_bytes") > 0);
    wait_until("a remote read fails", || Ok((fetch_at(&node, 0).0 == ErrorCode::KafkaStorageError).then_some(())))
        .unwrap();
    assert_eq!(cli.ok("topic consume t -e -o 4"), numbers(4..8));

    // The batch's own CRC does not cover its offset.
    let second = &files(&away, "segment")[1];
    let mut bytes = std::fs::read(second).unwrap();
    bytes[7] ^= 1;
    std::fs::write(second, bytes).unwrap();
    let link = away.with_extension("link");
    std::os::unix::fs::symlink(&away, &link).and_then(|()| std::fs::rename(link, &store)).unwrap();
    wait_for_local_start(&node, 8);
    wait_for((ErrorCode::None, true), || fetch_at(&node, 0));
    let result =
        wait_until("a result", || Ok(Some(fetch_at(&node, 2)).filter(|result| *result != (ErrorCode::None, false))));
    assert_eq!(result.unwrap(), (ErrorCode::CorruptMessage, false));
    assert!(metric(&node, "goatq_remote_corrupt_objects_total") > 0);
    cli.shows("cluster doctor", "found missing or corrupt objects: t-0 at offset 2");
    cli.ok("topic trim t --before 4 -y");
    assert_eq!(cli.ok(CONSUME), numbers(4..8));
    wait_for(0, || metric(&node, "goatq_remote_failing_partitions"));
}

#[test]
fn clean_up_deletes_only_what_this_cluster_has_given_up() {
    let (mut node, cli, store) = start();
    write(&node, 0..4);
    wait_for_local_start(&node, 4);
    let first = files(&store, "segment").remove(0);
    let parts: Vec<_> = first.strip_prefix(&store).unwrap().iter().map(|part| part.to_str().unwrap()).collect();
    let renamed = |part: usize, name| PathBuf::from(first.to_str().unwrap().replace(parts[part], name));
    let orphan = renamed(5, "00000000000000000000-AAAAAAAAAAAAAAAAAAAAAQ.segment");
    let other_id = "sheep-sheep-sheep-shew";
    let mut foreign = vec![renamed(0, other_id), renamed(3, other_id), renamed(5, "notes.segment")];
    for path in foreign.iter().chain([&orphan]) {
        std::fs::create_dir_all(path.parent().unwrap()).and_then(|()| std::fs::copy(&first, path)).unwrap();
    }
    while_stopped(&mut node, || ());
    wait_for(false, || orphan.exists());

    cli.ok("cluster config set deleted.topic.retention.ms=3600000");
    cli.ok("topic delete t -y");
    let before = tree(first.parent().unwrap());
    while_stopped(&mut node, || ());
    cli.ok("topic undelete t --as back");
    assert_eq!(cli.ok("topic consume back -e"), numbers(0..4));
    assert_eq!(tree(first.parent().unwrap()), before);
    cli.ok("topic delete back -y");
    cli.ok("topic purge back -y");
    foreign.sort();
    wait_for(foreign, || files(&store, "segment"));
}

#[test]
fn uploads_can_be_paused_and_remote_data_deleted() {
    let (node, cli, store) = start();
    for (config, message) in [
        ("cleanup.policy=compact", "compacted"),
        ("retention.ms=5 -c local.retention.ms=6", "local.retention.ms is 6"),
        ("retention.bytes=5 -c local.retention.bytes=-1", "local.retention.bytes is -1"),
        ("remote.log.copy.disable=true", "must be -2 or equal"),
        ("remote.storage.enable=false", "remote.log.delete.on.disable"),
    ] {
        cli.fails(&format!("topic alter t -c {config}"), 1, message);
    }
    write(&node, 0..4);
    wait_for_local_start(&node, 4);
    cli.ok("topic alter t -c remote.log.copy.disable=true -c local.retention.bytes=-2");
    write(&node, 4..12);
    assert_eq!(cli.ok(CONSUME), numbers(0..12));
    assert_eq!(list_offset(&node, LATEST_TIERED_TIMESTAMP).0, 3);
    cli.ok("topic alter t -c remote.storage.enable=false -c remote.log.delete.on.disable=true");
    wait_for(0, || files(&store, "segment").len());
    assert_eq!(cli.ok(CONSUME), numbers(4..12));
    cli.ok("topic alter t -c remote.storage.enable=true -c remote.log.copy.disable=false -c local.retention.ms=1");
    wait_for_local_start(&node, 12);
    assert_eq!(cli.ok(CONSUME), numbers(4..12));
}

#[test]
fn a_kafka_plugin_is_not_replaced_by_a_local_directory() {
    let plugin = [QUICK[0], "remote.log.storage.manager.class.name=org.example.S3", "rsm.config.bucket=b"];
    for settings in [&plugin[..], &[]] {
        let node = Node::start(settings).unwrap();
        wait_ready(&node);
        Cli::of(&node).fails(CREATE, 1, "remote.log.storage.url");
    }
}

#[test]
fn a_recoverable_topic_keeps_its_objects_until_the_purge() {
    let (mut node, cli, store) = start();
    cli.ok("cluster config set deleted.topic.retention.ms=3600000");
    write(&node, 0..8);
    wait_until("a segment is only remote", || Ok((list_offset(&node, EARLIEST_LOCAL_TIMESTAMP).0 > 0).then_some(())))
        .unwrap();
    cli.ok("topic delete t -y");
    node.kill().and_then(|()| node.restart()).unwrap();
    cli.ok("topic undelete t --as u --wait 1m");
    assert_eq!(cli.ok("topic consume u -e"), numbers(0..8));
    cli.ok("topic delete u -y");
    cli.ok("topic purge u -y");
    wait_for(0, || files(&store, "segment").len());
}

#[test]
fn an_undeleted_topic_outlives_its_retention_until_the_grace_ends() {
    let checks =
        ["log.retention.check.interval.ms=50", "log.initial.task.delay.ms=0", "deleted.topic.retention.ms=3600000"];
    let mut node = Node::start(&[&QUICK[..], &SMALL, &checks].concat()).unwrap();
    let cli = Cli::of(&node);
    cli.ok("cluster wait");
    cli.ok(CREATE);
    write(&node, 0..4);
    wait_for_local_start(&node, 4);
    for create in ["local", "other", "other-tiered -c remote.storage.enable=true"] {
        cli.ok(&format!("topic create {create} -p 1"));
    }
    let produce = |topic: &str| assert!(cli.output(&format!("topic produce {topic}"), b"0\n").status.success());
    let expire = |topic: &str| cli.ok(&format!("topic alter {topic} -c retention.ms=1"));
    produce("local");
    for topic in ["t", "local"] {
        cli.ok(&format!("topic delete {topic} -y"));
        cli.ok(&format!("topic undelete {topic}"));
        expire(topic);
    }
    while_stopped(&mut node, || ());
    // Retention has run once these are empty.
    for topic in ["other", "other-tiered"] {
        produce(topic);
        expire(topic);
        wait_for(String::new(), || cli.ok(&format!("topic consume {topic} -e")));
    }
    assert_eq!([CONSUME, "topic consume local -e"].map(|consume| cli.ok(consume)), [numbers(0..4), numbers(0..1)]);

    cli.ok("cluster config set undeleted.topic.grace.ms=0");
    cli.ok("topic delete t -y");
    cli.ok("topic undelete t");
    wait_for(4, || list_offset(&node, EARLIEST_TIMESTAMP).0);
}

#[test]
fn a_copy_lag_delays_uploads_by_size_or_by_age() {
    let (node, cli, _) = start();
    let uploaded = || list_offset(&node, LATEST_TIERED_TIMESTAMP).0;
    // Each batch has 77 bytes, and a timestamp in 1970.
    cli.ok("topic alter t -c local.retention.bytes=-2 -c remote.copy.lag.ms=-1 -c remote.copy.lag.bytes=200");
    write(&node, 0..12);
    wait_for(5, uploaded);
    write(&node, 12..14);
    wait_for(7, uploaded);
    assert_eq!(metric(&node, "goatq_remote_copy_lag_bytes"), 0, "delayed segments are not behind");
    cli.ok("topic alter t -c remote.copy.lag.ms=86400000");
    wait_for(11, uploaded);
    assert_eq!(cli.ok(CONSUME), numbers(0..14));
}

#[test]
fn a_record_from_the_future_does_not_hold_up_delayed_uploads() {
    let (node, cli, _) = start();
    cli.ok("topic alter t -c local.retention.bytes=-2 -c remote.copy.lag.ms=1000");
    let ahead = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() + 3_000_000;
    for timestamp in [ahead, ahead + 100_000, ahead + 200_000] {
        cli.pipe("topic produce t --from-json", format!("{{\"value\": \"v\", \"timestamp\": {timestamp}}}\n"));
    }
    wait_for(1, || list_offset(&node, LATEST_TIERED_TIMESTAMP).0);
}

#[test]
fn a_remote_lookup_does_not_wait_for_another_in_its_request() {
    let (mut node, cli, store) = start();
    write(&node, 0..2);
    wait_for_local_start(&node, 2);
    let object = files(&store, "segment").remove(0);
    cli.ok(&CREATE.replace(" t ", " u "));
    cli.pipe("topic produce u", "one");
    wait_for(false, || node.data().join("u-0/00000000000000000000.log").exists());
    node.kill().unwrap();
    // Opening a pipe without a writer never ends.
    std::fs::remove_file(&object).unwrap();
    assert!(std::process::Command::new("mkfifo").arg(&object).status().unwrap().success());
    node.restart_with("remote.log.check.bytes.per.second=0").unwrap();
    wait_ready(&node);
    let partitions = vec![ListOffsetsPartition { timestamp: 0, ..Default::default() }];
    let topics = ["t", "u"].map(|name| ListOffsetsTopic { name: name.into(), partitions: partitions.clone() });
    let request = ListOffsetsRequest { replica_id: -2, topics: topics.into(), timeout_ms: 5_000, ..Default::default() };
    let response = send_request(&node, &request, 11).unwrap();
    let found = Vec::from_iter(response.topics.iter().map(|it| (it.partitions[0].error_code, it.partitions[0].offset)));
    assert_eq!(found, [(ErrorCode::RequestTimedOut.code(), -1), (0, 0)]);
}
