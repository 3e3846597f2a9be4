//! Consumers get exactly what was produced while segments are rolled and deleted and the log start offset advances.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use goatq_integration::client::{self, CLIENT_TIMEOUT};
use goatq_integration::node::Node;
use rdkafka::admin::{AdminClient, AdminOptions, AlterConfig, NewTopic, ResourceSpecifier, TopicReplication};
use rdkafka::client::DefaultClientContext;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::message::Message;
use rdkafka::producer::{BaseRecord, Producer, ThreadedProducer};
use rdkafka::{Offset, TopicPartitionList};

const TOPIC: &str = "files";
const PARTITIONS: i32 = 2;
/// Records per partition that are only in segment files when the consumers start.
const STORED: i64 = 3_000;
/// Records per partition produced while the consumers read.
const MORE: i64 = 600;

/// Generates the value for a partition and offset: a few kilobytes of unique data.
fn value(partition: i32, offset: i64) -> Vec<u8> {
    let seed = (partition as u64) << 32 | offset as u64;
    let len = 500 + (seed.wrapping_mul(0x9E37_79B9) >> 7) % 5_000;
    let mut state = seed.wrapping_add(1).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    let mut next = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state as u8
    };
    (0..len).map(|_| next()).collect()
}

fn produce(node: &Node, offsets: std::ops::Range<i64>) {
    let mut config = client::config(node);
    config.set("batch.size", "20000").set("linger.ms", "2").set("acks", "all");
    let producer: ThreadedProducer<_> = config.create().unwrap();
    for offset in offsets {
        for partition in 0..PARTITIONS {
            let value = value(partition, offset);
            let mut record: BaseRecord<'_, (), [u8]> = BaseRecord::to(TOPIC).partition(partition).payload(&value);
            while let Err((_, rejected)) = producer.send(record) {
                record = rejected;
                std::thread::sleep(Duration::from_millis(1));
            }
        }
    }
    producer.flush(CLIENT_TIMEOUT).unwrap();
}

/// Reads from the log start offset to `end`, checks every value and returns the record count. If the log start offset
/// overtakes the consumer, it resumes there.
fn read_through(node: &Node, fetch_bytes: &str, end: i64) -> i64 {
    let mut config = client::config(node);
    config.set("group.id", "reader").set("enable.auto.commit", "false").set("auto.offset.reset", "earliest");
    config.set("check.crcs", "true").set("max.partition.fetch.bytes", fetch_bytes).set("fetch.error.backoff.ms", "10");
    let consumer: BaseConsumer = config.create().unwrap();
    let mut list = TopicPartitionList::new();
    for partition in 0..PARTITIONS {
        list.add_partition_offset(TOPIC, partition, Offset::Beginning).unwrap();
    }
    consumer.assign(&list).unwrap();
    let mut next = BTreeMap::from_iter((0..PARTITIONS).map(|partition| (partition, 0)));
    let mut count = 0;
    while next.values().any(|next| *next < end) {
        let message = client::next(&consumer).unwrap();
        let expected = next.get_mut(&message.partition()).unwrap();
        assert!(message.offset() >= *expected, "got offset {}, expected at least {expected}", message.offset());
        *expected = message.offset() + 1;
        assert!(message.payload() == Some(&value(message.partition(), message.offset())), "wrong record value");
        count += 1;
    }
    count
}

fn admin<T>(node: &Node, call: impl AsyncFnOnce(&AdminClient<DefaultClientContext>) -> T) -> T {
    let admin: AdminClient<DefaultClientContext> = client::config(node).create().unwrap();
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(call(&admin))
}

fn create_topic(node: &Node) {
    let topic = NewTopic::new(TOPIC, PARTITIONS, TopicReplication::Fixed(1));
    let topic = topic.set("segment.bytes", "1048576").set("file.delete.delay.ms", "0");
    let created = admin(node, async |admin| admin.create_topics([&topic], &AdminOptions::new()).await);
    created.unwrap()[0].as_ref().unwrap();
}

/// Advances the log start offset in steps with DeleteRecords, then lets retention delete more.
fn delete_old_records(node: &Node) {
    for step in 1..=10 {
        let mut offsets = TopicPartitionList::new();
        for partition in 0..PARTITIONS {
            offsets.add_partition_offset(TOPIC, partition, Offset::Offset(step * 100)).unwrap();
        }
        let deleted = admin(node, async |admin| admin.delete_records(&offsets, &AdminOptions::new()).await);
        deleted.unwrap().elements()[0].error().unwrap();
        std::thread::sleep(Duration::from_millis(20));
    }
    let topic = AlterConfig::new(ResourceSpecifier::Topic(TOPIC)).set("retention.bytes", "4000000");
    let topic = topic.set("segment.bytes", "1048576").set("file.delete.delay.ms", "0");
    admin(node, async |admin| admin.alter_configs([&topic], &AdminOptions::new()).await).unwrap()[0].as_ref().unwrap();
}

fn log_start_offset(node: &Node, partition: i32) -> i64 {
    let consumer: BaseConsumer = client::config(node).create().unwrap();
    consumer.fetch_watermarks(TOPIC, partition, CLIENT_TIMEOUT).unwrap().0
}

/// Returns the bytes-read metric for one source of records.
fn read_bytes(node: &Node, from: &str) -> u64 {
    let metrics = node.get("/metrics").unwrap();
    let name = format!("goatq_log_read_bytes_total{{from=\"{from}\"}} ");
    let line = metrics.lines().find_map(|line| line.strip_prefix(&name));
    line.unwrap_or_else(|| panic!("missing metric {name}")).parse().unwrap()
}

#[test]
fn segments_roll_and_are_deleted_during_reads() {
    let mut node = Node::start(&["log.retention.check.interval.ms=100", "log.initial.task.delay.ms=100"]).unwrap();
    create_topic(&node);
    produce(&node, 0..STORED);
    let undisturbed = read_through(&node, "1048576", STORED);
    assert_eq!(undisturbed, STORED * i64::from(PARTITIONS));
    assert!(read_bytes(&node, "memory") > 0);
    // Restart to empty the tail cache.
    node.terminate().unwrap();
    node.restart().unwrap();
    std::thread::scope(|scope| {
        let readers: Vec<_> = ["1000", "30000", "1048576"]
            .map(|fetch_bytes| scope.spawn(|| read_through(&node, fetch_bytes, STORED + MORE)))
            .into();
        scope.spawn(|| delete_old_records(&node));
        produce(&node, STORED..STORED + MORE);
        for reader in readers {
            assert!(reader.join().unwrap() > 0);
        }
    });
    // On overlayfs the node cannot tell what the page cache holds, so it loads every range.
    const OVERLAYFS: rustix::fs::FsWord = 0x794c_7630;
    let source = if rustix::fs::statfs(node.data()).unwrap().f_type == OVERLAYFS { "file" } else { "page_cache" };
    assert!(read_bytes(&node, source) > 0, "no fetch was served from {source}");
    let deadline = Instant::now() + CLIENT_TIMEOUT;
    while (0..PARTITIONS).any(|partition| log_start_offset(&node, partition) <= 1_000) {
        assert!(Instant::now() < deadline, "retention deleted nothing");
        std::thread::sleep(Duration::from_millis(50));
    }
    let left: i64 = (0..PARTITIONS).map(|partition| STORED + MORE - log_start_offset(&node, partition)).sum();
    assert_eq!(read_through(&node, "1048576", STORED + MORE), left);
}
