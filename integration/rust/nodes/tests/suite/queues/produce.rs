//! Header validation and deduplication.

use goatq_integration::client;
use goatq_integration::cluster::Cluster;
use goatq_protocol::record::Compression;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::{Message, Offset, TopicPartitionList};

use super::*;
use crate::mirror::succeeds;
use crate::transactions::producer::Producer;

const A: &str = "a goatq-message-id=a";
const B: &str = "b goatq-message-id=b";
const C: &str = "c goatq-message-id=c";

fn start(configs: &str) -> [Node; 1] {
    let node = Node::start(&["transaction.state.log.num.partitions=1", "offsets.topic.num.partitions=1"]).unwrap();
    create(&node, TOPIC, &[1], configs);
    [node]
}

fn values(nodes: &[Node]) -> String {
    read(nodes, TOPIC).iter().map(|(_, text)| &text[..1]).collect()
}

#[test]
fn headers_count_only_on_a_topic_that_opted_in() {
    let (nodes, records) = (start(""), [A, "x goatq-delay-ms=soon", A]);
    produce(&nodes, &records);
    succeeds(&nodes[0], "topic alter jobs -c queue.enable=true");
    for compression in [Compression::None, Compression::Zstd] {
        let refused = try_produce(&nodes, &request(BatchOptions { compression, ..Default::default() }, &records));
        assert_eq!(refused.error_code, ErrorCode::InvalidRecord.code());
        assert!(refused.error_message.unwrap().starts_with("Header goatq-delay-ms has the invalid value \"soon\""));
        assert_eq!(Vec::from_iter(refused.record_errors.iter().map(|error| error.batch_index)), [1]);
    }
    produce(&nodes, &[A, B]);
    assert_eq!(values(&nodes), "axab");
}

#[test]
fn duplicates_keep_their_offsets_and_sequence_numbers() {
    let mut nodes = start("queue.enable=true");
    let idempotent = |base_sequence| BatchOptions {
        producer_id: 7,
        producer_epoch: 0,
        base_sequence,
        compression: Compression::Lz4,
        ..Default::default()
    };
    for (sequence, records) in [(0, &[A, A][..]), (2, &[A]), (3, &[A, B, "x", B]), (0, &[A, A]), (7, &[B])] {
        assert_eq!(produce_with(&nodes, idempotent(sequence), records), i64::from(sequence));
    }
    await_metric(&nodes, "goatq_queue_duplicate_records_total", 5);
    restart_all(&mut nodes);
    assert_eq!(produce_with(&nodes, idempotent(8), &[B, C]), 8);
    let consumer: BaseConsumer =
        client::config(&nodes[0]).set("group.id", "g").set("check.crcs", "true").create().unwrap();
    let mut assignment = TopicPartitionList::new();
    assignment.add_partition_offset(TOPIC, 0, Offset::Beginning).unwrap();
    consumer.assign(&assignment).unwrap();
    assert_eq!([(); 4].map(|()| client::next(&consumer).unwrap().offset()), [0, 4, 5, 9]);
}

#[test]
fn a_new_job_under_the_sequence_of_an_emptied_batch_is_stored() {
    let nodes = start("queue.enable=true");
    for (base_sequence, record, offset) in [(0, A, 0), (1, A, 1), (1, A, 1), (1, B, 2), (1, B, 2)] {
        let options = BatchOptions { producer_id: 7, producer_epoch: 0, base_sequence, ..Default::default() };
        assert_eq!(produce_with(&nodes, options, &[record]), offset);
    }
    assert_eq!(values(&nodes), "ab");
}

#[test]
fn copies_do_not_extend_the_window() {
    let nodes = start("queue.enable=true queue.deduplication.window.ms=500");
    let started = std::time::Instant::now();
    wait_until("a second copy is stored", || {
        produce(&nodes, &[A]);
        Ok((values(&nodes) == "aa").then_some(()))
    })
    .unwrap();
    assert!(started.elapsed().as_millis() >= 499);
}

#[test]
fn only_a_committed_transaction_suppresses_a_copy() {
    let mut nodes = start("queue.enable=true");
    let mut producer = Producer::new(nodes[0].address(), "t");
    producer.send(&FindCoordinatorRequest { key: "t".into(), key_type: 1, ..Default::default() }, 3);
    producer.init(false);
    for (record, commits, restarts) in [(A, false, false), (B, true, true), (C, false, true)] {
        let (producer_id, producer_epoch) = (producer.producer_id, producer.epoch);
        let options =
            BatchOptions { producer_id, producer_epoch, base_sequence: 0, transactional: true, ..Default::default() };
        let first = ProduceRequest { transactional_id: Some("t".into()), ..request(options, &[record]) };
        assert_eq!(producer.send_produce(&first, 12), "NONE");
        if restarts {
            restart_all(&mut nodes);
        }
        let undecided = try_produce(&nodes, &request(BatchOptions::default(), &[record]));
        assert_eq!(undecided.error_code, ErrorCode::NotEnoughReplicas.code(), "{undecided:?}");
        assert!(producer.end(5, commits).starts_with("NONE"));
        produce(&nodes, &[record, A]);
    }
    assert_eq!(values(&nodes), "aabcc");
}

#[test]
fn deduplication_survives_fail_over_and_a_full_restart() {
    let mut nodes = Cluster::start(3).unwrap().nodes;
    create(&nodes[0], TOPIC, &[1, 2, 3], "queue.enable=true min.insync.replicas=2");
    produce(&nodes, &[A]);
    let first = leader(&nodes, TOPIC).pid();
    nodes.iter_mut().find(|node| node.pid() == first).unwrap().kill().unwrap();
    produce(&nodes, &[A, B]);
    restart_all(&mut nodes);
    produce(&nodes, &[C, B, A]);
    wait_until("each record is stored once", || Ok((values(&nodes) == "abc").then_some(()))).unwrap();
}
