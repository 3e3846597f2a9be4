//! Fetches at boundary offsets, limits and epochs, with and without sessions.

use anyhow::Result;
use goatq_protocol::message::FetchRequest;
use goatq_protocol::message::fetch::{FetchPartition, FetchTopic, ForgottenTopic, ReplicaState};

use super::{
    PARTITIONS, clients, create_topic, leader_epoch, offset, offsets, partition_indexes, produce, topic_or_unknown,
};
use crate::{ADMIN, Sequence, Topic};

const MIB: i32 = 1 << 20;

pub(super) fn run(s: &Sequence) -> Result<()> {
    let topic = create_topic(s, "a", &[])?;
    let zstd_topic = create_topic(s, "b", &[("compression.type", "zstd")])?;
    let clients = clients(s)?;
    for step in 0..150 {
        if s.chance(if step < 30 { 50 } else { 5 }) {
            produce::append(s, &topic)?;
        }
        if step == 100 {
            offsets::delete_records(s, ADMIN, &topic)?;
        }
        let partition = |partition| FetchPartition {
            partition,
            current_leader_epoch: leader_epoch(s),
            fetch_offset: offset(s),
            last_fetched_epoch: leader_epoch(s),
            partition_max_bytes: s.mostly(s.pick(&[MIB, 300]), &[0, 1, -1, i32::MAX]),
            ..Default::default()
        };
        let target = topic_or_unknown(s, s.mostly(&topic, &[&zstd_topic]));
        let replica_id = s.mostly(-1, &[-2, 7]);
        let request = FetchRequest {
            replica_id,
            replica_state: ReplicaState { replica_id, replica_epoch: -1 },
            max_wait_ms: s.mostly(0, &[-1, 1]),
            min_bytes: s.mostly(1, &[0, -1, i32::MAX]),
            max_bytes: s.mostly(MIB, &[0, 1, -1, i32::MAX]),
            isolation_level: s.range(0..2),
            rack_id: s.mostly("", &["rack"]).into(),
            ..request(&target, partition_indexes(s).into_iter().map(partition).collect())
        };
        let limits = request.topics[0].partitions.iter().map(|partition| partition.partition_max_bytes);
        s.request(s.pick(&clients), s.version::<FetchRequest>(), &request)
            .case("negative limit", limits.chain([request.max_bytes]).any(i32::is_negative))
            .case("zero topic id", target.id.is_zero())
            .case("not a replica", replica_id >= 0)
            .check()?;
    }
    Ok(())
}

/// Opens, changes and closes a fetch session, sometimes with the wrong epoch or version.
pub(super) fn run_sessions(s: &Sequence) -> Result<()> {
    let topic = create_topic(s, "a", &[])?;
    let client = s.pick(&clients(s)?);
    let (mut session_id, mut next_epoch, mut version) = (0, 0, 7);
    for _ in 0..100 {
        if s.chance(20) {
            produce::append(s, &topic)?;
        }
        let session_epoch = s.mostly(next_epoch, &[0, -1, next_epoch + 1]);
        if session_epoch == 0 {
            version = s.version::<FetchRequest>().max(7);
        }
        let changed = if session_epoch == 0 || s.chance(40) { partition_indexes(s) } else { Vec::new() };
        let forgotten =
            || ForgottenTopic { topic_id: topic.id, topic: topic.name.clone(), partitions: partition_indexes(s) };
        let request = FetchRequest {
            session_id,
            session_epoch,
            forgotten_topics_data: s.chance(15).then(forgotten).into_iter().collect(),
            ..request(&topic, changed.into_iter().map(|index| at(index, s.range(0..8))).collect())
        };
        let added = |index: &i32| request.topics[0].partitions.iter().any(|partition| partition.partition == *index);
        let contradicts = request.forgotten_topics_data.iter().flat_map(|topic| &topic.partitions).any(added);
        let version = if session_epoch > 0 { s.mostly(version, &[12, 13]) } else { version };
        let response = s.request(client, version, &request).case("added and forgotten", contradicts).send()?;
        if response.error_code == 0 {
            session_id = response.session_id;
            next_epoch = if session_id == 0 { 0 } else { session_epoch + 1 };
        }
    }
    s.request(client, version, &FetchRequest { session_id, ..from_start(&topic) }).check()
}

/// Returns a request for all records of a topic.
pub(super) fn from_start(topic: &Topic) -> FetchRequest {
    request(topic, (0..PARTITIONS).map(|index| at(index, 0)).collect())
}

fn at(partition: i32, fetch_offset: i64) -> FetchPartition {
    FetchPartition { partition, fetch_offset, partition_max_bytes: MIB, ..Default::default() }
}

fn request(topic: &Topic, partitions: Vec<FetchPartition>) -> FetchRequest {
    let topics = vec![FetchTopic { topic_id: topic.id, topic: topic.name.clone(), partitions }];
    FetchRequest { topics, ..Default::default() }
}
