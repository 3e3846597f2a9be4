//! The offsets that a source deleted before its mirror copied them, kept as annotations of the mirror.

use std::fmt;
use std::ops::Range;

use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};

use super::read_only;
use crate::decide::subjects::MIRROR_GAPS;
use crate::image::MetadataImage;
use crate::record::MetadataRecord;

/// Most ranges of one partition. Beyond that, the oldest two become one.
const MAX_RANGES: usize = 8;
/// Stands for an entry that cannot be read. As a compacted range, it stays until an operator accepts it.
const UNKNOWN: Range<i64> = 0..i64::MAX;

/// A time at which a copy had all of the source's records. The source has compacted no later record before that time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaughtUp {
    /// By the wall clock of the copy's leader.
    pub time_ms: i64,
    /// The source's high watermark at that time.
    pub end_offset: i64,
}

/// The gaps of one partition. A range does not include its end.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Gaps {
    /// The offsets that fell below the source's log start offset, in ascending order.
    deleted: Vec<Range<i64>>,
    /// Offsets among which the source's compaction may have removed tombstones.
    compacted: Option<Range<i64>>,
    /// When the copy of a compacted partition began.
    began_ms: Option<i64>,
    /// When that copy was last known to be caught up. Release 0.8 ignores the field, and drops it with its next change.
    #[serde(skip_serializing_if = "Option::is_none")]
    caught_up: Option<CaughtUp>,
}

impl Gaps {
    /// Returns what the metadata holds for a partition. An entry without ranges says that the copy has begun.
    pub fn recorded(image: &MetadataImage, mirror_id: Uuid, topic_id: Uuid, partition: i32) -> Option<Self> {
        let recorded = MIRROR_GAPS.of_mirror(mirror_id).read(image, &(topic_id, partition));
        recorded.unwrap_or_else(|_| Some(Self { compacted: Some(UNKNOWN), ..Self::default() }))
    }

    /// Returns the offset that follows the last gap, if there is a gap.
    pub fn end(&self) -> Option<i64> {
        self.deleted.iter().chain(&self.compacted).map(|range| range.end).max()
    }

    /// Whether tombstones may be missing, so that the copy has keys which the source has deleted.
    pub fn may_lack_tombstones(&self) -> bool {
        self.compacted.is_some()
    }

    /// Returns when the copy of a compacted partition began.
    pub fn began_ms(&self) -> Option<i64> {
        self.began_ms
    }

    /// Sets that time. The earliest one stays.
    pub fn begin(&mut self, time_ms: i64) {
        self.began_ms = Some(self.began_ms.map_or(time_ms, |earlier| earlier.min(time_ms)));
    }

    /// Returns when the copy of a compacted partition was last known to be caught up.
    pub fn caught_up(&self) -> Option<CaughtUp> {
        self.caught_up
    }

    /// Adds offsets among which tombstones may be missing.
    pub fn add_compacted(&mut self, range: Range<i64>) {
        let known = self.compacted.get_or_insert(range.clone());
        *known = known.start.min(range.start)..known.end.max(range.end);
    }

    /// Whether there is no gap.
    pub fn is_empty(&self) -> bool {
        self.end().is_none()
    }

    /// Adds deleted offsets, unless there are none.
    pub fn add(&mut self, range: Range<i64>) {
        self.deleted.extend((!range.is_empty()).then_some(range));
        self.deleted.sort_by_key(|range| range.start);
        self.deleted.dedup_by(|next, kept| {
            let touches = next.start <= kept.end;
            kept.end = if touches { kept.end.max(next.end) } else { kept.end };
            touches
        });
        if self.deleted.len() > MAX_RANGES {
            self.deleted[0].end = self.deleted.remove(1).end;
        }
    }

    /// Adds the ranges of `other`. Its [`CaughtUp`] replaces this one, whose leader's clock may have been ahead.
    pub fn merge(&mut self, other: &Self) {
        other.deleted.iter().for_each(|range| self.add(range.clone()));
        other.compacted.iter().for_each(|range| self.add_compacted(range.clone()));
        other.began_ms.into_iter().for_each(|time_ms| self.begin(time_ms));
        self.caught_up = other.caught_up.or(self.caught_up);
    }

    /// Removes the ranges that end at or before `offset`.
    pub fn remove_up_to(&mut self, offset: i64) {
        self.deleted.retain(|range| range.end > offset);
        self.compacted.take_if(|range| range.end <= offset);
    }
}

impl From<CaughtUp> for Gaps {
    fn from(caught_up: CaughtUp) -> Self {
        Self { caught_up: Some(caught_up), ..Self::default() }
    }
}

/// Says what the source did, as in `deleted offset(s) 2 to 5`.
impl fmt::Display for Gaps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.compacted == Some(UNKNOWN) {
            return f.write_str("may have deleted any offsets (the list of gaps is unreadable)");
        }
        let text = |range: &Range<i64>| match range.end.saturating_sub(1) {
            last if last == range.start => last.to_string(),
            last => format!("{} to {last}", range.start),
        };
        let deleted = self.deleted.iter().map(text).collect::<Vec<_>>().join(", ");
        let deleted = (!deleted.is_empty()).then(|| format!("deleted offset(s) {deleted}"));
        let compacted =
            self.compacted.as_ref().map(|range| format!("may have removed tombstones at offset(s) {}", text(range)));
        f.write_str(&deleted.into_iter().chain(compacted).collect::<Vec<_>>().join(" and "))
    }
}

/// A change to the gaps of one partition.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum GapChange {
    /// Adds these gaps, and creates the partition's entry even if there are none.
    Add(Gaps),
    /// Removes the gaps that end at or before this offset.
    RemoveUpTo(i64),
}

/// Returns the records for at most one change per partition.
pub(super) fn change(
    image: &MetadataImage,
    mirror_id: Uuid,
    changes: &[(Uuid, i32, GapChange)],
) -> Vec<MetadataRecord> {
    let records = changes.iter().filter_map(|(topic_id, partition, change)| {
        read_only(image, mirror_id, *topic_id).and(image.topics.by_id(topic_id)?.partition(*partition))?;
        let before = Gaps::recorded(image, mirror_id, *topic_id, *partition);
        let mut gaps = before.clone().unwrap_or_default();
        match change {
            GapChange::Add(more) => gaps.merge(more),
            GapChange::RemoveUpTo(offset) => gaps.remove_up_to(*offset),
        }
        (before.as_ref() != Some(&gaps))
            .then(|| MIRROR_GAPS.of_mirror(mirror_id).set(&(*topic_id, *partition), Some(&gaps)))
    });
    records.collect()
}

/// Records since when the copy of a compacted partition has been behind.
pub(super) fn begin(mirror_id: Uuid, topic_id: Uuid, partition: i32, time_ms: i64) -> MetadataRecord {
    let mut gaps = Gaps::default();
    gaps.begin(time_ms);
    MIRROR_GAPS.of_mirror(mirror_id).set(&(topic_id, partition), Some(&gaps))
}

/// Removes the entries of the topics that have been deleted or for which `ends` is true.
pub(super) fn remove(image: &MetadataImage, mirror_id: Uuid, ends: impl Fn(Uuid) -> bool) -> Vec<MetadataRecord> {
    MIRROR_GAPS.of_mirror(mirror_id).remove_if(image, |(id, _)| ends(id) || read_only(image, mirror_id, id).is_none())
}
