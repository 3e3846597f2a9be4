//! Keeps the previous values of offsets whose latest records are above the high watermark.
//!
//! The shard's state runs ahead of the high watermark. This history lets OffsetFetch return the replicated value
//! immediately, as Kafka does, even while a replica is slow or offline.

use std::collections::{BTreeMap, VecDeque};

use bytestring::ByteString;

use super::records::StoredOffset;

/// Group, topic and partition.
pub(super) type OffsetKey = (ByteString, ByteString, i32);

/// Previous values, oldest first, each with the log offset of the record that replaced it.
type History = VecDeque<(i64, Option<StoredOffset>)>;

/// Changes above the high watermark.
#[derive(Debug, Default)]
pub(super) struct UncommittedOffsets {
    high_watermark: i64,
    changes: BTreeMap<OffsetKey, History>,
    /// The log offset following the latest change.
    end: i64,
    /// The high watermark at which to prune next.
    next_sweep: i64,
}

impl UncommittedOffsets {
    /// Advances the high watermark and prunes committed changes.
    pub(super) fn on_committed(&mut self, high_watermark: i64) {
        self.high_watermark = high_watermark;
        if self.changes.is_empty() || high_watermark < self.next_sweep {
            return;
        }
        self.changes
            .retain(|_, before| before.back().is_some_and(|(record_offset, _)| *record_offset >= high_watermark));
        self.next_sweep = self.end;
    }

    /// Returns whether the record at this log offset is still uncommitted.
    pub(super) fn is_uncommitted(&self, offset: i64) -> bool {
        offset >= self.high_watermark
    }

    /// Records that the uncommitted record at `record_offset` replaced the value `before`.
    pub(super) fn record_change(&mut self, record_offset: i64, key: OffsetKey, before: Option<StoredOffset>) {
        let high_watermark = self.high_watermark;
        let known = self.changes.entry(key).or_default();
        while known.front().is_some_and(|(record_offset, _)| *record_offset < high_watermark) {
            known.pop_front();
        }
        known.push_back((record_offset, before));
        self.end = record_offset.saturating_add(1);
    }

    /// Returns an offset's value as of the high watermark, or `Some(None)` if it had none. Returns `None` if the key
    /// has no uncommitted changes.
    pub(super) fn committed(&self, key: &OffsetKey) -> Option<Option<&StoredOffset>> {
        let mut before = self.changes.get(key)?.iter();
        before.find(|(record_offset, _)| *record_offset >= self.high_watermark).map(|(_, value)| value.as_ref())
    }

    /// Returns the group's partitions that have tracked changes.
    pub(super) fn changed_partitions<'a>(
        &'a self,
        group: &'a ByteString,
    ) -> impl Iterator<Item = (&'a ByteString, i32)> {
        let first = (group.clone(), ByteString::new(), i32::MIN);
        let all = self.changes.range(first..).take_while(move |((key_group, _, _), _)| key_group == group);
        all.map(|((_, topic, partition), _)| (topic, *partition))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(offset: i64) -> Option<StoredOffset> {
        Some(StoredOffset { offset, ..StoredOffset::default() })
    }

    #[test]
    fn changes_become_visible_as_the_high_watermark_advances() {
        let key = |partition| (ByteString::from("g"), ByteString::from("t"), partition);
        let mut uncommitted = UncommittedOffsets::default();
        uncommitted.on_committed(10);
        assert!(uncommitted.is_uncommitted(10) && !uncommitted.is_uncommitted(9));
        uncommitted.record_change(10, key(0), None);
        uncommitted.record_change(11, key(0), value(1));
        uncommitted.record_change(12, key(1), value(7));
        let offset = |uncommitted: &UncommittedOffsets, partition| {
            uncommitted.committed(&key(partition)).map(|before| before.map(|before| before.offset))
        };
        assert_eq!((offset(&uncommitted, 0), offset(&uncommitted, 1)), (Some(None), Some(Some(7))));
        uncommitted.on_committed(11);
        assert_eq!((offset(&uncommitted, 0), offset(&uncommitted, 1)), (Some(Some(1)), Some(Some(7))));
        assert_eq!(uncommitted.changed_partitions(&"g".into()).count(), 2);
        uncommitted.on_committed(12);
        assert_eq!((offset(&uncommitted, 0), offset(&uncommitted, 1)), (None, Some(Some(7))));
        uncommitted.on_committed(13);
        assert!(uncommitted.changes.is_empty());
    }
}
