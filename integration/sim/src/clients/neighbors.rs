//! Clients that use up a node's memory, and a well-behaved writer beside them.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::future::pending;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use goatq_protocol::client::ClientCodec;
use goatq_protocol::message::fetch::{FetchPartition, FetchRequest, FetchTopic};
use goatq_protocol::message::init_producer_id::InitProducerIdRequest;
use goatq_protocol::message::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
use goatq_protocol::wire::Request;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::time::{sleep, timeout};

use crate::net::windowed::WindowedNetwork;
use goatq_traffic::client::Client;
use goatq_traffic::{PARTITIONS, Shared, creator, random_sleep};

pub(crate) const TOPIC: &str = "backlog";
/// Every neighbor's client id starts with this.
pub(crate) const CLIENT_ID: &str = "neighbor";
/// The longest that the well-behaved writer may need for one write. It may have to wait for an eviction.
const WRITE_TIMEOUT: Duration = Duration::from_secs(20);
const WRITES: usize = 3;
const WRITE_INTERVAL: Duration = Duration::from_millis(600);
/// The batches that each partition starts with. Each reader has its own, because a node charges a shared one once.
const BACKLOG_BATCHES: usize = 18;
/// More than a connection's own lease covers, and too little for a node to send it straight from a file.
pub(crate) const BATCH_BYTES: usize = 7 << 10;
const FETCH: i16 = 12;
const PRODUCE: i16 = 9;
const INIT_PRODUCER_ID: i16 = 4;

/// What a neighbor does with each of its connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Habit {
    /// Fetches the backlog, and reads about 2 KiB of it per second.
    SlowReader,
    /// Fetches the backlog, and reads nothing.
    StalledReader,
    /// Sends a large request without its last byte.
    StalledWriter,
    /// Opens a fetch session and abandons it.
    SessionChurn,
    /// Writes once with a new producer id.
    ProducerChurn,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    Filling,
    Crowded,
    /// The simulation sets this to start the well-behaved writer.
    Writing,
    Left,
}

pub(crate) struct Neighbors {
    pub(crate) shared: Rc<Shared>,
    pub(crate) networks: BTreeMap<i32, Arc<WindowedNetwork>>,
    /// Each node gets one neighbor for each item.
    pub(crate) habits: Vec<Habit>,
    /// How many client ids the neighbors share.
    pub(crate) client_ids: usize,
    /// A node's memory for requests, and also that for responses.
    pub(crate) budget: usize,
    pub(crate) phase: Cell<Phase>,
}

impl Neighbors {
    /// Runs the neighbors until the well-behaved writer has finished.
    pub(crate) async fn run(&self, mut seeds: StdRng) {
        let mut rng = || StdRng::seed_from_u64(seeds.random());
        let mut client = Client::once_ready(&self.shared, rng()).await;
        creator::create(&self.shared, &mut client, (TOPIC, &[]), PARTITIONS).await;
        join_all((0..PARTITIONS).map(|partition| self.fill(partition, rng()))).await;
        self.phase.set(Phase::Crowded);
        let mut neighbors = Vec::new();
        for network in self.networks.values() {
            for (number, &habit) in self.habits.iter().enumerate() {
                neighbors.push(self.repeat(habit, network, number, rng()));
            }
        }
        tokio::select! {
            biased;
            _ = join_all((0..PARTITIONS).map(|partition| self.write_in_time(partition, rng()))) => {}
            _ = join_all(neighbors) => {}
        }
        self.phase.set(Phase::Left);
    }

    async fn fill(&self, partition: i32, rng: StdRng) {
        let mut client = Client::new(&self.shared, rng);
        for _ in 0..BACKLOG_BATCHES {
            self.write(&mut client, partition, BATCH_BYTES).await;
        }
    }

    /// Its batches are larger than the room that the readers leave, so followers need memory of their own for them.
    async fn write_in_time(&self, partition: i32, rng: StdRng) {
        let mut client = Client::new(&self.shared, rng);
        while self.phase.get() < Phase::Writing {
            random_sleep(&mut client.rng, 200).await;
        }
        for _ in 0..WRITES {
            if timeout(WRITE_TIMEOUT, self.write(&mut client, partition, self.budget / 3)).await.is_err() {
                let message = format!("beside the neighbors, {TOPIC}-{partition} took no write for {WRITE_TIMEOUT:?}");
                self.shared.history.borrow_mut().violation(self.shared.now(), message);
            }
            sleep(WRITE_INTERVAL).await;
        }
    }

    /// Retries until the leader acknowledges a batch.
    async fn write(&self, client: &mut Client, partition: i32, bytes: usize) {
        let key = (TOPIC.to_owned(), partition);
        let request = self.produce(partition..=partition, bytes, BatchOptions::default());
        loop {
            if let Some(leader) = client.leader(&key).await
                && let Ok(response) = client.request_within(WRITE_TIMEOUT, leader.node, &request, PRODUCE).await
                && response.responses.iter().flat_map(|topic| &topic.partition_responses).any(|it| it.error_code == 0)
            {
                return;
            }
            client.invalidate_leader(&key);
            random_sleep(&mut client.rng, 200).await;
        }
    }

