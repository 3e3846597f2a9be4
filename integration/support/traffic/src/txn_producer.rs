//! A transactional producer. Each transaction writes the same value to several partitions, then commits or aborts.
//! After any failure the producer reinitializes, which ends its open transaction. Some producers bump their epoch with
//! each transaction (KIP-890); others keep it.
//!
//! Most transactions start as soon as the previous one has ended, while its markers are still in flight. A broker may
//! fail a transaction only for a reason that `check_failure` knows; any other failure is a violation.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use bytestring::ByteString;
use goatq_protocol::message::add_partitions_to_txn::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic};
use goatq_protocol::message::end_txn::EndTxnRequest;
use goatq_protocol::message::find_coordinator::FindCoordinatorRequest;
use goatq_protocol::message::init_producer_id::InitProducerIdRequest;
use goatq_protocol::message::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
use goatq_protocol::wire::Request;
use goatq_protocol::{ApiKey, ErrorCode};
use rand::RngExt;

use super::client::Client;
use super::history::{PartitionKey, TxnOutcome, Value};
use super::{PARTITIONS, Shared, TXN_TOPIC, Task, random_sleep};

const FIND_COORDINATOR: i16 = 3;
const INIT_PRODUCER_ID: i16 = 4;
const ADD_PARTITIONS: i16 = 3;
/// Request versions without and with per-transaction epoch bumps.
const PRODUCE: [i16; 2] = [9, 12];
const END_TXN: [i16; 2] = [3, 5];
/// Keeps its values distinct from those of other producers.
const FIRST_PRODUCER: u32 = 2_000;
/// The transaction timeout, short enough to expire occasionally.
const TIMEOUT_MS: i32 = 8_000;
/// The lowest epoch at which an old producer begins.
pub const OLD_EPOCH: i16 = i16::MAX - 10;

pub(super) async fn run(shared: Rc<Shared>, task: Task) {
    let mut client = Client::once_ready(&shared, task.rng).await;
    let mut producer = TxnProducer::new(task.number);
    producer.init(&shared, &mut client).await;
    shared.history.borrow_mut().trace.note(shared.now(), format_args!("{} is {:?}", producer.id, producer.producer));
    for number in 0.. {
        let last = shared.draining();
        let commits = last || client.rng.random_bool(0.7);
        let value = Value { producer: producer.name, number };
        let mut partitions: Vec<i32> = (0..PARTITIONS).collect();
        partitions.remove(client.rng.random_range(0..partitions.len()));
        let outcome = producer.transaction(&shared, &mut client, (value, &partitions), commits).await;
        {
            let mut history = shared.history.borrow_mut();
            history.trace.note(shared.now(), format_args!("transaction {value:?} {partitions:?}: {outcome:?}"));
            history.transactions.insert(value, (partitions, outcome));
        }
        if last && outcome == TxnOutcome::Committed {
            break;
        }
        if producer.needs_init || client.rng.random_bool(0.1) {
            producer.init(&shared, &mut client).await;
        }
        if client.rng.random_bool(0.3) {
            random_sleep(&mut client.rng, 1_200).await;
        }
    }
    // InitProducerId succeeds only after all markers of the last transaction are written.
    producer.init(&shared, &mut client).await;
}

/// A transactional producer.
pub struct TxnProducer {
    id: ByteString,
    name: u32,
    /// Whether the epoch is bumped with each transaction.
    bumps_epoch: bool,
    producer: (i64, i16),
    /// The next sequence of each partition in this epoch, and the offset of the batch before it.
    sequences: BTreeMap<i32, (i32, i64)>,
    coordinator: Option<i32>,
    /// When the current transaction started.
    started: Duration,
    /// An InitProducerId got no response. It may still arrive and fence this producer.
    has_lost_init: bool,
    /// The next transaction needs a new epoch.
    needs_init: bool,
}

/// Converts a numeric error code.
fn code(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError)
}

