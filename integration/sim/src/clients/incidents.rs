//! The clients of a run with incidents. All their records are 30 days old, which exceeds the default retention.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{LocalBoxFuture, join_all};
use goatq_metadata::image::MetadataImage;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use goatq_protocol::message::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use goatq_protocol::message::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;

use crate::lasting::network::{CLIENTS, Network};
use crate::lasting::socket::Interface;
use crate::machine::id_of_host;
use goatq_traffic::client::Client;
use goatq_traffic::client_env::{ClientEnv, Socket};
use goatq_traffic::creator::retry_until;
use goatq_traffic::history::{PartitionKey, Value};
use goatq_traffic::{PARTITIONS, Shared, TrafficConfig, partitions_of, random_sleep};

/// The topics that take writes throughout. The last also has producers with `acks=1`.
pub(crate) const TOPICS: [&str; 3] = ["a", "b", "c"];
/// A topic that keeps records for a day.
pub(crate) const EXPIRING: &str = "expiring";
pub(crate) const DAY_MS: i64 = 86_400_000;
pub(crate) const FILL_BATCH_BYTES: usize = 32 << 10;
const FILL_BATCHES: usize = 6;
const ACKS_ALL: i16 = -1;
pub(crate) const ACKS_ALL_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Kafka's default, which outlasts a pause.
const ACKS_ONE_TIMEOUT: Duration = Duration::from_secs(30);
const BROKER_RESOURCE: i8 = 4;

pub(crate) fn written_partitions() -> impl Iterator<Item = PartitionKey> {
    TOPICS.into_iter().flat_map(partitions_of)
}

pub(crate) struct Clients {
    pub(crate) shared: Rc<Shared>,
    /// The node that is paused.
    pub(crate) paused: Cell<Option<i32>>,
    /// Whether every record that is acknowledged with `acks=1` must survive.
    pub(crate) guards_acks_one: Cell<bool>,
    env: Rc<Env>,
    seeds: RefCell<StdRng>,
    sent: Cell<u32>,
}

/// Connects to each broker at its registered address.
struct Env {
    interface: Interface,
    addresses: RefCell<BTreeMap<i32, i32>>,
}

impl ClientEnv for Env {
    fn connect(&self, node: i32) -> LocalBoxFuture<'_, io::Result<Box<dyn Socket>>> {
        self.interface.connect(self.addresses.borrow().get(&node).copied().unwrap_or(node))
    }

    fn now(&self) -> Duration {
        self.interface.now()
    }

    fn wall_ms(&self) -> i64 {
        self.interface.wall_ms()
    }
}

impl Clients {
    pub(crate) fn new(network: &Arc<Mutex<Network>>, seed: u64) -> Rc<Self> {
        let interface = Interface { network: network.clone(), node: CLIENTS };
        let env = Rc::new(Env { interface, addresses: RefCell::default() });
        let config = TrafficConfig {
            nodes: Vec::new(),
            newcomer: None,
            replication: 0,
            max_pause_ms: 1_500,
            padding: 0,
            extra_clients: false,
            load_configs: Vec::new(),
        };
        Rc::new(Self {
            shared: Shared::new(config, env.clone(), seed),
            paused: Cell::default(),
            guards_acks_one: Cell::default(),
            env,
            seeds: StdRng::seed_from_u64(seed).into(),
            sent: Cell::default(),
        })
    }

    pub(crate) fn learn_addresses(&self, image: &MetadataImage) {
        let addresses = image.brokers.iter().filter_map(|it| Some((it.id, id_of_host(&it.endpoints.first()?.host)?)));
        self.env.addresses.borrow_mut().extend(addresses);
    }

    fn brokers(&self) -> Vec<i32> {
        self.env.addresses.borrow().keys().copied().collect()
    }

    fn client(&self) -> Client {
        Client::new(&self.shared, StdRng::seed_from_u64(self.seeds.borrow_mut().random())).with_nodes(self.brokers())
    }

    /// Creates the topics, and writes enough that their size matters to the balancer.
    pub(crate) async fn fill(self: Rc<Self>, factors: [i16; TOPICS.len()]) {
        for (name, factor) in TOPICS.into_iter().zip(factors) {
            self.create(name, factor, &[("follower.replication.throttled.replicas", "*")]).await;
        }
        self.create(EXPIRING, factors[1], &[("retention.ms", &DAY_MS.to_string())]).await;
        join_all(written_partitions().map(|key| self.produce(key, ACKS_ALL, FILL_BATCHES, FILL_BATCH_BYTES))).await;
    }

