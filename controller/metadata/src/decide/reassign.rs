//! Partition reassignment (KIP-455).
//!
//! A reassignment has three steps. First, the target replicas are added to the current ones, and the image lists the
//! adding and removing replicas. Next, the new replicas catch up and join the ISR. When the last one joins, the
//! removing replicas are dropped ([`Change::completed`]). A reassignment with nothing to wait for completes
//! immediately.
//!
//! There are two differences from Kafka. A reassignment that replaces another immediately drops adding replicas that
//! are no longer in the target, so cancelling always restores the original assignment (Kafka keeps such replicas
//! permanently). And cancelling never elects an unclean leader, regardless of `unclean.leader.election.enable`.

use std::collections::BTreeSet;

use bytestring::ByteString;
use serde::{Deserialize, Serialize};

use super::{Command, Context, Decision, MAX_PARTITIONS_PER_REQUEST};
use crate::{
    election::{Change, Reassigned},
    image::{MetadataImage, PartitionImage, SharedImage, TopicImage},
    placement::{self, AssignmentError},
    record::MetadataRecord,
};

/// Starts or cancels reassignments. Each partition succeeds or fails independently.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct AlterPartitionReassignments {
    /// The topics, with the target of each partition.
    pub topics: Vec<(ByteString, Vec<Target>)>,
    /// Whether the replication factor may change (KIP-860).
    pub allow_factor_change: bool,
}

/// A partition index and its target replicas in preference order. `None` cancels the reassignment in progress.
pub type Target = (i32, Option<Vec<i32>>);

/// Why a reassignment was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum ReassignError {
    /// No such topic or partition.
    #[error("There is no such topic or partition.")]
    Unknown,
    /// There is no reassignment to cancel.
    #[error("No partition reassignment is in progress.")]
    NotInProgress,
    /// The assignment is invalid.
    #[error(transparent)]
    Assignment(#[from] AssignmentError),
    /// The replication factor would change, which the request disallows.
    #[error("The replication factor would change from {from} to {to}.")]
    FactorChanges {
        /// The current replication factor, or the target of the reassignment in progress.
        from: usize,
        /// The requested replication factor.
        to: usize,
    },
    /// The only replicas in sync are those that would be dropped.
    #[error("All in-sync replicas would be removed, which could lose acknowledged records.")]
    NobodyInSync,
    /// The request names the partition more than once.
    #[error("The request names the partition more than once.")]
    Duplicate,
    /// The request exceeds the partition limit.
    #[error("A request may reassign at most {MAX_PARTITIONS_PER_REQUEST} partitions.")]
    TooMany,
}

/// The result of each partition, grouped by topic, in request order.
pub type Reassignments = Vec<(ByteString, Vec<(i32, Result<(), ReassignError>)>)>;

impl Command for AlterPartitionReassignments {
    type Response = Reassignments;

    fn decide(self, cx: &mut Context<'_>) -> Decision<Reassignments> {
        let mut changes: Vec<Vec<MetadataRecord>> = Vec::new();
        let mut seen = BTreeSet::new();
        let mut response = Vec::with_capacity(self.topics.len().min(1_000));
        for (name, partitions) in self.topics {
            let topic = cx.image.topics.any_by_name(&name);
            let mut results = Vec::with_capacity(partitions.len().min(1_000));
            for (index, target) in partitions {
                let found = topic.and_then(|topic| Some((&**topic, topic.partition(index)?)));
                let decided = match found {
                    _ if changes.len() >= MAX_PARTITIONS_PER_REQUEST => Err(ReassignError::TooMany),
                    None => Err(ReassignError::Unknown),
                    Some((topic, _)) if !seen.insert((topic.id, index)) => Err(ReassignError::Duplicate),
                    Some((topic, partition)) => {
                        let target = target.as_deref();
                        reassign(cx, topic, index, partition, target, self.allow_factor_change)
                            .map(|change| change.records(topic, index).collect::<Vec<_>>())
                    }
                };
                results.push((index, decided.map(|records| changes.extend((!records.is_empty()).then_some(records)))));
            }
            response.push((name, results));
        }
        Decision { records: changes.into_iter().flatten().collect(), response }
    }
}

