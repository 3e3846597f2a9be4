//! A queue, recoverable topics, tiered data and backups that release 0.2 left after kill -9.
//!
//! `integration/suites/queues/fixture.py` wrote the archive. Each record's value is its offset.

use std::ops::Range;
use std::path::{Path, PathBuf};

use goatq_integration::peer::Peer;
use goatq_protocol::message::ShareFetchRequest;
use serde_json::json;

use super::*;
use crate::data_safety::support::{assert_undamaged, metric, tree, while_stopped};
use crate::groups::shares::fetch_request;

const SETTINGS: [&str; 9] = [
    super::schemas::REGISTRY,
    "remote.log.storage.url=store",
    "remote.log.manager.task.interval.ms=50",
    "log.segment.delete.delay.ms=0",
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
    // The archive ages.
    "log.retention.ms=-1",
    "offsets.retention.minutes=2147483647",
];

/// A node of this release on the archive.
struct Upgraded {
    node: Node,
    cli: Cli,
    folder: PathBuf,
}

impl Upgraded {
    fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/../../support/testdata/65933ad-killed.tar.gz");
        assert!(Command::new("tar").args(["-xzf", archive]).current_dir(&dir).status().unwrap().success());
        let folder = dir.path().to_owned();
        let node = Node::start_in(dir, &SETTINGS).unwrap();
        let cli = Cli { flags: format!("-b {} --wait 1m", node.bootstrap()) };
        cli.ok("cluster wait");
        assert_eq!(metric(&node, "goatq_format_level"), 5);
        Self { node, cli, folder }
    }

    /// Appends a segment per record, and waits until the store has the only copy of the earlier records.
    fn extend_tiered(&self, topic: &str, offsets: Range<i32>) {
        let producer: BaseProducer = client::config(&self.node).create().unwrap();
        for offset in offsets.clone() {
            let (value, timestamp) = (offset.to_string(), i64::from(offset + 1) * 10_000);
            producer.send(BaseRecord::<(), _>::to(topic).payload(&value).timestamp(timestamp)).unwrap();
            producer.flush(CLIENT_TIMEOUT).unwrap();
        }
        let log = self.node.data().join(format!("{topic}-0"));
        let is_local = |offset| log.join(format!("{offset:020}.log")).exists();
        wait_until("the local copies are deleted", || Ok((!(0..offsets.end - 1).any(is_local)).then_some(()))).unwrap();
    }

    /// Returns the offset and delivery count of each job that the queue delivers, until there are `count`.
    fn take_jobs(&self, count: usize) -> Vec<(i64, i16)> {
        let topic_id = self.cli.json("topic describe jobs")["id"].as_str().unwrap().parse().unwrap();
        let request = ShareFetchRequest { group_id: Some("jobs".into()), max_records: 9, ..fetch_request(1, topic_id) };
        let (mut peer, mut jobs) = (Peer::connect(self.node.address()).unwrap(), Vec::new());
        wait_until("the jobs are delivered", || {
            let response = peer.request(&request, 1).unwrap().unwrap();
            let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
            for range in partitions.flat_map(|partition| &partition.acquired_records) {
                jobs.extend((range.first_offset..=range.last_offset).map(|offset| (offset, range.delivery_count)));
            }
            Ok((jobs.len() >= count).then_some(()))
        })
        .unwrap();
        jobs.sort();
        jobs
    }
}

#[track_caller]
fn assert_records(cli: &Cli, topic: &str, offsets: impl IntoIterator<Item = i32>) {
    let expected: String = offsets.into_iter().map(|offset| format!("{offset}:{offset},")).collect();
    assert_eq!(cli.ok(&format!("topic consume {topic} --exit --read-committed --format %o:%v,")), expected);
}

fn segments(store: &Path) -> Vec<PathBuf> {
    tree(store).into_keys().filter(|path| path.extension().is_some_and(|extension| extension == "segment")).collect()
}

