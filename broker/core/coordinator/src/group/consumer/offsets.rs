//! Validates offset commits and fetches for consumer groups.

use goatq_metadata::image::MetadataImage;

use super::ConsumerGroup;
use crate::group::error::GroupError;
use crate::group::request::{CommitRequest, FetchRequest};
use crate::group::state::consumer::CurrentAssignment;

impl ConsumerGroup {
    /// Validates an offset commit. A member needs its current epoch, or an older one if it has owned the partitions
    /// since then (KIP-1251). Non-members may commit while the group is empty, or at any time within a transaction.
    pub(in crate::group) fn check_commit(
        &self,
        request: &CommitRequest,
        image: &MetadataImage,
    ) -> Result<(), GroupError> {
        if request.generation < 0 && self.is_empty() {
            return Ok(());
        }
        let is_non_member = request.generation < 0 && request.member.is_empty() && request.instance.is_none();
        if is_non_member && request.transaction.is_some() {
            return Ok(());
        }
        let member = self.members.get(&request.member).ok_or(GroupError::UnknownMember)?;
        let uses_member_epoch = member.classic.is_none();
        if uses_member_epoch && request.transaction.is_none() && !request.supports_group_not_found {
            return Err(GroupError::TooOld);
        }
        let none = CurrentAssignment::default();
        let current = self.current_assignments.get(&request.member).unwrap_or(&none);
        match uses_member_epoch && request.supports_group_not_found {
            _ if request.generation == current.epoch => Ok(()),
            // The member may have missed the response with the new epoch. It can still commit partitions it has owned
            // throughout.
            _ if request.generation < current.epoch && owned_since_epoch(current, request, image) => Ok(()),
            true => Err(GroupError::StaleEpoch),
            false => Err(GroupError::IllegalGeneration),
        }
    }

    /// Validates an offset fetch. A request that carries a member id must match that member's current epoch.
    pub(in crate::group) fn check_fetch(&self, request: &FetchRequest) -> Result<(), GroupError> {
        let Some((member, epoch)) = &request.member else { return Ok(()) };
        let is_classic = self.members.get(member).ok_or(GroupError::UnknownMember)?.classic.is_some();
        let mismatch = if is_classic { GroupError::IllegalGeneration } else { GroupError::StaleEpoch };
        if *epoch == self.current_assignment(member).epoch { Ok(()) } else { Err(mismatch) }
    }
}

/// Returns whether the member has owned every partition in the commit since the request's epoch.
fn owned_since_epoch(current: &CurrentAssignment, request: &CommitRequest, image: &MetadataImage) -> bool {
    request.topics.iter().all(|topic| {
        let id = image.topics.by_name(&topic.topic).map(|topic| topic.id);
        let since = |partition| id.and_then(|id| current.assignment_epochs.get(&(id, partition)));
        topic.offsets.iter().all(|offset| since(offset.partition).is_some_and(|since| *since <= request.generation))
    })
}