/// Reassignments that the balancer has planned on an earlier image. They must not replace an operator's later ones.
#[derive(Clone)]
pub struct PlannedReassignments {
    pub topics: Vec<(ByteString, Vec<Target>)>,
    pub planned_on: SharedImage,
}

impl PlannedReassignments {
    /// Drops the partitions that have been reassigned or recreated since the plan, and the moving ones that have changed
    /// at all: their move may be complete.
    fn drop_outdated(&mut self, current: &MetadataImage) {
        for (name, targets) in &mut self.topics {
            let placement = |image: &MetadataImage, index| {
                let topic = image.topics.any_by_name(name)?;
                let partition = topic.partition(index)?;
                Some((
                    topic.id,
                    partition.target_replicas(),
                    partition.is_reassigning().then_some(partition.partition_epoch),
                ))
            };
            targets.retain(|(index, _)| placement(&self.planned_on, *index) == placement(current, *index));
        }
    }
}

impl Command for PlannedReassignments {
    type Response = Reassignments;

    fn decide(mut self, cx: &mut Context<'_>) -> Decision<Reassignments> {
        self.drop_outdated(cx.image);
        AlterPartitionReassignments { topics: self.topics, allow_factor_change: false }.decide(cx)
    }
}

fn reassign<'a>(
    cx: &Context<'_>,
    topic: &TopicImage,
    index: i32,
    partition: &'a PartitionImage,
    target: Option<&[i32]>,
    allow_factor_change: bool,
) -> Result<Change<'a>, ReassignError> {
    let brokers = &cx.image.brokers;
    let to = match target {
        None if !partition.is_reassigning() => return Err(ReassignError::NotInProgress),
        None => Reassigned::cancelled(partition),
        Some(target) => {
            placement::check_assignment(brokers, &partition.replicas, target, None)?;
            let from = partition.target_replicas().len();
            if !allow_factor_change && from != target.len() {
                return Err(ReassignError::FactorChanges { from, to: target.len() });
            }
            Reassigned::to(partition, target)
        }
    };
    if !partition.isr.iter().any(|replica| to.replicas.contains(replica)) {
        return Err(ReassignError::NobodyInSync);
    }
    let directory_of = |replica| placement::directory_of(brokers.get(replica).map(|broker| &**broker));
    let change = cx.change(topic, index, partition).reassigned(to, directory_of);
    Ok(change.completed(|replica| brokers.may_lead(replica)))
}

#[cfg(test)]
mod tests {
    use goatq_protocol::Uuid;

    use super::*;
    use crate::record::{PartitionRecord, TopicRecord};
    use crate::replay::replay;

    fn image(id: u128, brokers: [i32; 2]) -> MetadataImage {
        let topic_id = Uuid::from_u128(id);
        let mut image = MetadataImage::default();
        replay(&mut image, &TopicRecord { name: "t".into(), topic_id }.into()).unwrap();
        for (partition_id, broker) in (0..).zip(brokers) {
            let directories = vec![Uuid::ZERO];
            let record =
                PartitionRecord { topic_id, partition_id, replicas: vec![broker], directories, ..Default::default() };
            replay(&mut image, &record.into()).unwrap();
        }
        image
    }

    #[test]
    fn a_plan_spares_partitions_that_were_reassigned_or_recreated() {
        let topics = vec![("t".into(), vec![(0, Some(vec![2])), (1, Some(vec![2]))])];
        let mut plan = PlannedReassignments { topics, planned_on: image(500, [1, 1]).into() };
        plan.drop_outdated(&image(500, [3, 1]));
        assert_eq!(plan.topics[0].1, [(1, Some(vec![2]))]);
        plan.drop_outdated(&image(501, [1, 1]));
        assert_eq!(plan.topics[0].1, []);
    }
}
