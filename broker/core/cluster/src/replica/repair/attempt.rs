//! One attempt to repair every damaged segment of a replica.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use goatq_metadata::image::PartitionImage;
use goatq_partition::{Partition, RepairOrders, RepairStatus};
use goatq_runtime::telemetry::log_limiter::log_limited;
use goatq_storage::error::LogError;
use goatq_storage::log::{Log, LossKind, LossReport, SegmentRepair};

use super::SegmentRepairer;
use super::headers::HeaderRepairError;
use super::sources::{Found, GoodCopy, Source, Sources};

#[derive(Debug, thiserror::Error)]
enum RepairError {
    #[error("the segment changed during its repair")]
    Changed,
    #[error("the source replica lacks offset {0}")]
    Incomplete(i64),
    #[error("cannot read the source replica: {0}")]
    Source(String),
    #[error("the leader's log diverges at records that may be committed, so the replica keeps them for now: {0}")]
    Disputed(HeaderRepairError),
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

#[derive(Default)]
pub(super) struct Outcome {
    pub(super) status: RepairStatus,
    pub(super) has_progressed: bool,
    /// Whether no source supplied some committed records, so that another leader could not serve them either.
    pub(super) lacks_committed_records: bool,
}

/// What to do at the start of a hole.
enum Step {
    Add(GoodCopy),
    Relabel,
    Delete { until: i64 },
    StartAt { offset: i64 },
    Skip { until: i64 },
    Leave { until: i64 },
}

struct Attempt<'a> {
    repairer: &'a SegmentRepairer,
    partition: &'a Arc<Partition>,
    log: Arc<Log>,
    sources: Sources<'a>,
    orders: RepairOrders,
    outcome: Outcome,
}

pub(super) async fn run(repairer: &SegmentRepairer, partition: &Arc<Partition>, assigned: PartitionImage) -> Outcome {
    let sources = Sources::new(repairer, partition, assigned);
    let orders = partition.take_repair_orders();
    let mut attempt =
        Attempt { repairer, partition, log: partition.log(), sources, orders, outcome: Outcome::default() };
    let result = attempt.repair_all().await;
    let mut outcome = attempt.outcome;
    let status = &mut outcome.status;
    status.error = result.err().map(|error| error.to_string()).or(status.error.take());
    if let Some(error) = &status.error {
        log_limited!(partition.log_limiter, error, ?partition, error, "cannot repair the replica yet; retrying");
    }
    if !status.lost.is_empty() && status.lost != partition.repair_status().lost {
        let first = status.lost[0].start;
        let last = status.lost[0].end - 1;
        tracing::error!(
            ?partition,
            first,
            last,
            ranges = status.lost.len(),
            "no replica has an intact copy of these offsets; `goatq cluster doctor` shows how to move on"
        );
    }
    outcome
}

