//! `goatq cluster unclean`: shows each replica's log end offset for leaderless partitions, and runs unclean elections
//! on request.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::process::ExitCode;

use anyhow::Context;
use goatq_protocol::message::describe_topic_partitions::{DescribeTopicPartitionsRequest, TopicRequest};
use goatq_protocol::message::elect_leaders::TopicPartitions;
use goatq_protocol::message::list_offsets::{LATEST_TIMESTAMP, ListOffsetsPartition, ListOffsetsTopic};
use goatq_protocol::message::{ElectLeadersRequest, ListOffsetsRequest, MetadataResponse};

use super::connection::Connection;
use super::{TIMEOUT_MS, check_error};

/// Kafka's election type for an unclean election.
const UNCLEAN: i8 = 1;
/// Replica id that lets ListOffsets query any replica, not just the leader.
const DEBUGGING: i32 = -2;

/// A partition with no leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LeaderlessPartition {
    pub(super) topic: String,
    pub(super) partition: i32,
    in_sync: Vec<i32>,
    /// Replicas in election order, each with its log end offset if it was reachable.
    replicas: Vec<(i32, Option<i64>)>,
}

impl LeaderlessPartition {
    /// Returns the replica that would be elected, which is the first reachable one, and its log end offset.
    fn leader(&self) -> Option<(i32, i64)> {
        self.replicas.iter().find_map(|(id, end)| Some((*id, (*end)?)))
    }
}

impl fmt::Display for LeaderlessPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}-{}: no leader; last ISR: {:?}", self.topic, self.partition, self.in_sync)?;
        for (id, end) in &self.replicas {
            match end {
                Some(end) => writeln!(f, "  replica {id} has log end offset {end}")?,
                None => writeln!(f, "  replica {id} is unreachable")?,
            }
        }
        let Some((leader, end)) = self.leader() else { return writeln!(f, "  no replica can be elected") };
        writeln!(f, "  an unclean election would make {leader} the leader and lose all records from offset {end}:")?;
        for (id, replica_end) in self.replicas.iter().filter(|(id, _)| *id != leader) {
            match replica_end {
                Some(replica_end) if *replica_end > end => {
                    writeln!(f, "    {} offsets of replica {id}", replica_end - end)?
                }
                Some(_) => {}
                None => writeln!(f, "    any such records on unreachable replica {id}")?,
            }
        }
        Ok(())
    }
}

/// Returns the leaderless partitions, with log end offsets not yet filled in.
pub(super) fn leaderless(metadata: &MetadataResponse) -> Vec<LeaderlessPartition> {
    let named = metadata.topics.iter().filter_map(|topic| Some((topic.name.as_deref()?, &topic.partitions)));
    let all = named.flat_map(|(name, partitions)| partitions.iter().map(move |partition| (name, partition)));
    let leaderless = all.filter(|(_, partition)| partition.leader_id < 0);
    let entry = |(topic, partition): (&str, &goatq_protocol::message::metadata::MetadataResponsePartition)| {
        LeaderlessPartition {
            topic: topic.to_owned(),
            partition: partition.partition_index,
            in_sync: partition.isr_nodes.clone(),
            replicas: partition.replica_nodes.iter().map(|id| (*id, None)).collect(),
        }
    };
    leaderless.map(entry).collect()
}

/// Fetches the log end offset of each reachable replica.
async fn fetch_log_end_offsets(metadata: &MetadataResponse, entries: &mut [LeaderlessPartition]) {
    for broker in &metadata.brokers {
        let server = format!("{}:{}", broker.host, broker.port);
        let Ok(mut connection) = Connection::open(&server).await else { continue };
        for entry in entries.iter_mut() {
            let Some((_, end)) = entry.replicas.iter_mut().find(|(id, _)| *id == broker.node_id) else { continue };
            *end = log_end_offset(&mut connection, &entry.topic, entry.partition).await.ok();
        }
    }
}

