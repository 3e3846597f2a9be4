//! The clients of the damage table. All topics get the same transactions, so every record's offset is known.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use goatq_protocol::message::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use goatq_protocol::message::delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};
use goatq_protocol::message::elect_leaders::ElectLeadersRequest;
use goatq_protocol::message::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use goatq_protocol::record::{BatchBuilder, NewRecord};
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::time::timeout;

use super::tiered::read_replica;
use goatq_traffic::Shared;
use goatq_traffic::checks::transactions::read_committed;
use goatq_traffic::client::Client;
use goatq_traffic::creator::retry_until;
use goatq_traffic::history::{PartitionKey, Value};
use goatq_traffic::txn_producer::TxnProducer;

/// A record with the key that all transactions share, a record with a key of its own, and the marker. The first
/// transaction is aborted, the second committed, and so on.
pub(crate) const OFFSETS_PER_TRANSACTION: i64 = 3;
/// Makes a segment longer than a page.
const VALUE_BYTES: usize = 600;
/// How long damage may delay a consumer.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// A topic with one partition.
pub(crate) struct Topic {
    pub(crate) name: String,
    pub(crate) replicas: &'static [i32],
    pub(crate) is_compacted: bool,
    /// Whether DeleteRecords removes its first records.
    pub(crate) is_trimmed: bool,
}

impl Topic {
    pub(crate) fn key(&self) -> PartitionKey {
        (self.name.clone(), 0)
    }
}

pub(crate) struct Load {
    shared: Rc<Shared>,
    pub(crate) topics: Vec<Topic>,
    end: Cell<i64>,
}

impl Load {
    pub(crate) fn new(shared: Rc<Shared>, topics: Vec<Topic>) -> Self {
        Self { shared, topics, end: Cell::new(0) }
    }

    /// Returns the end offset of every topic.
    pub(crate) fn end(&self) -> i64 {
        self.end.get()
    }

    fn client(&self) -> Client {
        Client::new(&self.shared, StdRng::seed_from_u64(self.shared.seed))
    }

    pub(crate) async fn create(&self) {
        let config = |name: &str, value: &str| CreatableTopicConfig { name: name.into(), value: Some(value.into()) };
        let topics = self.topics.iter().map(|topic| CreatableTopic {
            name: topic.name.as_str().into(),
            num_partitions: -1,
            replication_factor: -1,
            assignments: vec![CreatableReplicaAssignment { partition_index: 0, broker_ids: topic.replicas.to_vec() }],
            configs: vec![
                config("cleanup.policy", if topic.is_compacted { "compact" } else { "delete" }),
                config("min.cleanable.dirty.ratio", "0"),
            ],
        });
        let request = CreateTopicsRequest { topics: topics.collect(), timeout_ms: 1_000, ..Default::default() };
        retry_until(&mut self.client(), &request, 7, |_, response| {
            response.is_some_and(|response| response.topics.iter().all(|topic| topic.error_code == 0))
        })
        .await;
    }

    /// Writes an aborted and a committed transaction to all topics.
    pub(crate) async fn write(&self) {
        let (mut client, mut producer) = (self.client(), TxnProducer::new(1));
        producer.init(&self.shared, &mut client).await;
        for commits in [false, true] {
            let batch = self.batch(&producer, commits);
            let mut pending: BTreeSet<&str> = self.topics[1..].iter().map(|topic| topic.name.as_str()).collect();
            let mut node = 0;
            while !pending.is_empty() {
                node = node % 3 + 1;
                let response = client.request(node, &produce_request(&pending, &batch), 12).await;
                for topic in response.map(|response| response.responses).unwrap_or_default() {
                    if topic.partition_responses.iter().all(|partition| partition.error_code == 0) {
                        pending.remove(&*topic.name);
                    }
                }
            }
            producer.write_one(&self.shared, &mut client, (&self.topics[0].key(), batch), commits).await;
            self.end.set(self.end() + OFFSETS_PER_TRANSACTION);
        }
    }

