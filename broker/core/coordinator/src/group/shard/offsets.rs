//! OffsetCommit, OffsetFetch and OffsetDelete.

use std::collections::BTreeSet;

use bytestring::ByteString;
use goatq_protocol::Uuid;

use super::GroupShard;
use crate::group::context::EventContext;
use crate::group::error::GroupError;
use crate::group::offsets::is_same_topic;
use crate::group::records::{GroupRecord, StoredOffset};
use crate::group::request::{
    CommitRequest, FetchRequest, FetchedOffset, FetchedTopic, GroupResponse, OffsetToCommit, TopicOutcomes,
    TopicToCommit,
};
use crate::group::state::classic::GroupState;
use crate::own::own;
use crate::runtime::machine::CallId;

/// Whether a group consumes a topic.
type IsUsed<'a> = Box<dyn Fn(&str) -> bool + 'a>;

impl GroupShard {
    pub(super) fn commit(&mut self, cx: &mut EventContext<'_>, call: CallId, request: &CommitRequest) {
        let allowed = self.check_commit(request).map_err(|error| self.for_former_member(&request.group, error));
        let outcomes = allowed.map(|()| self.write_offsets(cx, request));
        if outcomes.is_ok()
            && let Some(group) = self.groups.get(&request.group)
            && matches!(group.state, GroupState::Stable | GroupState::PreparingRebalance)
            && let Some(member) = group.member(&request.member)
        {
            cx.keep_alive(&group.id, member);
        }
        cx.reply_committed(call, GroupResponse::Commit(outcomes));
    }

    fn check_commit(&self, request: &CommitRequest) -> Result<(), GroupError> {
        if self.is_commit_held(request) {
            return Err(GroupError::UnknownMember);
        }
        if let Some(group) = self.consumers.get(&request.group) {
            return group.check_commit(request, &self.metadata);
        }
        if let Some(group) = self.streams.get(&request.group) {
            return group.check_commit(request);
        }
        if self.shares.contains_key(&request.group) {
            return Err(GroupError::GroupNotFound);
        }
        match self.groups.get(&request.group) {
            Some(group) => group.check_commit(request),
            None if request.generation < 0 => Ok(()),
            None if request.supports_group_not_found => Err(GroupError::GroupNotFound),
            None => Err(GroupError::IllegalGeneration),
        }
    }

    pub(super) fn write_offsets(&self, cx: &mut EventContext<'_>, request: &CommitRequest) -> TopicOutcomes {
        let group = own(&request.group);
        let retention = request.retention_ms.map(|ms| cx.now.wall_ms.saturating_add(ms));
        let outcomes = request.topics.iter().map(|topic| {
            let name = own(&topic.topic);
            let write = |offset: &OffsetToCommit| {
                let error = self.write_offset(cx, (&group, &name), topic, offset, retention).err();
                (offset.partition, error)
            };
            (topic.topic.clone(), topic.offsets.iter().map(write).collect())
        });
        outcomes.collect()
    }

    fn write_offset(
        &self,
        cx: &mut EventContext<'_>,
        (group, name): (&ByteString, &ByteString),
        topic: &TopicToCommit,
        offset: &OffsetToCommit,
        expire_ms: Option<i64>,
    ) -> Result<(), GroupError> {
        let metadata = offset.metadata.as_ref().map(own).unwrap_or_default();
        // Kafka measures the length in UTF-16 code units.
        let max = cx.rules.max_offset_metadata;
        if metadata.len() > max && metadata.encode_utf16().count() > max {
            return Err(GroupError::OffsetMetadataTooLarge);
        }
        let value = StoredOffset {
            offset: offset.offset,
            leader_epoch: offset.leader_epoch,
            metadata,
            commit_ms: cx.now.wall_ms,
            expire_ms,
            topic_id: topic.topic_id,
        };
        let group = group.clone();
        let topic = name.clone();
        cx.counts.commits = cx.counts.commits.saturating_add(1);
        cx.write(GroupRecord::Offset { group, topic, partition: offset.partition, value: Some(value) });
        Ok(())
    }

    /// Returns a group's offsets. An unknown group has none, which is not an error.
    pub(super) fn fetch(&self, request: &FetchRequest) -> Result<Vec<FetchedTopic>, GroupError> {
        self.consumers.get(&request.group).map_or(Ok(()), |group| group.check_fetch(request))?;
        self.streams.get(&request.group).map_or(Ok(()), |group| group.check_fetch(request))?;
        let Some(topics) = &request.topics else { return Ok(self.fetch_all(request)) };
        let fetch = |(topic, topic_id, partitions): &(ByteString, Uuid, Vec<i32>)| {
            let offsets = partitions.iter().map(|partition| {
                let known = self.visible_offset(request, topic, *partition);
                // A topic recreated under the same name does not inherit the old offsets.
                let known = known.filter(|offset| is_same_topic(offset.topic_id, *topic_id));
                self.fetch_offset(request, topic, *partition, known)
            });
            FetchedTopic { topic: topic.clone(), topic_id: *topic_id, offsets: offsets.collect() }
        };
        Ok(topics.iter().map(fetch).collect())
    }

