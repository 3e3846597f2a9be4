//! The manifest of a backup, and the rules for reusing the segments of an earlier one.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use goatq_config::internal_topic::InternalTopic;
use goatq_objects::{SegmentName, SegmentSummary};
use goatq_protocol::{PartitionId, Uuid};
use goatq_rpc::backup::Settings;
use goatq_rpc::restore::TopicDescription;
use jiff::Timestamp;
use serde::{Deserialize, Serialize, Serializer};

use super::cut::Transactions;
use super::index::Root;
use super::pages::Page;

/// A segment ends with the fetch that reaches this size. It bounds what an interruption loses.
pub(super) const SEGMENT_BYTES: u64 = 64 << 20;
/// Without pages, this many segments that fit into one are copied again as one, to keep the manifest small.
const SMALL_SEGMENTS: usize = 32;
/// What a segment counts for in addition to its size, when a compacted partition's growth is measured.
const SEGMENT_OVERHEAD: u64 = 256 << 10;

/// Offsets by group, topic and partition.
pub(super) type GroupOffsets<T> = BTreeMap<String, BTreeMap<String, BTreeMap<i32, T>>>;

/// A backup. Format level 2 stores it as one document. Level 3 stores only its root there; see [`super::index`].
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Manifest {
    #[serde(skip_serializing)]
    pub(super) root: Option<Root>,
    pub(super) cluster_id: String,
    /// The backup holds all that was committed by this time.
    pub(super) time_ms: i64,
    /// Whether the operator asked to reuse nothing.
    pub(super) full: bool,
    /// Includes `__consumer_offsets`.
    pub(super) topics: Vec<TopicCopy>,
    pub(super) topic_defaults: BTreeMap<String, String>,
    pub(super) share_offsets: GroupOffsets<i64>,
    /// Only the root stores them.
    #[serde(skip)]
    pub(super) queue_states: GroupOffsets<String>,
    pub(super) settings: Settings,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct TopicCopy {
    pub(super) description: TopicDescription,
    pub(super) partitions: Vec<PartitionCopy>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PartitionCopy {
    /// The log start offset. The first segment may begin before it.
    pub(super) start_offset: i64,
    /// Segments that a restore takes from an earlier backup. They come first.
    #[serde(skip)]
    pub(super) earlier: Vec<Segment>,
    /// They list the segments before `segments`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) pages: Vec<Page>,
    pub(super) segments: Vec<Segment>,
    /// The time of the backup that began this copy or last brought it up to date.
    pub(super) updated_ms: i64,
    /// The size when this copy was first complete.
    pub(super) initial_bytes: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Segment {
    pub(super) id: Uuid,
    pub(super) summary: SegmentSummary,
    /// The leader epoch of the last batch, with which the leader detects a truncation.
    pub(super) last_epoch: i32,
    /// The CRC of the last batch, which identifies the log's history. Only format level 3 stores it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) last_crc: Option<u32>,
    pub(super) transactions: Transactions,
    /// If compaction had removed records from this range, the time of the backup that copied it.
    pub(super) compacted_by_ms: Option<i64>,
}

/// A backup as the commands show it.
#[derive(Debug, Clone, Serialize)]
pub struct Overview {
    pub id: String,
    pub cluster_id: String,
    pub time: String,
    #[serde(serialize_with = "as_list")]
    pub topics: Arc<[String]>,
    pub partitions: usize,
    pub(crate) users: usize,
    pub(crate) acls: usize,
    pub(crate) memberships: usize,
    /// Includes the segments that it shares with other backups.
    pub bytes: u64,
}

fn as_list<S: Serializer>(names: &Arc<[String]>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(names.iter())
}

impl Overview {
    /// Returns the overview of another backup with the same metadata.
    pub(super) fn of_backup(&self, time_ms: i64, bytes: u64) -> Self {
        Self { id: id_at(time_ms), time: time_text(time_ms), bytes, ..self.clone() }
    }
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

    pub(super) fn is_compacted(&self, topic: &TopicDescription) -> bool {
        self.config(topic, "cleanup.policy").to_lowercase().contains("compact")
    }

    pub(super) fn user_topics(&self) -> impl Iterator<Item = &TopicCopy> + Clone {
        self.topics.iter().filter(|topic| !holds_offsets(&topic.description))
    }

    pub(super) fn copies(&self) -> impl Iterator<Item = (PartitionId, &PartitionCopy)> {
        self.topics.iter().flat_map(|topic| (0..).map(|index| (topic.description.id, index)).zip(&topic.partitions))
    }

    pub(super) fn into_copies(self) -> impl Iterator<Item = (PartitionId, PartitionCopy)> {
        self.topics.into_iter().flat_map(|TopicCopy { description: TopicDescription { id, .. }, partitions }| {
            (0..).map(move |index| (id, index)).zip(partitions)
        })
    }

    pub(super) fn bytes(&self) -> u64 {
        self.root.as_ref().map_or_else(|| self.copies().map(|(_, copy)| copy.bytes()).sum(), |root| root.bytes)
    }

    /// Returns a topic's `retention.ms` or `retention.bytes`, if it deletes by that limit.
    pub(super) fn retention(&self, topic: &TopicDescription, key: &str) -> Option<i64> {
        if topic.keeps_letters && !topic.configs.contains_key(key) {
            return None;
        }
        let deletes = self.config(topic, "cleanup.policy").to_lowercase().contains("delete");
        self.config(topic, key).parse().ok().filter(|limit| deletes && *limit >= 0)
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
            partitions: self.user_topics().map(|topic| topic.description.leader_epochs.len()).sum(),
            users: self.settings.users(),
            acls: self.settings.acls.len() - self.settings.memberships(),
            memberships: self.settings.memberships(),
            bytes: self.bytes(),
        }
    }
}

impl Segment {
    pub(super) fn name(&self, (topic_id, partition): PartitionId) -> SegmentName {
        SegmentName { topic_id, partition, base_offset: self.summary.base_offset, id: self.id }
    }
}

fn bytes<'a>(segments: impl IntoIterator<Item = &'a Segment>) -> u64 {
    segments.into_iter().map(|segment| segment.summary.seal.size).sum()
}

impl PartitionCopy {
    pub(super) fn empty(start_offset: i64, time_ms: i64) -> Self {
        Self { start_offset, updated_ms: time_ms, ..Self::default() }
    }

    pub(super) fn end_offset(&self) -> i64 {
        self.segments.last().or(self.earlier.last()).map_or(self.start_offset, |segment| segment.summary.next_offset)
    }

    pub(super) fn bytes(&self) -> u64 {
        bytes(self.earlier.iter().chain(&self.segments)) + self.pages.iter().map(|page| page.bytes).sum::<u64>()
    }

    pub(super) fn segment_count(&self) -> u64 {
        self.segments.len() as u64 + self.pages.iter().map(|page| page.segments).sum::<u64>()
    }

    /// Returns whether records written after `time_ms` may have replaced earlier ones before they were copied.
    pub(super) fn is_compacted_after(&self, time_ms: i64) -> bool {
        let segments = self.earlier.iter().chain(&self.segments).map(|segment| segment.compacted_by_ms);
        segments.chain(self.pages.iter().map(|page| page.compacted_by_ms)).any(|by_ms| by_ms > Some(time_ms))
    }

    /// Returns what a new backup of these offsets should keep of this copy. Its first page may still need trimming.
    pub(super) fn reused(
        mut self,
        Range { start, end }: Range<i64>,
        is_compacted: bool,
        has_pages: bool,
    ) -> Option<Self> {
        if start < self.start_offset || end < self.end_offset() {
            return None;
        }
        self.start_offset = start;
        self.pages.retain(|page| page.next_offset > start);
        self.segments.retain(|segment| segment.summary.next_offset > start);
        if is_compacted {
            // The copy keeps what compaction removes, so it starts afresh when it has doubled.
            let weight = self.bytes() + self.segment_count() * SEGMENT_OVERHEAD;
            if self.initial_bytes.is_some_and(|initial| weight > 2 * initial + SEGMENT_BYTES) {
                return None;
            }
        } else if let Some(first) = self.segments.len().checked_sub(SMALL_SEGMENTS).filter(|_| !has_pages)
            && bytes(&self.segments[first..]) < SEGMENT_BYTES
        {
            self.segments.truncate(first);
        }
        (!self.segments.is_empty()).then_some(self)
    }
}

#[cfg(test)]
mod tests {
    use goatq_objects::Seal;

    use super::*;

    /// Returns a copy whose segments have ten offsets each.
    fn copy(segments: i64, size: u64) -> PartitionCopy {
        let seal = Seal { size, ..Seal::default() };
        let segment = |n| Segment {
            id: Uuid::ZERO,
            summary: SegmentSummary { base_offset: n * 10, next_offset: n * 10 + 10, max_timestamp: 0, seal },
            last_epoch: 0,
            last_crc: None,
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
        let kept = |copy: PartitionCopy, start, end, compacted| {
            Some(copy.reused(start..end, compacted, false)?.segments.len())
        };
        assert_eq!(kept(copy(3, 100), 15, 40, false), Some(2));
        assert_eq!(kept(copy(3, 100), 30, 40, false), None, "expired");
        assert_eq!(kept(copy(3, 100), 0, 29, false), None, "truncated");
        assert_eq!(kept(copy(33, 100), 0, 400, false), Some(1), "small segments");
        assert_eq!(kept(copy(33, SEGMENT_BYTES), 0, 400, false), Some(33));
        assert_eq!(kept(copy(2, SEGMENT_BYTES), 0, 400, true), Some(2));
        assert_eq!(kept(copy(3, SEGMENT_BYTES), 0, 400, true), None, "more than doubled");
    }
}
