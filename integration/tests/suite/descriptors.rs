//! A node that runs out of file descriptors keeps running, and catches up on the failed work once the limit is raised.

use std::time::Duration;

use goatq_integration::client;
use goatq_integration::ledger::Ledger;
use goatq_integration::node::Node;
use goatq_integration::workload::{Writer, read_all};
use rdkafka::admin::{AdminClient, AdminOptions, NewTopic, TopicReplication};
use rdkafka::client::DefaultClientContext;
use rustix::process::{Pid, Resource, Rlimit, prlimit};

const TOPIC: &str = "narrow";
const PARTITIONS: i32 = 3;
/// Far fewer files than a node has open.
const LOW_LIMIT: u64 = 24;
const HIGH_LIMIT: u64 = 4_096;

fn limit(node: &Node, open_files: u64) {
    let pid = Pid::from_raw(node.pid().unwrap().cast_signed());
    let limit = Rlimit { current: Some(open_files), maximum: Some(HIGH_LIMIT) };
    prlimit(pid, Resource::Nofile, limit).unwrap();
}

fn create(node: &Node, topic: &str) {
    let admin: AdminClient<DefaultClientContext> = client::config(node).create().unwrap();
    let topic = NewTopic::new(topic, PARTITIONS, TopicReplication::Fixed(1));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(admin.create_topics([&topic], &AdminOptions::new())).unwrap()[0].as_ref().unwrap();
}

#[test]
fn node_survives_a_lowered_open_file_limit() {
    let mut node = Node::start(&["log.roll.ms=200"]).unwrap();
    create(&node, TOPIC);
    let writer = Writer::start(client::config(&node), TOPIC, PARTITIONS).unwrap();
    writer.wait_for_acks(300).unwrap();
    limit(&node, LOW_LIMIT);
    // Wait long enough for many segment rolls and checkpoints to become due.
    std::thread::sleep(Duration::from_secs(4));
    limit(&node, HIGH_LIMIT);
    writer.wait_for_acks(300).unwrap();
    create(&node, "other");
    let mut ledger = Ledger::default();
    writer.finish().unwrap().iter().for_each(|&(value, place)| ledger.acknowledge(value, place));
    ledger.read_all(read_all(&client::config(&node), TOPIC, PARTITIONS).unwrap()).unwrap();
    assert!(node.terminate().unwrap().success(), "{}", node.log());
    assert!(!node.data().join(".goatq-poisoned").exists());
}
