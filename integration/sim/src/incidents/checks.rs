//! What goatQ does by itself must not leave a cluster worse off than doing nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use goatq_metadata::image::{MetadataImage, PartitionImage};
use goatq_traffic::history::{History, PartitionKey};

use super::cluster::Cluster;
use super::layout::zone;
use crate::clients::incidents::{ACKS_ALL_TIMEOUT, EXPIRING};

/// A leader and the controller agree on the minimum ISR: a partition commits nothing while an ELR member is down.
/// `IsrHasCommitted` checks the logs of the members that run.
#[derive(Default)]
pub(super) struct ElrStaysComplete {
    /// Since when each partition has had such a member.
    since: BTreeMap<PartitionKey, Duration>,
}

impl ElrStaysComplete {
    pub(super) fn check(&mut self, cluster: &Cluster, history: &History) -> Result<(), String> {
        for (key, acked_at) in &history.acked_at {
            if cluster.partition(key).elr.iter().all(|id| cluster.members[id].machine.node().is_some()) {
                self.since.remove(key);
            } else if *acked_at > *self.since.entry(key.clone()).or_insert(cluster.now) + ACKS_ALL_TIMEOUT {
                return Err(format!("partition {key:?} acknowledged a record that its ELR lacks; {cluster}"));
            }
        }
        Ok(())
    }
}

/// No broker is fenced for another's fault, gets more than its disk holds, or deletes what the cluster would keep.
pub(super) fn check_members(cluster: &Cluster) -> Result<(), String> {
    for (id, member) in &cluster.members {
        if member.is_untouched && cluster.image.brokers.get(*id).is_some_and(|broker| broker.fenced) {
            return Err(format!("a healthy broker is fenced: {id}; {cluster}"));
        }
        if member.disk_bytes.is_some_and(|disk_bytes| member.log_bytes() > disk_bytes) {
            return Err(format!("the balancer has filled the disk of broker {id}; {cluster}"));
        }
        if let Some(replica) = member.replicas().iter().find(|it| it.topic() != EXPIRING && it.log_start_offset() > 0) {
            return Err(format!("broker {id} deleted records of {replica:?} that the cluster's retention keeps"));
        }
    }
    Ok(())
}

/// While no broker is lost, each partition stays in at least as many zones as before.
pub(super) fn check_zones(cluster: &Cluster, before: &MetadataImage) -> Result<(), String> {
    if !cluster.layout.has_racks {
        return Ok(());
    }
    let zones = |it: &PartitionImage| it.target_replicas().into_iter().map(zone).collect::<BTreeSet<_>>().len();
    for topic in cluster.image.topics.all() {
        let earlier = before.topics.by_name(&topic.name).into_iter().flat_map(|topic| &topic.partitions);
        if let Some((old, new)) = earlier.zip(&topic.partitions).find(|(old, new)| zones(new) < zones(old)) {
            return Err(format!("a partition moved into fewer zones: from {:?} to {:?}", old.replicas, new.replicas));
        }
    }
    Ok(())
}

/// Whether no replica has a record of the topic whose records expire at once.
pub(super) fn has_expired(cluster: &Cluster) -> bool {
    let mut replicas = cluster.members.values().flat_map(|member| member.replicas());
    replicas.all(|it| it.topic() != EXPIRING || it.log_start_offset() == it.log_end_offset())
}
