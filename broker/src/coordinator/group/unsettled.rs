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
type Before = VecDeque<(i64, Option<StoredOffset>)>;

/// Changes above the high watermark.
#[derive(Debug, Default)]
pub(super) struct Unsettled {
    high_watermark: i64,
    changes: BTreeMap<OffsetKey, Before>,
    /// The log offset following the latest change.
    end: i64,
    /// The high watermark at which to prune next.
    next_sweep: i64,
}

impl Unsettled {
    /// Advances the high watermark and prunes committed changes.
    pub(super) fn on_committed(&mut self, high_watermark: i64) {
        self.high_watermark = high_watermark;
        if self.changes.is_empty() || high_watermark < self.next_sweep {
            return;
        }
        self.changes.retain(|_, before| before.back().is_some_and(|(at, _)| *at >= high_watermark));
        self.next_sweep = self.end;
    }

    /// Returns whether the record at this log offset is still uncommitted.
    pub(super) fn is_above(&self, offset: i64) -> bool {
        offset >= self.high_watermark
    }

    /// Records that the uncommitted record at `record_offset` replaced the value `before`.
    pub(super) fn changed(&mut self, at: i64, key: OffsetKey, before: Option<StoredOffset>) {
        let high_watermark = self.high_watermark;
        let known = self.changes.entry(key).or_default();
        while known.front().is_some_and(|(at, _)| *at < high_watermark) {
            known.pop_front();
        }
        known.push_back((at, before));
        self.end = at.saturating_add(1);
    }

    /// Returns an offset's value as of the high watermark, or `Some(None)` if it had none. Returns `None` if the key
    /// has no uncommitted changes.
    pub(super) fn committed(&self, key: &OffsetKey) -> Option<Option<&StoredOffset>> {
        let mut before = self.changes.get(key)?.iter();
        before.find(|(at, _)| *at >= self.high_watermark).map(|(_, value)| value.as_ref())
    }

    /// Returns the group's partitions that have tracked changes.
    pub(super) fn of<'a>(&'a self, group: &'a ByteString) -> impl Iterator<Item = (&'a ByteString, i32)> {
        let first = (group.clone(), ByteString::new(), i32::MIN);
        let all = self.changes.range(first..).take_while(move |((of, _, _), _)| of == group);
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
    fn each_change_counts_when_it_is_committed() {
        let key = |partition| (ByteString::from("g"), ByteString::from("t"), partition);
        let mut unsettled = Unsettled::default();
        unsettled.on_committed(10);
        assert!(unsettled.is_above(10) && !unsettled.is_above(9));
        unsettled.changed(10, key(0), None);
        unsettled.changed(11, key(0), value(1));
        unsettled.changed(12, key(1), value(7));
        let offset = |unsettled: &Unsettled, partition| {
            unsettled.committed(&key(partition)).map(|before| before.map(|before| before.offset))
        };
        assert_eq!((offset(&unsettled, 0), offset(&unsettled, 1)), (Some(None), Some(Some(7))));
        unsettled.on_committed(11);
        assert_eq!((offset(&unsettled, 0), offset(&unsettled, 1)), (Some(Some(1)), Some(Some(7))));
        assert_eq!(unsettled.of(&"g".into()).count(), 2);
        unsettled.on_committed(12);
        assert_eq!((offset(&unsettled, 0), offset(&unsettled, 1)), (None, Some(Some(7))));
        unsettled.on_committed(13);
        assert!(unsettled.changes.is_empty());
    }
}
