//! Tracks the initialization and deletion of a share group's partitions on the share coordinator.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytestring::ByteString;
use goatq_controller::image::MetadataImage;
use goatq_protocol::Uuid;

use super::request::{ShareGroupRequest, ShareGroupResponse, UninitializedPartitions};
use super::{Change, ShareGroup, ShareMember, StatePartitions};
use crate::coordinator::group::consumer::{Partitions, hash};
use crate::coordinator::group::context::EventContext;
use crate::coordinator::group::error::GroupError;
use crate::coordinator::group::records::GroupRecord;
use crate::coordinator::group::request::GroupResponse;
use crate::coordinator::group::shard::GroupShard;
use crate::coordinator::own::own;
use crate::coordinator::runtime::machine::CallId;

/// The partitions of all subscribed topics.
pub(super) struct SubscribedPartitions {
    /// Initialized partitions, which can be assigned.
    pub(super) ready: Partitions,
    /// Partitions the share coordinator has not initialized yet.
    pub(super) missing: Partitions,
    /// Hash of `ready`.
    pub(super) hash: i64,
}

impl GroupShard {
    pub(in crate::coordinator::group) fn on_share_request(
        &mut self,
        cx: &mut EventContext<'_>,
        call: CallId,
        request: ShareGroupRequest,
    ) {
        let result = match request {
            ShareGroupRequest::Heartbeat(request) => self.share_heartbeat(cx, &request),
            ShareGroupRequest::Leave { group, member } => self.share_leave(cx, &group, &member),
            ShareGroupRequest::Describe(group) => self.describe_shares(&group),
            ShareGroupRequest::Initialized { group, partitions, image } => {
                self.mark_initialized(cx, &group, &partitions, &image)
            }
            ShareGroupRequest::ResetOffsets(group) => self.reset_offsets(cx, &group),
            ShareGroupRequest::ValidateRestart(group) => self.restart_epoch(&group).map(|_| ShareGroupResponse::Done),
            ShareGroupRequest::DeleteState { group, topics } => {
                self.start_state_deletion(cx, &group, topics.as_deref())
            }
            ShareGroupRequest::StateDeleted { group, topics } => self.finish_state_deletion(cx, &group, &topics),
        };
        cx.reply_committed(call, GroupResponse::Share(result));
    }

    fn mark_initialized(
        &self,
        cx: &mut EventContext<'_>,
        id: &ByteString,
        partitions: &Partitions,
        image: &MetadataImage,
    ) -> Result<ShareGroupResponse, GroupError> {
        let group = self.shares.get(id).ok_or(GroupError::GroupNotFound)?;
        let mut states = group.states.clone();
        for (topic, mark_initialized) in partitions {
            let Some(known) = image.topics.by_id(topic) else { continue };
            states.deleting.remove(topic);
            let (_, all) = states.initialized.entry(*topic).or_insert_with(|| (own(&known.name), BTreeSet::new()));
            all.extend(mark_initialized);
        }
        if states != group.states {
            cx.write_share_changes(&own(id), vec![Change::StatePartitions(Some(states))]);
        }
        Ok(ShareGroupResponse::Done)
    }

    /// Bumps the group epoch for an offset reset. The share coordinator discards older state when it sees the new
    /// epoch.
    fn reset_offsets(&self, cx: &mut EventContext<'_>, id: &ByteString) -> Result<ShareGroupResponse, GroupError> {
        let (epoch, hash) = self.restart_epoch(id)?;
        cx.write_share_changes(&own(id), vec![Change::Epoch(Some((epoch, hash)))]);
        Ok(ShareGroupResponse::Epoch(epoch))
    }

    /// The epoch and partition hash of a group after a restart.
    fn restart_epoch(&self, id: &ByteString) -> Result<(i32, i64), GroupError> {
        match self.shares.get(id) {
            Some(group) if !group.is_empty() => Err(GroupError::NonEmptyGroup),
            Some(group) => Ok((group.epoch.saturating_add(1), group.partitions_hash)),
            None if self.has_group(id) => Err(GroupError::GroupNotFound),
            None if self.is_full() => Err(GroupError::GroupFull),
            None => Ok((1, 0)),
        }
    }

