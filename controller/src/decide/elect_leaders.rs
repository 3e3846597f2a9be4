//! Leader elections triggered by ElectLeaders.

use bytestring::ByteString;
use serde::{Deserialize, Serialize};

use super::{Command, Context, Decision, MAX_PARTITIONS_PER_REQUEST};
use crate::{
    election::{Change, Wanted},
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
        let mut deciding = Deciding { cx, election: self.election, records: Vec::new(), answers: Vec::new() };
        match self.partitions {
            Some(topics) => {
                for (name, numbers) in topics {
                    let topic = cx.image.topics.by_name(&name);
                    for number in numbers {
                        deciding.one(&name, topic.map(|topic| &**topic), number);
                    }
                }
            }
            None => {
                for topic in cx.image.topics.iter() {
                    for number in 0..topic.partition_count() {
                        deciding.one(&topic.name, Some(topic), number);
                    }
                }
                deciding.answers.retain(|(_, _, result)| !matches!(result, Err(ElectLeadersError::NotNeeded)));
            }
        }
        Decision { records: deciding.records, response: deciding.answers }
    }
}

struct Deciding<'a, 'b> {
    cx: &'a Context<'b>,
    election: Election,
    records: Vec<MetadataRecord>,
    answers: ElectedLeaders,
}

impl Deciding<'_, '_> {
    fn one(&mut self, name: &ByteString, topic: Option<&TopicImage>, number: i32) {
        let found = topic.and_then(|topic| Some((topic, topic.partition(number)?)));
        let elected = match found {
            Some((topic, partition)) => self.elect(topic, partition, number),
            None => Err(ElectLeadersError::Unknown),
        };
        self.answers.push((name.clone(), number, elected));
    }

    fn elect(
        &mut self,
        topic: &TopicImage,
        partition: &PartitionImage,
        number: i32,
    ) -> Result<ElectedLeader, ElectLeadersError> {
        let wanted = match self.election {
            Election::Preferred if partition.leader == partition.preferred_leader() => None,
            Election::Preferred => Some((Wanted::Preferred, ElectLeadersError::PreferredNotAvailable)),
            Election::Unclean if partition.has_leader() => None,
            Election::Unclean => Some((Wanted::Unclean, ElectLeadersError::NoneAvailable)),
        };
        let (wanted, missed) = wanted.ok_or(ElectLeadersError::NotNeeded)?;
        if self.records.len() >= MAX_PARTITIONS_PER_REQUEST {
            return Err(ElectLeadersError::TooMany);
        }
        let brokers = &self.cx.image.brokers;
        let mut change = Change::of(partition, self.cx.min_insync(&topic.name));
        change.elect(|replica| brokers.may_lead(replica), wanted);
        let leader = change.leader();
        let is_unclean = change.is_unclean();
        let complete = partition.isr.iter().chain(&partition.elr).chain(&partition.last_known_elr).copied();
        let at_risk = complete.filter(|replica| is_unclean && *replica != leader).collect();
        let change = change.completed(|replica| brokers.may_lead(replica));
        let is_wanted = match self.election {
            Election::Preferred => leader == partition.preferred_leader(),
            Election::Unclean => leader != partition.leader,
        };
        match change.record(topic.id, number) {
            Some(record) if is_wanted => {
                self.records.push(record.into());
                Ok(ElectedLeader { leader, is_unclean, at_risk })
            }
            _ => Err(missed),
        }
    }
}
