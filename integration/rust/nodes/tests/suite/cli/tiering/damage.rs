//! Objects that are lost or damaged in the store.

use rdkafka::producer::{BaseProducer, BaseRecord};

use super::*;

/// Such a record fills a block of an object.
const RECORD_BYTES: usize = 300 << 10;
const FIRST_SEGMENT: &str = "t-0/00000000000000000000.log";

pub(super) fn flip_first_batch(path: &Path) {
    let mut bytes = std::fs::read(path).unwrap();
    bytes[7] ^= 1;
    std::fs::write(path, bytes).unwrap();
}

#[test]
fn damage_is_repaired_from_the_local_log_or_else_reported() {
    let (mut node, cli, store) = start();
    cli.ok("cluster config set remote.log.check.bytes.per.second=1000000000");
    cli.ok("topic alter t -c local.retention.bytes=-2");
    write(&node, 0..40);
    wait_for(37, || list_offset(&node, LATEST_TIERED_TIMESTAMP).0);
    let (segments, page) = (files(&store, "segment"), files(&store, "manifest").remove(0));
    let entries = std::fs::read(&page).unwrap();
    std::fs::remove_file(&page).unwrap();
    wait_for(Some(entries), || std::fs::read(&page).ok());

    flip_first_batch(&segments[2]);
    std::fs::File::options().write(true).open(&segments[17]).unwrap().set_len(9).unwrap();
    wait_for(17, || files(&store, "segment").len());
    assert_eq!(metric(&node, "goatq_remote_repaired_objects_total"), 3);
    while_stopped(&mut node, || [&page, &segments[1]].into_iter().try_for_each(std::fs::remove_file).unwrap());
    wait_for(2, || metric(&node, "goatq_remote_repaired_objects_total"));

    // Without the background check, the leader still reads an object before it deletes its copy.
    cli.ok("cluster config set remote.log.check.bytes.per.second=0");
    flip_first_batch(&segments[3]);
    cli.ok("topic alter t -c local.retention.bytes=0");
    wait_for_local_start(&node, 40);
    while_stopped(&mut node, || ());
    assert_eq!(cli.ok(CONSUME), numbers(0..40));

    // No consumer reads this object.
    cli.ok("cluster config set remote.log.check.bytes.per.second=1000000000");
    flip_first_batch(&segments[5]);
    cli.shows("cluster doctor", "found missing or corrupt objects: t-0 at offset 10 to 11");
    assert_eq!(metric(&node, "goatq_remote_damaged_objects"), 1);
    cli.shows("cluster verify t", "Tiered topics, whose objects in the store were not read: 1.");
    flip_first_batch(&segments[5]);
    wait_for(0, || metric(&node, "goatq_remote_damaged_objects"));

    cli.ok("topic trim t --before 40 -y");
    let replacements = |folder: &PathBuf| std::fs::read_dir(folder).map_or(0, Iterator::count);
    wait_for(0, || files(&store, "replacements").iter().map(replacements).sum());
}

/// Uploads one object with offsets 0 to 2, each in a block of its own, and returns its path.
fn upload_three_blocks(node: &Node, cli: &Cli, store: &Path) -> PathBuf {
    cli.ok("cluster config set remote.log.check.bytes.per.second=0");
    cli.ok("topic alter t -c local.retention.bytes=-2 -c segment.ms=3600000 -c segment.bytes=1048576");
    let producer: BaseProducer = goatq_integration::client::config(node).create().unwrap();
    for _ in 0..4 {
        producer.send(BaseRecord::<str, _>::to("t").payload(&vec![b'x'; RECORD_BYTES])).unwrap();
        producer.flush(CLIENT_TIMEOUT).unwrap();
    }
    wait_for(2, || list_offset(node, LATEST_TIERED_TIMESTAMP).0);
    files(store, "segment").remove(0)
}

fn corrupt_second_block(path: &Path) {
    let mut bytes = std::fs::read(path).unwrap();
    bytes[RECORD_BYTES * 3 / 2] ^= 1;
    std::fs::write(path, bytes).unwrap();
}

