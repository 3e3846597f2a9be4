//! A node finds no damage unless some was injected on its disk. Crashes, full disks, compaction and other nodes' damage
//! are no reason.

use super::{Invariant, NodeView};

pub(crate) struct NoFalseAlarm;

impl Invariant for NoFalseAlarm {
    fn check(&mut self, nodes: &[NodeView]) -> Result<(), String> {
        for view in nodes.iter().filter(|view| !view.has_damage) {
            let mut replicas = view.node.partitions().all();
            // The logs of a directory share the counts.
            if replicas.iter().any(|replica| replica.log().resources().damage_counts().found > 0) {
                replicas.retain(|replica| replica.log().is_damaged());
                return Err(format!("false alarm: node {} found damage; not yet repaired: {replicas:?}", view.id));
            }
        }
        Ok(())
    }
}
