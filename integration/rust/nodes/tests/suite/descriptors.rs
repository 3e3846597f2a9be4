//! A node shares its file descriptors between connections and journals. If it runs out of them, it keeps running, and
//! catches up on the failed work once the limit is raised.

use std::net::TcpStream;

use goatq_integration::client;
use goatq_integration::cluster::{create_topic, wait_for_brokers, wait_until};
use goatq_integration::ledger::Ledger;
use goatq_integration::node::Node;
use goatq_integration::workload::{Writer, read_all};
use rdkafka::admin::{AdminClient, AdminOptions, NewTopic, TopicReplication};
use rdkafka::client::DefaultClientContext;
use rustix::process::{Pid, Resource, Rlimit, prlimit};

use crate::data_safety::support::metric;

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
    // Storage fails to open a file, and the shortage lasts until the node's periodic check reports it.
    for line in ["too many open files; using reserved", "file descriptors are running out"] {
        wait_until(line, || Ok(node.log().contains(line).then_some(()))).unwrap();
    }
    limit(&node, HIGH_LIMIT);
    writer.wait_for_acks(300).unwrap();
    create(&node, "other");
    let mut ledger = Ledger::default();
    writer.finish().unwrap().iter().for_each(|&(value, place)| ledger.acknowledge(value, place));
    ledger.read_all(read_all(&client::config(&node), TOPIC, PARTITIONS).unwrap()).unwrap();
    assert!(node.terminate().unwrap().success(), "{}", node.log());
    assert!(!node.data().join(".goatq-poisoned").exists());
}

#[test]
fn the_journal_borrows_descriptors_until_connections_need_them() {
    // Without borrowing, a journal under this limit syncs its files whenever it holds 228.
    const OPEN_FILES: usize = 768;
    const PARTITIONS: i32 = 340;
    const JOURNALED: &str = "goatq_group_commit_journaled_total";
    const SYNCED: &str = "goatq_journal_synced_files_total";
    let mut node = Node::start(&[]).unwrap();
    node.kill().unwrap();
    node.restart_with_open_files(OPEN_FILES).unwrap();
    wait_for_brokers(&node, 1).unwrap();
    assert_eq!(create_topic(&node, TOPIC, PARTITIONS, 1).unwrap().0, 0);
    let writer = Writer::start(client::config(&node), TOPIC, PARTITIONS).unwrap();
    let wait_for = |name, count| wait_until(name, || Ok((metric(&node, name) >= count).then_some(()))).unwrap();
    let partitions = u64::from(PARTITIONS.unsigned_abs());
    // The journal may start before the node first lends it descriptors.
    let synced = wait_until("three commits per partition without a sync", || {
        let before = metric(&node, SYNCED);
        wait_for(JOURNALED, metric(&node, JOURNALED) + 3 * partitions);
        Ok((metric(&node, SYNCED) == before).then_some(before))
    })
    .unwrap();
    writer.finish().unwrap();

    let _connections: Vec<_> = (0..200).map(|_| TcpStream::connect(node.address()).unwrap()).collect();
    wait_for(SYNCED, synced + partitions);
}
