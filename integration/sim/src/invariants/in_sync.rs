//! Every ISR and ELR member has all committed records on its disk. Those that `fsync-majority` has committed may be
//! only in its memory, and it may lack them while the metadata marks it as crashed. The same holds for records that
//! injected damage has removed: a marked replica copies those before it leads, and not when it starts.
//!
//! The committed offset is the highest high watermark ever seen on any node. Membership comes from the newest metadata
//! ever seen, because a node that was offline has a stale view.

use std::collections::BTreeMap;
use std::sync::Arc;

use goatq_metadata::durability::{CommitPolicy, Durability, Marks};
use goatq_metadata::image::MetadataImage;
use goatq_partition::Partition;
use goatq_protocol::Uuid;

use super::{Invariant, NodeView, keep_newest_metadata};

/// What each partition has committed, and the newest metadata.
#[derive(Debug, Default)]
pub struct IsrHasCommitted {
    committed: BTreeMap<(Uuid, i32), Committed>,
    newest: Arc<MetadataImage>,
}

#[derive(Debug, Default)]
struct Committed {
    end: i64,
    /// The end of the records that had to wait for every in-sync disk.
    on_all_disks: i64,
    /// Whether the topic has ever had `fsync-majority`.
    has_had_majority: bool,
    /// The newest metadata in which that was looked up. A lookup in every check would slow all runs.
    metadata_index: i64,
    /// The latest partition epoch in which a leader was seen to need every in-sync disk.
    strict_epoch: Option<i32>,
}

impl Committed {
    fn observe(&mut self, view: &NodeView, replica: &Partition, newest: &MetadataImage) {
        // The replica acts on some metadata between these two.
        let images = [view.node.image(), view.node.controller().image()];
        let is_new = replica.high_watermark() > self.end || images[1].applied_index > self.metadata_index;
        if !is_new && !self.has_had_majority {
            return;
        }
        self.metadata_index = self.metadata_index.max(images[1].applied_index);
        // A follower can learn of a high watermark before the metadata by which its leader has advanced it.
        self.has_had_majority |=
            has_majority(newest, replica) || images.iter().any(|image| has_majority(image, replica));
        let [applied, received] = images.map(|image| strict_epoch(&image, replica));
        let epoch = if replica.is_leader() && applied == received { applied } else { None };
        if replica.high_watermark() > self.end {
            self.end = replica.high_watermark();
            if !self.has_had_majority || (epoch.is_some() && epoch == self.strict_epoch) {
                self.on_all_disks = self.end;
            }
        }
        self.strict_epoch = self.strict_epoch.max(epoch);
    }

    fn check(&self, member: &Partition, has_crashed: bool) -> Result<(), String> {
        let durable_end = member.log().durable_end();
        if durable_end < self.on_all_disks {
            return Err(format!("is durable up to {durable_end}, but {} is committed", self.on_all_disks));
        }
        if !has_crashed && member.log_end_offset() < self.end {
            return Err(format!("ends at {}, but {} is committed", member.log_end_offset(), self.end));
        }
        Ok(())
    }
}

fn has_majority(image: &MetadataImage, replica: &Partition) -> bool {
    let assigned = image.topics.any_by_id(&replica.topic_id()).and_then(|topic| topic.partition(replica.index()));
    let factor = assigned.map_or(0, |assigned| assigned.factor());
    CommitPolicy::of(image, replica.topic()).durability(factor) == Durability::FsyncMajority
}

/// Returns the partition epoch, if commits must wait for every in-sync disk.
fn strict_epoch(image: &MetadataImage, replica: &Partition) -> Option<i32> {
    let assigned = image.topics.by_id(&replica.topic_id())?.partition(replica.index())?;
    (!has_majority(image, replica) || assigned.replicas.len() < 3).then_some(assigned.partition_epoch)
}

impl Invariant for IsrHasCommitted {
    fn check(&mut self, nodes: &[NodeView]) -> Result<(), String> {
        keep_newest_metadata(&mut self.newest, nodes);
        for view in nodes {
            for partition in view.node.partitions().all() {
                let committed = self.committed.entry((partition.topic_id(), partition.index())).or_default();
                committed.observe(view, &partition, &self.newest);
            }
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
                // A log that opens late reports its loss late, and must not lead until then.
                let is_reporting = partition.log().loss().is_some() && !partition.is_leader();
                if !eligible || is_reporting {
                    continue;
                }
                let marks = Marks::of(&self.newest, key);
                let has_crashed = marks.is_crashed(view.id) && !partition.is_leader();
                if has_crashed && view.damaged_logs.contains(&(partition.topic().to_owned(), partition.index())) {
                    continue;
                }
                self.committed[&key].check(&partition, has_crashed).map_err(|problem| {
                    format!(
                        "ISR or ELR member lacks committed records: {partition:?} on node {} {problem}; metadata at \
                         {}: {known:?}, {marks:?}",
                        view.id, self.newest.applied_index
                    )
                })?;
            }
        }
        Ok(())
    }
}
