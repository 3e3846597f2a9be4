//! A node finds no damage unless some was injected on its disk. Crashes, full disks, compaction and other nodes' damage
//! are no reason.

use super::{Invariant, NodeView};

pub(crate) struct NoFalseAlarm;

impl Invariant for NoFalseAlarm {
    fn check(&mut self, nodes: &[NodeView]) -> Result<(), String> {
        for view in nodes.iter().filter(|view| !view.has_damage) {
            let mut replicas = view.node.partitions().all();
            // All logs of a node share one directory, and with it the counts.
            if replicas.first().is_some_and(|replica| replica.log().resources().damage_counts().found > 0) {
                replicas.retain(|replica| replica.log().is_damaged());
                return Err(format!("false alarm: node {} found damage; not yet repaired: {replicas:?}", view.id));
            }
        }
        Ok(())
    }
}
