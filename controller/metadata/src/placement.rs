//! Replica placement for new partitions, and validation of manual assignments.
//!
//! Each partition is spread over as many racks as possible; brokers without a rack count as one rack. Within that
//! constraint, each replica goes to the broker with the fewest in this placement, which balances leaders and replicas.
//! Followers go to the brokers that follow that leader least often, so a failed broker's load is spread widely. Ties
//! are broken randomly.
//!
//! Fenced brokers are used only when a rack has no others left, and never as leaders. Fully cordoned brokers (KIP-1066)
//! and draining brokers get no replicas. Kafka has the same rules but uses striped placement, which gives brokers in
//! small racks more leaders.

use std::collections::{BTreeMap, BTreeSet};

use bytestring::ByteString;
use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};

use crate::{
    entropy::Entropy,
    image::{BrokerImage, BrokersImage},
};

/// Why partitions cannot be placed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum PlacementError {
    /// A replication factor of 0 or less.
    #[error("The replication factor must be at least 1, or -1 for the default.")]
    NotPositive,
    /// More replicas than brokers.
    #[error("A replication factor of {wanted} needs {wanted} brokers, but only {registered} are registered.")]
    TooFewBrokers {
        /// The requested replication factor.
        wanted: usize,
        /// The number of registered brokers.
        registered: usize,
    },
    /// More replicas than usable brokers.
    #[error(
        "A replication factor of {wanted} needs {wanted} brokers, but only {usable} of the {registered} \
         registered brokers accept replicas: the others are cordoned or draining."
    )]
    TooFewUsable {
        /// The requested replication factor.
        wanted: usize,
        /// The number of brokers that accept new replicas.
        usable: usize,
        /// The number of registered brokers.
        registered: usize,
    },
    /// No broker can lead.
    #[error("A partition with {0} replica(s) cannot be placed: all brokers are fenced.")]
    AllFenced(usize),
}

/// Why a manual assignment was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum AssignmentError {
    /// The replica list is empty.
    #[error("A partition of the assignment has no replica.")]
    Empty,
    /// A broker is listed twice.
    #[error("The assignment has broker {0} more than once in a partition.")]
    Repeated(i32),
    /// A broker that is not registered.
    #[error("The assignment has broker {0}, which is not registered.")]
    Unknown(i32),
    /// A broker is cordoned.
    #[error("The assignment has broker {0}, whose log directories are all cordoned.")]
    Cordoned(i32),
    /// The replication factor differs from that of earlier partitions.
    #[error("A partition of the assignment has {found} replica(s), the others have {expected}.")]
    DifferentFactor {
        /// Replicas of this partition.
        found: usize,
        /// Replicas of the others.
        expected: usize,
    },
    /// None of the brokers could lead.
    #[error("No broker assigned to partition {0} is alive: all are fenced or shutting down.")]
    NoneAlive(i32),
    /// The partition indexes have gaps.
    #[error("Partitions of a manual assignment must be numbered 0, 1, 2 and so on.")]
    NotConsecutive,
    /// The number of assignments differs from the number of new partitions.
    #[error("{added} partition(s) are to be added, but {given} assignment(s) are given.")]
    WrongCount {
        /// Partitions to add.
        added: usize,
        /// Assignments given.
        given: usize,
    },
}

/// A usable broker and its load in this placement.
struct Candidate {
    id: i32,
    /// The rack index.
    rack: usize,
    may_lead: bool,
    leader_count: usize,
    replica_count: usize,
}

/// Chooses the replicas of `partitions` partitions, each in order of preference.
///
/// The same brokers and the same randomness give the same placement. Takes time and memory in proportion to the result:
/// callers bound `partitions`.
pub(crate) fn place(
    brokers: &BrokersImage,
    drained: &BTreeSet<i32>,
    partitions: usize,
    replication_factor: usize,
    entropy: &mut Entropy,
) -> Result<Vec<Vec<i32>>, PlacementError> {
    if replication_factor == 0 {
        return Err(PlacementError::NotPositive);
    }
    let mut placer = Placer::new(brokers, drained, entropy);
    if placer.candidates.len() < replication_factor {
        let wanted = replication_factor;
        let registered = brokers.len();
        return Err(match placer.candidates.len() {
            usable if usable < registered => PlacementError::TooFewUsable { wanted, usable, registered },
            _ => PlacementError::TooFewBrokers { wanted, registered },
        });
    }
    if !placer.candidates.iter().any(|candidate| candidate.may_lead) {
        return Err(PlacementError::AllFenced(replication_factor));
    }
    Ok((0..partitions).map(|_| placer.next_assignment(replication_factor)).collect())
}

