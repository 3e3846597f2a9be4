//! Leader elections, and what an unclean one may lose.

use std::collections::{BTreeMap, BTreeSet};

use goatq_metadata::decide::MAX_PARTITIONS_PER_REQUEST;
use goatq_metadata::election;
use goatq_metadata::image::{NO_LEADER, PartitionImage};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::describe_topic_partitions::{
    DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponsePartition, TopicRequest,
};
use goatq_protocol::message::elect_leaders::TopicPartitions;
use goatq_protocol::message::list_offsets::{LATEST_TIMESTAMP, ListOffsetsPartition, ListOffsetsTopic};
use goatq_protocol::message::{ElectLeadersRequest, ListOffsetsRequest};
use serde::Serialize;

use super::{Admin, ErrorKind, Result, TIMEOUT_MS, Target, check, single};

/// Replica id that lets ListOffsets query any replica, not just the leader.
const DEBUGGING: i32 = -2;

#[derive(Debug, Clone, Copy)]
pub enum ElectionType {
    Preferred = 0,
    Unclean = 1,
}

#[derive(Debug, Clone, Serialize)]
pub struct Election {
    pub topic: String,
    pub partition: i32,
    /// Also true if no election was needed.
    pub elected: bool,
    pub message: String,
}

#[derive(Debug, Clone, Serialize)]
pub struct LeaderlessPartition {
    pub topic: String,
    pub partition: i32,
    pub isr: Vec<i32>,
    /// In election order: the first reachable one would be elected.
    pub replicas: Vec<Candidate>,
}

#[derive(Debug, Clone, Serialize)]
pub struct Candidate {
    pub id: i32,
    /// Unknown if the replica is unreachable.
    pub end_offset: Option<i64>,
}

impl Admin {
    /// Sends as many requests as the controller's limit per request makes necessary.
    pub async fn elect_leaders(&self, kind: ElectionType, partitions: &[(&str, i32)]) -> Result<Vec<Election>> {
        let mut elections = Vec::new();
        for chunk in partitions.chunks(MAX_PARTITIONS_PER_REQUEST) {
            elections.extend(self.elect_chunk(kind, chunk).await?);
        }
        Ok(elections)
    }

    async fn elect_chunk(&self, kind: ElectionType, partitions: &[(&str, i32)]) -> Result<Vec<Election>> {
        let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        partitions.iter().for_each(|(topic, partition)| topics.entry(topic).or_default().push(*partition));
        let topics = topics.into_iter().map(|(topic, partitions)| TopicPartitions { topic: topic.into(), partitions });
        let topic_partitions = Some(topics.collect());
        let request = ElectLeadersRequest { election_type: kind as i8, topic_partitions, timeout_ms: TIMEOUT_MS };
        self.call(Target::Any, &request, 2, |response| {
            check(response.error_code, None)?;
            let elections = response.replica_election_results.iter().flat_map(|topic| {
                topic.partition_result.iter().map(|result| Election {
                    topic: topic.topic.to_string(),
                    partition: result.partition_id,
                    elected: [0, ErrorCode::ElectionNotNeeded.code()].contains(&result.error_code),
                    message: result.error_message.as_deref().unwrap_or_default().to_owned(),
                })
            });
            Ok(elections.collect())
        })
        .await
    }

    /// Returns the partitions without a leader, in one topic or in all.
    pub async fn leaderless(&self, only: Option<&str>) -> Result<Vec<LeaderlessPartition>> {
        let mut entries = Vec::new();
        for topic in self.topics(None).await?.into_iter().filter(|topic| only.is_none_or(|name| name == topic.name)) {
            let leaderless = topic.partitions.into_iter().filter(|partition| partition.leader.is_none());
            entries.extend(leaderless.map(|partition| LeaderlessPartition {
                topic: topic.name.clone(),
                partition: partition.partition,
                isr: partition.isr,
                replicas: partition.replicas.into_iter().map(|id| Candidate { id, end_offset: None }).collect(),
            }));
        }
        sort_by_election_order(self, &mut entries).await?;
        let mut last_epochs = vec![BTreeMap::new(); entries.len()];
        for broker in self.cluster().await?.live_brokers() {
            for (entry, epochs) in entries.iter_mut().zip(&mut last_epochs) {
                let Some(replica) = entry.replicas.iter_mut().find(|replica| replica.id == broker) else { continue };
                match log_end(self, broker, &entry.topic, entry.partition).await {
                    Err(error) if error.kind == ErrorKind::Unreachable => break,
                    Err(_) => {}
                    Ok((last_epoch, end_offset)) => {
                        epochs.insert(broker, last_epoch);
                        replica.end_offset = Some(end_offset);
                    }
                }
            }
        }
        for (entry, epochs) in entries.iter_mut().zip(&last_epochs) {
            entry.replicas.sort_by_key(|replica| std::cmp::Reverse((epochs.get(&replica.id), replica.end_offset)));
        }
        Ok(entries)
    }
}