impl Attempt<'_> {
    async fn repair_all(&mut self) -> Result<(), RepairError> {
        let mut result = Ok(());
        if let Some(disputed) = self.orders.disputed.take() {
            result = self.repairer.settle(self.partition, disputed).await.map_err(RepairError::Disputed);
        }
        if !self.partition.cuts_overlapping_segments() {
            self.on_log(|log, _| log.set_aside_covered()).await?;
        }
        for (peer, offset) in std::mem::take(&mut self.orders.replacements) {
            result = result.and(self.replace(offset, Source::Replica(peer)).await);
        }
        for segment in self.on_log(|log, now_ms| log.inspect(now_ms)).await? {
            let before = self.damaged_count();
            result = result.and(self.repair(segment).await);
            self.outcome.has_progressed |= self.damaged_count() < before;
        }
        result
    }

    fn damaged_count(&self) -> i64 {
        self.log.damaged_offsets().iter().map(|offsets| offsets.end - offsets.start).sum()
    }

    async fn repair(&mut self, segment: Range<i64>) -> Result<(), RepairError> {
        let mut holes = self.log.damaged_offsets();
        holes.retain(|hole| segment.contains(&hole.start));
        // A rewrite is costly, so it begins only once it is known to help.
        let mut is_worthwhile = holes.is_empty();
        for mut hole in holes {
            while !hole.is_empty() && !is_worthwhile {
                match self.next_step(hole.clone()).await {
                    Step::Leave { until } => hole.start = until,
                    Step::Delete { until } => return self.delete(until),
                    Step::StartAt { offset } => return self.start_after(hole.start..offset).await,
                    Step::Add(copy) if self.match_compaction(&segment, &copy).await? => return Ok(()),
                    Step::Add(_) | Step::Relabel | Step::Skip { .. } => is_worthwhile = true,
                }
            }
        }
        if is_worthwhile { self.fill_holes(segment.start).await } else { Ok(()) }
    }

    async fn next_step(&mut self, hole: Range<i64>) -> Step {
        let until = match self.sources.find(hole.start).await {
            Found::Copy(copy) => return Step::Add(copy),
            Found::Deleted { until } => return Step::Delete { until: until.min(hole.end) },
            Found::Missing { until } => until.min(hole.end),
        };
        let failure = self.sources.failure();
        let is_certain = failure.is_none();
        if let Some(failure) = failure {
            self.outcome.status.error = Some(format!("offsets {}-{} are damaged; {failure}", hole.start, until - 1));
        }
        let is_accepted = self.orders.accepted_losses.iter().any(|it| it.start <= hole.start && until <= it.end);
        // The replica needs no copy of such a batch, and only prefers another's word on its epoch.
        // It does not wait for that while the leader cannot serve the batch, or while it is out of the ISR.
        let is_blocked = self.sources.has_heard_leader() || !self.sources.is_local_in_sync();
        let has_waited = self.partition.repair_status().error.is_some() && is_blocked;
        if self.log.crc_of_mislabeled(hole.start).is_some() && (is_certain || is_accepted || has_waited) {
            return Step::Relabel;
        }
        if is_accepted {
            return Step::Skip { until };
        }
        if is_certain && self.is_missing_start(hole.start..until).await {
            return Step::StartAt { offset: until };
        }
        self.outcome.lacks_committed_records |= hole.start < self.partition.high_watermark();
        let lost = &mut self.outcome.status.lost;
        match lost.last_mut().filter(|last| last.end >= hole.start) {
            _ if !is_certain => {}
            Some(last) => last.end = last.end.max(until),
            None => lost.push(hole.start..until),
        }
        Step::Leave { until }
    }

    async fn fill_holes(&mut self, segment: i64) -> Result<(), RepairError> {
        let mut repair = self.begin(segment).await?;
        let mut skipped = Vec::new();
        loop {
            let hole;
            (repair, hole) = self.on_repair(repair, SegmentRepair::keep_intact).await?;
            let Some(hole) = hole else { break };
            match self.next_step(hole.clone()).await {
                Step::Add(copy) if repair.contradicts_neighbors(&copy.batches) => {
                    drop(repair);
                    return self.replace(segment, copy.source).await;
                }
                Step::Add(copy) => repair = self.add(repair, copy).await?,
                Step::Relabel => repair = self.on_repair(repair, SegmentRepair::relabel).await?.0,
                Step::Delete { until } => return self.delete(until),
                Step::StartAt { offset } => return self.start_after(hole.start..offset).await,
                Step::Leave { until } => repair.leave_hole(until)?,
                Step::Skip { until } => {
                    repair = self.on_repair(repair, move |repair| repair.skip_to(until)).await?.0;
                    skipped.push(hole.start..until);
                }
            }
        }
        // The object store's copy may be replaced without these records, also after a restart.
        if self.partition.remote().is_some() {
            let skipped = skipped.clone();
            self.on_log(move |log, _| log.store_skips(&skipped)).await?;
        }
        self.finish(repair).await?;
        if skipped.is_empty() {
            self.on_repaired(segment);
        } else {
            tracing::error!(partition = ?self.partition, ?skipped, "gave up lost records, as an operator has asked");
            self.outcome.status.skipped.extend(skipped);
        }
        Ok(())
    }

    /// Copies the segments that a source has compacted differently, along with the damaged one. Returns whether it has.
    async fn match_compaction(&self, damaged: &Range<i64>, copy: &GoodCopy) -> Result<bool, RepairError> {
        if !self.partition.config().log.cleanup_policy.compact {
            return Ok(false);
        }
        let segments: Vec<_> = self.log.segment_spans().into_iter().map(|(offsets, _)| offsets).collect();
        let dependent = dependent_segments(&segments, damaged, self.log.first_dirty_offset(), copy.first_dirty_offset);
        for segment in &dependent {
            match self.replace(*segment, copy.source).await {
                Ok(()) => continue,
                Err(RepairError::Incomplete(_)) => {}
                Err(RepairError::Io(error)) if error.kind() == io::ErrorKind::FileTooLarge => {}
                Err(error) => return Err(error),
            }
            tracing::warn!(
                partition = ?self.partition, segment,
                "the source has compacted differently and cannot supply this segment; keys whose tombstones have \
                 expired may return"
            );
            return Ok(false);
        }
        Ok(!dependent.is_empty())
    }

    /// Replaces the segment with this offset by one source's batches.
    async fn replace(&self, offset: i64, source: Source) -> Result<(), RepairError> {
        let Some(segment) = self.on_log(move |log, now_ms| log.seal_for_repair(offset, now_ms)).await? else {
            return Ok(());
        };
        let mut repair = self.begin(segment.start).await?;
        repair.allow_gaps();
        while repair.next_offset() < repair.end() {
            let found = self.sources.read(source, repair.next_offset()).await;
            match found.map_err(|failure| RepairError::Source(failure.reason))? {
                Found::Copy(copy) => repair = self.add(repair, copy).await?,
                _ => return Err(RepairError::Incomplete(repair.next_offset())),
            }
        }
        self.finish(repair).await?;
        self.on_repaired(segment.start);
        Ok(())
    }

    /// Follows a deletion that an in-sync replica has carried out.
    fn delete(&self, until: i64) -> Result<(), RepairError> {
        self.log.advance_start_offset(until, self.partition.high_watermark())?;
        tracing::info!(partition = ?self.partition, until, "the damaged records were already deleted on the other replicas");
        Ok(())
    }

    /// Returns whether these are the partition's oldest offsets, their files are gone, and records follow. Only the
    /// leader decides. An operator must give up schemas, because the registry could reuse their ids.
    async fn is_missing_start(&self, offsets: Range<i64>) -> bool {
        self.partition.is_leader()
            && self.partition.topic() != goatq_config::schemas::TOPIC
            && self.partition.remote_end_offset().is_none()
            && offsets.start == self.partition.log_start_offset()
            && offsets.end < self.partition.high_watermark()
            && self.on_log(move |log, _| log.lacks_file(offsets.start)).await
    }

    /// Serves the rest of a log whose oldest segments no source has, as Kafka does.
    async fn start_after(&self, missing: Range<i64>) -> Result<(), RepairError> {
        let report = LossReport::new(LossKind::MissingStart, missing.clone());
        self.on_log(move |log, _| log.report_loss(report)).await?;
        self.log.advance_start_offset(missing.end, self.partition.high_watermark())?;
        Ok(())
    }

    async fn begin(&self, segment: i64) -> Result<SegmentRepair, RepairError> {
        self.on_log(move |log, now_ms| log.begin_repair(segment, now_ms)).await?.ok_or(RepairError::Changed)
    }

    async fn add(&self, mut repair: SegmentRepair, copy: GoodCopy) -> io::Result<SegmentRepair> {
        repair.set_dirty_from(copy.first_dirty_offset);
        Ok(self.on_repair(repair, move |repair| repair.add(&copy.batches)).await?.0)
    }

    async fn finish(&self, mut repair: SegmentRepair) -> Result<(), RepairError> {
        if !self.partition.cuts_overlapping_segments() {
            repair = self.on_repair(repair, SegmentRepair::set_aside_unplaced).await?.0;
        }
        self.on_log(move |_, now_ms| repair.finish(now_ms)).await?.then_some(()).ok_or(RepairError::Changed)
    }

    fn on_repaired(&self, segment: i64) {
        self.repairer.counts.healed_logs.add(1);
        tracing::warn!(partition = ?self.partition, segment, "repaired a segment");
    }

    async fn on_log<T: Send + 'static>(&self, work: impl FnOnce(Arc<Log>, i64) -> T + Send + 'static) -> T {
        let log = self.log.clone();
        let now_ms = self.repairer.clock.wall_ms();
        self.repairer.offload.run(move || work(log, now_ms)).await
    }

    async fn on_repair<T: Send + 'static>(
        &self,
        mut repair: SegmentRepair,
        work: impl FnOnce(&mut SegmentRepair) -> io::Result<T> + Send + 'static,
    ) -> io::Result<(SegmentRepair, T)> {
        self.repairer.offload.run(move || work(&mut repair).map(|result| (repair, result))).await
    }
}

