//! A cluster grows and shrinks under load: one broker joins, another is drained and a third is killed permanently. The
//! balancer rebalances the remaining brokers and restores every partition's replication factor.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::Context;
use goatq_integration::client;
use goatq_integration::cluster::{CLUSTER_ID, Cluster, create_topic, send_request, wait_for_brokers, wait_until};
use goatq_integration::ledger::Ledger;
use goatq_integration::node::{Node, binary};
use goatq_integration::workload::{Writer, read_all, value};
use goatq_protocol::message::{ListPartitionReassignmentsRequest, MetadataRequest, MetadataResponse};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::RDKafkaErrorCode;
use rdkafka::{ClientConfig, Offset, TopicPartitionList};

pub(crate) const PARTITIONS: i32 = 9;
const REPLICAS: usize = 3;
/// Makes the balancer run often and replace the replicas of a lost broker quickly.
const FAST_BALANCER: &[&str] = &[
    "balancer.interval.ms=500",
    "balancer.repair.delay.ms=2000",
    "leader.imbalance.check.interval.seconds=1",
    "offsets.topic.num.partitions=1",
];

/// Consumes all partitions until stopped.
pub(crate) struct Reader {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<anyhow::Result<usize>>,
}

impl Reader {
    pub(crate) fn start(mut config: ClientConfig) -> anyhow::Result<Self> {
        let consumer: BaseConsumer = config.set("group.id", "reader").set("enable.auto.commit", "false").create()?;
        let mut list = TopicPartitionList::new();
        for partition in 0..PARTITIONS {
            list.add_partition_offset("t", partition, Offset::Beginning)?;
        }
        consumer.assign(&list)?;
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = stop.clone();
        Ok(Self { stop, thread: std::thread::spawn(move || read(&consumer, &stopped)) })
    }

    /// Stops the consumer and returns its record count. Fails if it saw a gap or records out of order.
    pub(crate) fn finish(self) -> anyhow::Result<usize> {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().ok().context("the reader panicked")?
    }
}

fn read(consumer: &BaseConsumer, stop: &AtomicBool) -> anyhow::Result<usize> {
    use rdkafka::message::Message;
    let mut next: BTreeMap<i32, i64> = BTreeMap::new();
    let mut count = 0;
    while !stop.load(Ordering::Relaxed) {
        match consumer.poll(Duration::from_millis(100)) {
            None => {}
            Some(Ok(message)) => {
                value(&message)?;
                let expected = next.insert(message.partition(), message.offset() + 1).unwrap_or(0);
                anyhow::ensure!(message.offset() == expected, "got offset {}, expected {expected}", message.offset());
                count += 1;
            }
            // The client reports broken connections and reconnects by itself.
            Some(Err(error)) => {
                let code = error.rdkafka_error_code();
                let transient = [RDKafkaErrorCode::BrokerTransportFailure, RDKafkaErrorCode::AllBrokersDown];
                anyhow::ensure!(code.is_some_and(|code| transient.contains(&code)), "the consumer failed: {error}");
            }
        }
    }
    Ok(count)
}

fn metadata(node: &Node) -> anyhow::Result<MetadataResponse> {
    send_request(node, &MetadataRequest { topics: None, ..MetadataRequest::default() }, 12)
}

/// Returns whether exactly these brokers host replicas, all replicas are in sync, and both replicas and leaders are
/// balanced.
fn is_balanced(node: &Node, members: &[i32]) -> anyhow::Result<bool> {
    let list_reassignments = ListPartitionReassignmentsRequest { timeout_ms: 5_000, topics: None };
    if !send_request(node, &list_reassignments, 0)?.topics.is_empty() {
        return Ok(false);
    }
    let metadata = metadata(node)?;
    let zero = || members.iter().map(|id| (*id, 0)).collect::<BTreeMap<i32, usize>>();
    let (mut replica_counts, mut leader_counts) = (zero(), zero());
    for partition in metadata.topics.iter().flat_map(|topic| &topic.partitions) {
        let fully_replicated = partition.replica_nodes.len() == REPLICAS && partition.isr_nodes.len() == REPLICAS;
        if !fully_replicated {
            return Ok(false);
        }
        *leader_counts.entry(partition.leader_id).or_default() += 1;
        for replica in &partition.replica_nodes {
            *replica_counts.entry(*replica).or_default() += 1;
        }
    }
    let balanced = |counts: &BTreeMap<i32, usize>| {
        let least = counts.values().min().copied().unwrap_or(0);
        // The balancer tolerates a difference of 5% of the mean.
        let slack = (counts.values().sum::<usize>() / members.len() / 20).max(1);
        counts.len() == members.len() && counts.values().all(|count| *count <= least + slack)
    };
    Ok(balanced(&replica_counts) && balanced(&leader_counts))
}

