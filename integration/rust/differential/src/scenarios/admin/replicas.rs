//! Reassignments, leader elections and log directories.

use anyhow::{Context, Result};
use bytestring::ByteString;
use goatq_protocol::message::alter_partition_reassignments::{ReassignablePartition, ReassignableTopic};
use goatq_protocol::message::alter_replica_log_dirs::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use goatq_protocol::message::describe_log_dirs::DescribableLogDirTopic;
use goatq_protocol::message::elect_leaders::TopicPartitions;
use goatq_protocol::message::list_partition_reassignments::ListPartitionReassignmentsTopics;
use goatq_protocol::message::{
    AlterPartitionReassignmentsRequest, AlterReplicaLogDirsRequest, DescribeLogDirsRequest, ElectLeadersRequest,
    ListPartitionReassignmentsRequest,
};

use super::{TIMEOUT_MS, clients, distinct, partition_index, replica_set, topic_name};
use crate::Operation::{All, Alter, Describe};
use crate::{ADMIN, Client, Permission, Sequence};

pub(super) fn run(s: &Sequence) -> Result<()> {
    let topic = s.create_topic("a", 2, &[])?;
    let clients =
        clients(s, &[Permission::cluster(Alter), Permission::cluster(Describe), Permission::topic(&topic.name, All)])?;
    let directories = s.send(ADMIN, 4, &DescribeLogDirsRequest { topics: Some(Vec::new()) })?.results;
    let directory = &directories.first().context("Kafka has no log directory")?.log_dir;
    for _ in 0..80 {
        let client = s.pick(&clients);
        match s.range(0..5) {
            0 => reassign(s, client)?,
            1 => {
                let topic = |name, partition_indexes| ListPartitionReassignmentsTopics { name, partition_indexes };
                let topics = s.chance(70).then(|| partitions(s, topic));
                s.check(client, &ListPartitionReassignmentsRequest { timeout_ms: TIMEOUT_MS, topics })?;
            }
            2 => elect(s, client)?,
            3 => describe_directories(s, client)?,
            _ => {
                let dirs = s.several(1..4, || {
                    let path = s.mostly(directory.clone(), &["".into(), s.name("directory")]);
                    let topics = partitions(s, |name, partitions| AlterReplicaLogDirTopic { name, partitions });
                    AlterReplicaLogDir { path, topics }
                });
                s.check(client, &AlterReplicaLogDirsRequest { dirs })?;
            }
        }
    }
    Ok(())
}

/// Draws a set of partitions, grouped by topic.
fn partitions<T>(s: &Sequence, topic: impl Fn(ByteString, Vec<i32>) -> T) -> Vec<T> {
    let names = distinct(s.several(0..4, || topic_name(s)), Clone::clone);
    names.into_iter().map(|name| topic(name, distinct(s.several(1..4, || partition_index(s)), Clone::clone))).collect()
}

fn reassign(s: &Sequence, client: Client) -> Result<()> {
    let partition =
        |partition_index| ReassignablePartition { partition_index, replicas: s.chance(80).then(|| replica_set(s)) };
    let request = AlterPartitionReassignmentsRequest {
        timeout_ms: TIMEOUT_MS,
        allow_replication_factor_change: s.chance(50),
        topics: partitions(s, |name, indexes| ReassignableTopic {
            name,
            partitions: indexes.into_iter().map(partition).collect(),
        }),
    };
    s.request(client, s.version::<AlterPartitionReassignmentsRequest>(), &request)
        .case("no topics", request.topics.is_empty())
        .check()
}

fn elect(s: &Sequence, client: Client) -> Result<()> {
    let request = ElectLeadersRequest {
        election_type: s.mostly(s.range(0..2), &[-1, 2]),
        topic_partitions: s
            .chance(80)
            .then(|| partitions(s, |topic, partitions| TopicPartitions { topic, partitions })),
        timeout_ms: TIMEOUT_MS,
    };
    s.check(client, &request)
}

fn describe_directories(s: &Sequence, client: Client) -> Result<()> {
    let topics = s.chance(80).then(|| partitions(s, |topic, partitions| DescribableLogDirTopic { topic, partitions }));
    s.request(client, s.version::<DescribeLogDirsRequest>(), &DescribeLogDirsRequest { topics })
        // Other sequences write to the internal topics.
        .normalize(|response| {
            let topics = response.results.iter_mut().flat_map(|result| &mut result.topics);
            for partition in topics.filter(|topic| topic.name.starts_with("__")).flat_map(|topic| &mut topic.partitions)
            {
                partition.partition_size = 0;
                partition.offset_lag = 0;
            }
        })
        .check()
}
