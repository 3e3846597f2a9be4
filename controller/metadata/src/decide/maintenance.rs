//! Moves leaderships off the brokers in maintenance.

use std::collections::BTreeSet;

use super::{Command, Context, Decision, MAX_PARTITIONS_PER_REQUEST};
use crate::{
    balance::{MAINTENANCE, in_maintenance},
    election::ElectionType,
    image::{ConfigKind, MetadataImage, PartitionImage},
    record::{ConfigRecord, MetadataRecord},
};

/// Elects other leaders where an in-sync replica can take over. The response is their number.
#[derive(Debug, Clone, Copy)]
pub struct VacateBrokers;

/// Ends a broker's maintenance, which the next broker with its id would inherit.
pub(super) fn end(image: &MetadataImage, id: i32) -> Option<MetadataRecord> {
    let mut maintained = in_maintenance(&image.configs);
    maintained.take(&id)?;
    let others: Vec<_> = maintained.iter().map(i32::to_string).collect();
    let value = (!others.is_empty()).then(|| others.join(",").into());
    Some(
        ConfigRecord {
            resource_type: ConfigKind::Broker.id(),
            resource_name: "".into(),
            key: MAINTENANCE.into(),
            value,
        }
        .into(),
    )
}

fn can_move(image: &MetadataImage, maintained: &BTreeSet<i32>, partition: &PartitionImage) -> bool {
    let can_take_over = |id: &i32| !maintained.contains(id) && image.brokers.may_lead(*id) && !partition.is_lost(*id);
    maintained.contains(&partition.leader) && partition.isr.iter().any(can_take_over)
}

impl VacateBrokers {
    pub fn is_needed(image: &MetadataImage) -> bool {
        let maintained = in_maintenance(&image.configs);
        let mut partitions = image.topics.all().flat_map(|topic| &topic.partitions);
        !maintained.is_empty() && partitions.any(|partition| can_move(image, &maintained, partition))
    }
}

impl Command for VacateBrokers {
    type Response = usize;

    fn decide(self, cx: &mut Context<'_>) -> Decision<usize> {
        let maintained = in_maintenance(&cx.image.configs);
        let mut records = Vec::new();
        let may_lead = |replica| cx.image.brokers.may_lead(replica);
        for topic in cx.image.topics.all() {
            for (index, partition) in (0..).zip(&topic.partitions) {
                // The change of the metadata wakes the balancer for the rest.
                if records.len() < MAX_PARTITIONS_PER_REQUEST && can_move(cx.image, &maintained, partition) {
                    let mut change = cx.change(topic, index, partition);
                    change.elect(may_lead, ElectionType::Any);
                    records.extend(change.completed(may_lead).records(topic, index));
                }
            }
        }
        Decision { response: records.len(), records }
    }
}
