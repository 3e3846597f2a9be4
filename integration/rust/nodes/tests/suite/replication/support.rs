//! Setup and assertions for clusters with a replicated topic.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use goatq_integration::client;
use goatq_integration::cluster::{Cluster, create_topic, partition, wait_for_brokers, wait_until};
use goatq_integration::ledger::Ledger;
use goatq_integration::node::Node;
use goatq_integration::workload::{Writer, read_all, value};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::metadata::MetadataResponsePartition;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::{Offset, TopicPartitionList};

pub(crate) const TOPIC: &str = "copies";
pub(crate) const PARTITIONS: i32 = 3;

/// Starts three nodes and creates a topic with replication factor 3 and `min.insync.replicas=2`.
pub(crate) fn cluster(extra_settings: &[&str]) -> Cluster {
    let settings: Vec<_> =
        ["min.insync.replicas=2", "replica.lag.time.max.ms=3000"].iter().chain(extra_settings).copied().collect();
    let cluster = Cluster::start_with(3, &settings).unwrap();
    // Wait for all brokers, since one that registers later would lead no partition.
    wait_for_brokers(&cluster.nodes[0], 3).unwrap();
    wait_until("a topic with three replicas", || {
        let (code, _) = create_topic(&cluster.nodes[0], TOPIC, PARTITIONS, 3)?;
        Ok((code == 0 || code == ErrorCode::TopicAlreadyExists.code()).then_some(()))
    })
    .unwrap();
    await_isr_size(&cluster.nodes, 3);
    cluster
}

pub(crate) fn partition_metadata(node: &Node, index: i32) -> anyhow::Result<MetadataResponsePartition> {
    partition(node, TOPIC, index)?.ok_or_else(|| anyhow::anyhow!("the partition is not in the metadata yet"))
}

/// Waits until every running node reports a leader and an ISR of size `count` for each partition.
pub(crate) fn await_isr_size(nodes: &[Node], count: usize) {
    wait_until("the ISR has the expected size", || {
        for node in nodes.iter().filter(|node| node.pid().is_some()) {
            for index in 0..PARTITIONS {
                let state = partition_metadata(node, index)?;
                if state.leader_id < 0 || state.isr_nodes.len() != count {
                    return Ok(None);
                }
            }
        }
        Ok(Some(()))
    })
    .unwrap();
}

pub(crate) fn leader(node: &Node, index: i32) -> i32 {
    wait_until("a leader", || Ok(Some(partition_metadata(node, index)?.leader_id).filter(|id| *id >= 0))).unwrap()
}

/// Lists a partition's segment files, oldest first.
pub(crate) fn segments(data: &Path, index: i32) -> Vec<PathBuf> {
    let folder = data.join(format!("{TOPIC}-{index}"));
    let files = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let segments: BTreeSet<_> = files.filter(|path| path.extension().is_some_and(|kind| kind == "log")).collect();
    segments.into_iter().collect()
}

/// Concatenates a partition's segment files.
fn log_bytes(data: &Path, index: i32) -> Vec<u8> {
    segments(data, index).iter().flat_map(|path| std::fs::read(path).unwrap()).collect()
}

/// Returns the value of an integer metric, or 0 if it is absent.
pub(crate) fn metric(node: &Node, series: &str) -> u64 {
    let text = node.get("/metrics").unwrap();
    let value = text.lines().find_map(|line| line.strip_prefix(series)?.trim().parse().ok());
    value.unwrap_or(0)
}

/// Shuts down all nodes cleanly and asserts that their logs are identical.
pub(crate) fn assert_replicas_equal(cluster: &mut Cluster) {
    for node in &mut cluster.nodes {
        assert!(node.terminate().unwrap().success());
    }
    for node in &cluster.nodes {
        // The high watermark is checkpointed for the next start.
        let written = std::fs::read_to_string(node.data().join("replication-offset-checkpoint")).unwrap();
        assert!(written.lines().any(|line| line.starts_with(&format!("{TOPIC} 0 "))), "{written}");
    }
    assert!(!log_bytes(&cluster.nodes[0].data(), 0).is_empty());
    for index in 0..PARTITIONS {
        let first = log_bytes(&cluster.nodes[0].data(), index);
        for node in &cluster.nodes[1..] {
            assert!(log_bytes(&node.data(), index) == first, "partition {index} differs between replicas");
        }
    }
}

/// Waits for a full ISR, then checks that all acknowledged records are readable and the replicas are identical.
pub(crate) fn finish(mut cluster: Cluster, writer: Writer) {
    await_isr_size(&cluster.nodes, 3);
    let mut ledger = Ledger::default();
    writer.finish().unwrap().iter().for_each(|&(value, place)| ledger.acknowledge(value, place));
    let config = client::config_of(&cluster.nodes);
    ledger.read_all(read_all(&config, TOPIC, PARTITIONS).unwrap()).unwrap();
    assert_replicas_equal(&mut cluster);
}

/// Reads partition 0 from the beginning across leader changes, checking that each offset arrives once and in order.
pub(crate) struct Reader {
    consumer: BaseConsumer,
    next: i64,
}

impl Reader {
    pub(crate) fn new(nodes: &[Node]) -> Self {
        let consumer: BaseConsumer = client::config_of(nodes).set("group.id", "follower").create().unwrap();
        let mut list = TopicPartitionList::new();
        list.add_partition_offset(TOPIC, 0, Offset::Beginning).unwrap();
        consumer.assign(&list).unwrap();
        Self { consumer, next: 0 }
    }

    pub(crate) fn read(&mut self, records: usize) {
        for _ in 0..records {
            let message = client::next(&self.consumer).unwrap();
            assert_eq!(rdkafka::Message::offset(&message), self.next);
            assert_eq!(value(&message).unwrap() % 3, 0);
            self.next += 1;
        }
    }
}