fn await_balanced(node: &Node, members: &[i32]) {
    let what = format!("brokers {members:?} are balanced and fully replicated");
    if let Err(error) = wait_until(&what, || Ok(is_balanced(node, members)?.then_some(()))) {
        panic!("{error}: {:#?}", metadata(node).map(|metadata| metadata.topics));
    }
}

fn goatq_cluster(node: &Node, args: &[&str]) -> (bool, String) {
    let output = Command::new(binary().expect("the goatq binary exists"))
        .arg("cluster")
        .args(args)
        .args(["-b", &node.bootstrap()])
        .output();
    let output = output.expect("goatq runs");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.success(), text(&output.stdout) + &text(&output.stderr))
}

#[test]
fn a_broker_joins_one_is_drained_and_one_dies_under_load() {
    let mut cluster = Cluster::start_with(3, FAST_BALANCER).unwrap();
    let fourth = cluster.start_broker(4, CLUSTER_ID).unwrap();
    wait_for_brokers(&cluster.nodes[0], 4).unwrap();
    let (code, message) = create_topic(&cluster.nodes[0], "t", PARTITIONS, 3).unwrap();
    assert_eq!(code, 0, "{message:?}");
    let config = client::config_of(&cluster.nodes);
    let writer = Writer::start(config.clone(), "t", PARTITIONS).unwrap();
    let reader = Reader::start(config.clone()).unwrap();
    writer.wait_for_acks(500).unwrap();
    await_balanced(&cluster.nodes[0], &[1, 2, 3, 4]);

    let fifth = cluster.start_broker(5, CLUSTER_ID).unwrap();
    await_balanced(&cluster.nodes[0], &[1, 2, 3, 4, 5]);
    writer.wait_for_acks(500).unwrap();

    let (_, output) = goatq_cluster(&cluster.nodes[0], &["drain", "2", "--dry-run"]);
    assert!(output.contains("broker 2 is drained") && output.contains("0 would stay"), "{output}");
    let (done, output) = goatq_cluster(&cluster.nodes[0], &["drain", "2"]);
    assert!(done && output.contains("broker 2 has 0 replicas"), "{output}");
    await_balanced(&cluster.nodes[0], &[1, 3, 4, 5]);
    writer.wait_for_acks(500).unwrap();

    cluster.node(3).kill().unwrap();
    await_balanced(&cluster.nodes[0], &[1, 4, 5]);
    writer.wait_for_acks(500).unwrap();

    let (_, output) = goatq_cluster(&cluster.nodes[0], &["balance", "--dry-run"]);
    assert!(output.contains("0 partitions would change"), "{output}");
    let acknowledged = writer.finish().unwrap();
    let read = reader.finish().unwrap();
    assert!(read >= acknowledged.len() / 2, "the consumer fell behind: {read} of {}", acknowledged.len());
    assert_kept(&client::config_of(&[fourth, fifth]), acknowledged);
}

/// Checks that every acknowledged record is at the place that its acknowledgment named.
pub(crate) fn assert_kept(config: &ClientConfig, acknowledged: Vec<(u64, (i32, i64))>) {
    let mut ledger = Ledger::default();
    let read = read_all(config, "t", PARTITIONS).expect("the topic can be read");
    let values: std::collections::BTreeSet<u64> = read.iter().map(|(_, value)| *value).collect();
    for (value, place) in acknowledged {
        // A retried batch that was already written is acknowledged without an offset.
        if place.1 >= 0 {
            ledger.acknowledge(value, place);
        }
        assert!(values.contains(&value), "acknowledged value {value} was lost");
    }
    ledger.read_all(read).expect("the log matches the acknowledgments");
}
