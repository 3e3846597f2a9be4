//! In every leader epoch, a coordinator's in-memory state equals the replay of its log.

use std::collections::BTreeSet;
use std::sync::Arc;

use goatq_broker::partition::Partition;

use super::Sight;

/// Tracks which coordinators were checked.
#[derive(Debug, Default)]
pub struct LiveIsReplay {
    /// Node, incarnation, topic, partition and epoch.
    known: BTreeSet<(i32, u32, usize, i32, i32)>,
}

impl LiveIsReplay {
    /// Checks the coordinators not yet checked in their current epoch, or all if `all` is set.
    ///
    /// # Errors
    /// Fails if a coordinator's state differs from its log.
    pub async fn look(&mut self, nodes: &[Sight], all: bool) -> Result<(), String> {
        for sight in nodes {
            // Listing coordinators is cheap; replaying their logs is not.
            let led = sight.node.partitions().all();
            let new = led.iter().filter(|partition| partition.is_leader() && TOPICS.contains(&partition.topic()));
            let is_new = |partition: &Arc<Partition>| {
                let topic = TOPICS.iter().position(|topic| *topic == partition.topic()).unwrap_or(0);
                !self.known.contains(&(sight.id, sight.life, topic, partition.index(), partition.leader().1))
            };
            if !all && !new.into_iter().any(is_new) {
                continue;
            }
            let node = &sight.node;
            let audits = [node.audit_groups().await, node.audit_transactions().await, node.audit_shares().await];
            for (topic, audit) in audits.into_iter().enumerate() {
                for (partition, epoch, is_same) in audit {
                    if !is_same {
                        let what = format!("{}-{partition} on node {} in epoch {epoch}", TOPICS[topic], sight.id);
                        return Err(format!("coordinator state differs from the replay of its log: {what}"));
                    }
                    self.known.insert((sight.id, sight.life, topic, partition, epoch));
                }
            }
        }
        Ok(())
    }
}

/// The internal topics of the group, transaction and share coordinators.
const TOPICS: [&str; 3] = ["__consumer_offsets", "__transaction_state", "__share_group_state"];
