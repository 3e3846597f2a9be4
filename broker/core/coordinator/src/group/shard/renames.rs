//! Moves committed offsets to their topic's current name after the topic was hidden or undeleted.
//!
//! Offsets are stored by topic name. Under the hidden name, clients do not see them, they do not expire, and commits
//! for a new topic cannot overwrite them. The rule compares state with metadata, so a shard can catch up after any
//! downtime.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytestring::ByteString;
use goatq_metadata::image::{DeletionsImage, MetadataImage};
use goatq_metadata::record::TopicDeletionRecord;
use goatq_metadata::topic_name::is_hidden;

use super::GroupShard;
use crate::group::context::EventContext;
use crate::group::records::{GroupRecord, StoredOffset};
use crate::group::request::GroupResponse;
use crate::runtime::machine::CallId;

/// Returns the deletion of the topic that an offset belongs to, if that topic no longer has the name `topic`.
fn renamed<'a>(
    deletions: &'a DeletionsImage,
    topic: &ByteString,
    offset: &StoredOffset,
) -> Option<&'a TopicDeletionRecord> {
    let deletion = if offset.topic_id.is_zero() {
        // The record of an offset with its own retention time has no topic id.
        let later = deletions.formerly(topic).into_iter().filter(|deletion| deletion.deleted_ms >= offset.commit_ms);
        later.min_by_key(|deletion| deletion.deleted_ms)
    } else {
        deletions.get(offset.topic_id)
    };
    deletion.filter(|deletion| deletion.current_name != *topic)
}

impl GroupShard {
    pub(crate) fn follow_renames(&mut self, cx: &mut EventContext<'_>, call: CallId, image: &Arc<MetadataImage>) {
        self.update_metadata(image);
        let deletions = self.metadata.topics.deletions();
        let mut is_complete =
            !self.offsets.pending().any(|(topic, offset)| renamed(deletions, topic, offset).is_some());
        for group in self.offsets.groups().collect::<BTreeSet<_>>() {
            is_complete &= self.move_offsets(cx, group);
        }
        cx.effects.divisible = true;
        cx.reply_committed(call, GroupResponse::RenamesFollowed { is_complete });
    }

    /// Moves one group's offsets. Returns false if an open transaction keeps one under its old name as well.
    fn move_offsets(&self, cx: &mut EventContext<'_>, group: &ByteString) -> bool {
        let mut copies = BTreeMap::new();
        let mut sources = Vec::new();
        for (topic, partitions) in self.offsets.for_group(group).into_iter().flatten() {
            for (&partition, committed) in partitions {
                let Some(deletion) = renamed(self.metadata.topics.deletions(), topic, &committed.value) else {
                    continue;
                };
                let value = StoredOffset { topic_id: deletion.topic_id, expire_ms: None, ..committed.value.clone() };
                let key = (group.clone(), deletion.current_name.clone(), partition);
                let present = copies.get(&key).or_else(|| self.offsets.value(&key));
                let is_superseded = |it: &StoredOffset| it.topic_id == value.topic_id && it.commit_ms > value.commit_ms;
                if !present.is_some_and(|it| *it == value || is_superseded(it)) {
                    copies.insert(key, value);
                }
                sources.push((group.clone(), topic.clone(), partition));
            }
        }
        sources.retain(|key| !copies.contains_key(key));
        // The records may be split into batches, so an offset must be saved before it is overwritten or deleted.
        let (hidden, visible): (Vec<_>, Vec<_>) = copies.into_iter().partition(|((_, topic, _), _)| is_hidden(topic));
        for ((group, topic, partition), value) in hidden.into_iter().chain(visible) {
            cx.write(GroupRecord::Offset { group, topic, partition, value: Some(value) });
        }
        // A tombstone would also delete the offset of an open transaction.
        let pending = sources.extract_if(.., |(_, topic, index)| self.offsets.is_pending(group, topic, *index)).count();
        sources.iter().for_each(|(_, topic, index)| cx.write(GroupRecord::offset_tombstone(group, topic, *index)));
        pending == 0
    }

    /// Returns whether `topic` is the hidden name of a topic that is not known to be purged.
    pub(super) fn is_recoverable(&self, topic: &str, offset: &StoredOffset) -> bool {
        let image = &self.metadata;
        is_hidden(topic) && (image.changed_index < 0 || image.topics.any_by_id(&offset.topic_id).is_some())
    }

    /// Returns whether clients must not see an offset that is stored under the name `topic`.
    pub(super) fn is_concealed(&self, topic: &ByteString, offset: &StoredOffset) -> bool {
        is_hidden(topic) || renamed(self.metadata.topics.deletions(), topic, offset).is_some()
    }
}
