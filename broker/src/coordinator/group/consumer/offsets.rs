//! Who may commit offsets of a consumer group, and ask for them.

use goatq_controller::image::MetadataImage;

use super::{ConsumerGroup, Holding};
use crate::coordinator::group::error::GroupError;
use crate::coordinator::group::request::{CommitRequest, FetchRequest};

impl ConsumerGroup {
    /// A member in its epoch may, or in an older one for partitions that it has had since then (KIP-1251), and anybody while there are no members. With a transaction anybody may who does not claim to be one.
    pub(in crate::coordinator::group) fn check_commit(
        &self,
        request: &CommitRequest,
        image: &MetadataImage,
    ) -> Result<(), GroupError> {
        if request.generation < 0 && self.is_empty() {
            return Ok(());
        }
        let outside = request.generation < 0 && request.member.is_empty() && request.instance.is_none();
        if outside && request.transaction.is_some() {
            return Ok(());
        }
        let member = self.members.get(&request.member).ok_or(GroupError::UnknownMember)?;
        // Neither transactional producers nor members of the classic protocol know of epochs.
        let knows_epochs = request.transaction.is_none() && member.classic.is_none();
        if knows_epochs && !request.knows_group_not_found {
            return Err(GroupError::TooOld);
        }
        let holding = self.holding(&request.member);
        match knows_epochs {
            _ if request.generation == holding.epoch => Ok(()),
            // The answer with the newer epoch may not have reached it. What it has had all the time is still its own.
            _ if request.generation < holding.epoch && has_had(&holding, request, image) => Ok(()),
            true => Err(GroupError::StaleEpoch),
            false => Err(GroupError::IllegalGeneration),
        }
    }

    /// Whoever says that it is a member has to be one, in its epoch.
    pub(in crate::coordinator::group) fn check_fetch(&self, request: &FetchRequest) -> Result<(), GroupError> {
        let Some((member, epoch)) = &request.member else { return Ok(()) };
        let is_classic = self.members.get(member).ok_or(GroupError::UnknownMember)?.classic.is_some();
        let mismatch = if is_classic { GroupError::IllegalGeneration } else { GroupError::StaleEpoch };
        if *epoch == self.holding(member).epoch { Ok(()) } else { Err(mismatch) }
    }
}

/// Whether a member has had all partitions of a commit since the epoch that it names.
fn has_had(holding: &Holding, request: &CommitRequest, image: &MetadataImage) -> bool {
    request.topics.iter().all(|topic| {
        let id = image.topics.by_name(&topic.topic).map(|topic| topic.id);
        let since = |partition| id.and_then(|id| holding.since.get(&(id, partition)));
        topic.offsets.iter().all(|offset| since(offset.partition).is_some_and(|since| *since <= request.generation))
    })
}
