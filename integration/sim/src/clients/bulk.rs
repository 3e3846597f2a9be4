//! Clients that do not wait for responses: producers that send all that their connection takes, and an offset
//! committer.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, VecDeque};
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, bail};
use bytes::Bytes;
use goatq_protocol::ErrorCode;
use goatq_protocol::client::{ClientCodec, decode_correlated};
use goatq_protocol::message::create_topics::{CreatableTopic, CreateTopicsRequest};
use goatq_protocol::message::offset_commit::OffsetCommitResponse;
use goatq_protocol::message::produce::{PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData};
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
use rand::rngs::StdRng;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::sleep;

use goatq_traffic::best_effort::PRODUCE;
use goatq_traffic::client::Client;
use goatq_traffic::committer::GROUP;
use goatq_traffic::group::{self, Committer, OFFSET_COMMIT};
use goatq_traffic::history::{PartitionKey, Value};
use goatq_traffic::{LOAD, PARTITIONS, Shared, creator, producer, random_sleep};

/// The topic for `acks=0` and `acks=1`. It has one replica: as in Kafka, such producers may outrun the followers.
const UNREPLICATED: &str = "unreplicated";
const CREATE_TOPICS: i16 = 7;
/// The default of stock producers.
const REQUEST_TIMEOUT_MS: i32 = 30_000;
const MAX_IDEMPOTENT_IN_FLIGHT: usize = 5;
const COMMIT_INTERVAL: Duration = Duration::from_millis(100);
/// How often a client that may not send looks again.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// As librdkafka at its defaults: no idempotence, no limit on requests in flight, and retries.
    AcksAll,
    AcksOne,
    AcksZero,
    Idempotent,
    /// Commits the numbers of its requests as offsets, at a fixed rate.
    Committer,
}

impl Kind {
    fn acks(self) -> i16 {
        match self {
            Self::AcksZero => 0,
            Self::AcksOne => 1,
            Self::AcksAll | Self::Idempotent | Self::Committer => -1,
        }
    }
}

/// A client with one connection. It numbers its requests from 0, and a Produce request has one record.
pub(crate) struct Sender {
    shared: Rc<Shared>,
    pub(crate) id: u32,
    pub(crate) kind: Kind,
    pub(crate) partition: PartitionKey,
    record_bytes: usize,
    /// Whether it makes new requests. It always retries the earlier ones.
    pub(crate) is_loading: Cell<bool>,
    pub(crate) progress: RefCell<Progress>,
}

#[derive(Default)]
pub(crate) struct Progress {
    /// The number of the next new request.
    pub(crate) next: u32,
    pub(crate) first_error: Option<String>,
    pub(crate) longest_wait: Duration,
    is_connected: bool,
    in_flight: VecDeque<InFlight>,
    retries: BTreeSet<u32>,
    backoff_until: Duration,
}

#[derive(Clone, Copy)]
struct InFlight {
    number: u32,
    correlation_id: i32,
    sent_at: Duration,
}

/// Creates the senders' topics and loads their group's coordinator.
pub(crate) async fn prepare(shared: &Shared, client: &mut Client) {
    creator::create(shared, client, (LOAD, &[]), PARTITIONS).await;
    let topic = CreatableTopic {
        name: UNREPLICATED.into(),
        num_partitions: PARTITIONS,
        replication_factor: 1,
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 1_000, ..CreateTopicsRequest::default() };
    creator::retry_until(client, &request, CREATE_TOPICS, |_, response| {
        let code = response.and_then(|response| ErrorCode::from_code(response.topics.first()?.error_code));
        matches!(code, Some(ErrorCode::None | ErrorCode::TopicAlreadyExists))
    })
    .await;
    loop {
        let node = group::coordinator(client, GROUP).await;
        if group::commit(client, node, &committer(), (LOAD, 0, 0)).await == Some(ErrorCode::None) {
            return shared.ready.set(true);
        }
        random_sleep(&mut client.rng, 200).await;
    }
}

fn committer() -> Committer {
    Committer { group: GROUP, member: "".into(), generation: -1 }
}

