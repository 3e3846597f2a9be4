//! Tracks the initialization and deletion of a share group's partitions on the share coordinator.

use std::collections::BTreeSet;

use bytestring::ByteString;
use goatq_config::queue::{GroupQueue, TopicQueue};
use goatq_metadata::image::MetadataImage;
use goatq_protocol::Uuid;

use super::ShareGroup;
use crate::footprint::Footprint;
use crate::group::context::EventContext;
use crate::group::error::GroupError;
use crate::group::records::share::Change;
use crate::group::request::share::{ShareGroupResponse, UninitializedPartitions};
use crate::group::state::partitions::{Partitions, hash};
use crate::own::own;

/// The partitions of all subscribed topics.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct SubscribedPartitions {
    /// [`MetadataImage::changed_index`].
    pub(super) at: i64,
    pub(super) bytes: usize,
    /// Initialized partitions, which can be assigned.
    pub(super) ready: Partitions,
    /// Partitions the share coordinator has not initialized yet.
    pub(super) missing: Partitions,
    /// The topics of which every subscriber gets all partitions.
    pub(super) open: BTreeSet<Uuid>,
    /// Hash of `ready` and `open`.
    pub(super) hash: i64,
}

impl ShareGroup {
    pub(in crate::group) fn mark_initialized(
        &self,
        cx: &mut EventContext<'_>,
        id: &ByteString,
        partitions: &Partitions,
        image: &MetadataImage,
    ) -> ShareGroupResponse {
        let mut states = self.states.clone();
        for (topic, initialized) in partitions {
            let Some(known) = image.topics.by_id(topic) else { continue };
            states.deleting.remove(topic);
            let (_, all) = states.initialized.entry(*topic).or_insert_with(|| (own(&known.name), BTreeSet::new()));
            all.extend(initialized);
        }
        if states != self.states {
            cx.write_share_changes(&own(id), vec![Change::StatePartitions(Some(states))]);
        }
        ShareGroupResponse::Done
    }

    pub(in crate::group) fn start_state_deletion(
        &self,
        cx: &mut EventContext<'_>,
        id: &ByteString,
        topics: Option<&[Uuid]>,
        image: &MetadataImage,
    ) -> Result<ShareGroupResponse, GroupError> {
        if !self.is_empty() {
            return Err(GroupError::NonEmptyGroup);
        }
        let is_selected = |topic: &Uuid| topics.is_none_or(|topics| topics.contains(topic));
        let mut states = self.states.clone();
        let removed: Vec<_> = states.initialized.extract_if(.., |topic, _| is_selected(topic)).collect();
        states.deleting.extend(removed.iter().map(|(topic, (name, _))| (*topic, name.clone())));
        if !removed.is_empty() {
            cx.write_share_changes(&own(id), vec![Change::StatePartitions(Some(states.clone()))]);
        }
        let mut partitions: Partitions = removed.into_iter().map(|(topic, (_, all))| (topic, all)).collect();
        // Retry unfinished deletions for all of the topic's partitions.
        for topic in states.deleting.keys().filter(|topic| is_selected(topic)) {
            let count = image.topics.by_id(topic).map_or(0, |topic| topic.partition_count());
            partitions.entry(*topic).or_default().extend(0..count);
        }
        Ok(ShareGroupResponse::PartitionsToDelete(partitions))
    }

    pub(in crate::group) fn finish_state_deletion(
        &self,
        cx: &mut EventContext<'_>,
        id: &ByteString,
        topics: &[Uuid],
    ) -> ShareGroupResponse {
        let mut states = self.states.clone();
        states.deleting.retain(|topic, _| !topics.contains(topic));
        if states != self.states {
            cx.write_share_changes(&own(id), vec![Change::StatePartitions(Some(states))]);
        }
        ShareGroupResponse::Done
    }

    /// Returns the epoch and partition hash after a restart, which only an empty group allows.
    pub(in crate::group) fn restart_epoch(&self) -> Result<(i32, i64), GroupError> {
        if self.is_empty() {
            Ok((self.epoch.saturating_add(1), self.partitions_hash))
        } else {
            Err(GroupError::NonEmptyGroup)
        }
    }

    /// Stops tracking share state for deleted topics.
    pub(in crate::group) fn delete_topics(&self, cx: &mut EventContext<'_>, id: &ByteString, deleted: &BTreeSet<Uuid>) {
        let mut states = self.states.clone();
        states.initialized.retain(|topic, _| !deleted.contains(topic));
        states.deleting.retain(|topic, _| !deleted.contains(topic));
        if states != self.states {
            cx.write_share_changes(id, vec![Change::StatePartitions(Some(states))]);
        }
    }

    pub(super) fn subscribed_partitions<'a>(
        &self,
        group: &str,
        names: impl Iterator<Item = &'a ByteString>,
        image: &MetadataImage,
    ) -> SubscribedPartitions {
        let mut ready = Partitions::new();
        let mut missing = Partitions::new();
        let queue = GroupQueue::of(image, group);
        let mut open = BTreeSet::new();
        for topic in names.filter_map(|name| image.topics.by_name(name)) {
            // The first single active consumer would otherwise take all partitions.
            if !queue.single_active_consumer && (!queue.is_plain() || TopicQueue::of(image, &topic.name).is_some()) {
                open.insert(topic.id);
            }
            let initialized = self.states.initialized.get(&topic.id).map(|(_, initialized)| initialized);
            for partition in 0..topic.partition_count() {
                let is_ready = initialized.is_some_and(|initialized| initialized.contains(&partition));
                let to = if is_ready { &mut ready } else { &mut missing };
                to.entry(topic.id).or_default().insert(partition);
            }
        }
        let partitions = ready.iter().flat_map(|(topic, all)| all.iter().map(move |partition| (topic, *partition)));
        let hash = hash(partitions.chain(open.iter().map(|topic| (topic, -1))));
        let bytes = ready.footprint() + missing.footprint() + open.footprint();
        SubscribedPartitions { at: image.changed_index, bytes, ready, missing, open, hash }
    }

    pub(super) fn missing(&self, epoch: i32, partitions: Partitions) -> UninitializedPartitions {
        let stale = partitions.keys().filter(|topic| self.states.deleting.contains_key(*topic)).copied().collect();
        let known = partitions.keys().filter(|topic| self.states.initialized.contains_key(*topic)).copied().collect();
        UninitializedPartitions { epoch, partitions, stale, known }
    }
}
