//! A majority of a partition's replicas has synced every committed record. Only the loss of a disk excuses a replica.
//!
//! This holds for three or more replicas under `fsync-majority`, and under `fsync` if the minimum ISR is a majority.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use goatq_metadata::image::{MetadataImage, PartitionImage};
use goatq_partition::Partition;
use goatq_protocol::Uuid;

use super::{Invariant, NodeView, keep_newest_metadata};

#[derive(Debug, Default)]
pub(crate) struct MajorityHasSynced {
    partitions: BTreeMap<(Uuid, i32), Watched>,
    newest: Arc<MetadataImage>,
}

#[derive(Debug, Default)]
struct Watched {
    committed: i64,
    replicas: Vec<i32>,
    /// The replicas that have had every committed record at some time since they were opened, and since the last
    /// reassignment. Any other may be a new one.
    intact: BTreeMap<i32, Weak<Partition>>,
}

impl Watched {
    fn check(&mut self, assigned: &PartitionImage, running: &[(i32, Arc<Partition>)]) -> Result<(), String> {
        if self.replicas != assigned.replicas || assigned.is_reassigning() {
            self.replicas.clone_from(&assigned.replicas);
            self.intact.clear();
        }
        self.committed = running.iter().map(|(_, replica)| replica.high_watermark()).fold(self.committed, i64::max);
        let mut lacking = Vec::new();
        for (id, replica) in running.iter().filter(|(id, _)| assigned.replicas.contains(id)) {
            let durable_end = replica.log().durable_end();
            if durable_end >= self.committed {
                self.intact.insert(*id, Arc::downgrade(replica));
            } else if self.intact.get(id).is_some_and(|intact| intact.as_ptr() == Arc::as_ptr(replica)) {
                lacking.push(format!("{replica:?} on node {id} is durable up to {durable_end}"));
            }
        }
        if self.replicas.len() >= 3 && 2 * lacking.len() >= self.replicas.len() {
            let lacking = lacking.join(", ");
            return Err(format!(
                "committed without a majority of syncs: {} is committed, but {lacking}",
                self.committed
            ));
        }
        Ok(())
    }
}

impl Invariant for MajorityHasSynced {
    fn check(&mut self, nodes: &[NodeView]) -> Result<(), String> {
        keep_newest_metadata(&mut self.newest, nodes);
        for topic in self.newest.topics.iter() {
            for (index, assigned) in (0..).zip(&topic.partitions) {
                let replica = |view: &NodeView| Some((view.id, view.node.partitions().get_by_id(topic.id, index)?));
                let running: Vec<_> = nodes.iter().filter_map(replica).collect();
                self.partitions.entry((topic.id, index)).or_default().check(assigned, &running)?;
            }
        }
        Ok(())
    }
}
