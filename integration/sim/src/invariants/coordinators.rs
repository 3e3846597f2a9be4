//! In every leader epoch, a coordinator's in-memory state equals the replay of its log.

use std::collections::BTreeSet;
use std::sync::Arc;

use goatq_partition::Partition;

use super::NodeView;

/// Tracks which coordinators were checked.
#[derive(Debug, Default)]
pub struct StateMatchesLog {
    /// Node, incarnation, topic, partition and epoch.
    checked: BTreeSet<(i32, u32, usize, i32, i32)>,
}

impl StateMatchesLog {
    /// Checks the coordinators not yet checked in their current epoch, or all if `all` is set.
    ///
    /// # Errors
    /// Fails if a coordinator's state differs from its log.
    pub async fn check(&mut self, nodes: &[NodeView], all: bool) -> Result<(), String> {
        for view in nodes {
            // Listing coordinators is cheap; replaying their logs is not.
            let led = view.node.partitions().all();
            let new = led.iter().filter(|partition| partition.is_leader() && TOPICS.contains(&partition.topic()));
            let is_new = |partition: &Arc<Partition>| {
                let topic = TOPICS.iter().position(|topic| *topic == partition.topic()).unwrap_or(0);
                !self.checked.contains(&(view.id, view.incarnation, topic, partition.index(), partition.leader().1))
            };
            if !all && !new.into_iter().any(is_new) {
                continue;
            }
            let node = &view.node;
            let audits = [node.audit_groups().await, node.audit_transactions().await, node.audit_shares().await];
            for (topic, audit) in audits.into_iter().enumerate() {
                for (partition, epoch, is_same) in audit {
                    if !is_same {
                        let coordinator = format!("{}-{partition} on node {} in epoch {epoch}", TOPICS[topic], view.id);
                        return Err(format!("coordinator state differs from the replay of its log: {coordinator}"));
                    }
                    self.checked.insert((view.id, view.incarnation, topic, partition, epoch));
                }
            }
        }
        Ok(())
    }
}

/// The internal topics of the group, transaction and share coordinators.
pub(crate) const TOPICS: [&str; 3] = ["__consumer_offsets", "__transaction_state", "__share_group_state"];
