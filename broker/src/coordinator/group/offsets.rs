//! Committed offsets: OffsetCommit, OffsetFetch, OffsetDelete.

use std::collections::{BTreeMap, BTreeSet};

use bytestring::ByteString;
use goatq_protocol::Uuid;

use super::context::EventContext;
use super::error::GroupError;
use super::member::own;
use super::records::{GroupRecord, StoredOffset};
use super::request::{
    CommitRequest, FetchRequest, FetchedOffset, FetchedTopic, GroupResponse, OffsetToCommit, TopicOutcomes,
    TopicToCommit,
};
use super::shard::GroupShard;
use super::state::{Group, GroupState};
use super::uncommitted::OffsetKey;
use crate::coordinator::runtime::machine::{CallId, Position};

/// A committed offset and the log offset of its record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Committed {
    pub(super) value: StoredOffset,
    record_offset: i64,
}

/// Whether a group consumes a topic.
type IsUsed<'a> = Box<dyn Fn(&str) -> bool + 'a>;

/// Offsets of one group, by topic and partition.
pub(super) type TopicOffsets = BTreeMap<ByteString, BTreeMap<i32, Committed>>;

/// The offsets of all groups in a shard. This is durable state, changed only by replay.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct OffsetStore {
    groups: BTreeMap<ByteString, TopicOffsets>,
    /// Pending transactional offsets, by producer id.
    pending_txns: BTreeMap<i64, BTreeMap<ByteString, TopicOffsets>>,
}

impl OffsetStore {
    /// Returns a group's offsets, if it has any.
    pub(super) fn for_group(&self, group: &str) -> Option<&TopicOffsets> {
        self.groups.get(group)
    }

    fn get(&self, group: &str, topic: &str, partition: i32) -> Option<&Committed> {
        self.groups.get(group)?.get(topic)?.get(&partition)
    }

    /// Returns a partition's latest offset, even if its record is still above the high watermark.
    pub(super) fn value(&self, (group, topic, partition): &OffsetKey) -> Option<&StoredOffset> {
        self.get(group, topic, *partition).map(|committed| &committed.value)
    }

    /// Iterates over the offsets of all open transactions, each with its topic.
    pub(super) fn pending(&self) -> impl Iterator<Item = (&ByteString, &StoredOffset)> {
        let topics = self.pending_txns.values().flat_map(BTreeMap::values).flatten();
        topics.flat_map(|(topic, partitions)| partitions.values().map(move |pending| (topic, &pending.value)))
    }

    /// Returns the keys written by a producer's open transaction.
    pub(super) fn pending_keys(&self, producer: i64) -> Vec<OffsetKey> {
        let groups = self.pending_txns.get(&producer).into_iter().flatten();
        let topics =
            groups.flat_map(|(group, topics)| topics.iter().map(move |(topic, partitions)| (group, topic, partitions)));
        let keys = topics.flat_map(|(group, topic, partitions)| {
            partitions.keys().map(|partition| (group.clone(), topic.clone(), *partition))
        });
        keys.collect()
    }

    /// Returns whether the stored offset, if any, could belong to the topic with this id.
    pub(super) fn may_belong_to(&self, group: &str, topic: &str, partition: i32, id: Uuid) -> bool {
        self.get(group, topic, partition).is_none_or(|offset| is_same_topic(offset.value.topic_id, id))
    }

    /// Returns whether an open transaction has a pending offset for the partition.
    pub(super) fn is_pending(&self, group: &str, topic: &str, partition: i32) -> bool {
        let holds = |groups: &BTreeMap<ByteString, TopicOffsets>| {
            groups.get(group).and_then(|topics| topics.get(topic)).is_some_and(|parts| parts.contains_key(&partition))
        };
        self.pending_txns.values().any(holds)
    }

    /// Returns whether an open transaction has pending offsets for the group.
    pub(super) fn has_pending(&self, group: &str) -> bool {
        self.pending_txns.values().any(|groups| groups.contains_key(group))
    }

    /// Returns every partition for which the group has a committed or pending transactional offset.
    pub(super) fn partitions_of(&self, group: &str) -> Vec<(ByteString, i32)> {
        let pending_txns = self.pending_txns.values().filter_map(|groups| groups.get(group));
        let all = self.groups.get(group).into_iter().chain(pending_txns);
        let mut found: Vec<_> = all
            .flat_map(|topics| topics.iter())
            .flat_map(|(topic, parts)| parts.keys().map(move |partition| (topic.clone(), *partition)))
            .collect();
        found.sort_unstable();
        found.dedup();
        found
    }

