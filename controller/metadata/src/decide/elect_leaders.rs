//! Leader elections triggered by ElectLeaders.

use std::collections::BTreeSet;

use bytestring::ByteString;
use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};

use super::{Command, Context, Decision, MAX_PARTITIONS_PER_REQUEST};
use crate::{
    election::ElectionType,
    image::{PartitionImage, TopicImage},
    record::MetadataRecord,
};

/// Runs leader elections. Each partition succeeds or fails independently.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ElectLeaders {
    /// The election type.
    pub election: Election,
    /// Topics with their partitions; `None` for every partition where the election changes something.
    pub partitions: Option<Vec<(ByteString, Vec<i32>)>>,
}

/// Kafka's election type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Election {
    /// The first replica, if it is in sync.
    Preferred,
    /// Any live replica, if the partition has no leader. Acknowledged records that it lacks are lost.
    Unclean,
}

impl Election {
    /// Converts from Kafka's numeric id.
    pub fn from_id(id: i8) -> Option<Self> {
        match id {
            0 => Some(Election::Preferred),
            1 => Some(Election::Unclean),
            _ => None,
        }
    }
}

/// Why an election did not change the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum ElectLeadersError {
    /// No such topic or partition.
    #[error("No such topic or partition.")]
    Unknown,
    /// The preferred replica already leads or, for an unclean election, the partition has a leader.
    #[error("The partition does not need a leader election.")]
    NotNeeded,
    /// The preferred replica is not alive or not in sync.
    #[error("The preferred leader is not available.")]
    PreferredNotAvailable,
    /// No replica is alive.
    #[error("No replica is available.")]
    NoneAvailable,
    /// More elections than one request may hold.
    #[error("A request may elect at most {MAX_PARTITIONS_PER_REQUEST} leaders.")]
    TooMany,
}

/// The result of a successful election.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ElectedLeader {
    /// The leader.
    pub leader: i32,
    /// Whether the leader may lack acknowledged records.
    pub is_unclean: bool,
    /// After an unclean election, the replicas that had all acknowledged records. Records that only they hold are lost.
    pub at_risk: Vec<i32>,
}

/// The topic name, index and result of each partition.
pub type ElectedLeaders = Vec<(ByteString, i32, Result<ElectedLeader, ElectLeadersError>)>;

impl Command for ElectLeaders {
    type Response = ElectedLeaders;

    fn decide(self, cx: &mut Context<'_>) -> Decision<ElectedLeaders> {
        ElectLongest { request: self, shorter: BTreeSet::new() }.decide(cx)
    }
}

/// Like [`ElectLeaders`], for a caller that has compared the logs.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ElectLongest {
    pub request: ElectLeaders,
    /// The replicas that the election passes over, as topic id, partition and broker. An unclean election still elects
    /// one that has all committed records.
    pub shorter: BTreeSet<(Uuid, i32, i32)>,
}

impl Command for ElectLongest {
    type Response = ElectedLeaders;

    fn decide(self, cx: &mut Context<'_>) -> Decision<ElectedLeaders> {
        let Self { request: ElectLeaders { election, partitions }, shorter } = self;
        let mut batch = ElectionBatch { cx, election, shorter, elections: 0, records: Vec::new(), results: Vec::new() };
        match partitions {
            Some(topics) => {
                for (name, indexes) in topics {
                    let topic = cx.image.topics.by_name(&name);
                    for index in indexes {
                        batch.add_partition(&name, topic.map(|topic| &**topic), index);
                    }
                }
            }
            None => {
                for topic in cx.image.topics.iter() {
                    for index in 0..topic.partition_count() {
                        batch.add_partition(&topic.name, Some(topic), index);
                    }
                }
                batch.results.retain(|(_, _, result)| !matches!(result, Err(ElectLeadersError::NotNeeded)));
            }
        }
        Decision { records: batch.records, response: batch.results }
    }
}

struct ElectionBatch<'a, 'b> {
    cx: &'a Context<'b>,
    election: Election,
    shorter: BTreeSet<(Uuid, i32, i32)>,
    elections: usize,
    records: Vec<MetadataRecord>,
    results: ElectedLeaders,
}

impl ElectionBatch<'_, '_> {
    fn add_partition(&mut self, name: &ByteString, topic: Option<&TopicImage>, index: i32) {
        let found = topic.and_then(|topic| Some((topic, topic.partition(index)?)));
        let elected = match found {
            Some((topic, partition)) => self.elect(topic, partition, index),
            None => Err(ElectLeadersError::Unknown),
        };
        self.results.push((name.clone(), index, elected));
    }

    fn elect(
        &mut self,
        topic: &TopicImage,
        partition: &PartitionImage,
        index: i32,
    ) -> Result<ElectedLeader, ElectLeadersError> {
        let election_type = match self.election {
            Election::Preferred if partition.leader == partition.preferred_leader() => None,
            Election::Preferred => Some((ElectionType::Preferred, ElectLeadersError::PreferredNotAvailable)),
            Election::Unclean if partition.has_leader() => None,
            Election::Unclean => Some((ElectionType::Unclean, ElectLeadersError::NoneAvailable)),
        };
        let (election_type, failure) = election_type.ok_or(ElectLeadersError::NotNeeded)?;
        if self.elections >= MAX_PARTITIONS_PER_REQUEST {
            return Err(ElectLeadersError::TooMany);
        }
        let brokers = &self.cx.image.brokers;
        let mut change = self.cx.change(topic, index, partition);
        let marks = change.marks().clone();
        let is_candidate = |replica| {
            let is_eligible = partition.isr.contains(&replica) || partition.elr.contains(&replica);
            let is_complete = election_type == ElectionType::Unclean && is_eligible && !marks.is_crashed(replica);
            brokers.may_lead(replica) && (is_complete || !self.shorter.contains(&(topic.id, index, replica)))
        };
        change.elect(is_candidate, election_type);
        let leader = change.leader();
        let is_unclean = change.is_unclean();
        let complete = partition.isr.iter().chain(&partition.elr).chain(&partition.last_known_elr).copied();
        let at_risk = complete.filter(|replica| is_unclean && *replica != leader).collect();
        let change = change.completed(|replica| brokers.may_lead(replica));
        let succeeded = match self.election {
            Election::Preferred => leader == partition.preferred_leader(),
            Election::Unclean => leader != partition.leader,
        };
        if !succeeded {
            return Err(failure);
        }
        self.records.extend(change.records(topic, index));
        self.elections += 1;
        Ok(ElectedLeader { leader, is_unclean, at_risk })
    }
}