impl TxnProducer {
    /// Creates a producer. One with an odd `number` bumps its epoch with each transaction.
    pub fn new(number: u32) -> Self {
        Self {
            id: format!("transactor-{}", number).into(),
            name: FIRST_PRODUCER + number,
            bumps_epoch: number % 2 == 1,
            producer: (-1, -1),
            sequences: BTreeMap::new(),
            coordinator: None,
            started: Duration::ZERO,
            has_lost_init: false,
            needs_init: false,
        }
    }

    /// Returns the header fields of a batch in the current epoch.
    pub fn batch_options(&self, base_sequence: i32) -> BatchOptions {
        let (producer_id, producer_epoch) = self.producer;
        BatchOptions { producer_id, producer_epoch, base_sequence, transactional: true, ..BatchOptions::default() }
    }

    /// Returns the transactional id.
    pub fn id(&self) -> ByteString {
        self.id.clone()
    }

    /// Begins a transaction whose batches the caller sends, as a producer that bumps its epoch.
    pub fn begin(&mut self, shared: &Shared) {
        self.started = shared.now();
    }

    /// Ends the transaction, and gets ready for the next.
    pub async fn finish(&mut self, shared: &Shared, client: &mut Client, commits: bool) -> TxnOutcome {
        let outcome = self.end(shared, client, commits).await;
        if self.needs_init {
            self.init(shared, client).await;
        }
        outcome
    }

    /// Runs a transaction of one batch, as a producer that bumps its epoch.
    pub async fn write_one(
        &mut self,
        shared: &Shared,
        client: &mut Client,
        (target, batch): (&PartitionKey, Bytes),
        commits: bool,
    ) -> TxnOutcome {
        self.begin(shared);
        if let Err(error) = produce_batch(client, Some(self.id()), target, batch, PRODUCE[1]).await {
            self.check_failure(shared, ApiKey::Produce, error);
            self.init(shared, client).await;
            return TxnOutcome::Aborted;
        }
        self.finish(shared, client, commits).await
    }

    /// Sends a request to the coordinator, finding it first if needed. Returns `None` if there is no response.
    async fn request_coordinator<R: Request>(
        &mut self,
        client: &mut Client,
        request: &R,
        version: i16,
    ) -> Option<R::Response> {
        if self.coordinator.is_none() {
            let find =
                FindCoordinatorRequest { key: self.id.clone(), key_type: 1, ..FindCoordinatorRequest::default() };
            let node = client.random_node();
            let found = client.request(node, &find, FIND_COORDINATOR).await.ok();
            self.coordinator = found.filter(|found| found.error_code == 0).map(|found| found.node_id);
        }
        let response = client.request(self.coordinator?, request, version).await.ok();
        if response.is_none() {
            self.coordinator = None;
            self.has_lost_init |= R::KEY == ApiKey::InitProducerId;
            // Under the same epoch, a delayed request would act on the next transaction.
            self.needs_init |= !self.bumps_epoch;
        }
        response
    }

    /// Records a violation unless something provoked the error that failed the transaction. Only fencing can be
    /// provoked: by the transaction timeout, which a wall clock jump shortens, or by the producer's own delayed
    /// InitProducerId.
    fn check_failure(&mut self, shared: &Shared, api: ApiKey, error: ErrorCode) {
        self.needs_init = true;
        let (now, mut history) = (shared.now(), shared.history.borrow_mut());
        let age = now.saturating_sub(self.started);
        let is_fenced = matches!(error, ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch)
            || (api, error) == (ApiKey::EndTxn, ErrorCode::InvalidTxnState)
            // Its successor has run out of epochs, and got a new id.
            || (error == ErrorCode::InvalidProducerIdMapping && self.has_lost_init && self.producer.1 >= OLD_EPOCH);
        let timed_out = age.as_millis() >= u128::from(TIMEOUT_MS.unsigned_abs());
        let failure = format!("{} {:?} got {} from {api} after {age:?}", self.id, self.producer, error.name());
        if is_fenced && (timed_out || history.clock_jumped || self.has_lost_init) {
            history.trace.note(now, format_args!("{failure}"));
        } else {
            history.violation(now, format!("unprovoked transaction failure: {failure}"));
        }
    }