/// Puts a broker of `rack` first in each partition. If a partition has none, one replaces its first replica. Does
/// nothing if no usable broker of that rack may lead.
pub(crate) fn lead_from_rack(brokers: &BrokersImage, drained: &BTreeSet<i32>, rack: &str, partitions: &mut [Vec<i32>]) {
    let in_rack = brokers.iter().filter(|broker| broker.rack.as_deref() == Some(rack.trim()));
    let usable = in_rack.filter(|broker| broker.may_lead() && !broker.is_cordoned() && !drained.contains(&broker.id));
    let mut leader_counts: BTreeMap<i32, usize> = usable.map(|broker| (broker.id, 0)).collect();
    for replicas in partitions {
        let best = leader_counts.iter_mut().min_by_key(|(id, count)| (!replicas.contains(id), **count));
        let Some((&leader, count)) = best else { return };
        *count += 1;
        match replicas.iter().position(|replica| *replica == leader) {
            Some(position) => replicas.swap(0, position),
            None => replicas[0] = leader,
        }
    }
}

/// The state of a placement in progress.
struct Placer {
    /// In random order, which breaks ties.
    candidates: Vec<Candidate>,
    racks: usize,
    /// The number of leaders in each rack.
    leader_count: Vec<usize>,
    /// The number of partitions for each (leader, follower) pair of candidates.
    follows: BTreeMap<(usize, usize), usize>,
}

impl Placer {
    fn new(brokers: &BrokersImage, drained: &BTreeSet<i32>, entropy: &mut Entropy) -> Self {
        let usable = brokers.iter().filter(|broker| !broker.is_cordoned() && !drained.contains(&broker.id));
        let mut names: BTreeMap<Option<ByteString>, usize> = BTreeMap::new();
        let mut candidates: Vec<Candidate> = usable
            .map(|broker| {
                let next = names.len();
                let rack = *names.entry(broker.rack.clone()).or_insert(next);
                Candidate { id: broker.id, rack, may_lead: broker.may_lead(), leader_count: 0, replica_count: 0 }
            })
            .collect();
        entropy.shuffle(&mut candidates);
        Placer { candidates, racks: names.len(), leader_count: vec![0; names.len()], follows: BTreeMap::new() }
    }

    /// Chooses the replicas of the next partition.
    fn next_assignment(&mut self, replication_factor: usize) -> Vec<i32> {
        let leading = self.candidates.iter().enumerate().filter(|(_, candidate)| candidate.may_lead);
        let leader = leading.min_by_key(|(index, candidate)| {
            (candidate.leader_count, self.leader_count[candidate.rack], candidate.replica_count, *index)
        });
        let Some((leader, _)) = leader else { return Vec::new() };
        self.leader_count[self.candidates[leader].rack] += 1;
        self.candidates[leader].leader_count += 1;
        let mut used = vec![0; self.racks];
        let mut chosen = vec![leader];
        while chosen.len() < replication_factor {
            let last = chosen.last().copied().unwrap_or(leader);
            used[self.candidates[last].rack] += 1;
            let free = self.candidates.iter().enumerate().filter(|(index, _)| !chosen.contains(index));
            let next = free.min_by_key(|(index, candidate)| {
                let follows = self.follows.get(&(leader, *index)).copied().unwrap_or(0);
                (used[candidate.rack], !candidate.may_lead, candidate.replica_count, follows, *index)
            });
            let Some((next, _)) = next else { break };
            *self.follows.entry((leader, next)).or_default() += 1;
            chosen.push(next);
        }
        for index in &chosen {
            self.candidates[*index].replica_count += 1;
        }
        chosen.iter().map(|index| self.candidates[*index].id).collect()
    }
}

/// Validates a manual assignment for a partition whose replicas are now `current`. `expected` is the replication factor
/// of earlier partitions.
pub(crate) fn check_assignment(
    brokers: &BrokersImage,
    current: &[i32],
    replicas: &[i32],
    expected: Option<usize>,
) -> Result<(), AssignmentError> {
    if replicas.is_empty() {
        return Err(AssignmentError::Empty);
    }
    let mut seen = BTreeSet::new();
    for replica in replicas {
        if !seen.insert(*replica) {
            return Err(AssignmentError::Repeated(*replica));
        }
    }
    if let Some(unknown) = replicas.iter().find(|replica| brokers.get(**replica).is_none()) {
        return Err(AssignmentError::Unknown(*unknown));
    }
    let is_cordoned = |replica: &&i32| brokers.get(**replica).is_some_and(|broker| broker.is_cordoned());
    if let Some(cordoned) = replicas.iter().filter(|replica| !current.contains(replica)).find(is_cordoned) {
        return Err(AssignmentError::Cordoned(*cordoned));
    }
    match expected {
        Some(expected) if expected != replicas.len() => {
            Err(AssignmentError::DifferentFactor { found: replicas.len(), expected })
        }
        _ => Ok(()),
    }
}

/// Returns the log directory for a new replica: the broker's only directory, or its only uncordoned one. Otherwise
/// returns the zero id, and the broker chooses.
pub(crate) fn directory_of(broker: Option<&BrokerImage>) -> Uuid {
    let Some(broker) = broker else { return Uuid::ZERO };
    let mut open = broker.log_dirs.iter().filter(|directory| !broker.cordoned_dirs.contains(directory));
    match (broker.log_dirs.as_slice(), open.next(), open.next()) {
        ([only], ..) | (_, Some(only), None) => *only,
        _ => Uuid::ZERO,
    }
}

#[cfg(test)]
mod tests;
