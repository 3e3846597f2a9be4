//! An idempotent producer that pipelines a few requests and resends unacknowledged ones.

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, bail};
use bytes::Bytes;
use goatq_protocol::message::init_producer_id::InitProducerIdRequest;
use goatq_protocol::message::produce::{PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData};
use goatq_protocol::record::Compression;
use goatq_protocol::{ErrorCode, Uuid};
use rand::RngExt;
use rand::rngs::StdRng;

use super::history::{Acked, PartitionKey};
use super::load::{Load, Target};
use super::record::{self, BatchMeta, Id};
use crate::peer::Peer;

const PRODUCE: i16 = 13;
const INIT_PRODUCER_ID: i16 = 4;
/// The broker remembers five batches per producer, so with four in flight the last acknowledged one is always among
/// them.
const MAX_IN_FLIGHT: usize = 4;
/// Maximum attempts per request before the test fails.
const ATTEMPTS: u32 = 2_000;
const RETRY_BACKOFF: Duration = Duration::from_millis(5);

/// A batch for one partition.
struct PartitionBatch {
    key: PartitionKey,
    batch: u32,
    records: u32,
    bytes: Bytes,
}

struct InFlightRequest {
    parts: Vec<PartitionBatch>,
    /// The correlation id, if the request was sent on the current connection.
    sent: Option<i32>,
    attempts: u32,
}

/// A producer.
pub struct Producer<'a> {
    load: &'a Load,
    number: u32,
    id: i64,
    epoch: i16,
    /// The next sequence number and batch number of each partition.
    next: HashMap<PartitionKey, (i32, u32)>,
    window: VecDeque<InFlightRequest>,
    connection: Option<Peer>,
    correlation: i32,
    last_error: Option<(PartitionKey, i16)>,
}

impl<'a> Producer<'a> {
    /// Creates a producer with a new producer id.
    ///
    /// # Errors
    /// Fails if InitProducerId fails.
    pub fn new(load: &'a Load, number: u32) -> anyhow::Result<Self> {
        let request = InitProducerIdRequest { transaction_timeout_ms: 60_000, ..InitProducerIdRequest::default() };
        let response = load.request(&request, INIT_PRODUCER_ID)?;
        anyhow::ensure!(response.error_code == 0, "InitProducerId failed: {}", response.error_code);
        let (id, epoch) = (response.producer_id, response.producer_epoch);
        let (next, window) = (HashMap::new(), VecDeque::new());
        Ok(Self { load, number, id, epoch, next, window, connection: None, correlation: 0, last_error: None })
    }

