//! Test clients that record a history, and the checks on that history. Shared by simulations and real-process tests.
//!
//! Clients create topics, produce, consume and commit offsets while faults are injected ([`Stage::Load`]). Afterwards
//! they finish: pending operations and one more of each kind must succeed, and consumers must reach the end
//! ([`Stage::Drain`]). That all clients finish is the cluster's liveness check.
//!
//! - [`client`]: connections to nodes, over a [`client_env`]. [`history`]: acknowledgements and reads. [`trace`]: the
//!   event log.
//! - [`checks`]: the final checks of the history and replica logs, one per file.

pub mod best_effort;
pub mod checks;
pub mod client;
pub mod client_env;
pub mod committer;
pub mod consumer;
pub mod creator;
mod deleter;
pub mod group;
pub mod history;
pub mod member;
pub mod mover;
pub mod producer;
pub mod share_consumer;
pub mod trace;
pub mod txn_producer;
mod voters;

use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use client_env::ClientEnv;
use history::{History, PartitionKey};

/// The topic that producers and consumers work on.
pub const LOAD: &str = "load";
/// The topic for non-idempotent `acks=0` and `acks=1` producers.
pub const BEST_EFFORT_TOPIC: &str = "careless";
/// The topic for transactions, with the same partition count as the load topic.
pub const TXN_TOPIC: &str = "atomic";
/// Partition count of the load and transaction topics.
pub const PARTITIONS: i32 = 3;
/// Producers, each with a task for each partition.
const PRODUCERS: u32 = 2;

/// Transactional producers: one bumps its epoch with every transaction and one does not.
pub const TXN_PRODUCERS: u32 = 2;
/// Members in each of the consumer, share and streams groups.
const MEMBERS: u32 = 2;

/// The phase of the workload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// Keep running.
    Load,
    /// Finish up.
    Drain,
}

/// Workload settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TrafficConfig {
    /// Ids of the bootstrap nodes.
    pub nodes: Vec<i32>,
    /// A node that joins later.
    pub newcomer: Option<i32>,
    /// Replication factor of created topics.
    pub replication: i16,
    /// Maximum pause between a producer's batches, in milliseconds.
    pub max_pause_ms: u64,
    /// Maximum padding added to a value, in bytes.
    pub padding: usize,
    /// Whether to also run elections, reassignments, topic expansion and deletion, DeleteRecords, group members,
    /// transactions and best-effort producers.
    pub extra_clients: bool,
    /// Configs of the load topic.
    pub load_configs: Vec<(&'static str, String)>,
}

/// Where the clients' own counters begin.
#[derive(Debug, Clone, Copy, Default)]
pub struct Counters {
    /// The first sequence of an idempotent producer.
    pub sequence: i32,
    /// Its epoch, which such a producer raises on its own (KIP-360).
    pub producer_epoch: i16,
    /// The correlation id before a connection's first request.
    pub correlation_id: i32,
}

/// State shared by the clients and their driver.
pub struct Shared {
    /// The workload settings.
    pub config: TrafficConfig,
    /// The network and clocks.
    pub env: Rc<dyn ClientEnv>,
    /// The recorded history.
    pub history: RefCell<History>,
    /// The current phase.
    pub stage: Cell<Stage>,
    /// The newcomer has joined.
    pub joined: Cell<bool>,
    /// Where the clients' counters begin.
    pub counters: Cell<Counters>,
    /// The driver is still giving the cluster a past, so the workload's topics must not be created.
    pub is_aging: Cell<bool>,
    /// Whether the load topic exists.
    pub ready: Cell<bool>,
    /// Number of unfinished producers.
    pub producing: Cell<u32>,
    /// Number of unfinished clients.
    pub working: Cell<u32>,
    /// The base seed for the clients' randomness.
    pub seed: u64,
}

impl Shared {
    /// Creates the initial state.
    pub fn new(config: TrafficConfig, env: Rc<dyn ClientEnv>, seed: u64) -> Rc<Self> {
        Rc::new(Self {
            config,
            env,
            history: RefCell::default(),
            stage: Cell::new(Stage::Load),
            joined: Cell::new(false),
            counters: Cell::default(),
            is_aging: Cell::new(false),
            ready: Cell::new(false),
            producing: Cell::new(0),
            working: Cell::new(0),
            seed,
        })
    }

    /// Returns the time since the start.
    pub fn now(&self) -> Duration {
        self.env.now()
    }

    /// Whether the clients must finish.
    pub fn draining(&self) -> bool {
        self.stage.get() == Stage::Drain
    }
}

/// Sleeps for a random time.
pub async fn random_sleep(rng: &mut StdRng, max_ms: u64) {
    tokio::time::sleep(Duration::from_millis(rng.random_range(1..=max_ms))).await;
}

/// Returns the partitions of the load topic.
pub fn load_partitions() -> Vec<PartitionKey> {
    partitions_of(LOAD)
}

