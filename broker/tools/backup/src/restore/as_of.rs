//! Finds what a restore as of a time lacks, because the cluster removed it before the backup after that time.
//!
//! A backup knows each partition's log start offset, but not when it moved. Records that DeleteRecords removed between
//! two backups may or may not have existed at a time between them, so the operator decides.

use futures_util::{StreamExt, TryStreamExt, stream};
use goatq_admin::Result;
use goatq_protocol::PartitionId;

use super::RestoreOptions;
use crate::manifest::{Manifest, PartitionCopy, Segment, TopicCopy, holds_offsets};
use crate::repository::Repository;

/// A restore to a time before its backup's.
pub(super) struct AsOf<'a> {
    pub(super) repository: &'a Repository,
    pub(super) options: &'a RestoreOptions,
    pub(super) time_ms: i64,
    pub(super) backup: &'a Manifest,
    /// The last backup that is not after the time.
    pub(super) previous: Option<&'a Manifest>,
    /// Whether the cluster lost data of that backup before the chosen one.
    pub(super) has_lost: bool,
}

/// One partition in both backups.
struct Pair<'a> {
    id: PartitionId,
    label: String,
    new: &'a PartitionCopy,
    old: Option<(&'a Manifest, &'a TopicCopy, &'a PartitionCopy)>,
}

/// The copy to restore in place of the backup's, and what the result lacks.
type Choice = (Option<PartitionCopy>, Option<String>);

impl AsOf<'_> {
    /// Returns the topic to restore, and adds to `gaps` what it lacks.
    pub(super) async fn adjust(&self, topic: &TopicCopy, gaps: &mut Vec<String>) -> Result<TopicCopy> {
        let topic_id = topic.description.id;
        let name = &topic.description.name;
        let old =
            self.previous.and_then(|old| Some((old, old.topics.iter().find(|it| it.description.id == topic_id)?)));
        let pairs = (0..).zip(&topic.partitions).map(|(index, new)| Pair {
            id: (topic_id, index),
            label: format!("partition {name}-{index}"),
            new,
            old: old.and_then(|(backup, topic)| Some((backup, topic, topic.partitions.get(index as usize)?))),
        });
        let choices = stream::iter(pairs).map(|pair| self.choose(pair)).buffered(self.options.parallel);
        let mut adjusted = topic.clone();
        for (partition, (copy, gap)) in adjusted.partitions.iter_mut().zip(choices.try_collect::<Vec<_>>().await?) {
            *partition = copy.unwrap_or_else(|| std::mem::take(partition));
            gaps.extend(gap);
        }
        // The later backup knows nothing of a policy that has ended.
        let was_compacted = old.is_some_and(|(backup, old)| {
            backup.time_ms != self.time_ms
                && backup.is_compacted(&old.description)
                && !self.backup.is_compacted(&topic.description)
        });
        if was_compacted || adjusted.partitions.iter().any(|copy| copy.is_compacted_after(self.time_ms)) {
            let name = self.options.rename_to.as_ref().unwrap_or(name);
            gaps.push(match holds_offsets(&topic.description) {
                true => "group offsets are compacted: those of that time may be missing or older".to_owned(),
                false => {
                    format!("topic {name} is compacted: keys written again after that time may be missing or older")
                }
            });
        }
        Ok(adjusted)
    }

    async fn choose(&self, pair: Pair<'_>) -> Result<Choice> {
        let Pair { id, label, new, old } = &pair;
        let start = new.start_offset;
        let old_start = old.map_or(0, |(_, _, copy)| copy.start_offset);
        if let Some((_, _, copy)) = old.filter(|(backup, ..)| backup.time_ms == self.time_ms) {
            let differs = start != old_start || new.is_compacted_after(self.time_ms) || self.has_lost;
            return Ok((differs.then(|| copy.clone()), None));
        }
        if start <= old_start {
            return Ok((None, None));
        }
        let deleted = format!("{label}: offsets {old_start} to {} were deleted, perhaps after that time", start - 1);
        let Some((backup, topic, copy)) = old.filter(|(_, _, copy)| !copy.segments.is_empty()) else {
            return Ok((None, Some(format!("{deleted}, and no backup before that time has them"))));
        };
        let earlier = if self.has_lost { None } else { self.missing_segments(*id, copy, new).await? };
        let previous = backup.id();
        let end = copy.end_offset();
        Ok(match earlier {
            Some(earlier)
                if self.options.include_deleted || self.have_expired(&pair, (backup, topic, copy)).await? =>
            {
                (Some(PartitionCopy { start_offset: old_start, earlier, ..(*new).clone() }), None)
            }
            Some(_) => (None, Some(format!("{deleted}; --include-deleted takes them from backup {previous}"))),
            None => (None, Some(format!("{deleted}; restore backup {previous} for those below {end}"))),
        })
    }

    /// Returns the segments of `old` that come before those of `new`, if together they form one log.
    async fn missing_segments(
        &self,
        id: PartitionId,
        old: &PartitionCopy,
        new: &PartitionCopy,
    ) -> Result<Option<Vec<Segment>>> {
        if old.end_offset() < new.start_offset {
            return Ok(None);
        }
        let first = self.repository.segment_at(id, new, new.start_offset).await?;
        let mut segments = Vec::<Segment>::new();
        let mut offset = old.start_offset;
        while let Some(segment) = self.repository.segment_at(id, old, offset).await? {
            match &first {
                Some(first) if first.id == segment.id => return Ok(Some(segments)),
                Some(first) if first.summary.base_offset <= segment.summary.base_offset => break,
                _ => offset = segment.summary.next_offset,
            }
            segments.push(segment);
        }
        // A copy that started afresh does not know where such a transaction began.
        let splits_transaction = first.is_some() && segments.last().is_some_and(|last| last.transactions.has_open());
        Ok((!splits_transaction).then_some(segments))
    }

    /// Returns whether the retention settings of the earlier backup explain the later one's log start offset.
    async fn have_expired(
        &self,
        pair: &Pair<'_>,
        (backup, topic, old): (&Manifest, &TopicCopy, &PartitionCopy),
    ) -> Result<bool> {
        let limit = |key| backup.retention(&topic.description, key);
        if limit("retention.bytes").is_some_and(|bytes| pair.new.bytes() >= bytes.unsigned_abs()) {
            return Ok(true);
        }
        let Some(retention_ms) = limit("retention.ms") else { return Ok(false) };
        let last_deleted = self.repository.timestamp_at(pair.id, old, pair.new.start_offset - 1).await?;
        Ok(last_deleted.is_some_and(|timestamp| timestamp < self.backup.time_ms.saturating_sub(retention_ms)))
    }
}