    /// Sends one request with a batch of the given record sizes per target. Waits for responses only if too many
    /// requests are in flight.
    ///
    /// # Errors
    /// Fails on a non-retriable error.
    pub fn send(&mut self, targets: &[(Target, Vec<u32>)], rng: &mut StdRng) -> anyhow::Result<()> {
        let now_ms = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis())?;
        let mut parts = Vec::with_capacity(targets.len());
        for (target, sizes) in targets {
            let key = (target.topic, target.partition);
            let (sequence, batch) = self.next.entry(key).or_default();
            let codec = if rng.random_bool(0.2) { Compression::Lz4 } else { Compression::None };
            let stamp = BatchMeta { id: self.id, epoch: self.epoch, sequence: *sequence, now_ms, codec };
            let partition = target.partition;
            let first = Id { topic: target.serial, partition, producer: self.number, batch: *batch, index: 0, size: 0 };
            let bytes = record::batch(first, sizes, target.keyed, stamp)?;
            let records = u32::try_from(sizes.len())?;
            parts.push(PartitionBatch { key, batch: *batch, records, bytes });
            *sequence += i32::try_from(records)?;
            *batch += 1;
        }
        self.window.push_back(InFlightRequest { parts, sent: None, attempts: 0 });
        let limit = rng.random_range(1..=MAX_IN_FLIGHT);
        self.flush_below(limit)
    }

    /// Waits until everything sent is acknowledged.
    ///
    /// # Errors
    /// Fails on a non-retriable error.
    pub fn drain(&mut self) -> anyhow::Result<()> {
        self.flush_below(1)
    }

    /// Sends queued requests and reads responses until fewer than `limit` are in flight.
    fn flush_below(&mut self, limit: usize) -> anyhow::Result<()> {
        loop {
            let usable = self.transmit()?;
            if usable && self.window.len() < limit {
                return Ok(());
            }
            if usable && self.read_response()? {
                continue;
            }
            // The connection is unusable: resend all in-flight requests, in order, on a new one.
            self.connection = None;
            self.window.iter_mut().for_each(|pending| pending.sent = None);
            if self.load.is_stopped() {
                return Ok(());
            }
            std::thread::sleep(RETRY_BACKOFF);
        }
    }

    /// Sends all unsent requests. Returns `false` if it cannot connect.
    fn transmit(&mut self) -> anyhow::Result<bool> {
        let connection = match &mut self.connection {
            Some(connection) => connection,
            None => match Peer::connect(self.load.address()) {
                Ok(connection) => self.connection.insert(connection),
                Err(_) => return Ok(false),
            },
        };
        for pending in self.window.iter_mut().filter(|pending| pending.sent.is_none()) {
            pending.attempts += 1;
            if pending.attempts > ATTEMPTS {
                let batches: Vec<_> = pending.parts.iter().map(|part| (part.key, part.batch)).collect();
                bail!("failed to produce {batches:?} after {ATTEMPTS} attempts; last error: {:?}", self.last_error);
            }
            let correlation = self.correlation;
            self.correlation = self.correlation.wrapping_add(1) & i32::MAX;
            connection.send(correlation, &request(&pending.parts), PRODUCE)?;
            pending.sent = Some(correlation);
        }
        Ok(true)
    }

    /// Reads the response to the oldest request. Returns whether the connection is still usable.
    fn read_response(&mut self) -> anyhow::Result<bool> {
        let (Some(pending), Some(connection)) = (self.window.front(), &mut self.connection) else { return Ok(true) };
        let correlation = pending.sent.context("the request was not sent yet")?;
        // A killed node may close the connection between frames or inside one.
        let Ok(Some(response)) = connection.read_response::<ProduceResponse>(correlation, PRODUCE) else {
            return Ok(false);
        };
        let results = response
            .responses
            .iter()
            .flat_map(|topic| topic.partition_responses.iter().map(|result| ((topic.topic_id, result.index), result)));
        let results: HashMap<PartitionKey, _> = results.collect();
        let mut history = self.load.history();
        let mut retry = false;
        for part in &pending.parts {
            let result = results.get(&part.key).with_context(|| format!("no result for {:?}", part.key))?;
            match result.error_code {
                0 => {
                    let at = history.now();
                    let (producer, batch, records) = (self.number, part.batch, part.records);
                    let acked = Acked { producer, batch, records, at };
                    history.acked(part.key, result.base_offset, acked, &part.bytes)?;
                }
                code if is_retriable(code) => {
                    self.last_error = Some((part.key, code));
                    retry = true;
                }
                code => bail!("{:?}: error {code}: {:?}", part.key, result.error_message),
            }
        }
        drop(history);
        if !retry {
            self.window.pop_front();
        }
        Ok(!retry)
    }
}

/// Whether the error is expected while a node starts or stops.
fn is_retriable(code: i16) -> bool {
    let retriable = [
        ErrorCode::UnknownTopicOrPartition,
        ErrorCode::UnknownTopicId,
        ErrorCode::LeaderNotAvailable,
        ErrorCode::NotLeaderOrFollower,
        ErrorCode::RequestTimedOut,
        ErrorCode::BrokerNotAvailable,
        ErrorCode::KafkaStorageError,
    ];
    retriable.iter().any(|error| error.code() == code)
}

/// Builds a Produce request for these batches.
fn request(parts: &[PartitionBatch]) -> ProduceRequest {
    let mut topics: Vec<TopicProduceData> = Vec::new();
    for part in parts {
        push(&mut topics, part.key, part.bytes.clone());
    }
    ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data: topics, ..ProduceRequest::default() }
}

fn push(topics: &mut Vec<TopicProduceData>, (topic_id, index): PartitionKey, bytes: Bytes) {
    let records = Some(bytes.into());
    let data = PartitionProduceData { index, records };
    match topics.iter_mut().find(|topic| topic.topic_id == topic_id) {
        Some(topic) => topic.partition_data.push(data),
        None => {
            topics.push(TopicProduceData { topic_id, partition_data: vec![data], ..TopicProduceData::default() });
        }
    }
}

/// Sends one batch on an idle connection and returns the error code and base offset.
///
/// # Errors
/// Fails if there is no response.
pub fn send_once(peer: &mut Peer, (topic, partition): (Uuid, i32), bytes: Bytes) -> anyhow::Result<(i16, i64)> {
    let mut topics = Vec::new();
    push(&mut topics, (topic, partition), bytes);
    let request = ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data: topics, ..ProduceRequest::default() };
    let response = peer.request(&request, PRODUCE)?.context("closed")?;
    let result =
        response.responses.first().and_then(|topic| topic.partition_responses.first()).context("empty response")?;
    Ok((result.error_code, result.base_offset))
}
