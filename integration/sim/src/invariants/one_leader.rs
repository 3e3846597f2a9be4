//! A partition has at most one leader per epoch, which is in the ISR.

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
            for topic in view.node.image().topics.all() {
                if let Some(partition) =
                    topic.partitions.iter().find(|it| it.has_leader() && !it.isr.contains(&it.leader))
                {
                    return Err(format!("a leader of {} is not in the ISR: {partition:?}", topic.name));
                }
            }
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