    /// Returns the groups with committed or pending transactional offsets.
    pub(super) fn groups(&self) -> impl Iterator<Item = &ByteString> {
        self.groups.keys().chain(self.pending_txns.values().flat_map(BTreeMap::keys))
    }

    /// Applies an offset record.
    pub(super) fn replay(
        &mut self,
        position: Position,
        (group, topic, partition): (ByteString, ByteString, i32),
        value: Option<StoredOffset>,
    ) {
        let Some(value) = value else {
            remove(&mut self.groups, &group, &topic, partition);
            self.pending_txns.values_mut().for_each(|groups| remove(groups, &group, &topic, partition));
            return;
        };
        let committed = Committed { value, record_offset: position.offset };
        let groups = match position.producer_id {
            Some(producer) => self.pending_txns.entry(producer).or_default(),
            None => &mut self.groups,
        };
        groups.entry(group).or_default().entry(topic).or_default().insert(partition, committed);
    }

    /// Applies a transaction marker and returns the groups whose offsets it committed. If an offset was also committed
    /// outside the transaction, the later record wins.
    pub(super) fn replay_transaction_end(&mut self, producer: i64, committed: bool) -> Vec<ByteString> {
        let Some(groups) = self.pending_txns.remove(&producer).filter(|_| committed) else { return Vec::new() };
        let names = groups.keys().cloned().collect();
        for (group, topics) in groups {
            let offsets = self.groups.entry(group).or_default();
            for (topic, partitions) in topics {
                let known = offsets.entry(topic).or_default();
                for (partition, offset) in partitions {
                    if known.get(&partition).is_none_or(|before| before.record_offset < offset.record_offset) {
                        known.insert(partition, offset);
                    }
                }
            }
        }
        names
    }
}

fn remove(groups: &mut BTreeMap<ByteString, TopicOffsets>, group: &str, topic: &str, partition: i32) {
    let Some(topics) = groups.get_mut(group) else { return };
    if let Some(partitions) = topics.get_mut(topic) {
        partitions.remove(&partition);
        if partitions.is_empty() {
            topics.remove(topic);
        }
    }
    if topics.is_empty() {
        groups.remove(group);
    }
}

impl Group {
    /// Validates an offset commit. Members of the current generation may commit, and so may non-members while the group
    /// is empty. Transactional commits are also allowed from non-members and during a rebalance, because producer
    /// fencing excludes zombies.
    fn check_commit(&self, request: &CommitRequest) -> Result<(), GroupError> {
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

    fn check_offset_delete(&self) -> Result<(), GroupError> {
        match self.state {
            GroupState::Empty | GroupState::Dead => Ok(()),
            // Subscriptions are known only for the consumer protocol type.
            _ if self.is_consumer_group() => Ok(()),
            _ => Err(GroupError::NonEmptyGroup),
        }
    }
}

impl GroupShard {
    pub(super) fn commit(&mut self, cx: &mut EventContext<'_>, call: CallId, request: &CommitRequest) {
        let outcomes = self.check_commit(request).map(|()| self.write_offsets(cx, request));
        cx.effects.transaction = request.transaction;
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
            None if request.generation < 0 && self.groups.len() < self.rules.max_groups => Ok(()),
            None if request.generation < 0 => Err(GroupError::GroupFull),
            None if request.supports_group_not_found => Err(GroupError::GroupNotFound),
            None => Err(GroupError::IllegalGeneration),
        }
    }

    fn write_offsets(&self, cx: &mut EventContext<'_>, request: &CommitRequest) -> TopicOutcomes {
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
        let (group, topic) = (group.clone(), name.clone());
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
                    let (topic, topic_id) = (topic.clone(), known.topic_id);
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
                error,
            },
            None => FetchedOffset { partition, offset: -1, leader_epoch: -1, metadata: ByteString::new(), error },
        }
    }

    /// Checks that the group allows offset deletion, and returns a predicate for the topics it subscribes to.
    fn offsets_in_use(&self, id: &ByteString) -> Result<IsUsed<'_>, GroupError> {
        if let Some(group) = self.consumers.get(id) {
            return Ok(Box::new(group.subscribes()));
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
        let outcomes = self.offsets_in_use(id).map(|in_use| {
            let (group, mut deleted) = (own(id), BTreeSet::new());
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

/// Returns whether two topic ids may refer to the same topic. The zero id means unknown.
fn is_same_topic(one: Uuid, other: Uuid) -> bool {
    one == Uuid::ZERO || other == Uuid::ZERO || one == other
}
