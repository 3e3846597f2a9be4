//! Looks up offsets by time and by epoch while records are appended and deleted.

use anyhow::Result;
use goatq_protocol::message::delete_records::{DeleteRecordsPartition, DeleteRecordsTopic};
use goatq_protocol::message::list_offsets::{ListOffsetsPartition, ListOffsetsTopic, MAX_TIMESTAMP};
use goatq_protocol::message::offset_for_leader_epoch::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use goatq_protocol::message::{DeleteRecordsRequest, ListOffsetsRequest, OffsetForLeaderEpochRequest};

use super::batches::START_MS;
use super::{TIMEOUT_MS, clients, create_topic, leader_epoch, offset, partition_indexes, produce, topic_or_unknown};
use crate::{Client, Sequence, Topic};

pub(super) fn run(s: &Sequence) -> Result<()> {
    let policy = s.pick(&["delete", "delete", "compact,delete", "compact"]);
    let topic = create_topic(s, "a", &[("cleanup.policy", policy), ("index.interval.bytes", s.pick(&["1", "4096"]))])?;
    let clients = clients(s)?;
    for step in 0..200 {
        let (client, target, deletes) = (s.pick(&clients), topic_or_unknown(s, &topic), step >= 100);
        match s.range(0..100) {
            0..15 => produce::append(s, &topic)?,
            15..30 => end_of_epoch(s, client, &target)?,
            30..50 if deletes => delete_records(s, client, &target)?,
            _ => list_offsets(s, client, &target, deletes)?,
        }
    }
    Ok(())
}

fn list_offsets(s: &Sequence, client: Client, topic: &Topic, after_deletion: bool) -> Result<()> {
    let timestamp = s.mostly(s.pick(&[s.range(-6..0), START_MS + s.range(0..110)]), &[0, 1, -7, i64::MIN, i64::MAX]);
    let partition =
        |partition_index| ListOffsetsPartition { partition_index, current_leader_epoch: leader_epoch(s), timestamp };
    let partitions = s.mostly(partition_indexes(s), &[vec![0, 0]]).into_iter().map(partition).collect();
    let request = ListOffsetsRequest {
        replica_id: s.mostly(-1, &[-2, 7]),
        isolation_level: s.range(0..2),
        topics: vec![ListOffsetsTopic { name: topic.name.clone(), partitions }],
        timeout_ms: TIMEOUT_MS,
    };
    s.request(client, s.version::<ListOffsetsRequest>(), &request)
        .case("epoch below -1", request.topics[0].partitions.iter().any(|wanted| wanted.current_leader_epoch < -1))
        .case("largest timestamp after DeleteRecords", after_deletion && timestamp == MAX_TIMESTAMP)
        .check()
}

pub(super) fn delete_records(s: &Sequence, client: Client, topic: &Topic) -> Result<()> {
    let partition = |partition_index| DeleteRecordsPartition { partition_index, offset: offset(s) };
    let partitions = partition_indexes(s).into_iter().map(partition).collect();
    let topics = vec![DeleteRecordsTopic { name: topic.name.clone(), partitions }];
    s.check(client, &DeleteRecordsRequest { topics, timeout_ms: s.mostly(TIMEOUT_MS, &[0, -1]) })
}

fn end_of_epoch(s: &Sequence, client: Client, topic: &Topic) -> Result<()> {
    let partition = |partition| OffsetForLeaderPartition {
        partition,
        current_leader_epoch: leader_epoch(s),
        leader_epoch: leader_epoch(s),
    };
    let partitions = partition_indexes(s).into_iter().map(partition).collect();
    let topics = vec![OffsetForLeaderTopic { topic: topic.name.clone(), partitions }];
    let below = topics[0].partitions.iter().any(|wanted| wanted.current_leader_epoch.min(wanted.leader_epoch) < -1);
    let request = OffsetForLeaderEpochRequest { replica_id: s.mostly(-1, &[-2, 7]), topics };
    s.request(client, s.version::<OffsetForLeaderEpochRequest>(), &request).case("epoch below -1", below).check()
}
