//! Fences the brokers that have failed together in one decision.
//!
//! If they were fenced one by one, each partition would go to the last of its replicas. That one might then commit
//! alone, so the others would lose their eligibility, and the partition would wait for an arbitrary broker.

use std::collections::BTreeSet;

use super::{
    Command, Context, Decision,
    brokers::{changes_on, registered},
};
use crate::{
    image::MetadataImage,
    record::{BrokerChangeRecord, MetadataRecord},
};

/// Returns the `absent` brokers that would make up a whole ISR once the `leaving` ones have left it.
pub fn absent_successors(image: &MetadataImage, leaving: &[i32], absent: &BTreeSet<i32>) -> BTreeSet<i32> {
    let mut successors = BTreeSet::new();
    if absent.iter().all(|id| leaving.contains(id)) {
        return successors;
    }
    for partition in image.topics.all().flat_map(|topic| &topic.partitions) {
        let remaining = || partition.isr.iter().filter(|id| !leaving.contains(id));
        if remaining().count() < partition.isr.len() && remaining().all(|id| absent.contains(id)) {
            successors.extend(remaining());
        }
    }
    successors
}

/// Fences the brokers with these ids and epochs. It skips those that have registered again.
#[derive(Debug, Clone)]
pub struct FenceBrokers(pub BTreeSet<(i32, i64)>);

impl Command for FenceBrokers {
    type Response = ();
    const IS_URGENT: bool = true;

    fn decide(mut self, cx: &mut Context<'_>) -> Decision<()> {
        self.0.retain(|(id, epoch)| registered(cx.image, *id, *epoch).is_ok_and(|broker| !broker.fenced));
        let fence = |&(broker_id, broker_epoch): &(i32, i64)| {
            BrokerChangeRecord { broker_id, broker_epoch, fenced: 1, ..BrokerChangeRecord::default() }.into()
        };
        let mut records: Vec<MetadataRecord> = self.0.iter().map(fence).collect();
        let ids: Vec<i32> = self.0.iter().map(|(id, _)| *id).collect();
        let others = |replica: i32| !ids.contains(&replica) && cx.image.brokers.may_lead(replica);
        records.extend(changes_on(cx, &ids, |change, _| {
            // The leader goes last. It has the longest log, and stays in an ISR that would otherwise be empty.
            let leader = change.leader();
            let ordered = ids.iter().filter(|id| **id != leader).chain(ids.iter().filter(|id| **id == leader));
            ordered.fold(change, |change, id| change.offline(*id, others)).completed(others)
        }));
        Decision { records, response: () }
    }
}