impl Sender {
    pub(crate) fn new(shared: Rc<Shared>, id: u32, kind: Kind, partition: i32, record_bytes: usize) -> Self {
        let topic = if kind.acks() < 0 { LOAD } else { UNREPLICATED };
        let partition = (topic.to_owned(), partition);
        Self { shared, id, kind, partition, record_bytes, is_loading: Cell::new(false), progress: RefCell::default() }
    }

    /// Whether it has a connection, and nothing to wait for or to retry.
    pub(crate) fn is_idle(&self) -> bool {
        let progress = self.progress.borrow();
        progress.is_connected && progress.in_flight.is_empty() && progress.retries.is_empty()
    }

    pub(crate) fn name(&self) -> String {
        format!("client {} ({:?}, {}-{})", self.id, self.kind, self.partition.0, self.partition.1)
    }

    /// Runs until the simulation ends.
    pub(crate) async fn run(self: Rc<Self>, rng: StdRng) {
        let mut client = Client::once_ready(&self.shared, rng).await;
        let producer = if self.kind == Kind::Idempotent { Some(producer::new_id(&mut client).await) } else { None };
        loop {
            let node = match self.kind {
                Kind::Committer => Some(group::coordinator(&mut client, GROUP).await),
                _ => client.leader(&self.partition).await.map(|leader| leader.node),
            };
            if let Some(node) = node {
                let Err(error) = self.use_connection(node, producer).await;
                self.record_error(format!("node {node}: {error:#}"));
                let progress = &mut *self.progress.borrow_mut();
                progress.is_connected = false;
                progress.retries.extend(progress.in_flight.drain(..).map(|request| request.number));
            }
            client.invalidate_leader(&self.partition);
            sleep(RETRY_BACKOFF).await;
        }
    }

    async fn use_connection(&self, node: i32, producer: Option<(i64, i16)>) -> anyhow::Result<Infallible> {
        let (read, write) = tokio::io::split(self.shared.env.connect(node).await?);
        self.progress.borrow_mut().is_connected = true;
        tokio::select! {
            biased;
            failed = self.receive(read) => failed,
            failed = self.send(write, producer) => failed,
        }
    }

    async fn send(
        &self,
        mut socket: impl AsyncWrite + Unpin,
        producer: Option<(i64, i16)>,
    ) -> anyhow::Result<Infallible> {
        let mut codec = ClientCodec::new("bulk");
        loop {
            let Some(number) = self.take_number() else {
                sleep(POLL_INTERVAL).await;
                continue;
            };
            let chunks = if self.kind == Kind::Committer {
                codec.encode(&group::commit_request(&committer(), (LOAD, 0, number.into())), OFFSET_COMMIT)?
            } else {
                // Faults may duplicate most of these records, so `invariants::back_pressure` checks their order.
                let sent = &mut self.shared.history.borrow_mut().best_effort;
                sent.entry(self.partition.clone()).or_default().insert(self.value(number));
                codec.encode(&self.produce_request(number, producer)?, PRODUCE)?
            };
            let request = InFlight { number, correlation_id: codec.correlation_id(), sent_at: self.shared.now() };
            self.progress.borrow_mut().in_flight.push_back(request);
            socket.write_all(&chunks.concat()).await?;
            match self.kind {
                Kind::AcksZero => self.progress.borrow_mut().in_flight.clear(),
                Kind::Committer if self.progress.borrow().retries.is_empty() => sleep(COMMIT_INTERVAL).await,
                _ => {}
            }
        }
    }

    /// Returns the number of the request to send now, if there is one.
    fn take_number(&self) -> Option<u32> {
        let mut progress = self.progress.borrow_mut();
        let is_full = self.kind == Kind::Idempotent && progress.in_flight.len() >= MAX_IDEMPOTENT_IN_FLIGHT;
        if is_full || self.shared.now() < progress.backoff_until {
            return None;
        }
        if !progress.retries.is_empty() || !self.is_loading.get() {
            return progress.retries.pop_first();
        }
        progress.next += 1;
        Some(progress.next - 1)
    }

