//! What the reversal of a mirror does to the share groups that this broker coordinates.

use bytestring::ByteString;
use goatq_coordinator::group::consumer::iter_partitions;
use goatq_coordinator::group::error::GroupError;
use goatq_coordinator::group::share::request::{ShareGroupRequest, ShareGroupResponse};
use goatq_coordinator::share::error::ShareStateError;
use goatq_coordinator::share::state::ShareKey;
use goatq_rpc::mirror::EndOffsets;

use super::Shares;

#[derive(Debug, thiserror::Error)]
pub enum ReversalError {
    #[error(transparent)]
    Group(#[from] GroupError),
    #[error(transparent)]
    State(#[from] ShareStateError),
}

impl Shares {
    /// Forgets what a group has done at and after `ends`, because those offsets get other records.
    pub async fn rewind_group(&self, group: &ByteString, ends: &EndOffsets) -> Result<(), ReversalError> {
        let image = self.images.borrow().clone();
        let mut partitions = Vec::new();
        for (topic, .., indexes) in self.describe_or_create(group).await?.states.partitions() {
            let ends = image.topics.by_id(&topic).and_then(|topic| ends.get(&topic.name)).into_iter().flatten();
            let key = |partition| ShareKey { group: group.clone(), topic, partition };
            partitions
                .extend(ends.filter(|(index, _)| indexes.contains(*index)).map(|(index, end)| (key(*index), *end)));
        }
        for (key, end) in partitions {
            let Some(snapshot) = self.export(key.clone()).await?.filter(|it| it.end_offset > end) else { continue };
            let (progress, queue) = self.coordinator.peek_state(key.clone()).await?;
            if queue.head.is_some() {
                self.import(key, snapshot, end).await?;
                continue;
            }
            let reset = self.setup.groups.share(group, ShareGroupRequest::ResetOffsets(group.clone())).await?;
            let ShareGroupResponse::Epoch(epoch) = reset else { return Err(GroupError::Unexpected.into()) };
            self.coordinator.initialize(key, epoch, progress.start_offset.min(end)).await?;
        }
        Ok(())
    }

    /// Deletes an empty group with its state.
    pub async fn delete_group(&self, group: &ByteString) -> Result<(), ReversalError> {
        let groups = &self.setup.groups;
        let listed = groups.share(group, ShareGroupRequest::DeleteState { group: group.clone(), topics: None }).await?;
        let ShareGroupResponse::PartitionsToDelete(partitions) = listed else {
            return Err(GroupError::Unexpected.into());
        };
        for (topic, partition) in iter_partitions(&partitions).collect::<Vec<_>>() {
            match self.coordinator.delete(ShareKey { group: group.clone(), topic, partition }).await {
                Err(ShareStateError::UnknownPartition) => {}
                deleted => deleted?,
            }
        }
        let topics = partitions.into_keys().collect();
        groups.share(group, ShareGroupRequest::StateDeleted { group: group.clone(), topics }).await?;
        groups.delete_groups(vec![group.clone()]).await.pop().flatten().map_or(Ok(()), |error| Err(error.into()))
    }
}
