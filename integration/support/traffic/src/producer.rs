//! An idempotent `acks=all` producer for one partition. It retries its records until they are acknowledged before
//! sending more. Every second producer pipelines them as two batches.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::init_producer_id::InitProducerIdRequest;
use goatq_protocol::message::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord, add_sequence};
use rand::RngExt;

use super::client::Client;
use super::history::{PartitionKey, Value};
use super::{Shared, Task, random_sleep};

const INIT_PRODUCER_ID: i16 = 4;
const PRODUCE: i16 = 9;
/// The `base_offset` when the response has none.
const UNKNOWN_OFFSET: i64 = -1;
/// Longest pause between two pipelined batches, in which the cause of the first one's error can end.
const MAX_PIPELINE_PAUSE_MS: u64 = 100;

/// Writes to the task's partition until the load ends.
pub async fn run(shared: Rc<Shared>, task: Task) {
    let mut client = Client::once_ready(&shared, task.rng).await;
    let counters = shared.counters.get();
    let (id, epoch) = new_id(&mut client).await;
    let mut producer = Producer {
        id: (id, epoch.max(counters.producer_epoch)),
        name: task.number,
        partition: task.partition,
        first_sequence: counters.sequence,
        next: 0,
    };
    if counters.sequence > 0 {
        // An unknown producer may begin at any sequence, so a second batch could overtake this one.
        producer.send(&shared, &mut client, 1).await;
    }
    loop {
        let last = shared.draining();
        let count = client.rng.random_range(1..=4);
        producer.send(&shared, &mut client, count).await;
        if last {
            break;
        }
        random_sleep(&mut client.rng, shared.config.max_pause_ms).await;
    }
    shared.producing.set(shared.producing.get() - 1);
}

/// Retries until it has a new producer id and epoch.
pub async fn new_id(client: &mut Client) -> (i64, i16) {
    let request = InitProducerIdRequest { transaction_timeout_ms: 60_000, ..InitProducerIdRequest::default() };
    loop {
        let node = client.random_node();
        if let Ok(response) = client.request(node, &request, INIT_PRODUCER_ID).await
            && response.error_code == 0
        {
            return (response.producer_id, response.producer_epoch);
        }
        random_sleep(&mut client.rng, 200).await;
    }
}

struct Producer {
    id: (i64, i16),
    name: u32,
    partition: PartitionKey,
    /// The sequence of value 0.
    first_sequence: i32,
    /// The next value's number.
    next: u32,
}

impl Producer {
    /// Sends records until they are acknowledged.
    async fn send(&mut self, shared: &Shared, client: &mut Client, count: u32) {
        let values: Vec<_> = (self.next..self.next + count).map(|number| self.value(number)).collect();
        shared.history.borrow_mut().sent.entry(self.partition.clone()).or_default().extend(values.iter().copied());
        let padding = client.rng.random_range(0..=shared.config.padding);
        let batches = values.chunks(values.len().div_ceil(if self.name % 2 == 1 { 2 } else { 1 }));
        let mut pending: Vec<_> =
            batches.map(|values| (values, self.batch(values, shared.env.wall_ms(), padding))).collect();
        self.next += count;
        let earliest_offset = shared.history.borrow().acked_end(&self.partition);
        let last = values.last();
        loop {
            let Some(leader) = client.leader(&self.partition).await else {
                random_sleep(&mut client.rng, 200).await;
                continue;
            };
            let requests: Vec<_> = pending.iter().map(|(_, batch)| self.request(batch.clone())).collect();
            let pause = Duration::from_millis(client.rng.random_range(0..=MAX_PIPELINE_PAUSE_MS));
            let mut responses = client.pipeline(leader.node, &requests, pause, PRODUCE).await.into_iter();
            pending.retain(|(values, _)| {
                let response = responses.next().and_then(|response| response.responses.into_iter().next());
                let response = response.and_then(|topic| topic.partition_responses.into_iter().next());
                let code = response.as_ref().and_then(|response| ErrorCode::from_code(response.error_code));
                let offset = response.map_or(UNKNOWN_OFFSET, |response| response.base_offset);
                // As in Kafka, a replica that restarted its log after a deleted batch knows only the one that followed.
                let is_forgotten = code == Some(ErrorCode::OutOfOrderSequenceNumber)
                    && values.last() != last
                    && shared.history.borrow().deleted_to(&self.partition) > earliest_offset;
                !is_forgotten && !self.record_result(shared, values, code, offset)
            });
            if pending.is_empty() {
                return;
            }
            client.invalidate_leader(&self.partition);
            random_sleep(&mut client.rng, 100).await;
        }
    }

    /// Records a produce result and returns whether it is final.
    fn record_result(&self, shared: &Shared, values: &[Value], code: Option<ErrorCode>, offset: i64) -> bool {
        let mut history = shared.history.borrow_mut();
        match code {
            Some(ErrorCode::None) if offset >= 0 => history.acknowledged(shared.now(), &self.partition, offset, values),
            Some(ErrorCode::None | ErrorCode::DuplicateSequenceNumber) => {
                let message = format!("acknowledgement without an offset: {:?} {values:?} {code:?}", self.partition);
                history.violation(shared.now(), message);
            }
            // Every leader must know the acknowledged batches, and must not let a batch overtake a refused one.
            Some(
                ErrorCode::OutOfOrderSequenceNumber | ErrorCode::UnknownProducerId | ErrorCode::InvalidProducerEpoch,
            ) => {
                let message =
                    format!("producer state lost: {:?} {values:?} was rejected with {code:?}", self.partition);
                history.violation(shared.now(), message);
            }
            code => {
                history.trace.note(shared.now(), format_args!("sent {:?} {values:?}: {code:?}", self.partition));
                return false;
            }
        }
        true
    }

    fn value(&self, number: u32) -> Value {
        Value { producer: self.name, number }
    }

    fn batch(&self, values: &[Value], wall_ms: i64, padding: usize) -> Bytes {
        let first = values.first().map_or(0, |value| value.number);
        let mut builder = BatchBuilder::new(BatchOptions {
            producer_id: self.id.0,
            producer_epoch: self.id.1,
            base_sequence: add_sequence(self.first_sequence, first.cast_signed()),
            ..BatchOptions::default()
        });
        for value in values {
            let mut bytes = value.to_bytes().to_vec();
            bytes.resize(bytes.len() + padding, 0);
            let record = NewRecord { timestamp: wall_ms, value: Some(&bytes), ..NewRecord::default() };
            builder.push(record).expect("a small record always fits");
        }
        builder.build().expect("a small batch always encodes")
    }

    fn request(&self, batch: Bytes) -> ProduceRequest {
        let data = PartitionProduceData { index: self.partition.1, records: Some(batch.into()) };
        let topic = TopicProduceData {
            name: self.partition.0.as_str().into(),
            partition_data: vec![data],
            ..TopicProduceData::default()
        };
        ProduceRequest { acks: -1, timeout_ms: 1_000, topic_data: vec![topic], ..ProduceRequest::default() }
    }
}
