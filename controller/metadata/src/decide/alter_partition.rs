//! ISR changes requested by partition leaders. A reassignment completes with the change that brings all its target
//! replicas into the ISR. A leader with a slow disk may remove itself from the ISR, which elects another leader.
//! The last in-sync replica of a partition may return to its empty ISR once it has restored the records that it lost.
//! So may a replica with a crash mark take over a partition without a leader, once it has compared its log.

use std::borrow::Cow;

use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};

use super::{
    Command, Context, Decision,
    brokers::{UnknownBroker, registered},
};
use crate::{
    durability::Marks,
    image::{MetadataImage, PartitionImage, TopicImage},
    record::MetadataRecord,
};

/// A leader's request to change the ISR of its partitions. Each partition succeeds or fails independently.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct AlterPartition {
    /// The leader.
    pub broker_id: i32,
    /// The leader's broker epoch.
    pub broker_epoch: i64,
    /// The partitions.
    pub partitions: Vec<NewIsr>,
}

/// The proposed ISR of a partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewIsr {
    /// The topic.
    pub topic_id: Uuid,
    /// The partition index.
    pub partition: i32,
    /// The leader epoch known to the broker.
    pub leader_epoch: i32,
    /// The partition epoch known to the broker.
    pub partition_epoch: i32,
    /// The in-sync replicas, each with the broker epoch from its fetch requests (KIP-903), or -1 if unknown.
    pub isr: Vec<(i32, i64)>,
}

/// A per-partition AlterPartition error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum AlterPartitionError {
    /// No such topic.
    #[error("There is no topic with that id.")]
    UnknownTopic,
    /// No such partition.
    #[error("The topic has no such partition.")]
    UnknownPartition,
    /// The broker's leader epoch is stale.
    #[error("Stale leader epoch; the current one is {0}.")]
    FencedLeaderEpoch(i32),
    /// The broker has a newer epoch than this controller, which therefore is not the active one.
    #[error("The broker knows a newer epoch than this controller.")]
    NewerEpoch,
    /// The broker's partition epoch is stale.
    #[error("Stale partition epoch; the current one is {0}.")]
    InvalidUpdateVersion(i32),
    /// The broker is not the leader, or the ISR is invalid.
    #[error("{0}")]
    Invalid(Cow<'static, str>),
    /// A replica in the new ISR is fenced, in controlled shutdown, or has re-registered.
    #[error("Replica {0} is not eligible to join the ISR.")]
    Ineligible(i32),
    /// The change was applied and bumped the leader epoch, because a reassignment completed or the leader resigned. The
    /// leader may be the same broker.
    #[error("The ISR change was applied and started a new leader epoch.")]
    NewLeaderElected,
}

/// The state of a partition after an ISR change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlteredPartition {
    /// Its leader.
    pub leader: i32,
    /// The leader's epoch.
    pub leader_epoch: i32,
    /// The new ISR.
    pub isr: Vec<i32>,
    /// The new epoch of the partition.
    pub partition_epoch: i32,
}

/// The topic id, index and result of each partition, in request order.
pub type AlteredPartitions = Vec<(Uuid, i32, Result<AlteredPartition, AlterPartitionError>)>;

impl Command for AlterPartition {
    type Response = Result<AlteredPartitions, UnknownBroker>;
    const IS_URGENT: bool = true;

