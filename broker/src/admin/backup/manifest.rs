//! The manifest of a backup, and the rules for reusing the segments of an earlier one.

use std::collections::BTreeMap;

use goatq_controller::image::ConfigKind;
use goatq_protocol::Uuid;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::cut::Transactions;
use crate::api::backup::wire::Settings;
use crate::cluster::auto_create::InternalTopic;
use crate::mirror::restore::TopicDescription;
use crate::objects::{SegmentName, SegmentSummary};

/// A segment ends with the fetch that reaches this size. It bounds what an interruption loses.
pub(super) const SEGMENT_BYTES: u64 = 64 << 20;
/// This many segments that fit into one are copied again as one, so that frequent backups keep manifests small.
const SMALL_SEGMENTS: usize = 32;
/// What a segment counts for in addition to its size, when a compacted partition's growth is measured.
const SEGMENT_OVERHEAD: u64 = 256 << 10;

/// Offsets by group, topic and partition.
pub(super) type GroupOffsets<T> = BTreeMap<String, BTreeMap<String, BTreeMap<i32, T>>>;

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub(super) cluster_id: String,
    /// The backup holds all that was committed by this time.
    pub(super) time_ms: i64,
    /// Whether the operator asked to reuse nothing.
    pub(super) full: bool,
    /// Includes `__consumer_offsets`.
    pub(super) topics: Vec<TopicCopy>,
    pub(super) topic_defaults: BTreeMap<String, String>,
    pub(super) share_offsets: GroupOffsets<i64>,
    pub(super) settings: Settings,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct TopicCopy {
    pub(super) description: TopicDescription,
    pub(super) partitions: Vec<PartitionCopy>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct PartitionCopy {
    /// The log start offset. The first segment may begin before it.
    pub(super) start_offset: i64,
    pub(super) segments: Vec<Segment>,
    /// The time of the backup that began this copy or last brought it up to date.
    pub(super) updated_ms: i64,
    /// The size when this copy was first complete.
    pub(super) initial_bytes: Option<u64>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Segment {
    pub(super) id: Uuid,
    pub(super) summary: SegmentSummary,
    /// The leader epoch of the last batch, with which the leader detects a truncation.
    pub(super) last_epoch: i32,
    pub(super) transactions: Transactions,
    /// If compaction had removed records from this range, the time of the backup that copied it.
    pub(super) compacted_by_ms: Option<i64>,
}

/// A backup as the commands show it.
#[derive(Debug, Serialize)]
pub(crate) struct Overview {
    pub(crate) id: String,
    pub(crate) cluster_id: String,
    pub(crate) time: String,
    pub(crate) topics: Vec<String>,
    pub(crate) partitions: usize,
    pub(crate) users: usize,
    pub(crate) acls: usize,
    /// Includes the segments that it shares with other backups.
    pub(crate) bytes: u64,
}

/// Returns the id of a backup at this time. Ids sort by time.
pub(super) fn id_at(time_ms: i64) -> String {
    time_text(time_ms).replace(['-', ':'], "")
}

pub(super) fn time_text(time_ms: i64) -> String {
    let limit = if time_ms < 0 { Timestamp::UNIX_EPOCH } else { Timestamp::MAX };
    format!("{:.3}", Timestamp::from_millisecond(time_ms).unwrap_or(limit))
}

pub(super) fn holds_offsets(topic: &TopicDescription) -> bool {
    topic.name == InternalTopic::ConsumerOffsets.name()
}

impl Manifest {
    pub(super) fn id(&self) -> String {
        id_at(self.time_ms)
    }

    pub(super) fn user_topics(&self) -> impl Iterator<Item = &TopicCopy> + Clone {
        self.topics.iter().filter(|topic| !holds_offsets(&topic.description))
    }

    pub(super) fn segments(&self) -> impl Iterator<Item = (SegmentName, &Segment)> {
        self.topics.iter().flat_map(TopicCopy::segments)
    }

    /// Returns a topic's effective value of a config.
    pub(super) fn config<'a>(&'a self, topic: &'a TopicDescription, key: &str) -> &'a str {
        topic.configs.get(key).or(self.topic_defaults.get(key)).map_or("", |value| value.trim())
    }

    pub(crate) fn overview(&self) -> Overview {
        Overview {
            id: self.id(),
            cluster_id: self.cluster_id.clone(),
            time: time_text(self.time_ms),
            topics: self.user_topics().map(|topic| topic.description.name.clone()).collect(),
            partitions: self.user_topics().map(|topic| topic.partitions.len()).sum(),
            users: self.settings.configs.iter().filter(|(resource, _)| resource.kind == ConfigKind::ScramUser).count(),
            acls: self.settings.acls.len(),
            bytes: bytes(self.segments().map(|(_, segment)| segment)),
        }
    }
}

impl TopicCopy {
    pub(super) fn segments(&self) -> impl Iterator<Item = (SegmentName, &Segment)> {
        (0..).zip(&self.partitions).flat_map(move |(index, partition)| {
            partition.segments.iter().map(move |segment| (segment.name(self.description.id, index), segment))
        })
    }

    /// Returns whether records written after `time_ms` may have replaced earlier ones before they were copied.
    pub(super) fn is_compacted_after(&self, time_ms: i64) -> bool {
        self.segments().any(|(_, segment)| segment.compacted_by_ms > Some(time_ms))
    }
}

impl Segment {
    pub(super) fn name(&self, topic_id: Uuid, partition: i32) -> SegmentName {
        SegmentName { topic_id, partition, base_offset: self.summary.base_offset, id: self.id }
    }
}

pub(super) fn bytes<'a>(segments: impl IntoIterator<Item = &'a Segment>) -> u64 {
    segments.into_iter().map(|segment| segment.summary.seal.size).sum()
}

impl PartitionCopy {
    pub(super) fn empty(start_offset: i64, time_ms: i64) -> Self {
        Self { start_offset, updated_ms: time_ms, ..Self::default() }
    }

    pub(super) fn end_offset(&self) -> i64 {
        self.segments.last().map_or(self.start_offset, |segment| segment.summary.next_offset)
    }

    /// Returns what a new backup of the offsets `start..end` should keep of this copy.
    pub(super) fn reused(mut self, start: i64, end: i64, is_compacted: bool) -> Option<Self> {
        if start < self.start_offset || end < self.end_offset() {
            return None;
        }
        self.start_offset = start;
        self.segments.retain(|segment| segment.summary.next_offset > start);
        if is_compacted {
            // The copy keeps what compaction removes, so it starts afresh when it has doubled.
            let weight = bytes(&self.segments) + self.segments.len() as u64 * SEGMENT_OVERHEAD;
            if self.initial_bytes.is_some_and(|initial| weight > 2 * initial + SEGMENT_BYTES) {
                return None;
            }
        } else if let Some(first) = self.segments.len().checked_sub(SMALL_SEGMENTS)
            && bytes(&self.segments[first..]) < SEGMENT_BYTES
        {
            self.segments.truncate(first);
        }
        (!self.segments.is_empty()).then_some(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::objects::Seal;

    /// Returns a copy whose segments have ten offsets each.
    fn copy(segments: i64, size: u64) -> PartitionCopy {
        let seal = Seal { size, ..Seal::default() };
        let segment = |n| Segment {
            id: Uuid::ZERO,
            summary: SegmentSummary { base_offset: n * 10, next_offset: n * 10 + 10, max_timestamp: 0, seal },
            last_epoch: 0,
            transactions: Transactions::default(),
            compacted_by_ms: None,
        };
        PartitionCopy {
            segments: (0..segments).map(segment).collect(),
            initial_bytes: Some(size),
            ..Default::default()
        }
    }

    #[test]
    fn a_backup_reuses_the_segments_that_the_log_still_has() {
        let kept =
            |copy: PartitionCopy, start, end, compacted| Some(copy.reused(start, end, compacted)?.segments.len());
        assert_eq!(kept(copy(3, 100), 15, 40, false), Some(2));
        assert_eq!(kept(copy(3, 100), 30, 40, false), None, "expired");
        assert_eq!(kept(copy(3, 100), 0, 29, false), None, "truncated");
        assert_eq!(kept(copy(33, 100), 0, 400, false), Some(1), "small segments");
        assert_eq!(kept(copy(33, SEGMENT_BYTES), 0, 400, false), Some(33));
        assert_eq!(kept(copy(2, SEGMENT_BYTES), 0, 400, true), Some(2));
        assert_eq!(kept(copy(3, SEGMENT_BYTES), 0, 400, true), None, "more than doubled");
    }
}
