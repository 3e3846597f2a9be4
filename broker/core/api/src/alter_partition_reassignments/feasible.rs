//! Refuses reassignments that would fill a disk.

use std::collections::BTreeMap;
use std::time::Duration;

use goatq_controller::service::{DescribeUsage, Usage};
use goatq_metadata::decide::MAX_PARTITIONS_PER_REQUEST;
use goatq_metadata::decide::reassign::AlterPartitionReassignments;
use goatq_metadata::image::PartitionImage;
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
    // The sizes are only estimates, so the command goes on without them.
    let usage = tokio::time::timeout(limit, cx.node.controller.submit(DescribeUsage(keys.clone()))).await;
    let Usage { mut free_bytes, sizes, .. } = usage.ok().and_then(Result::ok).unwrap_or_default();
    let mut size_of = BTreeMap::new();
    size_of.extend(keys.into_iter().zip(sizes));
    let refusals = command.topics.iter_mut().map(|(name, targets)| {
        let Some(topic) = image.topics.any_by_name(name) else { return Vec::new() };
        let mut refused = Vec::new();
        targets.retain(|(index, target)| {
            let (Some(partition), Some(target)) = (topic.partition(*index), target) else { return true };
            let size = size_of.get(&(topic.id, *index)).copied().unwrap_or(0);
            claim_space(&mut free_bytes, &new_replicas(partition, target, image.brokers.len()), size)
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