    fn start_state_deletion(
        &self,
        cx: &mut EventContext<'_>,
        id: &ByteString,
        topics: Option<&[Uuid]>,
    ) -> Result<ShareGroupResponse, GroupError> {
        let group = self.shares.get(id).ok_or(GroupError::GroupNotFound)?;
        if !group.is_empty() {
            return Err(GroupError::NonEmptyGroup);
        }
        let is_selected = |topic: &Uuid| topics.is_none_or(|topics| topics.contains(topic));
        let mut states = group.states.clone();
        let removed: Vec<_> = states.initialized.extract_if(.., |topic, _| is_selected(topic)).collect();
        states.deleting.extend(removed.iter().map(|(topic, (name, _))| (*topic, name.clone())));
        if !removed.is_empty() {
            cx.write_share_changes(&own(id), vec![Change::StatePartitions(Some(states.clone()))]);
        }
        let mut partitions: Partitions = removed.into_iter().map(|(topic, (_, all))| (topic, all)).collect();
        // Retry unfinished deletions for all of the topic's partitions.
        for topic in states.deleting.keys().filter(|topic| is_selected(topic)) {
            let count = self.metadata.topics.by_id(topic).map_or(0, |topic| topic.partition_count());
            partitions.entry(*topic).or_default().extend(0..count);
        }
        Ok(ShareGroupResponse::PartitionsToDelete(partitions))
    }

    fn finish_state_deletion(
        &self,
        cx: &mut EventContext<'_>,
        id: &ByteString,
        topics: &[Uuid],
    ) -> Result<ShareGroupResponse, GroupError> {
        let group = self.shares.get(id).ok_or(GroupError::GroupNotFound)?;
        let mut states = group.states.clone();
        states.deleting.retain(|topic, _| !topics.contains(topic));
        if states != group.states {
            cx.write_share_changes(&own(id), vec![Change::StatePartitions(Some(states))]);
        }
        Ok(ShareGroupResponse::Done)
    }

    /// Stops tracking share state for deleted topics.
    pub(in crate::coordinator::group) fn delete_shared_topics(
        &self,
        cx: &mut EventContext<'_>,
        deleted: &BTreeSet<Uuid>,
    ) {
        for (id, group) in &self.shares {
            let mut states = group.states.clone();
            states.initialized.retain(|topic, _| !deleted.contains(topic));
            states.deleting.retain(|topic, _| !deleted.contains(topic));
            if states != group.states {
                cx.write_share_changes(id, vec![Change::StatePartitions(Some(states))]);
            }
        }
    }
}

impl ShareGroup {
    pub(super) fn subscribed_partitions<'a>(
        &self,
        members: impl Iterator<Item = &'a Arc<ShareMember>>,
        image: &MetadataImage,
    ) -> SubscribedPartitions {
        let names: BTreeSet<&ByteString> = members.flat_map(|member| &member.topics).collect();
        let (mut ready, mut missing) = (Partitions::new(), Partitions::new());
        for topic in names.into_iter().filter_map(|name| image.topics.by_name(name)) {
            let initialized = self.states.initialized.get(&topic.id).map(|(_, initialized)| initialized);
            for partition in 0..topic.partition_count() {
                let is_ready = initialized.is_some_and(|initialized| initialized.contains(&partition));
                let to = if is_ready { &mut ready } else { &mut missing };
                to.entry(topic.id).or_default().insert(partition);
            }
        }
        let hash = hash(ready.iter().flat_map(|(topic, all)| all.iter().map(move |partition| (topic, *partition))));
        SubscribedPartitions { ready, missing, hash }
    }

    pub(super) fn missing(&self, epoch: i32, partitions: Partitions) -> UninitializedPartitions {
        let stale = partitions.keys().filter(|topic| self.states.deleting.contains_key(*topic)).copied().collect();
        let known = partitions.keys().filter(|topic| self.states.initialized.contains_key(*topic)).copied().collect();
        UninitializedPartitions { epoch, partitions, stale, known }
    }
}

impl EventContext<'_> {
    pub(in crate::coordinator::group) fn write_share_changes(&mut self, group: &ByteString, changes: Vec<Change>) {
        changes.into_iter().for_each(|change| self.write(GroupRecord::Share { group: group.clone(), change }));
    }
}

impl StatePartitions {
    /// Returns the initialized partitions, by topic.
    pub(crate) fn partitions(&self) -> impl Iterator<Item = (Uuid, &ByteString, &BTreeSet<i32>)> {
        self.initialized.iter().map(|(topic, (name, all))| (*topic, name, all))
    }
}