    /// Initializes the producer, aborting any open transaction.
    pub async fn init(&mut self, shared: &Shared, client: &mut Client) {
        let request = InitProducerIdRequest {
            transactional_id: Some(self.id.clone()),
            transaction_timeout_ms: TIMEOUT_MS,
            ..InitProducerIdRequest::default()
        };
        loop {
            match self.request_coordinator(client, &request, INIT_PRODUCER_ID).await {
                Some(response) if response.error_code == 0 => {
                    self.producer = (response.producer_id, response.producer_epoch);
                    self.sequences.clear();
                    self.needs_init = false;
                    return;
                }
                error => {
                    let error = error.map(|error| code(error.error_code));
                    shared
                        .history
                        .borrow_mut()
                        .trace
                        .note(shared.now(), format_args!("{} InitProducerId failed: {error:?}", self.id));
                    self.coordinator = self.coordinator.filter(|_| error == Some(ErrorCode::ConcurrentTransactions));
                    random_sleep(&mut client.rng, 200).await;
                }
            }
        }
    }

    /// Runs one transaction and returns its outcome.
    async fn transaction(
        &mut self,
        shared: &Shared,
        client: &mut Client,
        (value, partitions): (Value, &[i32]),
        commits: bool,
    ) -> TxnOutcome {
        self.started = shared.now();
        if !self.bumps_epoch
            && let Err(error) = self.add_partitions(client, partitions).await
        {
            self.check_failure(shared, ApiKey::AddPartitionsToTxn, error);
            return TxnOutcome::Aborted;
        }
        for partition in partitions {
            if let Err(error) = self.produce(shared, client, *partition, value).await {
                // As in Kafka, a replica that restarted its log between a batch and its marker expects sequence 0.
                let deleted_to = shared.history.borrow().deleted_to(&(TXN_TOPIC.to_owned(), *partition));
                let is_forgotten = self.sequences.get(partition).is_some_and(|(_, offset)| *offset < deleted_to);
                match error {
                    ErrorCode::OutOfOrderSequenceNumber if is_forgotten => self.needs_init = true,
                    _ => self.check_failure(shared, ApiKey::Produce, error),
                }
                return TxnOutcome::Aborted;
            }
        }
        self.end(shared, client, commits).await
    }

