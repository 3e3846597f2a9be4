//! Sets the start offsets of a plain share group to those in a mirror's source.

use bytestring::ByteString;
use futures_util::{StreamExt, TryStreamExt, stream};
use goatq_config::internal_topic::InternalTopic;
use goatq_config::queue::GroupQueue;
use goatq_coordinator::group::consumer::Partitions;
use goatq_coordinator::group::error::GroupError;
use goatq_coordinator::group::share::request::{ShareGroupRequest, ShareGroupResponse};
use goatq_coordinator::share::state::{ShareKey, UNINITIALIZED_START_OFFSET};
use goatq_protocol::Uuid;

use super::Shares;
use super::setup::CONCURRENT_PARTITIONS;

/// Where a share group is in a partition of the source.
#[derive(Debug, Clone, Copy)]
pub struct SourceStart {
    /// The topic's id in this cluster.
    pub topic: Uuid,
    pub partition: i32,
    /// Negative if the group has not started in the partition.
    pub start_offset: i64,
    /// The high watermark of the copy.
    pub end: i64,
}

impl SourceStart {
    fn key(self, group: &ByteString) -> ShareKey {
        ShareKey { group: group.clone(), topic: self.topic, partition: self.partition }
    }

    /// Returns the start offset to set, if any. `local` is `None` if the group has no state in the partition.
    fn offset_to_set(self, local: Option<i64>, is_queue: bool) -> Option<i64> {
        if self.start_offset < 0 {
            // Without state, a member would take it for an added partition, and start at offset 0.
            return local.is_none().then_some(UNINITIALIZED_START_OFFSET);
        }
        // A new leader may report a lower high watermark than the one that an earlier copy saw.
        let offset = self.start_offset.min(self.end.max(local.unwrap_or(0)));
        // A queue of this cluster, such as that of a former primary, would run its finished jobs again.
        let is_kept = local.is_some_and(|local| local == offset || (is_queue && local > offset));
        (!is_kept).then_some(offset)
    }
}

impl Shares {
    /// Sets the start offsets that differ, in a group that this broker coordinates. Returns whether any did.
    ///
    /// # Errors
    /// [`GroupError::NonEmptyGroup`] if one differs and the group has members, and [`GroupError::GroupNotFound`] if a
    /// group of another type has the name.
    pub async fn copy_start_offsets(&self, group: &ByteString, starts: Vec<SourceStart>) -> Result<bool, GroupError> {
        let setup = &self.setup;
        setup.auto_create.internal(InternalTopic::ShareGroupState).await.map_err(|_| GroupError::NotAvailable)?;
        let _setup = setup.lock.lock().await;
        let states = self.describe_or_create(group).await?.states;
        let known: Partitions = states.partitions().map(|(topic, _, all)| (topic, all.clone())).collect();
        let is_queue = !GroupQueue::of(&self.images.borrow(), group).is_plain();
        let reads = stream::iter(starts).map(|start| self.compare_start(group, start, &known, is_queue));
        let compared: Vec<_> = reads.buffer_unordered(CONCURRENT_PARTITIONS).try_collect().await?;
        let mut changes: Vec<_> = compared.into_iter().flatten().collect();
        let image = self.images.borrow().clone();
        changes.retain(|(key, _)| image.topics.mirrors().is_read_only(key.topic));
        if changes.is_empty() {
            return Ok(false);
        }
        let reset = setup.groups.share(group, ShareGroupRequest::ResetOffsets(group.clone())).await?;
        let ShareGroupResponse::Epoch(epoch) = reset else { return Err(GroupError::Unexpected) };
        self.initialize(group, epoch, changes).await?;
        Ok(true)
    }

    /// Returns the share partition and its new start offset, if it needs one.
    async fn compare_start(
        &self,
        group: &ByteString,
        start: SourceStart,
        known: &Partitions,
        is_queue: bool,
    ) -> Result<Option<(ShareKey, i64)>, GroupError> {
        let mut local = None;
        if known.get(&start.topic).is_some_and(|all| all.contains(&start.partition)) {
            let summary = self.coordinator.read_summary(start.key(group)).await;
            local = summary.map_err(|_| GroupError::NotAvailable)?.map(|progress| progress.start_offset);
        }
        Ok(start.offset_to_set(local, is_queue).map(|offset| (start.key(group), offset)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_offset_follows_the_source_within_the_copy() {
        for (case, start_offset, local, expected) in [
            ("new", 50, None, Some(50)),
            ("not started here", 0, Some(-1), Some(0)),
            ("unchanged", 50, Some(50), None),
            ("ahead of the copy", 90, Some(50), Some(80)),
            ("a new leader's high watermark", 90, Some(85), None),
            ("reset on the source, or consumed here", 10, Some(50), Some(10)),
            ("not started on the source", -1, None, Some(-1)),
            ("deleted on the source", -1, Some(50), None),
        ] {
            let start = SourceStart { topic: Uuid::ZERO, partition: 0, start_offset, end: 80 };
            assert_eq!(start.offset_to_set(local, false), expected, "{case}");
        }
    }

    #[test]
    fn a_queue_of_this_cluster_only_moves_forward() {
        let start = SourceStart { topic: Uuid::ZERO, partition: 0, start_offset: 50, end: 80 };
        let locals = [None, Some(-1), Some(49), Some(50), Some(51)];
        assert_eq!(locals.map(|local| start.offset_to_set(local, true)), [Some(50), Some(50), Some(50), None, None]);
    }
}
