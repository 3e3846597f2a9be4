//! Within one incarnation of a node, high watermarks and leader epochs never decrease.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use goatq_partition::Partition;
use goatq_protocol::Uuid;

use super::{Invariant, NodeView};

/// The last observed state of each replica.
#[derive(Debug, Default)]
pub struct HighWatermark {
    seen: BTreeMap<(i32, Uuid, i32), Seen>,
}

#[derive(Debug)]
struct Seen {
    /// Identifies the replica instance: one that was moved away and back starts over.
    replica: Weak<Partition>,
    incarnation: u32,
    high_watermark: i64,
    epoch: i32,
}

impl Invariant for HighWatermark {
    fn check(&mut self, nodes: &[NodeView]) -> Result<(), String> {
        for view in nodes {
            for partition in view.node.partitions().all() {
                let now = Seen {
                    replica: Arc::downgrade(&partition),
                    incarnation: view.incarnation,
                    high_watermark: partition.high_watermark(),
                    epoch: partition.leader_epoch(),
                };
                let (high_watermark, epoch) = (now.high_watermark, now.epoch);
                let before = self.seen.insert((view.id, partition.topic_id(), partition.index()), now);
                let same = |before: &Seen| {
                    before.incarnation == view.incarnation && before.replica.as_ptr() == Arc::as_ptr(&partition)
                };
                let Some(before) = before.filter(same) else { continue };
                if high_watermark < before.high_watermark || epoch < before.epoch {
                    let detail = format!(
                        "{partition:?} on node {}: from {} in epoch {} to {high_watermark} in epoch {epoch}",
                        view.id, before.high_watermark, before.epoch
                    );
                    return Err(format!("high watermark or leader epoch decreased: {detail}"));
                }
            }
        }
        Ok(())
    }
}
