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
use super::{TIMEOUT_MS, sound};

/// Kafka's election type for an unclean election.
const UNCLEAN: i8 = 1;
/// Replica id that lets ListOffsets query any replica, not just the leader.
const DEBUGGING: i32 = -2;

/// A partition with no leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Risk {
    pub(super) topic: String,
    pub(super) partition: i32,
    in_sync: Vec<i32>,
    /// Replicas in election order, each with its log end offset if it was reachable.
    replicas: Vec<(i32, Option<i64>)>,
}

impl Risk {
    /// Returns the replica that would be elected, which is the first reachable one, and its log end offset.
    fn leader(&self) -> Option<(i32, i64)> {
        self.replicas.iter().find_map(|(id, end)| Some((*id, (*end)?)))
    }
}

impl fmt::Display for Risk {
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
        for (id, of) in self.replicas.iter().filter(|(id, _)| *id != leader) {
            match of {
                Some(of) if *of > end => writeln!(f, "    {} offsets of replica {id}", of - end)?,
                Some(_) => {}
                None => writeln!(f, "    any such records on unreachable replica {id}")?,
            }
        }
        Ok(())
    }
}

/// Returns the leaderless partitions, with log end offsets not yet filled in.
pub(super) fn leaderless(metadata: &MetadataResponse) -> Vec<Risk> {
    let named = metadata.topics.iter().filter_map(|topic| Some((topic.name.as_deref()?, &topic.partitions)));
    let all = named.flat_map(|(name, partitions)| partitions.iter().map(move |partition| (name, partition)));
    let leaderless = all.filter(|(_, partition)| partition.leader_id < 0);
    let risk = |(topic, partition): (&str, &goatq_protocol::message::metadata::MetadataResponsePartition)| Risk {
        topic: topic.to_owned(),
        partition: partition.partition_index,
        in_sync: partition.isr_nodes.clone(),
        replicas: partition.replica_nodes.iter().map(|id| (*id, None)).collect(),
    };
    leaderless.map(risk).collect()
}

/// Fetches the log end offset of each reachable replica.
async fn look(metadata: &MetadataResponse, risks: &mut [Risk]) {
    for broker in &metadata.brokers {
        let server = format!("{}:{}", broker.host, broker.port);
        let Ok(mut connection) = Connection::open(&server).await else { continue };
        for risk in risks.iter_mut() {
            let Some((_, end)) = risk.replicas.iter_mut().find(|(id, _)| *id == broker.node_id) else { continue };
            *end = end_of(&mut connection, &risk.topic, risk.partition).await.ok();
        }
    }
}

/// Sorts replicas that restarted with data loss last, as the controller does in an election.
async fn order(connection: &mut Connection, risks: &mut [Risk]) -> anyhow::Result<()> {
    let topics: BTreeSet<&str> = risks.iter().map(|risk| risk.topic.as_str()).collect();
    let topics = topics.into_iter().map(|name| TopicRequest { name: name.into() }).collect();
    let mut request = DescribeTopicPartitionsRequest { topics, ..DescribeTopicPartitionsRequest::default() };
    loop {
        let answer = connection.ask(&request, 0).await?;
        for topic in answer.topics {
            let name = topic.name.unwrap_or_default();
            for partition in topic.partitions {
                let is_it = |risk: &&mut Risk| (&*risk.topic, risk.partition) == (&*name, partition.partition_index);
                let Some(risk) = risks.iter_mut().find(is_it) else { continue };
                let came_back = partition.last_known_elr.unwrap_or_default();
                risk.replicas.sort_by_key(|(id, _)| came_back.contains(id));
            }
        }
        let Some(next) = answer.next_cursor else { return Ok(()) };
        request.cursor = Some(next);
    }
}

async fn end_of(connection: &mut Connection, topic: &str, partition_index: i32) -> anyhow::Result<i64> {
    let timestamp = LATEST_TIMESTAMP;
    let partitions = vec![ListOffsetsPartition { partition_index, timestamp, ..ListOffsetsPartition::default() }];
    let topics = vec![ListOffsetsTopic { name: topic.into(), partitions }];
    let request = ListOffsetsRequest { replica_id: DEBUGGING, topics, ..ListOffsetsRequest::default() };
    let answer = connection.ask(&request, 9).await?;
    let partition = answer.topics.into_iter().flat_map(|topic| topic.partitions).next();
    let partition = partition.context("the ListOffsets response contains no partition")?;
    sound(partition.error_code, None)?;
    Ok(partition.offset)
}

/// Prints the potential data loss and, if `elect` is set, runs the elections.
pub(super) async fn run(connection: &mut Connection, only: Option<&str>, elect: bool) -> anyhow::Result<ExitCode> {
    let metadata = super::metadata(connection).await?;
    let mut risks = leaderless(&metadata);
    risks.retain(|risk| only.is_none_or(|only| only == risk.topic));
    order(connection, &mut risks).await?;
    look(&metadata, &mut risks).await;
    risks.iter().for_each(|risk| print!("{risk}"));
    if risks.is_empty() {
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
    risks.iter().for_each(|risk| topics.entry(&risk.topic).or_default().push(risk.partition));
    let topics = topics.into_iter().map(|(topic, partitions)| TopicPartitions { topic: topic.into(), partitions });
    let request = ElectLeadersRequest {
        election_type: UNCLEAN,
        topic_partitions: Some(topics.collect()),
        timeout_ms: TIMEOUT_MS,
    };
    let answer = connection.ask(&request, 2).await?;
    sound(answer.error_code, None)?;
    let mut all_elected = true;
    for topic in answer.replica_election_results {
        for result in topic.partition_result {
            let said = result.error_message.as_deref().unwrap_or_default();
            println!("{}-{}: {said}", topic.topic, result.partition_id);
            all_elected &= result.error_code == 0;
        }
    }
    Ok(if all_elected { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_would_be_lost_is_told() {
        let replicas = vec![(1, None), (2, Some(90)), (3, Some(100)), (4, Some(80))];
        let risk = Risk { topic: "t".to_owned(), partition: 3, in_sync: vec![1], replicas };
        assert_eq!(risk.leader(), Some((2, 90)));
        let text = risk.to_string();
        assert!(text.contains("10 offsets of replica 3") && text.contains("unreachable replica 1"), "{text}");
        assert!(!text.contains("of replica 4"), "{text}");
        let alone = Risk { replicas: vec![(1, None)], ..risk };
        assert!(alone.to_string().contains("no replica can be elected"));
    }
}
