//! Moves leaderships off a broker that followers cannot reach, but that stays unfenced because a partition needs it.

use super::{Command, Context, Decision, brokers::partition_changes};
use crate::durability::Marks;
use crate::image::{MetadataImage, PartitionImage};

/// Elects a fit replica wherever one is eligible. The response is the number of partitions.
#[derive(Debug, Clone)]
pub struct ReplaceLeader {
    pub id: i32,
    /// All brokers with a fault, including this one.
    pub unfit: Vec<i32>,
}

impl ReplaceLeader {
    pub fn is_needed(&self, image: &MetadataImage) -> bool {
        image.topics.all().any(|topic| {
            let mut led = (0..).zip(&topic.partitions).filter(|(_, partition)| partition.leader == self.id);
            led.any(|(index, partition)| self.can_move(image, partition, &Marks::of(image, (topic.id, index))))
        })
    }

    fn is_fit(&self, image: &MetadataImage, id: i32) -> bool {
        image.brokers.may_lead(id) && !self.unfit.contains(&id)
    }

    /// A marked replica is no successor: its comparison may never complete, and the partition would have no leader.
    fn can_move(&self, image: &MetadataImage, partition: &PartitionImage, marks: &Marks) -> bool {
        let mut eligible = partition.isr.iter().chain(&partition.elr);
        let is_fit = |id| self.is_fit(image, id) && !partition.is_lost(id);
        partition.leader == self.id && eligible.any(|id| is_fit(*id) && !marks.is_crashed(*id))
    }
}

impl Command for ReplaceLeader {
    type Response = usize;
    const IS_URGENT: bool = true;

    fn decide(self, cx: &mut Context<'_>) -> Decision<usize> {
        let is_fit = |id| self.is_fit(cx.image, id);
        let records = partition_changes(cx, self.id, |change, _| {
            if self.can_move(cx.image, change.before(), change.marks()) {
                change.offline(self.id, is_fit).completed(is_fit)
            } else {
                change
            }
        });
        Decision { response: records.len(), records }
    }
}
