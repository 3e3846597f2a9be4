//! The committed offsets of a shard's groups, and the pending offsets of open transactions.

use std::collections::{BTreeMap, BTreeSet};

use bytestring::ByteString;
use goatq_protocol::Uuid;

use super::records::StoredOffset;
use super::request::CommitRequest;
use super::uncommitted::OffsetKey;
use crate::footprint::{Footprint, buffer, tree, tree_entry};
use crate::runtime::machine::Position;

/// A committed offset and the log offset of its record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Committed {
    pub(crate) value: StoredOffset,
    record_offset: i64,
}

/// Offsets of one group, by topic and partition. Boxed, because most slots of a small tree are empty.
pub(super) type TopicOffsets = BTreeMap<ByteString, BTreeMap<i32, Box<Committed>>>;

/// The offsets of all groups in a shard. This is durable state, changed only by replay.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OffsetStore {
    groups: BTreeMap<ByteString, Offsets>,
    /// Pending transactional offsets, by group.
    pending: BTreeMap<ByteString, PendingOffsets>,
    /// The groups in `pending`, by producer id.
    pending_groups: BTreeMap<i64, BTreeSet<ByteString>>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct PendingOffsets {
    by_producer: BTreeMap<i64, Offsets>,
    bytes: usize,
}

/// The offsets of a group, or those that one transaction has written for it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Offsets {
    topics: TopicOffsets,
    bytes: usize,
}

type TopicEntry = (ByteString, BTreeMap<i32, Box<Committed>>);

/// The bytes of an [`Offsets`] without its topics.
fn group_bytes(group: &str) -> usize {
    tree_entry::<(ByteString, Offsets)>() + tree::<TopicEntry>(1) + buffer(group.len())
}

/// The bytes of a topic's offsets without their metadata.
fn topic_bytes(topic: &str, partitions: usize) -> usize {
    let offsets = tree::<(i32, Box<Committed>)>(partitions) + partitions * size_of::<Committed>();
    partitions.min(1) * (tree_entry::<TopicEntry>() + buffer(topic.len())) + offsets
}

impl Offsets {
    fn get(&self, topic: &str, partition: i32) -> Option<&Committed> {
        self.topics.get(topic)?.get(&partition).map(Box::as_ref)
    }

    fn set(&mut self, topic: &ByteString, partition: i32, offset: Option<Box<Committed>>) {
        let metadata_bytes =
            |offset: &Option<Box<Committed>>| offset.as_ref().map_or(0, |it| it.value.metadata.footprint());
        let partitions = self.topics.entry(topic.clone()).or_default();
        self.bytes = self.bytes + metadata_bytes(&offset) - topic_bytes(topic, partitions.len());
        let before = match offset {
            Some(offset) => partitions.insert(partition, offset),
            None => partitions.remove(&partition),
        };
        self.bytes = self.bytes + topic_bytes(topic, partitions.len()) - metadata_bytes(&before);
        if partitions.is_empty() {
            self.topics.remove(topic);
        }
    }
}

impl OffsetStore {
    /// Returns a group's offsets, if it has any.
    pub(super) fn for_group(&self, group: &str) -> Option<&TopicOffsets> {
        self.groups.get(group).map(|offsets| &offsets.topics)
    }

    pub(crate) fn get(&self, group: &str, topic: &str, partition: i32) -> Option<&Committed> {
        self.groups.get(group)?.get(topic, partition)
    }

    /// Returns a partition's latest offset, even if its record is still above the high watermark.
    pub(super) fn value(&self, (group, topic, partition): &OffsetKey) -> Option<&StoredOffset> {
        self.get(group, topic, *partition).map(|committed| &committed.value)
    }

    /// Iterates over the offsets of all open transactions, each with its topic.
    pub(super) fn pending(&self) -> impl Iterator<Item = (&ByteString, &StoredOffset)> {
        let topics = self.pending.values().flat_map(|pending| pending.by_producer.values()).flat_map(|it| &it.topics);
        topics.flat_map(|(topic, partitions)| partitions.values().map(move |pending| (topic, &pending.value)))
    }

    /// Returns the keys written by a producer's open transaction.
    pub(super) fn pending_keys(&self, producer: i64) -> Vec<OffsetKey> {
        let groups = self.pending_groups.get(&producer).into_iter().flatten();
        let groups = groups.filter_map(|group| Some((group, &self.pending_of(group, producer)?.topics)));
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
        self.all_pending(group).any(|offsets| offsets.get(topic, partition).is_some())
    }

    /// Returns whether an open transaction has pending offsets for the group.
    pub(super) fn has_pending(&self, group: &str) -> bool {
        self.all_pending(group).any(|offsets| !offsets.topics.is_empty())
    }

    fn all_pending(&self, group: &str) -> impl Iterator<Item = &Offsets> {
        self.pending.get(group).into_iter().flat_map(|pending| pending.by_producer.values())
    }

    fn pending_of(&self, group: &str, producer: i64) -> Option<&Offsets> {
        self.pending.get(group)?.by_producer.get(&producer)
    }