#[test]
fn a_queue_and_recoverable_topics_open_whole() {
    let upgraded = Upgraded::start();
    let log = upgraded.node.log();
    assert!(log.contains("raised its format level from 2 to 5. That cannot be undone"), "{log}");
    assert!(log.lines().any(|line| line.contains("now keeps its unfinished jobs") && line.contains("jobs\"")), "{log}");
    assert_undamaged(&upgraded.node);
    let cli = &upgraded.cli;
    cli.shows("queue list", "jobs jobs 0 3 0 0 1 ");
    assert_eq!(upgraded.take_jobs(3), [(1, 2), (5, 1), (6, 1)]);
    assert_eq!(cli.json("queue redrive jobs"), json!({ "sent": 1, "unavailable": 0 }));
    cli.ok("topic produce jobs --value 8 -H goatq-ttl-ms=0");
    cli.shows("topic consume dlq.jobs --exit --format %v,", "2,8,");

    for topic in ["gone", "gone-tiered"] {
        cli.ok(&format!("topic undelete {topic}"));
        assert_records(cli, topic, 0..5);
    }
    cli.shows("group lag", "auditors gone 0 3 5");
    upgraded.extend_tiered("gone-tiered", 5..7);
    assert_records(cli, "gone-tiered", 0..7);
    assert_undamaged(&upgraded.node);
}

#[test]
fn tiered_data_opens_whole_and_its_store_takes_more() {
    let mut upgraded = Upgraded::start();
    assert_records(&upgraded.cli, "events", 2..40);
    upgraded.extend_tiered("events", 40..43);
    while_stopped(&mut upgraded.node, || {});
    upgraded.extend_tiered("events", 43..46);
    assert_records(&upgraded.cli, "events", 2..46);

    // Clean-up also covers the objects of the earlier release.
    upgraded.cli.ok("topic trim events --before 44 -y");
    let id = upgraded.cli.json("topic describe events")["id"].as_str().unwrap().to_owned();
    // Segments have the escaped cluster id, and pages have it escaped twice.
    for (slash, suffix) in [("%2F", ".segment"), ("%252F", ".manifest")] {
        let objects = upgraded.folder.join(format!("store/q3Zx{slash}8kTQ0+uWb1mJc5dHg/tiered/segments/{id}/0"));
        wait_until("the trimmed objects are deleted", || {
            let names: Vec<_> = std::fs::read_dir(&objects)?.flatten().map(|entry| entry.file_name()).collect();
            let mut names = names.iter().filter_map(|name| name.to_str()?.strip_suffix(suffix));
            Ok(names.all(|name| name >= format!("{:020}", 44).as_str()).then_some(()))
        })
        .unwrap();
    }
    assert_records(&upgraded.cli, "events", 44..46);
}

/// Restores a backup into a new cluster, and checks that `orders` ends at `end`.
fn check_restore(arguments: &str, end: i32) {
    let (_node, cli) = start();
    cli.ok(&format!("backup restore {arguments}"));
    assert_records(&cli, "orders", 0..end);
    assert_records(&cli, "events", 2..40);
    assert_records(&cli, "payments", [0, 4]);
    cli.shows("topic describe orders", "54321");
    cli.shows("group lag", &format!("billing orders 0 7 {end}"));
    cli.shows("queue describe jobs", "queue.ordering group key");
}

#[test]
fn backups_restore_and_can_be_extended_and_pruned() {
    let mut upgraded = Upgraded::start();
    let location = upgraded.folder.join("backups");
    let (at, released) = (location.display(), segments(&location));
    let ids = column(&upgraded.cli.json(&format!("backup list {at}")), "id");
    let [first, second] = [0, 1].map(|index| ids[index].as_str().unwrap());
    check_restore(&at.to_string(), 10);

    let extend = |cli: &Cli, offset: i32| {
        cli.ok(&format!("topic produce orders --value {offset}"));
        let created = cli.json(&format!("backup create {at}"));
        assert!(created["copied_bytes"].as_u64().unwrap() < 1000, "the backup is not incremental: {created}");
        cli.ok(&format!("backup verify {at} --all"));
    };
    extend(&upgraded.cli, 10);
    while_stopped(&mut upgraded.node, || {});
    let cli = &upgraded.cli;
    extend(cli, 11);
    for (id, end) in [(first, 5), (second, 10)] {
        cli.ok(&format!("backup restore {at} --backup {id} --topic orders --rename-to until-{end}"));
        assert_records(cli, &format!("until-{end}"), 0..end);
    }

    cli.ok(&format!("backup prune {at} --keep 1 -y"));
    assert_eq!(cli.json(&format!("backup list {at}")).as_array().unwrap().len(), 1);
    assert!(segments(&location).iter().any(|path| released.contains(path)));
    check_restore(&at.to_string(), 12);
}