/// Sorts replicas that restarted with data loss last, as the controller does in an election.
async fn sort_by_election_order(
    connection: &mut Connection,
    entries: &mut [LeaderlessPartition],
) -> anyhow::Result<()> {
    let topics: BTreeSet<&str> = entries.iter().map(|entry| entry.topic.as_str()).collect();
    let topics = topics.into_iter().map(|name| TopicRequest { name: name.into() }).collect();
    let mut request = DescribeTopicPartitionsRequest { topics, ..DescribeTopicPartitionsRequest::default() };
    loop {
        let response = connection.send(&request, 0).await?;
        for topic in response.topics {
            let name = topic.name.unwrap_or_default();
            for partition in topic.partitions {
                let is_match = |entry: &&mut LeaderlessPartition| {
                    (&*entry.topic, entry.partition) == (&*name, partition.partition_index)
                };
                let Some(entry) = entries.iter_mut().find(is_match) else { continue };
                let last_known_elr = partition.last_known_elr.unwrap_or_default();
                entry.replicas.sort_by_key(|(id, _)| last_known_elr.contains(id));
            }
        }
        let Some(next) = response.next_cursor else { return Ok(()) };
        request.cursor = Some(next);
    }
}

async fn log_end_offset(connection: &mut Connection, topic: &str, partition_index: i32) -> anyhow::Result<i64> {
    let timestamp = LATEST_TIMESTAMP;
    let partitions = vec![ListOffsetsPartition { partition_index, timestamp, ..ListOffsetsPartition::default() }];
    let topics = vec![ListOffsetsTopic { name: topic.into(), partitions }];
    let request = ListOffsetsRequest { replica_id: DEBUGGING, topics, ..ListOffsetsRequest::default() };
    let response = connection.send(&request, 9).await?;
    let partition = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
    let partition = partition.context("the ListOffsets response contains no partition")?;
    check_error(partition.error_code, None)?;
    Ok(partition.offset)
}

/// Prints the potential data loss and, if `elect` is set, runs the elections.
pub(super) async fn run(
    connection: &mut Connection,
    topic_filter: Option<&str>,
    elect: bool,
) -> anyhow::Result<ExitCode> {
    let metadata = super::metadata(connection).await?;
    let mut entries = leaderless(&metadata);
    entries.retain(|entry| topic_filter.is_none_or(|topic_filter| topic_filter == entry.topic));
    sort_by_election_order(connection, &mut entries).await?;
    fetch_log_end_offsets(&metadata, &mut entries).await;
    entries.iter().for_each(|entry| print!("{entry}"));
    if entries.is_empty() {
        println!("every partition has a leader");
        return Ok(ExitCode::SUCCESS);
    }
    if !elect {
        println!(
            "to avoid data loss, restart a broker from the last ISR; otherwise pass --elect to run unclean elections"
        );
        return Ok(ExitCode::FAILURE);
    }
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    entries.iter().for_each(|entry| topics.entry(&entry.topic).or_default().push(entry.partition));
    let topics = topics.into_iter().map(|(topic, partitions)| TopicPartitions { topic: topic.into(), partitions });
    let request = ElectLeadersRequest {
        election_type: UNCLEAN,
        topic_partitions: Some(topics.collect()),
        timeout_ms: TIMEOUT_MS,
    };
    let response = connection.send(&request, 2).await?;
    check_error(response.error_code, None)?;
    let mut all_elected = true;
    for topic in response.replica_election_results {
        for result in topic.partition_result {
            let message = result.error_message.as_deref().unwrap_or_default();
            println!("{}-{}: {message}", topic.topic, result.partition_id);
            all_elected &= result.error_code == 0;
        }
    }
    Ok(if all_elected { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_potential_data_loss() {
        let replicas = vec![(1, None), (2, Some(90)), (3, Some(100)), (4, Some(80))];
        let entry = LeaderlessPartition { topic: "t".to_owned(), partition: 3, in_sync: vec![1], replicas };
        assert_eq!(entry.leader(), Some((2, 90)));
        let text = entry.to_string();
        assert!(text.contains("10 offsets of replica 3") && text.contains("unreachable replica 1"), "{text}");
        assert!(!text.contains("of replica 4"), "{text}");
        let alone = LeaderlessPartition { replicas: vec![(1, None)], ..entry };
        assert!(alone.to_string().contains("no replica can be elected"));
    }
}
