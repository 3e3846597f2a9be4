//! Frees the finished records behind an old job, which retention cannot delete from the start of the log.
//!
//! A replica rewrites the segments that are past their retention with only the records that must stay. It does so once
//! half of a segment's jobs have finished, which bounds how often a record is copied.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::Range;

use goatq_protocol::record::RecordView;
use goatq_storage::error::LogError;
use goatq_storage::log::Thinning;

use crate::Partition;

/// The unfinished records of all queues on a partition.
pub trait Backlogs {
    fn contains(&self, offset: i64) -> bool;

    /// Returns at least the number of unfinished offsets in a range.
    fn count(&self, offsets: &Range<i64>) -> i64;
}

/// By the base offset of a rewritten segment: what it held afterwards. A restart costs one more rewrite of each.
pub(super) type Reclaimed = BTreeMap<i64, Rest>;

#[derive(Debug, Clone, Copy)]
pub(super) struct Rest {
    jobs: i64,
    /// When the last of the other records loses its claim.
    claimed_until_ms: Option<i64>,
}

impl Partition {
    /// Rewrites the expired segments in which most jobs are finished. Returns the bytes freed. Blocks.
    pub fn reclaim(
        &self,
        backlogs: &dyn Backlogs,
        now_ms: i64,
        is_stopping: &dyn Fn() -> bool,
    ) -> Result<u64, LogError> {
        let log = self.log();
        let high_watermark = self.high_watermark();
        let topic = self.config();
        let Some(claims) = self.claims() else { return Ok(0) };
        if !topic.delete || self.is_tiered() {
            return Ok(0);
        }
        let expired = |retention_ms| log.expired_end(retention_ms, topic.log.retention_bytes, now_ms, high_watermark);
        let end = expired(topic.log.retention_ms)?;
        let by_size = expired(-1)?;
        let deletable = self.retention_limit(now_ms, is_stopping)?;
        let mut spans = log.segment_spans();
        spans.retain(|(offsets, _)| !offsets.is_empty() && deletable < offsets.end && offsets.end <= end);
        let mut known = std::mem::take(&mut *self.queue.reclaimed.lock());
        known.retain(|base, _| spans.iter().any(|(offsets, _)| offsets.start == *base));
        let mut freed = 0;
        let mut previous = None;
        for (offsets, bytes) in spans {
            let jobs = backlogs.count(&offsets);
            let is_due = known.get(&offsets.start).map_or(jobs <= (offsets.end - offsets.start) / 2, |rest| {
                (jobs < rest.jobs && jobs <= rest.jobs / 2) || rest.claimed_until_ms.is_some_and(|ms| ms <= now_ms)
            });
            if !is_due || is_stopping() {
                previous = known.contains_key(&offsets.start).then_some((offsets.start, bytes));
                continue;
            }
            // The little that is left of the segments behind one job goes into one file.
            let joined = previous.filter(|(_, before)| *before <= bytes);
            let range = joined.map_or(offsets.start, |(base, _)| base)..offsets.end;
            let claimed_until_ms = Cell::new(None);
            let keeps = |record: &RecordView| {
                let until_ms = claims.kept_until_ms(record, by_size).filter(|until_ms| *until_ms > now_ms);
                claimed_until_ms.update(|latest| latest.max(until_ms));
                until_ms.is_some() || backlogs.contains(record.offset)
            };
            log.seal_at(offsets.end, now_ms)?;
            let mut thinning = Thinning::new(&keeps, now_ms, high_watermark);
            (thinning.max_message_bytes, thinning.is_stopping) = (topic.max_message_bytes, is_stopping);
            let Some(done) = log.thin(range.clone(), &thinning)? else { break };
            known.remove(&offsets.start);
            known.insert(range.start, Rest { jobs: backlogs.count(&range), claimed_until_ms: claimed_until_ms.get() });
            freed += done.bytes_before.saturating_sub(done.bytes_after);
            previous = Some((range.start, done.bytes_after));
        }
        *self.queue.reclaimed.lock() = known;
        Ok(freed)
    }
}