fn delete_local_copy(node: &Node, cli: &Cli) {
    cli.ok("topic alter t -c local.retention.bytes=0");
    wait_for(true, || list_offset(node, EARLIEST_LOCAL_TIMESTAMP).0 >= 3);
}

#[track_caller]
fn assert_offsets(cli: &Cli, expected: &[i64]) {
    let records = cli.ok("topic consume t -e --json");
    let offset = |line| serde_json::from_str::<serde_json::Value>(line).unwrap()["offset"].as_i64().unwrap();
    assert_eq!(Vec::from_iter(records.lines().map(offset)), expected);
}

/// The local segment ends early, and the object has only its first and last block.
fn skip_second_block(node: &mut Node, cli: &Cli, store: &Path) {
    let object = upload_three_blocks(node, cli, store);
    let local = std::fs::File::options().write(true).open(node.data().join(FIRST_SEGMENT)).unwrap();
    while_stopped(node, || {
        corrupt_second_block(&object);
        local.set_len(RECORD_BYTES as u64 * 3 / 2).unwrap();
    });
    cli.shows("cluster verify t", "skip-lost t:0 --offsets 1-1");
    cli.ok("cluster skip-lost t:0 --offsets 1-1 --yes");
}

#[test]
fn only_a_record_that_is_corrupt_in_both_copies_is_given_up_and_local_retention_goes_on() {
    let (mut node, cli, store) = start();
    skip_second_block(&mut node, &cli, &store);
    cli.ok("cluster config set remote.log.check.bytes.per.second=1000000000");
    wait_for(1, || metric(&node, "goatq_remote_repaired_objects_total"));
    assert!(node.log().contains("lacks records that an operator has given up"));
    while_stopped(&mut node, || ());
    delete_local_copy(&node, &cli);
    assert_offsets(&cli, &[0, 2, 3]);
}

#[test]
fn local_retention_goes_on_after_a_crash_between_a_skip_and_the_replacement() {
    let (mut node, cli, store) = start();
    skip_second_block(&mut node, &cli, &store);
    assert_eq!(metric(&node, "goatq_remote_repaired_objects_total"), 0);
    node.kill().unwrap();
    node.restart().unwrap();
    cli.ok("cluster wait");
    delete_local_copy(&node, &cli);
    assert_offsets(&cli, &[0, 2, 3]);
}

/// The object was missing when the operator gave up offset 2, and returns with another block corrupt.
#[test]
fn a_shorter_copy_does_not_replace_an_intact_block() {
    let (mut node, cli, store) = start();
    let object = upload_three_blocks(&node, &cli, &store);
    let away = node.data().join("away");
    let local = std::fs::File::options().write(true).open(node.data().join(FIRST_SEGMENT)).unwrap();
    while_stopped(&mut node, || {
        corrupt_second_block(&object);
        std::fs::rename(&object, &away).unwrap();
        local.set_len(RECORD_BYTES as u64 * 5 / 2).unwrap();
    });
    cli.shows("cluster verify t", "skip-lost t:0 --offsets 2-2");
    cli.ok("cluster skip-lost t:0 --offsets 2-2 --yes");
    std::fs::rename(&away, &object).unwrap();
    cli.ok("cluster config set remote.log.check.bytes.per.second=1000000000");
    cli.shows("cluster doctor", "found missing or corrupt objects: t-0 at offset 0 to 2");
    assert!(object.exists());
}

#[test]
fn a_corrupt_block_is_reported_until_it_is_trimmed() {
    let (mut node, cli, store) = start();
    let object = upload_three_blocks(&node, &cli, &store);
    delete_local_copy(&node, &cli);
    while_stopped(&mut node, || corrupt_second_block(&object));
    cli.ok("cluster config set remote.log.check.bytes.per.second=1000000000");
    cli.shows("cluster doctor", "wrong checksum for offsets 1 to 1");
    cli.ok("topic trim t --before 2 -y");
    wait_for(0, || metric(&node, "goatq_remote_damaged_objects"));
    assert_offsets(&cli, &[2, 3]);
}