    fn batch(&self, producer: &TxnProducer, commits: bool) -> Bytes {
        let mut builder = BatchBuilder::new(producer.batch_options(0));
        // The next commit overwrites all aborted keys, so compacted replicas agree whenever their cleaners run.
        let own_key = if commits { self.end() } else { 0 };
        for (offset, key) in (self.end()..).zip([0, own_key].map(i64::to_be_bytes)) {
            let mut value = value_at(offset).to_bytes().to_vec();
            value.resize(VALUE_BYTES, b'x');
            let timestamp = self.shared.env.wall_ms();
            let record = NewRecord { timestamp, key: Some(&key), value: Some(&value), headers: &[] };
            builder.push(record).expect("a small record always fits");
        }
        builder.build().expect("a small batch always encodes")
    }

    pub(crate) async fn trim(&self, offset: i64) {
        for topic in self.topics.iter().filter(|topic| topic.is_trimmed) {
            self.shared.history.borrow_mut().deleted.insert(topic.key(), offset);
            let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset }];
            let topics = vec![DeleteRecordsTopic { name: topic.name.as_str().into(), partitions }];
            let mut client = self.client().with_nodes(vec![topic.replicas[0]]);
            retry_until(&mut client, &DeleteRecordsRequest { topics, timeout_ms: 1_000 }, 2, |_, response| {
                response.is_some_and(|response| response.topics[0].partitions[0].error_code == 0)
            })
            .await;
        }
    }

    /// Requests the election of all preferred leaders.
    pub(crate) async fn elect(&self) {
        let request = ElectLeadersRequest { topic_partitions: None, timeout_ms: 1_000, ..Default::default() };
        retry_until(&mut self.client(), &request, 2, |_, response| response.is_some()).await;
    }

    /// Reads all replicas with `read_committed`. Returns the topics that went wrong, and how.
    pub(crate) async fn read(&self) -> Vec<(String, String)> {
        let replicas = self.topics.iter().flat_map(|topic| topic.replicas.iter().map(move |node| (topic, *node)));
        let reads = replicas.map(|(topic, node)| async move {
            let problem = self.read_one(topic, node).await.err()?;
            Some((topic.name.clone(), format!("node {node} {problem}")))
        });
        join_all(reads).await.into_iter().flatten().collect()
    }

    async fn read_one(&self, topic: &Topic, node: i32) -> Result<(), String> {
        let read = timeout(READ_TIMEOUT, read_replica(&self.shared, node, &topic.key(), self.end())).await;
        let (mut visible, _) = read_committed(&read.map_err(|_| format!("stalls a consumer for {READ_TIMEOUT:?}"))?);
        if topic.is_compacted {
            // Damage can move records within a gap. The check of the repaired files compares their offsets.
            visible.iter_mut().for_each(|(offset, value)| *offset = value.number.into());
        }
        let start = self.shared.history.borrow().deleted_to(&topic.key());
        let mut expected: Vec<_> = (start..self.end()).map(|offset| (offset, value_at(offset))).collect();
        expected.retain(|record @ (offset, _)| {
            let is_committed = offset / OFFSETS_PER_TRANSACTION % 2 == 1;
            let may_be_gone = topic.is_compacted && offset + OFFSETS_PER_TRANSACTION < self.end();
            match offset % OFFSETS_PER_TRANSACTION {
                0 => is_committed && (!may_be_gone || visible.contains(record)),
                1 => is_committed,
                _ => false,
            }
        });
        let found: Vec<_> = visible.iter().map(|(offset, value)| (offset, value.number)).collect();
        if visible == expected { Ok(()) } else { Err(format!("returns the offsets and values {found:?}")) }
    }
}

fn value_at(offset: i64) -> Value {
    Value { producer: 0, number: offset as u32 }
}

fn produce_request(topics: &BTreeSet<&str>, batch: &Bytes) -> ProduceRequest {
    let topic_data = topics.iter().map(|&name| TopicProduceData {
        name: name.into(),
        partition_data: vec![PartitionProduceData { index: 0, records: Some(batch.clone().into()) }],
        ..Default::default()
    });
    let transactional_id = Some("transactor-1".into());
    ProduceRequest { transactional_id, acks: -1, timeout_ms: 1_000, topic_data: topic_data.collect() }
}
