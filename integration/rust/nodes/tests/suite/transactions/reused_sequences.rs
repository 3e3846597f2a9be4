//! Batches with the sequence numbers of stored ones: new records are stored or refused, never dropped.

use goatq_integration::cluster::{Cluster, create_topic, partition, wait_for_brokers, wait_until};
use goatq_integration::node::Node;
use goatq_protocol::message::{FindCoordinatorRequest, ProduceRequest};
use goatq_protocol::record::{BatchBuilder, BatchOptions, Compression, NewRecord, RecordHeader};

use super::producer::{Producer, TOPIC};

const REFUSED: &str = "UNKNOWN_PRODUCER_ID";

fn record() -> NewRecord<'static> {
    NewRecord { timestamp: -1, value: Some(b"v"), ..NewRecord::default() }
}

/// Returns the error's name. A producer without an id is idempotent.
fn produce(producer: &Producer, base_sequence: i32, compression: Compression, records: Vec<NewRecord<'_>>) -> String {
    let request = request(producer, base_sequence, compression, records);
    let attempt = || Ok(Some(producer.send_produce(&request, 9)).filter(|error| error != "NOT_LEADER_OR_FOLLOWER"));
    wait_until("the node leads", attempt).unwrap()
}

/// Sends one record and then its retry, and returns the offset in the retry's response.
fn offset_of(producer: &Producer, sequence: i32, value: &[u8]) -> i64 {
    let records = || vec![NewRecord { value: Some(value), ..record() }];
    assert_eq!(produce(producer, sequence, Compression::None, records()), "NONE");
    let retry = request(producer, sequence, Compression::Zstd, records());
    producer.send(&retry, 9).responses[0].partition_responses[0].base_offset
}

fn request(
    producer: &Producer,
    base_sequence: i32,
    compression: Compression,
    records: Vec<NewRecord<'_>>,
) -> ProduceRequest {
    let transactional = !producer.id.is_empty();
    let mut batch = BatchBuilder::new(BatchOptions {
        producer_id: producer.producer_id,
        producer_epoch: producer.epoch,
        base_sequence,
        transactional,
        compression,
        ..BatchOptions::default()
    });
    for record in records {
        batch.push(record).unwrap();
    }
    let mut request = producer.produce_request(0, base_sequence, transactional);
    request.topic_data[0].partition_data[0].records = Some(batch.build().unwrap().into());
    request
}

fn assert_only_retries_pass(producer: &Producer, sequence: i32) {
    let headers = [RecordHeader { key: "h".into(), value: None }];
    for (compression, record, expected) in [
        (Compression::None, record(), "NONE"),
        (Compression::Zstd, NewRecord { timestamp: 5, ..record() }, "NONE"),
        (Compression::None, NewRecord { value: Some(b"w"), ..record() }, REFUSED),
        (Compression::Gzip, NewRecord { key: Some(b""), ..record() }, REFUSED),
        (Compression::None, NewRecord { headers: &headers, ..record() }, REFUSED),
    ] {
        assert_eq!(produce(producer, sequence, compression, vec![record]), expected, "{compression:?}");
    }
}

#[test]
fn an_aborted_batch_has_no_retries_even_after_a_restart() {
    let mut node = Node::start(&["transaction.state.log.num.partitions=1"]).unwrap();
    create_topic(&node, TOPIC, 1, 1).unwrap();
    let mut producer = Producer::new(node.address(), "t");
    producer.send(&FindCoordinatorRequest { key: "t".into(), key_type: 1, ..Default::default() }, 3);
    producer.init(false);
    producer.add(3, &[0]);
    assert_eq!(produce(&producer, 0, Compression::None, vec![record()]), "NONE");
    assert_eq!(producer.end(3, false), "NONE");
    producer.add(3, &[0]);
    let check = |node: &Node| {
        let producer = Producer { address: node.address(), ..producer.clone() };
        for count in [1, 2] {
            assert_eq!(produce(&producer, 0, Compression::None, vec![record(); count]), REFUSED);
        }
        assert_only_retries_pass(&producer, 1);
        assert_eq!(produce(&producer, 3, Compression::None, vec![record()]), "OUT_OF_ORDER_SEQUENCE_NUMBER");
    };
    check(&node);
    node.kill().and_then(|()| node.restart()).unwrap();
    check(&node);
    node.terminate().and_then(|_| node.restart()).unwrap();
    check(&node);
    producer.address = node.address();
    assert_eq!(producer.end(3, false), "NONE");
    producer.add(3, &[0]);
    assert_eq!(offset_of(&producer, 1, b"new"), 4, "other records are stored after two batches and their markers");
    assert_eq!(produce(&producer, 1, Compression::None, vec![record()]), REFUSED, "a late retry of the aborted batch");
}

#[test]
fn a_new_leader_compares_a_duplicate_with_its_log() {
    let mut cluster = Cluster::start(3).unwrap();
    wait_for_brokers(&cluster.nodes[0], 3).unwrap();
    create_topic(&cluster.nodes[0], TOPIC, 1, 3).unwrap();
    let leader = |cluster: &Cluster, old| {
        let leads = |(id, node): &(i32, &Node)| {
            *id != old && partition(node, TOPIC, 0).unwrap().is_some_and(|found| found.leader_id == *id)
        };
        let (id, node) = wait_until("a leader", || Ok((1..).zip(&cluster.nodes).find(leads))).unwrap();
        (id, Producer { producer_id: 7, epoch: 0, ..Producer::new(node.address(), "") })
    };
    let (old, producer) = leader(&cluster, -1);
    assert_eq!([b"a", b"b"].map(|value| offset_of(&producer, 0, value)), [0, 1]);
    cluster.node(old).kill().unwrap();
    let (_, producer) = leader(&cluster, old);
    assert_eq!([b"b", b"v"].map(|value| offset_of(&producer, 0, value)), [1, 2]);
    assert_eq!(offset_of(&producer, 1, b"c"), 3);
    // Sequence 0 is no longer the last one.
    assert_only_retries_pass(&producer, 0);
    assert_eq!(offset_of(&producer, 2, b"d"), 4, "no retry was appended");
}

#[test]
fn a_new_leader_recognizes_an_overtaken_retry_in_a_transaction() {
    let mut node = Node::start(&["transaction.state.log.num.partitions=1"]).unwrap();
    create_topic(&node, TOPIC, 1, 1).unwrap();
    let mut producer = Producer::new(node.address(), "t");
    producer.send(&FindCoordinatorRequest { key: "t".into(), key_type: 1, ..Default::default() }, 3);
    producer.init(false);
    producer.add(3, &[0]);
    assert_eq!(offset_of(&producer, 0, b"v"), 0);
    // The restart begins a leader epoch.
    node.terminate().and_then(|_| node.restart()).unwrap();
    producer.address = node.address();
    for sequence in 1..=6 {
        assert_eq!(offset_of(&producer, sequence, b"later"), i64::from(sequence));
    }
    assert_only_retries_pass(&producer, 0);
    assert_eq!(offset_of(&producer, 0, b"v"), 0);
    assert_eq!(offset_of(&producer, 7, b"last"), 7, "no retry was appended");
}