    fn fetch_all(&self, request: &FetchRequest) -> Vec<FetchedTopic> {
        let latest = self.offsets.for_group(&request.group).into_iter().flatten();
        let latest = latest.flat_map(|(topic, partitions)| partitions.keys().map(move |partition| (topic, *partition)));
        let all: BTreeSet<(&ByteString, i32)> =
            latest.chain(self.uncommitted.changed_partitions(&request.group)).collect();
        let mut topics: Vec<FetchedTopic> = Vec::new();
        for (topic, partition) in all {
            let Some(known) = self.visible_offset(request, topic, partition) else { continue };
            let offset = self.fetch_offset(request, topic, partition, Some(known));
            match topics.last_mut().filter(|last| last.topic == *topic) {
                Some(last) => last.offsets.push(offset),
                None => {
                    let topic = topic.clone();
                    let topic_id = known.topic_id;
                    topics.push(FetchedTopic { topic, topic_id, offsets: vec![offset] });
                }
            }
        }
        topics
    }

    /// Returns the offset to report: the value as of the high watermark or, with `require_stable`, the latest one
    /// written.
    fn visible_offset(&self, request: &FetchRequest, topic: &ByteString, partition: i32) -> Option<&StoredOffset> {
        let key = (request.group.clone(), topic.clone(), partition);
        let committed = if request.require_stable { None } else { self.uncommitted.committed(&key) };
        committed.unwrap_or_else(|| self.offsets.value(&key)).filter(|offset| !self.is_concealed(topic, offset))
    }

    fn fetch_offset(
        &self,
        request: &FetchRequest,
        topic: &ByteString,
        partition: i32,
        known: Option<&StoredOffset>,
    ) -> FetchedOffset {
        let unstable = request.require_stable && self.offsets.is_pending(&request.group, topic, partition);
        let error = unstable.then_some(GroupError::UnstableOffset);
        match known.filter(|_| !unstable) {
            Some(known) => FetchedOffset {
                partition,
                offset: known.offset,
                leader_epoch: known.leader_epoch,
                metadata: known.metadata.clone(),
                commit_ms: Some(known.commit_ms),
                error,
            },
            None => FetchedOffset {
                partition,
                offset: -1,
                leader_epoch: -1,
                metadata: ByteString::new(),
                commit_ms: None,
                error,
            },
        }
    }

    /// Checks that the group allows offset deletion, and returns a predicate for the topics it subscribes to.
    fn offsets_in_use<'a>(
        &'a self,
        id: &ByteString,
        topics: &'a [(ByteString, Vec<i32>)],
    ) -> Result<IsUsed<'a>, GroupError> {
        if let Some(group) = self.consumers.get(id) {
            return Ok(Box::new(group.subscribes(topics.iter().map(|(name, _)| name))));
        }
        if let Some(group) = self.streams.get(id) {
            return Ok(Box::new(|topic| group.is_subscribed(topic)));
        }
        let group = self.groups.get(id).ok_or(GroupError::GroupNotFound)?;
        group.check_offset_delete()?;
        Ok(Box::new(|topic| group.is_subscribed(topic)))
    }

    pub(super) fn delete_offsets(
        &self,
        cx: &mut EventContext<'_>,
        call: CallId,
        id: &ByteString,
        topics: &[(ByteString, Vec<i32>)],
    ) {
        let outcomes = self.offsets_in_use(id, topics).map(|in_use| {
            let group = own(id);
            let mut deleted = BTreeSet::new();
            let delete = |(topic, partitions): &(ByteString, Vec<i32>)| {
                let used = in_use(topic).then_some(GroupError::SubscribedToTopic);
                for partition in partitions.iter().filter(|_| used.is_none()) {
                    let known = self.offsets.get(id, topic, *partition).is_some();
                    if (known || self.offsets.is_pending(id, topic, *partition))
                        && deleted.insert((topic.clone(), *partition))
                    {
                        cx.counts.deletions = cx.counts.deletions.saturating_add(1);
                        cx.write(GroupRecord::offset_tombstone(&group, topic, *partition));
                    }
                }
                (topic.clone(), partitions.iter().map(|partition| (*partition, used)).collect())
            };
            topics.iter().map(delete).collect()
        });
        cx.effects.divisible = true;
        cx.reply_committed(call, GroupResponse::DeleteOffsets(outcomes));
    }
}
