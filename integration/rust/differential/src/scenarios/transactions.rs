//! Transactions and idempotent producers.

mod idempotence;
mod inspect;
mod producer;
mod scripts;

use std::time::UNIX_EPOCH;

use anyhow::Result;
use goatq_protocol::message::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};

use super::Scenario;
use crate::{ADMIN, Client, Operation, Permission, Sequence, Topic};
use producer::{Producer, Protocol};

pub(super) const SCENARIOS: &[Scenario] = &[
    ("transactions/fencing", scripts::fencing),
    ("transactions/idempotence", idempotence::run),
    ("transactions/lifecycle", lifecycle),
    ("transactions/permissions", permissions),
    ("transactions/timeouts", scripts::timeouts),
];

const PARTITIONS: i32 = 2;
/// A producer id that neither server assigns.
const UNASSIGNED_ID: i64 = 1 << 50;

/// Producers of both protocols share a topic and a group, and take their steps in any order.
fn lifecycle(s: &Sequence) -> Result<()> {
    interleave(s, &[Protocol::V1, Protocol::V2, Protocol::Mixed], &[ADMIN])
}

/// The same steps, two thirds of them by principals that lack permissions.
fn permissions(s: &Sequence) -> Result<()> {
    let prefix = s.name("");
    let permissions = [
        Permission::transactional_id(&prefix, Operation::Write).prefixed(),
        Permission::topic(&prefix, Operation::Write).prefixed(),
        Permission::topic(&prefix, Operation::Read).prefixed(),
        Permission::group(&prefix, Operation::Read).prefixed(),
        Permission::cluster(Operation::ClusterAction),
    ];
    let clients = [ADMIN, s.user_missing_one(&permissions)?, s.user(&[s.pick(&permissions)])?];
    interleave(s, &[Protocol::V1, Protocol::V2], &clients)
}

fn interleave(s: &Sequence, protocols: &[Protocol], clients: &[Client]) -> Result<()> {
    let topic = s.create_topic("a", PARTITIONS, &[])?;
    let mut producers =
        protocols.iter().map(|protocol| Producer::start(s, &topic, *protocol)).collect::<Result<Vec<_>>>()?;
    for _ in 0..170 {
        let (client, producer) = (s.pick(clients), &mut producers[s.range(0..protocols.len())]);
        match s.range(0..100) {
            0..7 => producer.init(client),
            7..22 => producer.add_partitions(client),
            22..29 => producer.add_offsets(client),
            29..54 => producer.produce(client),
            54..66 => producer.commit_offsets(client),
            66..78 => producer.end(client),
            78..84 => inspect::describe_transactions(s, client, &producer.transactional_id),
            84..89 => inspect::list_transactions(s, client, producer.id),
            89..93 => inspect::describe_producers(s, client, &topic),
            93..97 => inspect::fetch_offsets(s, &topic),
            _ => inspect::fetch_committed(s, &topic),
        }?;
    }
    // An open transaction would outlive the sequence in `__consumer_offsets`.
    producers.iter_mut().try_for_each(Producer::restart)?;
    inspect::fetch_offsets(s, &topic)?;
    inspect::fetch_committed(s, &topic)
}

fn partition_index(s: &Sequence) -> i32 {
    s.mostly(s.range(0..PARTITIONS), &[-1, PARTITIONS])
}

/// Builds a request with one batch of `count` records and no transactional id.
fn produce_request(
    s: &Sequence,
    topic: &Topic,
    index: i32,
    options: BatchOptions,
    count: i32,
) -> Result<ProduceRequest> {
    // With a fixed time the servers would expire the producer, and roll a segment at the next marker.
    let timestamp = UNIX_EPOCH.elapsed()?.as_millis().try_into()?;
    let mut batch = BatchBuilder::new(options);
    for _ in 0..count {
        // A repeated batch must be a true retry. goatQ would store other records, which shifts all later offsets.
        batch.push(NewRecord { timestamp, value: Some(&[0]), ..Default::default() })?;
    }
    let partition_data = vec![PartitionProduceData { index, records: Some(batch.build()?.into()) }];
    let topic_data = vec![TopicProduceData { name: topic.name.clone(), topic_id: topic.id, partition_data }];
    Ok(ProduceRequest { transactional_id: None, acks: s.mostly(-1, &[1]), timeout_ms: 30_000, topic_data })
}
