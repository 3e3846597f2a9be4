//! A partition has at most one leader per epoch.

use std::collections::BTreeMap;

use goatq_protocol::Uuid;

use super::{Invariant, NodeView};

/// The observed leader of each partition and epoch.
#[derive(Debug, Default)]
pub struct OneLeader {
    leaders: BTreeMap<(Uuid, i32, i32), i32>,
}

impl Invariant for OneLeader {
    fn check(&mut self, nodes: &[NodeView]) -> Result<(), String> {
        for view in nodes {
            for partition in view.node.partitions().all().iter().filter(|partition| partition.is_leader()) {
                let (_, epoch) = partition.leader();
                let known = self.leaders.entry((partition.topic_id(), partition.index(), epoch)).or_insert(view.id);
                if *known != view.id {
                    return Err(format!("two leaders for {partition:?} in epoch {epoch}: {known} and {}", view.id));
                }
            }
        }
        Ok(())
    }
}
