//! Every ISR and ELR member has all committed records on its disk.
//!
//! The committed offset is the highest high watermark ever seen on any node. Membership comes from the newest metadata
//! ever seen, because a node that was offline has a stale view.

use std::collections::BTreeMap;

use std::sync::Arc;

use goatq_controller::image::MetadataImage;
use goatq_protocol::Uuid;

use super::{Invariant, NodeView};

/// The greatest high watermark of each partition, and the newest metadata.
#[derive(Debug, Default)]
pub struct IsrHasCommitted {
    committed: BTreeMap<(Uuid, i32), i64>,
    newest: Arc<MetadataImage>,
}

impl Invariant for IsrHasCommitted {
    fn check(&mut self, nodes: &[NodeView]) -> Result<(), String> {
        for view in nodes {
            for partition in view.node.partitions().all() {
                let highest = self.committed.entry((partition.topic_id(), partition.index())).or_default();
                *highest = (*highest).max(partition.high_watermark());
            }
        }
        // A leader acts on an ISR change before its broker has finished applying that metadata.
        let images = nodes.iter().map(|view| view.node.controller().image());
        if let Some(image) = images
            .max_by_key(|image| image.applied_index)
            .filter(|image| image.applied_index > self.newest.applied_index)
        {
            self.newest = image;
        }
        for view in nodes {
            for partition in view.node.partitions().all() {
                let key = (partition.topic_id(), partition.index());
                let known = self.newest.topics.any_by_id(&key.0).and_then(|topic| topic.partition(key.1));
                // Replicas in a failed directory stay eligible but cannot lead until it returns (KIP-858). Any log that
                // the broker has for them elsewhere is a new one.
                let eligible = known.is_some_and(|known| {
                    (known.isr.contains(&view.id) || known.elr.contains(&view.id)) && !known.is_lost(view.id)
                });
                let (end, committed) = (partition.log().durable_end(), self.committed[&key]);
                // A log that opens late reports its loss late, and must not lead until then.
                let is_reporting = partition.log().loss().is_some() && !partition.is_leader();
                if eligible && end < committed && !is_reporting {
                    let detail = format!(
                        "{partition:?} on node {} is durable up to {end}, but {committed} is committed",
                        view.id
                    );
                    return Err(format!(
                        "ISR or ELR member lacks committed records: {detail}; metadata at {}: {known:?}",
                        self.newest.applied_index
                    ));
                }
            }
        }
        Ok(())
    }
}
