//! Adding partitions to topics.

use std::collections::BTreeMap;

use bytestring::ByteString;
use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};

use super::guardrails::{Judge, Judged, Violation};
use super::{Command, Context, Decision, MAX_PARTITIONS_PER_REQUEST};
use crate::{
    image::MetadataImage,
    placement::{self, AssignmentError, PlacementError},
    record::{MetadataRecord, PartitionRecord},
};

/// Adds partitions to topics. Each topic succeeds or fails independently.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct CreatePartitions {
    /// The topics.
    pub topics: Vec<MorePartitions>,
    /// Validate without applying.
    pub validate_only: bool,
}

/// The requested partition count of a topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MorePartitions {
    /// The topic.
    pub name: ByteString,
    /// The new total, including existing partitions.
    pub count: i32,
    /// The manual assignment of each new partition; `None` for automatic placement.
    pub assignments: Option<Vec<Vec<i32>>>,
}

/// Why partitions could not be added.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum CreatePartitionsError {
    /// No such topic.
    #[error("There is no topic of that name.")]
    UnknownTopic,
    /// The topic already has that many partitions.
    #[error("Topic already has {0} partition(s).")]
    SameCount(i32),
    /// The topic already has more partitions.
    #[error("Topic {name} has {current} partition(s); the count cannot be reduced to {wanted}.")]
    NoIncrease {
        /// The topic.
        name: ByteString,
        /// The current count.
        current: i32,
        /// The requested count.
        wanted: i32,
    },
    /// The request names it more than once.
    #[error("The request contains this topic more than once.")]
    Duplicate,
    /// The assignment is invalid.
    #[error(transparent)]
    Assignment(#[from] AssignmentError),
    /// Too few brokers for the topic's replication factor.
    #[error(transparent)]
    ReplicationFactor(#[from] PlacementError),
    /// The request exceeds the partition limit.
    #[error("A request may create at most {MAX_PARTITIONS_PER_REQUEST} partitions.")]
    TooManyPartitions,
    /// The topic would break its guardrail.
    #[error(transparent)]
    Guardrail(#[from] Violation),
}

/// One result per distinct topic, in request order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreatePartitionsResponse {
    /// The topic names and their results.
    pub topics: Vec<(ByteString, Result<(), CreatePartitionsError>)>,
}

impl Command for CreatePartitions {
    type Response = CreatePartitionsResponse;

    fn decide(self, cx: &mut Context<'_>) -> Decision<CreatePartitionsResponse> {
        self.decide_before(&mut Judge::exempt(), cx)
    }
}

impl Judged for CreatePartitions {
    fn decide_before(self, judge: &mut Judge<'_>, cx: &mut Context<'_>) -> Decision<CreatePartitionsResponse> {
        let mut occurrences: BTreeMap<ByteString, usize> = BTreeMap::new();
        for topic in &self.topics {
            *occurrences.entry(topic.name.clone()).or_default() += 1;
        }
        let mut remaining = MAX_PARTITIONS_PER_REQUEST;
        let mut records: Vec<MetadataRecord> = Vec::new();
        let mut topics = Vec::with_capacity(self.topics.len().min(1_000));
        for topic in self.topics {
            let added = match occurrences.remove(&topic.name) {
                None => continue,
                Some(1) => add(&topic, cx, remaining, judge),
                Some(_) => Err(CreatePartitionsError::Duplicate),
            };
            let result = added.map(|added| {
                remaining = remaining.saturating_sub(added.len());
                records.extend(added.into_iter().map(MetadataRecord::from));
            });
            topics.push((topic.name, result));
        }
        if self.validate_only {
            records.clear();
        }
        Decision { records, response: CreatePartitionsResponse { topics } }
    }
}

fn add(
    topic: &MorePartitions,
    cx: &mut Context<'_>,
    remaining: usize,
    judge: &mut Judge<'_>,
) -> Result<Vec<PartitionRecord>, CreatePartitionsError> {
    let existing = cx.image.topics.by_name(&topic.name).ok_or(CreatePartitionsError::UnknownTopic)?;
    let current = existing.partition_count();
    if topic.count == current {
        return Err(CreatePartitionsError::SameCount(current));
    }
    let added =
        topic.count.checked_sub(current).filter(|added| *added > 0).ok_or_else(|| {
            CreatePartitionsError::NoIncrease { name: topic.name.clone(), current, wanted: topic.count }
        })?;
    let added = usize::try_from(added).unwrap_or(usize::MAX);
    let factor = existing.partitions.first().map_or(1, |partition| partition.target_replicas().len());
    if let Some(assignments) = &topic.assignments
        && assignments.len() != added
    {
        return Err(AssignmentError::WrongCount { added, given: assignments.len() }.into());
    }
    if added > remaining {
        return Err(CreatePartitionsError::TooManyPartitions);
    }
    let replicas = match &topic.assignments {
        Some(assignments) => {
            for replicas in assignments {
                placement::check_assignment(&cx.image.brokers, &[], replicas, Some(factor))?;
            }
            assignments.clone()
        }
        None => {
            let rack = cx.leader_rack(&topic.name).map(str::to_owned);
            cx.place(added, factor, rack.as_deref())?
        }
    };
    let min_insync = cx.policy(&topic.name).min_insync(factor);
    let records = (current..)
        .zip(replicas)
        .map(|(partition, replicas)| new_partition(cx.image, (existing.id, partition), replicas, min_insync))
        .collect::<Result<_, _>>()?;
    judge.admit(&topic.name, |rules| {
        let before = rules.shape_of(existing, &topic.name, None);
        let mut after = before;
        after.partitions += added as u64;
        (Some(before), after)
    })?;
    Ok(records)
}

/// Builds the record for a new partition. The live replicas form the ISR and the first of them leads. If they are fewer
/// than `min_insync`, nothing can be committed yet, so the other replicas miss no committed data and form the ELR
/// (KIP-966).
pub(super) fn new_partition(
    image: &MetadataImage,
    (topic_id, partition_id): (Uuid, i32),
    replicas: Vec<i32>,
    min_insync: usize,
) -> Result<PartitionRecord, AssignmentError> {
    let isr: Vec<i32> = replicas.iter().copied().filter(|replica| image.brokers.may_lead(*replica)).collect();
    let leader = *isr.first().ok_or(AssignmentError::NoneAlive(partition_id))?;
    let under_min_isr = isr.len() < min_insync.min(replicas.len());
    let elr = replicas.iter().copied().filter(|replica| under_min_isr && !isr.contains(replica)).collect();
    let directories = replicas
        .iter()
        .map(|replica| placement::directory_of(image.brokers.get(*replica).map(|broker| &**broker)))
        .collect();
    Ok(PartitionRecord {
        topic_id,
        partition_id,
        replicas,
        isr,
        elr,
        leader,
        leader_epoch: 0,
        partition_epoch: 0,
        directories,
        ..PartitionRecord::default()
    })
}
