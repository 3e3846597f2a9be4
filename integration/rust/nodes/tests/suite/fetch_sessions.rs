//! A fetch session with many partitions does work only for those that changed, yet misses no change.

use std::time::{Duration, Instant};

use bytes::Bytes;
use goatq_integration::node::Node;
use goatq_integration::peer::Peer;
use goatq_protocol::message::create_topics::{CreatableTopic, CreateTopicsRequest};
use goatq_protocol::message::delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};
use goatq_protocol::message::delete_topics::DeleteTopicsRequest;
use goatq_protocol::message::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionData};
use goatq_protocol::message::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};

const TOPIC: &str = "wide";
const PARTITIONS: i32 = 300;
const ROUNDS: i32 = 25;
/// The fetches' maximum wait. Every event in the test should complete them much sooner.
const MAX_WAIT_MS: i32 = 15_000;

/// A consumer whose fetch session covers all partitions, starting at offset 0.
struct Consumer {
    peer: Peer,
    session: (i32, i32),
}

impl Consumer {
    fn open(node: &Node) -> Self {
        let mut consumer = Self { peer: Peer::connect(node.address()).unwrap(), session: (0, 0) };
        let all: Vec<_> = (0..PARTITIONS).map(|partition| (partition, 0)).collect();
        consumer.send(&all, 0);
        assert_eq!(consumer.receive().len(), all.len(), "the first response lists every partition");
        consumer
    }

    fn send(&mut self, updated: &[(i32, i64)], max_wait_ms: i32) {
        let partitions = updated.iter().map(|(partition, fetch_offset)| FetchPartition {
            partition: *partition,
            fetch_offset: *fetch_offset,
            partition_max_bytes: 1 << 20,
            ..FetchPartition::default()
        });
        let topics =
            vec![FetchTopic { topic: TOPIC.into(), partitions: partitions.collect(), ..FetchTopic::default() }];
        let request = FetchRequest {
            max_wait_ms,
            min_bytes: 1,
            max_bytes: 50 << 20,
            session_id: self.session.0,
            session_epoch: self.session.1,
            topics: if updated.is_empty() { Vec::new() } else { topics },
            ..FetchRequest::default()
        };
        self.peer.send(7, &request, 12).unwrap();
    }

    fn receive(&mut self) -> Vec<PartitionData> {
        let response: FetchResponse = self.peer.read_response(7, 12).unwrap().unwrap();
        assert_eq!(response.error_code, 0);
        assert_ne!(response.session_id, 0);
        self.session = (response.session_id, self.session.1 + 1);
        response.responses.into_iter().flat_map(|topic| topic.partitions).collect()
    }
}

fn create(peer: &mut Peer) {
    let topic = CreatableTopic {
        name: TOPIC.into(),
        num_partitions: PARTITIONS,
        replication_factor: 1,
        ..CreatableTopic::default()
    };
    let request =
        CreateTopicsRequest { topics: vec![topic], timeout_ms: MAX_WAIT_MS, ..CreateTopicsRequest::default() };
    let response = peer.request(&request, 5).unwrap().unwrap();
    assert_eq!(response.topics[0].error_code, 0);
}

fn produce(peer: &mut Peer, partition: i32) {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.push(NewRecord { timestamp: 1_000, key: None, value: Some(b"some"), headers: &[] }).unwrap();
    let records: Bytes = builder.build().unwrap();
    let data = PartitionProduceData { index: partition, records: Some(records.into()) };
    let topic = TopicProduceData { name: TOPIC.into(), partition_data: vec![data], ..TopicProduceData::default() };
    let request =
        ProduceRequest { acks: -1, timeout_ms: MAX_WAIT_MS, topic_data: vec![topic], ..ProduceRequest::default() };
    let response = peer.request(&request, 9).unwrap().unwrap();
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
}

fn partition_lookups(node: &Node) -> u64 {
    let metrics = node.get("/metrics").unwrap();
    let line = metrics.lines().find_map(|line| line.strip_prefix("goatq_fetch_partition_looks_total "));
    line.unwrap().parse().unwrap()
}

#[test]
fn large_session_visits_only_changed_partitions() {
    let node = Node::start(&[]).unwrap();
    let mut other = Peer::connect(node.address()).unwrap();
    create(&mut other);
    let mut consumer = Consumer::open(&node);
    let started = Instant::now();

    // Produce to one partition per round, alternately while the fetch is waiting and before it is sent.
    let before = partition_lookups(&node);
    let mut updated: Vec<(i32, i64)> = Vec::new();
    for round in 0..ROUNDS {
        let partition = round * 11;
        if round % 2 == 0 {
            consumer.send(&updated, MAX_WAIT_MS);
            std::thread::sleep(Duration::from_millis(5));
            produce(&mut other, partition);
        } else {
            produce(&mut other, partition);
            consumer.send(&updated, MAX_WAIT_MS);
        }
        let fetched = consumer.receive();
        assert_eq!(fetched.len(), 1, "round {round}: {fetched:?}");
        assert_eq!((fetched[0].partition_index, fetched[0].high_watermark), (partition, 1));
        assert!(fetched[0].records.as_ref().is_some_and(|records| !records.is_empty()));
        updated = vec![(partition, 1)];
    }
    let lookups = partition_lookups(&node) - before;
    assert!(lookups <= 5 * ROUNDS as u64, "{lookups} lookups across {PARTITIONS} partitions for {ROUNDS} records");

    // The next response reports the new log start offset of an idle partition.
    let partition = DeleteRecordsPartition { partition_index: 22, offset: 1 };
    let topic = DeleteRecordsTopic { name: TOPIC.into(), partitions: vec![partition] };
    let request = DeleteRecordsRequest { topics: vec![topic], timeout_ms: MAX_WAIT_MS };
    assert_eq!(other.request(&request, 2).unwrap().unwrap().topics[0].partitions[0].error_code, 0);
    consumer.send(&updated, 0);
    let fetched = consumer.receive();
    assert_eq!(
        fetched.iter().map(|fetched| (fetched.partition_index, fetched.log_start_offset)).collect::<Vec<_>>(),
        [(22, 1)]
    );

    // Deleting the topic completes a waiting fetch immediately.
    consumer.send(&[], MAX_WAIT_MS);
    std::thread::sleep(Duration::from_millis(50));
    let request = DeleteTopicsRequest {
        topic_names: vec![TOPIC.into()],
        timeout_ms: MAX_WAIT_MS,
        ..DeleteTopicsRequest::default()
    };
    assert_eq!(other.request(&request, 5).unwrap().unwrap().responses[0].error_code, 0);
    assert!(consumer.receive().iter().any(|fetched| fetched.error_code != 0));
    assert!(started.elapsed() < Duration::from_millis(MAX_WAIT_MS as u64), "no fetch waited until its timeout");
}
