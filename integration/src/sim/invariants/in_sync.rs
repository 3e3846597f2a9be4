//! Every ISR and ELR member has all committed records.
//!
//! The committed offset is the highest high watermark ever seen on any node. Membership comes from the newest metadata
//! ever seen, because a node that was offline has a stale view.

use std::collections::BTreeMap;

use std::sync::Arc;

use goatq_controller::image::MetadataImage;
use goatq_protocol::Uuid;

use super::{Invariant, Sight};

/// The greatest high watermark of each partition, and the newest metadata.
#[derive(Debug, Default)]
pub struct InSyncHoldAll {
    committed: BTreeMap<(Uuid, i32), i64>,
    newest: Arc<MetadataImage>,
}

impl Invariant for InSyncHoldAll {
    fn look(&mut self, nodes: &[Sight]) -> Result<(), String> {
        for sight in nodes {
            for partition in sight.node.partitions().all() {
                let most = self.committed.entry((partition.topic_id(), partition.index())).or_default();
                *most = (*most).max(partition.high_watermark());
            }
        }
        let images = nodes.iter().map(|sight| sight.node.image());
        if let Some(image) = images
            .max_by_key(|image| image.applied_index)
            .filter(|image| image.applied_index > self.newest.applied_index)
        {
            self.newest = image;
        }
        for sight in nodes {
            for partition in sight.node.partitions().all() {
                let place = (partition.topic_id(), partition.index());
                let known = self.newest.topics.by_id(&place.0).and_then(|topic| topic.partition(place.1));
                // Replicas in a failed directory stay eligible but cannot lead until it returns (KIP-858). Any log that
                // the broker has for them elsewhere is a new one.
                let counts = known.is_some_and(|known| {
                    (known.isr.contains(&sight.id) || known.elr.contains(&sight.id)) && !known.is_lost(sight.id)
                });
                let (end, committed) = (partition.log_end_offset(), self.committed[&place]);
                if counts && end < committed {
                    let what =
                        format!("{partition:?} on node {} ends at {end}, but {committed} is committed", sight.id);
                    return Err(format!(
                        "ISR or ELR member lacks committed records: {what}; metadata at {}: {known:?}",
                        self.newest.applied_index
                    ));
                }
            }
        }
        Ok(())
    }
}