    /// Connects again whenever the node closes the connection or the neighbor's own timeout passes.
    async fn repeat(&self, habit: Habit, network: &WindowedNetwork, number: usize, mut rng: StdRng) {
        let client_id = format!("{CLIENT_ID}-{}", number % self.client_ids);
        let offset = i64::try_from(number % BACKLOG_BATCHES).unwrap_or(0);
        loop {
            random_sleep(&mut rng, 400).await;
            let Some(stream) = network.open() else { continue };
            let connection = Connection { stream, codec: ClientCodec::new(client_id.as_str()) };
            let limit = Duration::from_millis(rng.random_range(3_000..15_000));
            let _ = timeout(limit, self.visit(habit, offset, connection)).await;
        }
    }

    async fn visit(&self, habit: Habit, offset: i64, mut connection: Connection) -> Option<()> {
        match habit {
            Habit::SlowReader => {
                connection.send(&fetch(offset), FETCH).await?;
                connection.receive(Duration::from_millis(500)).await.map(drop)
            }
            Habit::StalledReader => {
                connection.send(&fetch(offset), FETCH).await?;
                // Without records there is nothing to hold.
                connection.stream.read_u32().await.ok().filter(|size| *size as usize > Connection::CHUNK_BYTES)?;
                pending().await
            }
            Habit::StalledWriter => {
                let request = self.produce(0..=0, self.budget / 3, BatchOptions::default());
                let bytes = connection.codec.encode(&request, PRODUCE).ok()?.concat();
                connection.stream.write_all(bytes.split_last()?.1).await.ok()?;
                connection.stream.read_u8().await.ok().map(drop)
            }
            Habit::SessionChurn => {
                // An offset out of range keeps the request from waiting behind the readers.
                let request = FetchRequest { session_epoch: 0, ..fetch(i64::MAX) };
                connection.call(&request, FETCH).await.map(drop)
            }
            Habit::ProducerChurn => {
                let request = InitProducerIdRequest { transaction_timeout_ms: 60_000, ..Default::default() };
                let id = connection.call(&request, INIT_PRODUCER_ID).await.filter(|id| id.error_code == 0)?;
                let options = BatchOptions {
                    producer_id: id.producer_id,
                    producer_epoch: id.producer_epoch,
                    base_sequence: 0,
                    ..BatchOptions::default()
                };
                connection.call(&self.produce(0..PARTITIONS, 1, options), PRODUCE).await.map(drop)
            }
        }
    }

    fn produce(&self, partitions: impl Iterator<Item = i32>, bytes: usize, options: BatchOptions) -> ProduceRequest {
        let mut builder = BatchBuilder::new(options);
        let value = vec![0; bytes];
        let record = NewRecord { timestamp: self.shared.env.wall_ms(), value: Some(&value), ..NewRecord::default() };
        builder.push(record).expect("a small record always fits");
        let batch = builder.build().expect("a small batch always encodes");
        let data = partitions.map(|index| PartitionProduceData { index, records: Some(batch.clone().into()) });
        let topic = TopicProduceData { name: TOPIC.into(), partition_data: data.collect(), ..Default::default() };
        ProduceRequest { acks: -1, timeout_ms: 1_000, topic_data: vec![topic], ..ProduceRequest::default() }
    }
}

/// Asks for every partition. The node returns those that it leads.
fn fetch(fetch_offset: i64) -> FetchRequest {
    let partition_max_bytes = 1 << 20;
    let partition =
        |partition| FetchPartition { partition, fetch_offset, partition_max_bytes, ..FetchPartition::default() };
    let partitions = (0..PARTITIONS).map(partition).collect();
    let topic = FetchTopic { topic: TOPIC.into(), partitions, ..FetchTopic::default() };
    FetchRequest { max_wait_ms: 300, min_bytes: 1, topics: vec![topic], ..FetchRequest::default() }
}

struct Connection {
    stream: DuplexStream,
    codec: ClientCodec,
}

impl Connection {
    const CHUNK_BYTES: usize = 1 << 10;

    async fn send<R: Request>(&mut self, request: &R, version: i16) -> Option<()> {
        self.stream.write_all(&self.codec.encode(request, version).ok()?.concat()).await.ok()
    }

    /// Reads a response, with a pause after each chunk.
    async fn receive(&mut self, pause: Duration) -> Option<Vec<u8>> {
        let mut frame = vec![0; self.stream.read_u32().await.ok()? as usize];
        for chunk in frame.chunks_mut(Self::CHUNK_BYTES) {
            self.stream.read_exact(chunk).await.ok()?;
            sleep(pause).await;
        }
        Some(frame)
    }

    async fn call<R: Request>(&mut self, request: &R, version: i16) -> Option<R::Response> {
        self.send(request, version).await?;
        let frame = self.receive(Duration::ZERO).await?;
        self.codec.decode(frame.into(), version).ok()
    }
}
