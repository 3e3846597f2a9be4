//! A group's coordinator moves with the leadership of its `__consumer_offsets` partition.

use goatq_integration::client::{self, CLIENT_TIMEOUT};
use goatq_integration::cluster::{send_request, wait_until};
use goatq_integration::node::{DEFAULT_COORDINATORS, Node};
use goatq_integration::workload::{Writer, value};
use goatq_protocol::message::FindCoordinatorRequest;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::message::Message;
use rdkafka::{Offset, TopicPartitionList};

use crate::replication::support::{PARTITIONS, TOPIC, await_isr_size, cluster};

const GROUP: &str = "travellers";

fn coordinator(node: &Node) -> i32 {
    wait_until("a coordinator", || {
        let request = FindCoordinatorRequest { coordinator_keys: vec![GROUP.into()], ..Default::default() };
        let found = send_request(node, &request, 4)?.coordinators.remove(0);
        Ok((found.error_code == 0).then_some(found.node_id))
    })
    .unwrap()
}

fn member(nodes: &[Node]) -> BaseConsumer {
    let mut config = client::config_of(nodes);
    config.set("group.id", GROUP).set("enable.auto.commit", "false").set("auto.offset.reset", "earliest");
    config.set("session.timeout.ms", "10000").set("heartbeat.interval.ms", "500");
    let consumer: BaseConsumer = config.create().unwrap();
    consumer.subscribe(&[TOPIC]).unwrap();
    consumer
}

/// Consumes more records, tracking each partition's next offset in `next`.
fn read(consumer: &BaseConsumer, records: usize, next: &mut [i64]) {
    for _ in 0..records {
        let message = client::next(consumer).unwrap();
        let partition = usize::try_from(message.partition()).unwrap();
        assert_eq!(message.offset(), next[partition], "partition {partition}");
        assert_eq!(value(&message).unwrap() % 3, partition as u64);
        next[partition] = message.offset() + 1;
    }
}

/// Retries an offset commit until the current coordinator accepts it.
fn commit(consumer: &BaseConsumer, next: &[i64]) {
    let mut list = TopicPartitionList::new();
    for (partition, offset) in (0..).zip(next) {
        list.add_partition_offset(TOPIC, partition, Offset::Offset(*offset)).unwrap();
    }
    wait_until("a commit", || {
        // The commit may fail while the coordinator is moving.
        Ok(consumer.commit(&list, CommitMode::Sync).ok())
    })
    .unwrap();
}

fn committed(consumer: &BaseConsumer) -> Vec<i64> {
    let mut list = TopicPartitionList::new();
    for partition in 0..PARTITIONS {
        list.add_partition(TOPIC, partition);
    }
    let found =
        wait_until("committed offsets", || Ok(consumer.committed_offsets(list.clone(), CLIENT_TIMEOUT).ok())).unwrap();
    found.elements().iter().map(|element| element.offset().to_raw().unwrap()).collect()
}

#[test]
fn group_survives_coordinator_failover() {
    let mut cluster = cluster(&DEFAULT_COORDINATORS);
    let writer = Writer::start(client::config_of(&cluster.nodes), TOPIC, PARTITIONS).unwrap();
    let consumer = member(&cluster.nodes);
    let mut next = vec![0; PARTITIONS as usize];
    read(&consumer, 200, &mut next);
    commit(&consumer, &next);
    for _ in 0..2 {
        let victim = coordinator(cluster.any().unwrap());
        cluster.node(victim).kill().unwrap();
        // Another broker becomes the coordinator and has the committed offsets.
        wait_until("another coordinator", || Ok((coordinator(cluster.any()?) != victim).then_some(()))).unwrap();
        assert_eq!(committed(&consumer), next);
        read(&consumer, 200, &mut next);
        commit(&consumer, &next);
        assert_eq!(committed(&consumer), next);
        cluster.node(victim).restart().unwrap();
        await_isr_size(&cluster.nodes, 3);
    }
    drop(consumer);
    // A new member resumes from the committed offsets.
    let successor = member(&cluster.nodes);
    read(&successor, 100, &mut next);
    drop(successor);
    assert_eq!(writer.failures(), Vec::<String>::new());
}

#[test]
fn a_new_coordinator_serves_the_first_share_offset_reset() {
    use goatq_integration::cluster::send_request;
    use goatq_protocol::message::alter_share_group_offsets::AlterShareGroupOffsetsRequest;
    use goatq_protocol::message::find_coordinator::FindCoordinatorRequest;

    let mut cluster = crate::replication::support::cluster(&["offsets.topic.num.partitions=3"]);
    for group in ["a", "b", "c"] {
        let find = FindCoordinatorRequest { key: group.into(), ..FindCoordinatorRequest::default() };
        let found = send_request(cluster.node(1), &find, 3).unwrap();
        assert_eq!(found.error_code, 0);
        let reset = AlterShareGroupOffsetsRequest { group_id: group.into(), topics: Vec::new() };
        assert_eq!(send_request(cluster.node(found.node_id), &reset, 0).unwrap().error_code, 0, "{group}");
    }
}
