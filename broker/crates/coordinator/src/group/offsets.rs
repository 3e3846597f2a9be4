//! The committed offsets of a shard's groups, and the pending offsets of open transactions.

use std::collections::BTreeMap;

use bytestring::ByteString;
use goatq_protocol::Uuid;

use super::records::StoredOffset;
use super::uncommitted::OffsetKey;
use crate::runtime::machine::Position;

/// A committed offset and the log offset of its record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    pub value: StoredOffset,
    record_offset: i64,
}

/// Offsets of one group, by topic and partition.
pub(super) type TopicOffsets = BTreeMap<ByteString, BTreeMap<i32, Committed>>;

/// The offsets of all groups in a shard. This is durable state, changed only by replay.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OffsetStore {
    groups: BTreeMap<ByteString, TopicOffsets>,
    /// Pending transactional offsets, by producer id.
    pending_txns: BTreeMap<i64, BTreeMap<ByteString, TopicOffsets>>,
}

impl OffsetStore {
    /// Returns a group's offsets, if it has any.
    pub(super) fn for_group(&self, group: &str) -> Option<&TopicOffsets> {
        self.groups.get(group)
    }

    pub fn get(&self, group: &str, topic: &str, partition: i32) -> Option<&Committed> {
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

/// Returns whether two topic ids may refer to the same topic. The zero id means unknown.
pub(super) fn is_same_topic(one: Uuid, other: Uuid) -> bool {
    one == Uuid::ZERO || other == Uuid::ZERO || one == other
}