    /// Returns the partitions of the selected topics for which the group has a committed or pending offset.
    pub(super) fn partitions_of(
        &self,
        group: &str,
        selects: impl Fn(&ByteString) -> bool,
    ) -> BTreeSet<(ByteString, i32)> {
        let all = self.groups.get(group).into_iter().chain(self.all_pending(group));
        let topics = all.flat_map(|offsets| &offsets.topics).filter(|(topic, _)| selects(topic));
        topics.flat_map(|(topic, parts)| parts.keys().map(move |partition| (topic.clone(), *partition))).collect()
    }

    /// Returns the groups with committed or pending transactional offsets.
    pub(super) fn groups(&self) -> impl Iterator<Item = &ByteString> {
        self.groups.keys().chain(self.pending.keys())
    }

    /// Returns the memory of a group's committed and pending offsets.
    pub(super) fn bytes(&self, group: &str) -> usize {
        let committed = self.groups.get(group).map_or(0, |offsets| group_bytes(group) + offsets.bytes);
        committed + self.pending.get(group).map_or(0, |it| it.by_producer.len() * group_bytes(group) + it.bytes)
    }

    /// Returns about how many bytes a commit adds. One that only moves known offsets adds none.
    pub(super) fn growth(&self, request: &CommitRequest) -> usize {
        let known = match request.transaction {
            Some(transaction) => self.pending_of(&request.group, transaction.producer.id),
            None => self.groups.get(&request.group),
        };
        let mut bytes = if known.is_some() { 0 } else { group_bytes(&request.group) };
        for topic in &request.topics {
            let partitions = known.and_then(|known| known.topics.get(&topic.topic));
            for offset in &topic.offsets {
                let before = partitions.and_then(|partitions| partitions.get(&offset.partition));
                bytes +=
                    usize::from(before.is_none()) * (tree_entry::<(i32, Box<Committed>)>() + size_of::<Committed>());
                bytes +=
                    offset.metadata.footprint().saturating_sub(before.map_or(0, |it| it.value.metadata.footprint()));
            }
            bytes += usize::from(partitions.is_none()) * topic_bytes(&topic.topic, 1);
        }
        bytes
    }

    /// Applies an offset record. Returns whether [`Self::bytes`] may have changed.
    pub(super) fn replay(
        &mut self,
        position: Position,
        (group, topic, partition): &OffsetKey,
        value: Option<StoredOffset>,
    ) -> bool {
        let Some(value) = value else {
            self.remove(group, topic, *partition);
            return true;
        };
        let committed = Some(Box::new(Committed { value, record_offset: position.offset }));
        let Some(producer) = position.producer_id else {
            let offsets = self.groups.entry(group.clone()).or_default();
            let before = offsets.bytes;
            offsets.set(topic, *partition, committed);
            return offsets.bytes != before;
        };
        self.pending_groups.entry(producer).or_default().insert(group.clone());
        let pending = self.pending.entry(group.clone()).or_default();
        let offsets = pending.by_producer.entry(producer).or_default();
        pending.bytes -= offsets.bytes;
        offsets.set(topic, *partition, committed);
        pending.bytes += offsets.bytes;
        true
    }

    fn remove(&mut self, group: &str, topic: &ByteString, partition: i32) {
        if let Some(offsets) = self.groups.get_mut(group) {
            offsets.set(topic, partition, None);
            if offsets.topics.is_empty() {
                self.groups.remove(group);
            }
        }
        if let Some(pending) = self.pending.get_mut(group) {
            pending.by_producer.values_mut().for_each(|offsets| offsets.set(topic, partition, None));
            pending.bytes = pending.by_producer.values().map(|offsets| offsets.bytes).sum();
        }
    }

    /// Applies a transaction marker and returns the groups that the transaction wrote to. If an offset was also
    /// committed outside the transaction, the later record wins.
    pub(super) fn replay_transaction_end(&mut self, producer: i64, committed: bool) -> BTreeSet<ByteString> {
        let groups = self.pending_groups.remove(&producer).unwrap_or_default();
        for group in &groups {
            let Some(written) = self.take_pending(group, producer).filter(|_| committed) else { continue };
            for (topic, partitions) in written.topics {
                let known = self.groups.entry(group.clone()).or_default();
                for (partition, offset) in partitions {
                    if known.get(&topic, partition).is_none_or(|before| before.record_offset < offset.record_offset) {
                        known.set(&topic, partition, Some(offset));
                    }
                }
            }
        }
        groups
    }

    fn take_pending(&mut self, group: &str, producer: i64) -> Option<Offsets> {
        let pending = self.pending.get_mut(group)?;
        let offsets = pending.by_producer.remove(&producer)?;
        pending.bytes -= offsets.bytes;
        if pending.by_producer.is_empty() {
            self.pending.remove(group);
        }
        Some(offsets)
    }
}

/// Returns whether two topic ids may refer to the same topic. The zero id means unknown.
pub(super) fn is_same_topic(one: Uuid, other: Uuid) -> bool {
    one == Uuid::ZERO || other == Uuid::ZERO || one == other
}
