//! Validates offset commits and fetches for streams groups.

use bytestring::ByteString;

use super::StreamsGroup;
use super::topology::input_topics;
use crate::group::error::GroupError;
use crate::group::request::{CommitRequest, FetchRequest};

impl StreamsGroup {
    /// Validates an offset commit. A member needs its current epoch, or an older one if it has run the partitions' tasks
    /// since then. Non-members may commit while the group is empty, or at any time within a transaction.
    pub(in crate::group) fn check_commit(&self, request: &CommitRequest) -> Result<(), GroupError> {
        let epoch = request.generation;
        let is_transactional = request.transaction.is_some();
        let is_non_member = request.member.is_empty() && request.instance.is_none();
        if epoch < 0 && (self.is_empty() || (is_non_member && is_transactional)) {
            return Ok(());
        }
        self.members.get(&request.member).ok_or(GroupError::UnknownMember)?;
        if !is_transactional && !request.supports_group_not_found {
            return Err(GroupError::TooOld);
        }
        let current = self.assignment(&request.member);
        let has_run_since_epoch = || {
            request.topics.iter().all(|topic| {
                let subtopology = self.subtopology_reading(&topic.topic);
                let since = |partition| current.assignment_epochs.get(&(subtopology?.clone(), partition));
                topic.offsets.iter().all(|offset| since(offset.partition).is_some_and(|since| *since <= epoch))
            })
        };
        if epoch == current.epoch || (epoch < current.epoch && has_run_since_epoch()) {
            return Ok(());
        }
        Err(if request.supports_group_not_found { GroupError::StaleEpoch } else { GroupError::IllegalGeneration })
    }

    /// Validates an offset fetch. A request that carries a member id must match that member's current epoch.
    pub(in crate::group) fn check_fetch(&self, request: &FetchRequest) -> Result<(), GroupError> {
        let Some((member, epoch)) = &request.member else { return Ok(()) };
        self.members.get(member).ok_or(GroupError::UnknownMember)?;
        if *epoch == self.assignment(member).epoch { Ok(()) } else { Err(GroupError::StaleEpoch) }
    }

    /// Returns whether the topic's offsets are in use.
    pub(in crate::group) fn is_subscribed(&self, topic: &str) -> bool {
        !self.is_empty() && self.subtopology_reading(topic).is_some()
    }

    fn subtopology_reading(&self, topic: &str) -> Option<&ByteString> {
        let reader = self.topology.subtopologies.iter().find(|it| input_topics(it).any(|input| input == topic));
        reader.map(|subtopology| &subtopology.subtopology_id)
    }
}