    fn decide(self, cx: &mut Context<'_>) -> Decision<Self::Response> {
        if let Err(unknown) = registered(cx.image, self.broker_id, self.broker_epoch) {
            return Decision::unchanged(Err(unknown));
        }
        let mut records: Vec<MetadataRecord> = Vec::new();
        let mut seen = std::collections::BTreeSet::new();
        let mut results = Vec::with_capacity(self.partitions.len().min(1_000));
        for new in self.partitions {
            let checked = match seen.insert((new.topic_id, new.partition)) {
                true => check(cx.image, self.broker_id, &new),
                false => Err(AlterPartitionError::Invalid("The request names the partition more than once.".into())),
            };
            let result = checked.and_then(|(topic, partition)| {
                let isr: Vec<i32> = new.isr.iter().map(|(replica, _)| *replica).collect();
                let may_lead = |replica| cx.image.brokers.may_lead(replica);
                let change = cx.change(topic, new.partition, partition).in_sync(isr, may_lead);
                let change = change.ready(may_lead).completed(may_lead);
                let isr = change.isr().to_vec();
                let bumps_leader_epoch = change.bumps_leader_epoch();
                // Always bump the partition epoch, which invalidates earlier proposals.
                records.extend(change.in_new_partition_epoch().records(topic, new.partition));
                if bumps_leader_epoch {
                    return Err(AlterPartitionError::NewLeaderElected);
                }
                Ok(AlteredPartition {
                    leader: partition.leader,
                    leader_epoch: partition.leader_epoch,
                    isr,
                    partition_epoch: partition.partition_epoch.saturating_add(1),
                })
            });
            results.push((new.topic_id, new.partition, result));
        }
        Decision { records, response: Ok(results) }
    }
}

type Found<'a> = (&'a TopicImage, &'a PartitionImage);

fn check<'a>(image: &'a MetadataImage, broker: i32, new: &NewIsr) -> Result<Found<'a>, AlterPartitionError> {
    let topic = image.topics.any_by_id(&new.topic_id).ok_or(AlterPartitionError::UnknownTopic)?;
    let partition = topic.partition(new.partition).ok_or(AlterPartitionError::UnknownPartition)?;
    let epoch_of = |replica| {
        image
            .brokers
            .get(replica)
            .filter(|broker| broker.may_lead() && !partition.is_lost(replica))
            .map(|broker| broker.epoch)
    };
    check_marked_isr(partition, &Marks::of(image, (topic.id, new.partition)), broker, new, epoch_of)?;
    Ok((topic, partition))
}

/// Validates the ISR that `broker` proposes. `epoch_of` returns the broker epoch of each broker that may lead.
pub fn check_marked_isr(
    partition: &PartitionImage,
    marks: &Marks,
    broker: i32,
    new: &NewIsr,
    epoch_of: impl Fn(i32) -> Option<i64>,
) -> Result<(), AlterPartitionError> {
    if new.leader_epoch > partition.leader_epoch || new.partition_epoch > partition.partition_epoch {
        return Err(AlterPartitionError::NewerEpoch);
    }
    if new.leader_epoch < partition.leader_epoch {
        return Err(AlterPartitionError::FencedLeaderEpoch(partition.leader_epoch));
    }
    let is_awaited = partition.isr.is_empty() && partition.last_known_elr == [broker];
    let returns = (is_awaited || marks.may_recover(partition, broker))
        && matches!(new.isr[..], [(replica, _)] if replica == broker);
    if broker != partition.leader && !returns {
        return Err(AlterPartitionError::Invalid("Only the leader can change the ISR.".into()));
    }
    if new.partition_epoch < partition.partition_epoch {
        return Err(AlterPartitionError::InvalidUpdateVersion(partition.partition_epoch));
    }
    let resigns = !new.isr.iter().any(|(replica, _)| *replica == broker);
    if resigns && (new.isr.is_empty() || new.isr.iter().any(|(replica, _)| !partition.isr.contains(replica))) {
        return Err(AlterPartitionError::Invalid(
            "The ISR must contain the leader or be a non-empty subset of the current ISR.".into(),
        ));
    }
    let mut seen = std::collections::BTreeSet::new();
    for (replica, epoch) in &new.isr {
        if !seen.insert(replica) || !partition.replicas.contains(replica) {
            return Err(AlterPartitionError::Invalid(
                "The ISR must contain only assigned replicas, without duplicates.".into(),
            ));
        }
        if epoch_of(*replica).is_none_or(|known| *epoch != -1 && *epoch != known) {
            return Err(AlterPartitionError::Ineligible(*replica));
        }
    }
    Ok(())
}
