//! Refuses reassignments that would fill a disk, or stop writes on a leader of release 0.6 until a broker returns.
//!
//! Any other move to a fenced broker is harmless: it waits, and the old replicas stay.

use std::collections::BTreeMap;
use std::time::Duration;

use goatq_controller::decide::MAX_PARTITIONS_PER_REQUEST;
use goatq_controller::decide::reassign::AlterPartitionReassignments;
use goatq_controller::format::Gate;
use goatq_controller::image::{ConfigResource, PartitionImage};
use goatq_controller::service::{DescribeUsage, Usage};
use tokio::time::Instant;

use crate::RequestContext;

const USAGE_TIMEOUT: Duration = Duration::from_secs(3);

/// Takes those partitions out of the command. Returns their indexes and the reasons, for each of its topics.
/// Leaves at least half of the time until `deadline` for the command itself.
pub(super) async fn remove_infeasible(
    cx: &RequestContext,
    command: &mut AlterPartitionReassignments,
    deadline: Instant,
) -> Vec<Vec<(i32, String)>> {
    let image = cx.node.image();
    let known = command.topics.iter().filter_map(|(name, targets)| Some((image.topics.any_by_name(name)?.id, targets)));
    let keys = known.flat_map(|(id, targets)| targets.iter().map(move |(index, _)| (id, *index)));
    let keys: Vec<_> = keys.take(MAX_PARTITIONS_PER_REQUEST).collect();
    let limit = USAGE_TIMEOUT.min(deadline.saturating_duration_since(Instant::now()) / 2);
    // The sizes are only estimates, and a controller of an older release does not know the request.
    let usage = tokio::time::timeout(limit, cx.node.controller.submit(DescribeUsage(keys.clone()))).await;
    let Usage { mut free_bytes, sizes, .. } = usage.ok().and_then(Result::ok).unwrap_or_default();
    let mut size_of = BTreeMap::new();
    size_of.extend(keys.into_iter().zip(sizes));
    let may_have_older_leaders = !image.features.allows(Gate::ClusterSettings);
    let is_fenced = |id| image.brokers.get(id).is_some_and(|broker| broker.fenced);
    let refusals = command.topics.iter_mut().map(|(name, targets)| {
        let Some(topic) = image.topics.any_by_name(name) else { return Vec::new() };
        let min_insync = cx.node.config.topic(image.config(&ConfigResource::topic(&**name))).min_insync_replicas;
        let mut refused = Vec::new();
        targets.retain(|(index, target)| {
            let (Some(partition), Some(target)) = (topic.partition(*index), target) else { return true };
            let size = size_of.get(&(topic.id, *index)).copied().unwrap_or(0);
            let writable =
                if may_have_older_leaders { check_writable(partition, target, min_insync, is_fenced) } else { Ok(()) };
            writable
                .and_then(|()| {
                    claim_space(&mut free_bytes, &new_replicas(partition, target, image.brokers.len()), size)
                })
                .map_err(|reason| refused.push((*index, reason)))
                .is_ok()
        });
        refused
    });
    refusals.collect()
}

/// The controller rejects a target with more than `brokers` replicas.
fn new_replicas(partition: &PartitionImage, target: &[i32], brokers: usize) -> Vec<i32> {
    target.iter().take(brokers).copied().filter(|id| !partition.replicas.contains(id)).collect()
}

/// Release 0.6 counts a new replica when it caps `min.insync.replicas`, which can raise the ISR size that writes need.
fn check_writable(
    partition: &PartitionImage,
    target: &[i32],
    min_insync: usize,
    is_fenced: impl Fn(i32) -> bool,
) -> Result<(), String> {
    let is_writable = partition.has_leader() && partition.isr.len() >= min_insync.min(partition.replicas.len());
    let kept = partition.replicas.iter().filter(|id| !partition.adding_replicas.contains(id) && !target.contains(id));
    let (down, up): (Vec<i32>, Vec<i32>) = kept.chain(target).partition(|id| is_fenced(**id));
    let needed = min_insync.min(down.len() + up.len());
    match down.last() {
        Some(id) if is_writable && up.len() < needed => Err(format!(
            "Broker {id} is down. Until it returns, the partition would have fewer than the {needed} in-sync replicas \
             that acks=all writes need. Start the broker or choose another."
        )),
        _ => Ok(()),
    }
}

/// Subtracts a partition's size from the free space of its new brokers, if all of them have room.
fn claim_space(free_bytes: &mut BTreeMap<i32, u64>, brokers: &[i32], size: u64) -> Result<(), String> {
    if let Some((id, free)) =
        brokers.iter().filter_map(|id| free_bytes.get_key_value(id)).find(|(_, free)| **free <= size)
    {
        let room = match free {
            0 => "no free space".to_owned(),
            _ => format!("room for {free} more bytes, and the partition has {size}"),
        };
        return Err(format!(
            "Broker {id} has {room}. Choose another broker, or free space and allow a minute for the broker to report \
             it."
        ));
    }
    for id in brokers {
        free_bytes.entry(*id).and_modify(|free| *free = free.saturating_sub(size));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_moves_of_one_request_share_the_free_space() {
        let mut free_bytes = BTreeMap::from([(1, 100), (2, 1000), (3, 0)]);
        assert_eq!(claim_space(&mut free_bytes, &[1, 2, 4], 60), Ok(()));
        assert!(claim_space(&mut free_bytes, &[2, 1], 60).unwrap_err().starts_with("Broker 1 has room for 40"));
        assert!(claim_space(&mut free_bytes, &[3], 0).is_err());
        assert_eq!(free_bytes[&2], 940);
    }
}