    fn value(&self, number: u32) -> Value {
        Value { producer: self.id, number }
    }

    fn produce_request(&self, number: u32, producer: Option<(i64, i16)>) -> anyhow::Result<ProduceRequest> {
        let mut builder = BatchBuilder::new(match producer {
            Some((producer_id, producer_epoch)) => {
                BatchOptions { producer_id, producer_epoch, base_sequence: number.try_into()?, ..Default::default() }
            }
            None => BatchOptions::default(),
        });
        let value = [self.value(number).to_bytes().to_vec(), vec![0; self.record_bytes]].concat();
        builder.push(NewRecord {
            timestamp: self.shared.env.wall_ms(),
            value: Some(&value),
            ..NewRecord::default()
        })?;
        let data = PartitionProduceData { index: self.partition.1, records: Some(builder.build()?.into()) };
        let name = self.partition.0.as_str().into();
        let topic_data = vec![TopicProduceData { name, partition_data: vec![data], ..Default::default() }];
        Ok(ProduceRequest { acks: self.kind.acks(), timeout_ms: REQUEST_TIMEOUT_MS, topic_data, ..Default::default() })
    }

    async fn receive(&self, mut socket: impl AsyncRead + Unpin) -> anyhow::Result<Infallible> {
        loop {
            let mut frame = vec![0; socket.read_u32().await.context("the connection has closed")? as usize];
            socket.read_exact(&mut frame).await?;
            let request = *self.progress.borrow().in_flight.front().context("a response without a request")?;
            let code = self.read_response(request, frame.into())?;
            if code != ErrorCode::None {
                self.retry(request.number, code)?;
            }
            let mut progress = self.progress.borrow_mut();
            progress.in_flight.pop_front();
            progress.longest_wait = progress.longest_wait.max(self.shared.now().saturating_sub(request.sent_at));
        }
    }

    /// Returns a response's error code, and adds an acknowledgement to the history.
    fn read_response(&self, request: InFlight, frame: Bytes) -> anyhow::Result<ErrorCode> {
        let mut history = self.shared.history.borrow_mut();
        let code = if self.kind == Kind::Committer {
            let response: OffsetCommitResponse = decode_correlated(frame, request.correlation_id, OFFSET_COMMIT)?;
            let result = response.topics.iter().flat_map(|topic| &topic.partitions).next().context("no partition")?;
            if result.error_code == 0 {
                history.committed = request.number.into();
            }
            result.error_code
        } else {
            let response: ProduceResponse = decode_correlated(frame, request.correlation_id, PRODUCE)?;
            let mut results = response.responses.iter().flat_map(|topic| &topic.partition_responses);
            let result = results.next().context("no partition")?;
            if result.error_code == 0 {
                let values = [self.value(request.number)];
                history.acknowledged(self.shared.now(), &self.partition, result.base_offset, &values);
            }
            result.error_code
        };
        ErrorCode::from_code(code).with_context(|| format!("unknown error code {code}"))
    }

    /// Sends a refused request again behind those in flight, or fails if all must go to a new connection.
    fn retry(&self, number: u32, code: ErrorCode) -> anyhow::Result<()> {
        let error = format!("request {number} got {code:?}");
        if matches!(code, ErrorCode::OutOfOrderSequenceNumber | ErrorCode::UnknownProducerId) {
            let message = format!("producer state lost: {}: {error}", self.name());
            self.shared.history.borrow_mut().violation(self.shared.now(), message);
        }
        if matches!(self.kind, Kind::Idempotent | Kind::Committer) || code == ErrorCode::NotLeaderOrFollower {
            bail!(error);
        }
        self.record_error(error);
        let mut progress = self.progress.borrow_mut();
        progress.retries.insert(number);
        progress.backoff_until = self.shared.now() + RETRY_BACKOFF;
        Ok(())
    }

    fn record_error(&self, error: String) {
        self.shared.history.borrow_mut().trace.note(self.shared.now(), format_args!("{}: {error}", self.name()));
        self.progress.borrow_mut().first_error.get_or_insert(error);
    }
}