/// Sorts the replicas as the controller prefers them among logs of one length.
async fn sort_by_election_order(admin: &Admin, entries: &mut [LeaderlessPartition]) -> Result<()> {
    let topics: BTreeSet<&str> = entries.iter().map(|entry| entry.topic.as_str()).collect();
    let topics = topics.into_iter().map(|name| TopicRequest { name: name.into() }).collect();
    let mut request = DescribeTopicPartitionsRequest { topics, ..DescribeTopicPartitionsRequest::default() };
    loop {
        let response = admin.send(Target::Any, &request, 0).await?;
        for topic in response.topics {
            let name = topic.name.unwrap_or_default();
            for partition in topic.partitions {
                let is_match = |entry: &&mut LeaderlessPartition| {
                    (&*entry.topic, entry.partition) == (&*name, partition.partition_index)
                };
                let Some(entry) = entries.iter_mut().find(is_match) else { continue };
                let order = election_order(partition);
                entry.replicas.sort_by_key(|replica| order.iter().take_while(|id| **id != replica.id).count());
            }
        }
        let Some(next) = response.next_cursor else { return Ok(()) };
        request.cursor = Some(next);
    }
}

/// Runs the controller's unclean election again and again, each time without the earlier winners.
fn election_order(described: DescribeTopicPartitionsResponsePartition) -> Vec<i32> {
    let partition = PartitionImage {
        leader: NO_LEADER,
        leader_epoch: described.leader_epoch,
        partition_epoch: 0,
        replicas: described.replica_nodes,
        isr: described.isr_nodes,
        elr: described.eligible_leader_replicas.unwrap_or_default(),
        last_known_elr: described.last_known_elr.unwrap_or_default(),
        unclean_epoch: -1,
        directories: Vec::new(),
        adding_replicas: Vec::new(),
        removing_replicas: Vec::new(),
    };
    let mut order: Vec<i32> = Vec::new();
    loop {
        let elected = election::elect(&partition, |id| !order.contains(&id), election::ElectionType::Unclean);
        if elected.leader == NO_LEADER {
            return order;
        }
        order.push(elected.leader);
    }
}

/// Returns the leader epoch of the last record, and the log end offset.
async fn log_end(admin: &Admin, broker: i32, topic: &str, partition_index: i32) -> Result<(i32, i64)> {
    let timestamp = LATEST_TIMESTAMP;
    let partitions = vec![ListOffsetsPartition { partition_index, timestamp, ..ListOffsetsPartition::default() }];
    let topics = vec![ListOffsetsTopic { name: topic.into(), partitions }];
    let request = ListOffsetsRequest { replica_id: DEBUGGING, topics, ..ListOffsetsRequest::default() };
    let response = admin.send(Target::Broker(broker), &request, 9).await?;
    let partition = single(single(response.topics)?.partitions)?;
    check(partition.error_code, None)?;
    Ok((partition.leader_epoch, partition.offset))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tie_goes_to_the_isr_then_the_elr_and_last_to_a_replica_that_lost_its_data() {
        let partition = DescribeTopicPartitionsResponsePartition {
            replica_nodes: vec![1, 5, 2, 3, 4],
            isr_nodes: vec![4],
            eligible_leader_replicas: Some(vec![3]),
            last_known_elr: Some(vec![1]),
            ..Default::default()
        };
        assert_eq!(election_order(partition), [4, 3, 5, 2, 1]);
    }
}
