//! Clients that write to whichever cluster responds, so that a second history shows as a conflict.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use goatq_protocol::message::create_topics::{CreatableTopic, CreateTopicsRequest};
use goatq_protocol::message::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::time::sleep;
use turmoil::Sim;

use crate::machine::ClusterSpec;
use crate::net::SimClientEnv;
use goatq_traffic::client::Client;
use goatq_traffic::history::{PartitionKey, Value};
use goatq_traffic::{LOAD, PARTITIONS, Shared, TrafficConfig, load_partitions};

const PRODUCE_INTERVAL_MS: u64 = 100;
const CREATE_INTERVAL: Duration = Duration::from_millis(400);

pub(super) fn shared(shape: &ClusterSpec, seed: u64) -> Rc<Shared> {
    let manner = TrafficConfig {
        nodes: (1..=shape.machines).collect(),
        newcomer: None,
        replication: shape.replication,
        max_pause_ms: PRODUCE_INTERVAL_MS,
        padding: 0,
        extra_clients: false,
        load_configs: Vec::new(),
    };
    Shared::new(manner, Rc::new(SimClientEnv), seed)
}

/// Starts a client that keeps creating the topic, and one producer per partition.
pub(super) fn start(sim: &mut Sim<'_>, shared: &Rc<Shared>) {
    let clients = shared.clone();
    sim.client("clients", async move {
        let producers = load_partitions().into_iter().map(|place| produce(&clients, place));
        tokio::join!(create_topic(&clients), futures_util::future::join_all(producers));
        Ok(())
    });
}

/// Whether every partition has acknowledged a record after `since`.
pub(super) fn has_progressed(shared: &Shared, since: Duration) -> bool {
    load_partitions().iter().all(|place| shared.history.borrow().acked_at.get(place).is_some_and(|at| *at > since))
}

async fn create_topic(shared: &Shared) {
    let mut client = Client::new(shared, StdRng::seed_from_u64(shared.seed));
    let replication_factor = shared.config.replication;
    let topic =
        CreatableTopic { name: LOAD.into(), num_partitions: PARTITIONS, replication_factor, ..Default::default() };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 1_000, ..Default::default() };
    loop {
        let node = client.random_node();
        client.request(node, &request, 7).await.ok();
        sleep(CREATE_INTERVAL).await;
    }
}

async fn produce(shared: &Shared, place: PartitionKey) {
    let producer = place.1.unsigned_abs();
    let mut client = Client::new(shared, StdRng::seed_from_u64(shared.seed ^ u64::from(producer + 1)));
    for number in 0..u32::MAX {
        let value = Value { producer, number };
        match send(shared, &mut client, &place, value).await {
            Some(offset) => shared.history.borrow_mut().acknowledged(shared.now(), &place, offset, &[value]),
            // A new client has seen no leader epochs, so it trusts any cluster.
            None => client = Client::new(shared, client.rng),
        }
        sleep(Duration::from_millis(shared.config.max_pause_ms)).await;
    }
}

/// Sends one record with `acks=all`. Returns its offset if it is acknowledged.
async fn send(shared: &Shared, client: &mut Client, place: &PartitionKey, value: Value) -> Option<i64> {
    let leader = client.leader(place).await?;
    let mut batch = BatchBuilder::new(BatchOptions::default());
    let record = NewRecord { timestamp: shared.env.wall_ms(), value: Some(&value.to_bytes()), ..Default::default() };
    batch.push(record).expect("a small record");
    send_batch(client, leader.node, place, batch.build().expect("a small batch")).await
}

pub(super) async fn send_batch(client: &mut Client, node: i32, place: &PartitionKey, batch: Bytes) -> Option<i64> {
    send_with_acks(client, node, place, batch, -1).await
}

pub(super) async fn send_with_acks(
    client: &mut Client,
    node: i32,
    place: &PartitionKey,
    batch: Bytes,
    acks: i16,
) -> Option<i64> {
    let data = PartitionProduceData { index: place.1, records: Some(batch.into()) };
    let topic = TopicProduceData { name: place.0.as_str().into(), partition_data: vec![data], ..Default::default() };
    let request = ProduceRequest { acks, timeout_ms: 1_000, topic_data: vec![topic], ..Default::default() };
    let response = client.request(node, &request, 9).await.ok()?;
    let partition = response.responses.first()?.partition_responses.first()?;
    (partition.error_code == 0).then_some(partition.base_offset)
}