/// Returns the segments to copy, in order, so that no value outlives its tombstone. Each replica has compacted its log
/// below its first dirty offset.
///
/// A source that is behind may have values whose tombstones are gone here, so those come first. One that is ahead may
/// lack tombstones, so the values before them go first.
fn dependent_segments(segments: &[Range<i64>], damaged: &Range<i64>, own_dirty: i64, source_dirty: i64) -> Vec<i64> {
    let low = own_dirty.min(source_dirty);
    let high = own_dirty.max(source_dirty);
    let differs = |segment: &Range<i64>| segment.start.max(low) < segment.end.min(high);
    let starts = segments.iter().map(|segment| segment.start);
    if source_dirty < own_dirty && damaged.start < own_dirty {
        let later = segments.iter().rev().filter(|segment| segment.start > damaged.start && differs(segment));
        later.chain([damaged]).map(|segment| segment.start).collect()
    } else if differs(damaged) {
        starts.filter(|start| *start <= damaged.start).collect()
    } else {
        Vec::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tombstones_arrive_before_their_values_and_leave_after_them() {
        let segments = [0..10, 10..20, 20..30, 30..40, 40..50];
        let dependent = |own, source| dependent_segments(&segments, &(10..20), own, source);
        assert_eq!(dependent(40, 25), [30, 20, 10]);
        assert_eq!(dependent(0, 15), [0, 10]);
        for (own, source) in [(30, 30), (10, 0), (0, 10), (20, 40)] {
            assert!(dependent(own, source).is_empty());
        }
    }
}
