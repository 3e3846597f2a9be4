//! Validates offset commits and deletions for classic groups.

use super::group::Group;
use crate::group::error::GroupError;
use crate::group::request::CommitRequest;
use crate::group::state::classic::GroupState;

impl Group {
    /// Validates an offset commit. Members of the current generation may commit, and so may non-members while the group
    /// is empty. Transactional commits are also allowed from non-members and during a rebalance, because producer
    /// fencing excludes zombies.
    pub(in crate::group) fn check_commit(&self, request: &CommitRequest) -> Result<(), GroupError> {
        let is_non_member = request.generation < 0 && request.member.is_empty() && request.instance.is_none();
        if request.generation < 0 && self.state == GroupState::Empty {
            return Ok(());
        }
        if is_non_member {
            return request.transaction.map(|_| ()).ok_or(GroupError::UnknownMember);
        }
        self.check_member(&request.member, request.instance.as_ref())?;
        if request.generation != self.generation {
            return Err(GroupError::IllegalGeneration);
        }
        // The member has no assignment in this generation yet, so it has nothing to commit.
        if self.state == GroupState::CompletingRebalance && request.transaction.is_none() {
            return Err(GroupError::RebalanceInProgress);
        }
        Ok(())
    }

    pub(in crate::group) fn check_offset_delete(&self) -> Result<(), GroupError> {
        match self.state {
            GroupState::Empty | GroupState::Dead => Ok(()),
            // Subscriptions are known only for the consumer protocol type.
            _ if self.is_consumer_group() => Ok(()),
            _ => Err(GroupError::NonEmptyGroup),
        }
    }
}