    /// Writes small records until the run ends.
    pub(crate) async fn write(self: Rc<Self>) {
        let acks_one = partitions_of(TOPICS[2]).into_iter().map(|key| (key, 1));
        let mut producers = JoinSet::new();
        for (key, acks) in written_partitions().map(|key| (key, ACKS_ALL)).chain(acks_one) {
            let clients = self.clone();
            producers.spawn_local(async move { clients.produce(key, acks, usize::MAX, 0).await });
        }
        producers.join_all().await;
    }

    pub(crate) async fn write_expired(self: Rc<Self>) {
        join_all(partitions_of(EXPIRING).into_iter().map(|key| self.produce(key, ACKS_ALL, 1, 0))).await;
    }

    pub(crate) async fn create_idle_topic(self: Rc<Self>, factor: i16) {
        self.create("idle", factor, &[]).await;
    }

    /// Makes moves take minutes, or lets them go on.
    pub(crate) async fn throttle(self: Rc<Self>, is_on: bool) {
        let rate = if is_on { 1_000 } else { i64::MAX };
        let config = AlterableConfig {
            name: "follower.replication.throttled.rate".into(),
            value: Some(rate.to_string().into()),
            ..Default::default()
        };
        let resource =
            AlterConfigsResource { resource_type: BROKER_RESOURCE, resource_name: "".into(), configs: vec![config] };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
        retry_until(&mut self.client(), &request, 1, |_, response| {
            response.is_some_and(|response| response.responses.iter().any(|result| result.error_code == 0))
        })
        .await;
    }

    async fn create(&self, name: &str, replication_factor: i16, configs: &[(&str, &str)]) {
        let config =
            |&(name, value): &(&str, &str)| CreatableTopicConfig { name: name.into(), value: Some(value.into()) };
        let topic = CreatableTopic {
            name: name.into(),
            num_partitions: PARTITIONS,
            replication_factor,
            configs: configs.iter().map(config).collect(),
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 1_000, ..Default::default() };
        retry_until(&mut self.client(), &request, 7, |_, response| {
            let code = response.and_then(|response| ErrorCode::from_code(response.topics.first()?.error_code));
            matches!(code, Some(ErrorCode::None | ErrorCode::TopicAlreadyExists))
        })
        .await;
    }

    /// Sends records until `count` are acknowledged. It pauses between those without padding.
    async fn produce(&self, key: PartitionKey, acks: i16, count: usize, padding: usize) {
        let mut client = self.client();
        for _ in 0..count {
            while self.send(&mut client, &key, acks, padding).await.is_none() {
                client.invalidate_leader(&key);
                client = client.with_nodes(self.brokers());
                random_sleep(&mut client.rng, 500).await;
            }
            if padding == 0 {
                random_sleep(&mut client.rng, self.shared.config.max_pause_ms).await;
            }
        }
    }

    /// Sends a new record, and notes in the history if it must survive. Its producer is 1 for `acks=1`, and else 0.
    async fn send(&self, client: &mut Client, key: &PartitionKey, acks: i16, padding: usize) -> Option<()> {
        let leader = client.leader(key).await?.node;
        let value = Value { producer: u32::from(acks == 1), number: self.sent.replace(self.sent.get() + 1) };
        let bytes = [&value.to_bytes()[..], &vec![0; padding]].concat();
        let mut batch = BatchBuilder::new(BatchOptions::default());
        let timestamp = self.env.wall_ms() - 30 * DAY_MS;
        batch.push(NewRecord { timestamp, value: Some(&bytes), ..Default::default() }).expect("a small record");
        let data = PartitionProduceData { index: key.1, records: Some(batch.build().expect("a small batch").into()) };
        let topic = TopicProduceData { name: key.0.as_str().into(), partition_data: vec![data], ..Default::default() };
        let timeout = if acks == ACKS_ALL { ACKS_ALL_TIMEOUT } else { ACKS_ONE_TIMEOUT };
        let timeout_ms = timeout.as_millis() as i32;
        let request = ProduceRequest { acks, timeout_ms, topic_data: vec![topic], ..Default::default() };
        let is_leader_paused = self.paused.get() == Some(leader);
        let response = client.request_within(timeout, leader, &request, 9).await.ok()?;
        let result = response.responses.first()?.partition_responses.first()?;
        let now = self.shared.now();
        let mut history = self.shared.history.borrow_mut();
        if result.error_code != 0 {
            history.trace.note(now, format_args!("sent {key:?} to {leader}: error {}", result.error_code));
            return None;
        }
        if acks == ACKS_ALL && key.0 != EXPIRING {
            history.acknowledged(now, key, result.base_offset, &[value]);
        } else if is_leader_paused || (acks == 1 && self.guards_acks_one.get()) {
            // Any other record with `acks=1` may be lost when its leader changes, as in Kafka.
            history.trace.note(now, format_args!("acked with acks=1 {key:?} {} {value:?}", result.base_offset));
            history.seen(now, key, result.base_offset, value);
        }
        Some(())
    }
}
