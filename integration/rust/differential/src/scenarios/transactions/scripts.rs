//! Scripts for what random steps do not reach: timeouts, replaced producers and unusual Produce requests.

use anyhow::Result;
use bytestring::ByteString;
use goatq_protocol::ErrorCode::{
    self, InvalidProducerEpoch, InvalidProducerIdMapping, InvalidTxnState, OutOfOrderSequenceNumber, ProducerFenced,
    TransactionalIdAuthorizationFailed,
};
use goatq_protocol::message::add_partitions_to_txn::AddPartitionsToTxnTopic;
use goatq_protocol::message::{
    AddPartitionsToTxnRequest, DescribeTransactionsRequest, EndTxnRequest, InitProducerIdRequest, ProduceRequest,
};
use goatq_protocol::record::BatchOptions;

use super::{PARTITIONS, inspect, produce_request};
use crate::{ADMIN, Sequence, Topic};

const OK: ErrorCode = ErrorCode::None;
const COMMIT: bool = true;
const ABORT: bool = false;
/// A transaction timeout that one request has to beat, also on a busy machine.
const SHORT_MS: i32 = 3_000;
const LONG_MS: i32 = 300_000;

/// Three transactions time out together, and their producers recover in different ways.
pub(super) fn timeouts(s: &Sequence) -> Result<()> {
    let topic = s.create_topic("a", PARTITIONS, &[])?;
    let start = |name| Producer::start(s, &topic, name, SHORT_MS);
    let (mut v2, mut v1, mut resumed) = (start("v2")?, start("v1")?, start("resumed")?);
    v2.produce(12, 0, OK)?;
    v1.add_partition(3, OK)?;
    resumed.add_partition(3, OK)?;
    [&v2, &v1, &resumed].into_iter().try_for_each(|producer| producer.await_state("CompleteAbort"))?;

    v2.produce(12, 1, InvalidProducerEpoch)?;
    let late = s.request(ADMIN, 5, &v2.end_request(COMMIT));
    late.case("commit after an abort", true).expecting(InvalidTxnState).check()?;
    v2.end(5, ABORT, OK)?;
    v2.produce(12, 0, OK)?;
    v2.end(5, ABORT, OK)?;
    v2.await_state("CompleteAbort")?;

    v1.end(3, COMMIT, ProducerFenced)?;
    v1.end(3, ABORT, ProducerFenced)?;
    v1.init(OK)?;
    start("v1")?;

    // KIP-360: InitProducerId accepts the epoch from before the timeout.
    resumed.clone().end(5, ABORT, OK)?;
    resumed.init(OK)?;
    resumed.await_state("Empty")
}

pub(super) fn fencing(s: &Sequence) -> Result<()> {
    let topic = s.create_topic("a", PARTITIONS, &[])?;
    let start = |name| Producer::start(s, &topic, name, LONG_MS);

    let mut zombie = start("v1")?;
    zombie.add_partition(3, OK)?;
    zombie.produce(9, 0, OK)?;
    let mut successor = start("v1")?;
    zombie.produce(9, 1, InvalidProducerEpoch)?;
    // PRODUCER_FENCED came with version 2.
    for (version, error) in [(1, InvalidProducerEpoch), (3, ProducerFenced)] {
        zombie.add_partition(version, error)?;
        zombie.end(version, COMMIT, error)?;
    }
    zombie.init(ProducerFenced)?;
    successor.init(OK)?;

    let mut zombie = start("v2")?;
    zombie.produce(12, 0, OK)?;
    start("v2")?;
    zombie.end(5, ABORT, ProducerFenced)?;
    zombie.end(5, COMMIT, ProducerFenced)?;
    let mut older_client = start("v2")?;
    older_client.add_partition(3, OK)?;
    older_client.end(3, ABORT, OK)?;
    older_client.await_state("CompleteAbort")?;

    unusual_batches(start("unusual")?)?;
    inspect::fetch_committed(s, &topic)
}