/// Returns the partitions of the load or transaction topic.
pub fn partitions_of(topic: &str) -> Vec<PartitionKey> {
    (0..PARTITIONS).map(|partition| (topic.to_owned(), partition)).collect()
}

/// A future that runs a client to completion.
pub type ClientFuture = Pin<Box<dyn Future<Output = ()>>>;
/// A client's entry point.
type Client = fn(Rc<Shared>, Task) -> ClientFuture;

/// Lists each client's name, entry point, number and partition.
fn clients() -> Vec<(String, Client, u32, PartitionKey)> {
    let first: PartitionKey = (LOAD.to_owned(), 0);
    let mut clients: Vec<(String, Client, u32, PartitionKey)> = vec![
        ("creator".to_owned(), |shared, task| Box::pin(creator::run(shared, task)), 0, first.clone()),
        ("committer".to_owned(), |shared, task| Box::pin(committer::run(shared, task)), 0, first.clone()),
        ("mover".to_owned(), |shared, task| optional_client(mover::run, shared, task), 0, first),
        ("deleter".to_owned(), |shared, task| optional_client(deleter::run, shared, task), 0, (LOAD.to_owned(), 2)),
    ];
    let voters: Client = |shared, task| match shared.config.newcomer {
        Some(_) => Box::pin(voters::run(shared, task)),
        None => Box::pin(std::future::ready(())),
    };
    clients.push(("voters".to_owned(), voters, 0, (LOAD.to_owned(), 0)));
    for number in 0..MEMBERS {
        let name = format!("member-{number}");
        let anywhere = (LOAD.to_owned(), 0);
        clients.push((name, |shared, task| optional_client(member::run, shared, task), number, anywhere.clone()));
        let name = format!("sharer-{number}");
        clients.push((name, |shared, task| optional_client(share_consumer::run, shared, task), number, anywhere));
    }
    for number in 0..2 {
        let name = format!("careless-{number}");
        clients.push((
            name,
            |shared, task| optional_client(best_effort::run, shared, task),
            number,
            (BEST_EFFORT_TOPIC.to_owned(), 0),
        ));
    }
    for number in 0..TXN_PRODUCERS {
        let name = format!("transactor-{number}");
        let anywhere = (TXN_TOPIC.to_owned(), 0);
        clients.push((name, |shared, task| optional_client(txn_producer::run, shared, task), number, anywhere));
    }
    let reader: Client = |shared, task| optional_client(consumer::run, shared, task);
    clients.push(("consumer-careless".to_owned(), reader, 0, (BEST_EFFORT_TOPIC.to_owned(), 0)));
    for partition in load_partitions() {
        for producer in 0..PRODUCERS {
            let name = format!("producer-{producer}-{}", partition.1);
            clients.push((name, |shared, task| Box::pin(producer::run(shared, task)), producer, partition.clone()));
        }
        let name = format!("consumer-{}", partition.1);
        clients.push((name, |shared, task| Box::pin(consumer::run(shared, task)), 0, partition));
    }
    for number in 0..MEMBERS {
        let member: Client = |shared, task| optional_client(member::run_streams, shared, task);
        clients.push((format!("streams-{number}"), member, number, (LOAD.to_owned(), 0)));
    }
    clients
}

/// Runs a client only if `extra_clients` is set.
fn optional_client<F: Future<Output = ()> + 'static>(
    run: fn(Rc<Shared>, Task) -> F,
    shared: Rc<Shared>,
    task: Task,
) -> ClientFuture {
    if shared.config.extra_clients { Box::pin(run(shared, task)) } else { Box::pin(std::future::ready(())) }
}

/// The names of all clients.
pub fn names() -> impl Iterator<Item = String> {
    clients().into_iter().map(|(name, ..)| name)
}

/// Returns each client's name and future. The caller must drive the futures.
pub fn create_clients(shared: &Rc<Shared>) -> Vec<(String, ClientFuture)> {
    shared.producing.set(PRODUCERS * PARTITIONS.unsigned_abs());
    let mut futures: Vec<(String, ClientFuture)> = Vec::new();
    for (client_number, (name, client, number, partition)) in (0..).zip(clients()) {
        let rng = StdRng::seed_from_u64(shared.seed.wrapping_add(client_number));
        shared.working.set(shared.working.get() + 1);
        let (shared, task) = (shared.clone(), Task { number, partition, rng });
        let future = async move {
            client(shared.clone(), task).await;
            shared.working.set(shared.working.get() - 1);
        };
        futures.push((name, Box::pin(future)));
    }
    futures
}

/// The parameters of one client.
pub struct Task {
    /// Distinguishes the clients of one kind.
    pub number: u32,
    /// The partition that the client works on.
    pub partition: PartitionKey,
    /// The client's random number generator.
    pub rng: StdRng,
}