    /// Takes partitions into the transaction.
    async fn add_partitions(&mut self, client: &mut Client, partitions: &[i32]) -> Result<(), ErrorCode> {
        let topic = AddPartitionsToTxnTopic { name: TXN_TOPIC.into(), partitions: partitions.to_vec() };
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.id.clone(),
            v3_and_below_producer_id: self.producer.0,
            v3_and_below_producer_epoch: self.producer.1,
            v3_and_below_topics: vec![topic],
            ..AddPartitionsToTxnRequest::default()
        };
        loop {
            let response = self.request_coordinator(client, &request, ADD_PARTITIONS).await;
            let result = response.and_then(|response| response.results_by_topic_v3_and_below.into_iter().next());
            let result = result.and_then(|topic| topic.results_by_partition.into_iter().next());
            match result.map(|result| code(result.partition_error_code)) {
                Some(ErrorCode::None) => return Ok(()),
                Some(error @ (ErrorCode::ProducerFenced | ErrorCode::InvalidProducerIdMapping)) => return Err(error),
                error => {
                    self.coordinator = self.coordinator.filter(|_| error == Some(ErrorCode::ConcurrentTransactions));
                    random_sleep(&mut client.rng, 100).await;
                }
            }
        }
    }

    /// Produces the value to one partition, retrying until it is acknowledged.
    async fn produce(
        &mut self,
        shared: &Shared,
        client: &mut Client,
        partition: i32,
        value: Value,
    ) -> Result<(), ErrorCode> {
        let target = (TXN_TOPIC.to_owned(), partition);
        let sequence = self.sequences.get(&partition).map_or(0, |(next, _)| *next);
        let (mut builder, bytes) = (BatchBuilder::new(self.batch_options(sequence)), value.to_bytes());
        let record = NewRecord { timestamp: shared.env.wall_ms(), value: Some(&bytes), ..NewRecord::default() };
        builder.push(record).expect("a small record always fits");
        let batch = builder.build().expect("a small batch always encodes");
        let offset =
            produce_batch(client, Some(self.id.clone()), &target, batch, PRODUCE[usize::from(self.bumps_epoch)])
                .await?;
        self.sequences.insert(partition, (sequence + 1, offset));
        Ok(())
    }

    /// Ends the transaction.
    async fn end(&mut self, shared: &Shared, client: &mut Client, commits: bool) -> TxnOutcome {
        let request = EndTxnRequest {
            transactional_id: self.id.clone(),
            producer_id: self.producer.0,
            producer_epoch: self.producer.1,
            committed: commits,
        };
        let mut in_doubt = false;
        loop {
            let response = self.request_coordinator(client, &request, END_TXN[usize::from(self.bumps_epoch)]).await;
            match response.as_ref().map(|response| code(response.error_code)) {
                Some(ErrorCode::None) => {
                    if let Some(response) = response.filter(|_| self.bumps_epoch) {
                        self.producer = (response.producer_id, response.producer_epoch);
                        self.sequences.clear();
                    }
                    return if commits { TxnOutcome::Committed } else { TxnOutcome::Aborted };
                }
                Some(
                    error @ (ErrorCode::ProducerFenced
                    | ErrorCode::InvalidProducerIdMapping
                    | ErrorCode::InvalidTxnState),
                ) => {
                    self.check_failure(shared, ApiKey::EndTxn, error);
                    return if commits && in_doubt { TxnOutcome::InDoubt } else { TxnOutcome::Aborted };
                }
                error => {
                    // The request may have taken effect, or still may.
                    in_doubt = true;
                    self.coordinator = self.coordinator.filter(|_| error == Some(ErrorCode::ConcurrentTransactions));
                    random_sleep(&mut client.rng, 100).await;
                }
            }
        }
    }
}

/// Sends a batch until it is acknowledged or its transaction has failed. Returns its offset.
pub async fn produce_batch(
    client: &mut Client,
    transactional_id: Option<ByteString>,
    target: &PartitionKey,
    batch: Bytes,
    version: i16,
) -> Result<i64, ErrorCode> {
    let partition_data = vec![PartitionProduceData { index: target.1, records: Some(batch.into()) }];
    let topic = TopicProduceData { name: target.0.as_str().into(), partition_data, ..TopicProduceData::default() };
    let request = ProduceRequest { transactional_id, acks: -1, timeout_ms: 1_000, topic_data: vec![topic] };
    loop {
        let Some(leader) = client.leader(target).await else {
            random_sleep(&mut client.rng, 200).await;
            continue;
        };
        let response = client.request(leader.node, &request, version).await;
        let response = response.ok().and_then(|response| response.responses.into_iter().next());
        let response = response.and_then(|topic| topic.partition_responses.into_iter().next());
        let offset = response.as_ref().map_or(-1, |response| response.base_offset);
        match response.map(|response| code(response.error_code)) {
            Some(ErrorCode::None) => return Ok(offset),
            Some(
                error @ (ErrorCode::InvalidProducerEpoch
                | ErrorCode::InvalidProducerIdMapping
                | ErrorCode::InvalidTxnState
                | ErrorCode::TransactionAbortable
                | ErrorCode::OutOfOrderSequenceNumber),
            ) => return Err(error),
            _ => {
                client.invalidate_leader(target);
                random_sleep(&mut client.rng, 100).await;
            }
        }
    }
}