fn unusual_batches(mut producer: Producer) -> Result<()> {
    let s = producer.s;
    let send = |request: &ProduceRequest, error| s.request(ADMIN, 12, request).expecting(error).check();
    let mut two_epochs = producer.batch(0, 0)?;
    let mut other = Producer { epoch: 1, ..producer.clone() }.batch(1, 0)?;
    two_epochs.topic_data[0].partition_data.append(&mut other.topic_data[0].partition_data);
    send(&two_epochs, InvalidProducerIdMapping)?;
    producer.await_state("Empty")?;
    producer.produce(12, 1, OutOfOrderSequenceNumber)?;
    // The next sequence is valid only if the batch without a response was appended.
    drop(s.request(ADMIN, 12, &ProduceRequest { acks: 0, ..producer.batch(0, 0)? }).start()?);
    producer.produce(12, 1, OK)?;
    let plain = BatchOptions { transactional: false, ..producer.options(5) };
    send(&produce_request(s, producer.topic, 0, plain, 1)?, OutOfOrderSequenceNumber)?;
    send(&ProduceRequest { transactional_id: None, ..producer.batch(0, 2)? }, TransactionalIdAuthorizationFailed)?;
    producer.end(5, ABORT, OK)?;
    producer.await_state("CompleteAbort")
}

/// A producer that sends exactly the given requests, to partition 0. Each names the error that Kafka must return.
#[derive(Clone)]
struct Producer<'s> {
    s: &'s Sequence<'s>,
    topic: &'s Topic,
    transactional_id: ByteString,
    timeout_ms: i32,
    id: i64,
    epoch: i16,
}

impl<'s> Producer<'s> {
    fn start(s: &'s Sequence<'s>, topic: &'s Topic, name: &str, timeout_ms: i32) -> Result<Self> {
        let mut producer = Self { s, topic, transactional_id: s.name(name), timeout_ms, id: -1, epoch: -1 };
        producer.init(OK)?;
        Ok(producer)
    }

    fn init(&mut self, error: ErrorCode) -> Result<()> {
        let request = InitProducerIdRequest {
            transactional_id: Some(self.transactional_id.clone()),
            transaction_timeout_ms: self.timeout_ms,
            producer_id: self.id,
            producer_epoch: self.epoch,
            ..Default::default()
        };
        let response = self.s.request(ADMIN, 4, &request).expecting(error).send()?;
        if error == OK {
            (self.id, self.epoch) = (response.producer_id, response.producer_epoch);
        }
        Ok(())
    }

    fn add_partition(&self, version: i16, error: ErrorCode) -> Result<()> {
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.transactional_id.clone(),
            v3_and_below_producer_id: self.id,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic { name: self.topic.name.clone(), partitions: vec![0] }],
            ..Default::default()
        };
        self.s.request(ADMIN, version, &request).expecting(error).check()
    }

    fn options(&self, base_sequence: i32) -> BatchOptions {
        let (producer_id, producer_epoch) = (self.id, self.epoch);
        BatchOptions { producer_id, producer_epoch, base_sequence, transactional: true, ..Default::default() }
    }

    fn batch(&self, partition: i32, sequence: i32) -> Result<ProduceRequest> {
        let request = produce_request(self.s, self.topic, partition, self.options(sequence), 1)?;
        Ok(ProduceRequest { transactional_id: Some(self.transactional_id.clone()), ..request })
    }

    fn produce(&self, version: i16, sequence: i32, error: ErrorCode) -> Result<()> {
        self.s.request(ADMIN, version, &self.batch(0, sequence)?).expecting(error).check()
    }

    fn end_request(&self, committed: bool) -> EndTxnRequest {
        let transactional_id = self.transactional_id.clone();
        EndTxnRequest { transactional_id, producer_id: self.id, producer_epoch: self.epoch, committed }
    }

    fn end(&mut self, version: i16, committed: bool, error: ErrorCode) -> Result<()> {
        let response = self.s.request(ADMIN, version, &self.end_request(committed)).expecting(error).send()?;
        if error == OK && version >= 5 {
            self.epoch = response.producer_epoch;
        }
        Ok(())
    }

    /// Waits until the transaction has this state on both servers, and compares its description.
    fn await_state(&self, state: &str) -> Result<()> {
        let request = DescribeTransactionsRequest { transactional_ids: vec![self.transactional_id.clone()] };
        let describe = || self.s.request(ADMIN, 0, &request);
        describe().wait_until(|response| response.transaction_states[0].transaction_state == state)?;
        describe().check()
    }
}
