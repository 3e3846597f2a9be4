//! Writes batches from tiny to the largest, in and between transactions. It sends no record twice.

use std::time::Duration;

use bytes::Bytes;
use goatq_protocol::message::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use goatq_protocol::record::{BatchBuilder, BatchOptions, Compression, NewRecord};
use goatq_traffic::client::Client;
use goatq_traffic::history::{TxnOutcome, Value};
use goatq_traffic::random_sleep;
use goatq_traffic::txn_producer::TxnProducer;
use rand::RngExt;

use super::{Incarnation, QUEUE, leader};

const KEYS: u8 = 12;
/// What a batch of one large record needs besides the value.
const BATCH_OVERHEAD: usize = 73;

struct Writer<'a> {
    topic: &'a Incarnation<'a>,
    client: Client,
    leader: i32,
}

impl Incarnation<'_> {
    /// Writes until a time or the end of the races, and leaves no transaction open.
    pub(super) async fn produce(&self, producer: &mut TxnProducer, until: Duration) {
        let shared = &self.churn.shared;
        let mut client = self.churn.client();
        let leader = leader(&mut client, self.churn.name).await;
        let mut writer = Writer { topic: self, client, leader };
        while self.churn.is_racing() && shared.now() < until {
            writer.write_transaction(producer).await;
        }
        // This succeeds only after the last markers are written.
        producer.init(shared, &mut writer.client).await;
    }
}

impl Writer<'_> {
    async fn write_transaction(&mut self, producer: &mut TxnProducer) {
        let shared = &self.topic.churn.shared;
        let mut values = Vec::new();
        producer.begin(shared);
        for _ in 0..self.client.rng.random_range(1..=2) {
            let (added, batch) = self.next_batch(producer.batch_options(values.len() as i32));
            values.extend(&added);
            if !self.send(Some(producer), &added, batch).await {
                self.record_outcome(&values, TxnOutcome::Aborted);
                return producer.init(shared, &mut self.client).await;
            }
            if self.client.rng.random() {
                self.write_plain().await;
            }
            // The marker often lands in a later segment.
            random_sleep(&mut self.client.rng, 150).await;
        }
        // A queue needs jobs that it could lose, and a consumer aborted records that it could get.
        let commits = self.client.rng.random_bool(if self.topic.churn.name == QUEUE { 0.75 } else { 0.3 });
        self.record_outcome(&values, if commits { TxnOutcome::InDoubt } else { TxnOutcome::Aborted });
        let outcome = producer.finish(shared, &mut self.client, commits).await;
        self.record_outcome(&values, outcome);
    }

    async fn write_plain(&mut self) {
        let (values, batch) = self.next_batch(BatchOptions::default());
        if self.send(None, &values, batch).await {
            self.record_outcome(&values, TxnOutcome::Committed);
        }
    }

    fn record_outcome(&self, values: &[Value], outcome: TxnOutcome) {
        self.topic.judge(|deliveries| deliveries.on_outcome(values, outcome));
    }

    fn next_batch(&mut self, mut options: BatchOptions) -> (Vec<Value>, Bytes) {
        let churn = self.topic.churn;
        let rng = &mut self.client.rng;
        let largest = churn.max_batch_bytes - BATCH_OVERHEAD;
        let (count, value_bytes) = match rng.random_range(0..100) {
            0 => (1, largest),
            1..15 => (1, largest.min(rng.random_range(1_000..2_000) << rng.random_range(0..8))),
            15..30 => {
                options.compression = Compression::Snappy;
                (rng.random_range(1..=8), 500)
            }
            _ => (rng.random_range(1..=4), 8),
        };
        let is_transactional = options.transactional;
        let mut builder = BatchBuilder::new(options);
        let mut values = Vec::new();
        let mut bytes = vec![0; value_bytes];
        for _ in 0..count {
            let value = Value { producer: 0, number: churn.sent.replace(churn.sent.get() + 1) };
            let key = rng.random_range(0..KEYS);
            bytes[..8].copy_from_slice(&value.to_bytes());
            let timestamp = churn.shared.env.wall_ms();
            let record = NewRecord { timestamp, key: Some(&[key]), value: Some(&bytes), headers: &[] };
            builder.push(record).expect("a record of a megabyte fits");
            self.topic.deliveries.borrow_mut().on_send(value, key, is_transactional);
            values.push(value);
        }
        (values, builder.build().expect("a batch of a megabyte encodes"))
    }

    /// Returns whether the batch was acknowledged.
    async fn send(&mut self, producer: Option<&TxnProducer>, values: &[Value], batch: Bytes) -> bool {
        let bytes = batch.len();
        let partition_data = vec![PartitionProduceData { index: 0, records: Some(batch.into()) }];
        let topic_data = vec![TopicProduceData { topic_id: self.topic.id, partition_data, ..Default::default() }];
        let transactional_id = producer.map(TxnProducer::id);
        let request = ProduceRequest { transactional_id, acks: -1, timeout_ms: 1_000, topic_data };
        let response = self.client.request(self.leader, &request, 13).await.ok();
        let partition = response.and_then(|mut response| response.responses.pop()?.partition_responses.pop());
        let result = partition.map(|partition| (partition.error_code, partition.base_offset));
        self.topic.churn.note(format_args!("produce {bytes} bytes from {:?}: {result:?}", values[0]));
        if let Some((0, offset)) = result {
            self.topic.judge(|deliveries| deliveries.on_acknowledgement(values, offset));
            return true;
        }
        random_sleep(&mut self.client.rng, 200).await;
        self.leader = leader(&mut self.client, self.topic.churn.name).await;
        false
    }
}
