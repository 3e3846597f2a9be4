//! The follower side of a partition: what to fetch and how to apply the leader's responses.
//!
//! The holder of the follower lock may wait for the disk, so a network thread only tries to take it.

use std::sync::atomic::Ordering;
use std::time::Duration;

use goatq_protocol::record::{Batch, split};
use goatq_protocol::wire::Records;
use goatq_storage::error::LogError;
use goatq_storage::log::{AppendOptions, Log, LossKind, LossReport, Origin};
use parking_lot::MutexGuard;

use crate::replication::follower::{
    BatchSpan, FetchPosition, FetchRejection, Follower, Halt, Progress, ReplicaLog, Step, WouldBlock,
};
use crate::replication::log_end::{DivergedStep, Divergence};
use crate::tiered::RemoteProducers;
use crate::{LogEnd, Partition, ReplicaAppendError};

/// Adapts a log for the replication state machines.
pub struct Replica<'a>(pub &'a Log);

impl ReplicaLog for Replica<'_> {
    fn start(&self) -> i64 {
        self.0.log_start_offset()
    }

    fn end(&self) -> i64 {
        self.0.log_end_offset()
    }

    fn durable_end(&self) -> i64 {
        self.0.durable_end()
    }

    fn last_epoch(&self) -> Option<i32> {
        self.0.latest_epoch()
    }

    fn end_of_epoch(&self, epoch: i32) -> Option<(i32, i64)> {
        self.0.end_offset_for_epoch(epoch)
    }
}

/// The records and offsets in a leader's fetch response.
#[derive(Debug, Clone, Default)]
pub struct LeaderRecords {
    /// Whole batches.
    pub records: Records,
    /// The leader's high watermark.
    pub high_watermark: i64,
    /// First offset of the leader's log.
    pub log_start: i64,
}

impl Partition {
    /// Returns the next fetch position. Returns `None` if this node is not a follower, is backing off after an error,
    /// is truncating or switching its log, or has records that are not durable yet.
    pub fn next_fetch(&self, now: Duration) -> Option<FetchPosition> {
        let (position, durable_end) = self.try_next_fetch(now).ok()??;
        (durable_end >= position.offset).then_some(position)
    }

    /// Like [`Self::next_fetch`], but also while the log syncs, and with its durable end offset. An error tells the
    /// caller to ask again soon.
    pub fn try_next_fetch(&self, now: Duration) -> Result<Option<(FetchPosition, i64)>, WouldBlock> {
        if self.is_failed() || self.is_blocked() || (self.has_undurable() && !self.can_sync(now)) {
            return Ok(None);
        }
        let mut follower = self.follower.try_lock().ok_or(WouldBlock)?;
        Ok(follower.as_mut().and_then(|follower| self.position_of(follower, now)))
    }

    fn position_of(&self, follower: &mut Follower, now: Duration) -> Option<(FetchPosition, i64)> {
        let log = self.log();
        let (position, durable_end) = follower.fetch(&Replica(&log), now)?;
        if let Some(end) = self.skippable_end(&position) {
            self.on_offset_moved(position, end);
            // The backoff makes the fetcher ask again.
            follower.on_failure(now);
            return None;
        }
        // The leader responds to DeleteRecords when all replicas report the new offset.
        Some((FetchPosition { log_start: log.saved_start_offset(), ..position }, durable_end))
    }

    /// Returns whether this follower has records, possibly from an earlier leader, that are not durable yet.
    pub fn has_undurable(&self) -> bool {
        let log = self.log();
        !self.is_failed() && !self.is_leader() && log.durable_end() < log.log_end_offset()
    }

    /// Returns the number of committed records that this follower lacks, or `None` if it is not following a leader.
    pub fn lag(&self) -> Option<i64> {
        let follows = !self.is_leader() && self.leader().0 >= 0;
        let known = self.leaders_high_watermark.load(Ordering::Relaxed);
        follows.then(|| known.saturating_sub(self.log().log_end_offset()).max(0))
    }

    /// Returns when this follower's error backoff ends, if it is backing off.
    pub fn fetch_paused_until(&self) -> Option<Duration> {
        self.follower.try_lock()?.as_ref().and_then(Follower::paused_until)
    }

    /// Appends the leader's records and adopts its high watermark and log start offset. Ignores responses to stale
    /// requests. Blocks.
    ///
    /// # Errors
    /// See [`ReplicaAppendError`]. Corrupt data is never appended, and the fetch is retried after a backoff.
    pub fn on_leader_records(
        &self,
        requested: &FetchPosition,
        response: LeaderRecords,
        now: Duration,
        now_ms: i64,
    ) -> Result<(), ReplicaAppendError> {
        self.apply_records(self.follower.lock(), requested, &response, self.batches_to_store(&response), now, now_ms)
    }

    /// Like [`Self::on_leader_records`], for a network thread.
    pub fn try_on_leader_records(
        &self,
        requested: &FetchPosition,
        response: &LeaderRecords,
        now: Duration,
        now_ms: i64,
    ) -> Result<Result<(), ReplicaAppendError>, WouldBlock> {
        let batches = self.batches_to_store(response);
        let may_restart_log = batches.iter().flatten().any(|batch| batch.header().base_offset < requested.offset);
        if may_restart_log {
            return Err(WouldBlock);
        }
        let guard = self.follower.try_lock().ok_or(WouldBlock)?;
        Ok(self.apply_records(guard, requested, response, batches, now, now_ms))
    }

    /// Returns none if this replica cannot store them. The request then predates the shortage, or the leader is of a
    /// release that always sends one batch.
    fn batches_to_store(&self, response: &LeaderRecords) -> Result<Vec<Batch>, ReplicaAppendError> {
        if response.records.is_empty() || !self.can_store() {
            Ok(Vec::new())
        } else {
            verified_batches(response.records.clone())
        }
    }

    fn apply_records(
        &self,
        mut guard: MutexGuard<'_, Option<Follower>>,
        requested: &FetchPosition,
        response: &LeaderRecords,
        batches: Result<Vec<Batch>, ReplicaAppendError>,
        now: Duration,
        now_ms: i64,
    ) -> Result<(), ReplicaAppendError> {
        self.leaders_high_watermark.store(response.high_watermark, Ordering::Relaxed);
        let drops_records = !response.records.is_empty() && batches.as_ref().is_ok_and(Vec::is_empty);
        let Some(follower) = guard.as_mut() else { return Ok(()) };
        let appended = batches
            .and_then(|batches| self.append_replicated(follower, requested, batches, response.log_start, now_ms));
        if matches!(appended, Ok(false)) {
            return Ok(());
        }
        if (appended.is_err() || drops_records) && !self.refetches_without_pause() {
            // The next fetch would bring the same records again.
            follower.on_failure(now);
        }
        appended?;
        self.confirm_opened_end();
        let Progress { high_watermark, log_start } =
            follower.on_appended(response.high_watermark, response.log_start, &Replica(&self.log()));
        debug_assert!(
            high_watermark.is_none_or(|moved| moved <= response.high_watermark.min(self.log_end_offset())),
            "{self:?} commits only records that it has, and that its leader has committed"
        );
        if let Some(start) = log_start {
            self.tier.leader_start.store(start, Ordering::Release);
            self.log().advance_start_offset(start, follower.high_watermark())?;
        }
        self.publish(high_watermark);
        drop(guard);
        self.on_durable();
        Ok(())
    }

    /// Appends the batches. Returns false if the response is stale.
    fn append_replicated(
        &self,
        follower: &mut Follower,
        requested: &FetchPosition,
        mut batches: Vec<Batch>,
        leader_start: i64,
        now_ms: i64,
    ) -> Result<bool, ReplicaAppendError> {
        let spans: Vec<BatchSpan> = batches.iter().map(span).collect();
        let Step::Append(range) = follower.on_records(requested, &spans, &Replica(&self.log())) else {
            return Ok(false);
        };
        batches.truncate(range.end);
        batches.drain(..range.start.min(batches.len()));
        debug_assert!(
            !self.is_leader() && requested.leader_epoch == self.leader_epoch(),
            "{self:?} takes records only from its current leader: {requested:?}"
        );
        debug_assert!(
            batches.iter().all(|batch| batch.header().partition_leader_epoch <= self.leader_epoch()),
            "{self:?} stores no batch of an epoch that it does not know"
        );
        self.align_log_start(batches.first(), leader_start)?;
        if !batches.is_empty() {
            let options = AppendOptions { leader_epoch: requested.leader_epoch, origin: Origin::Replication, now_ms };
            self.log().append(batches, options)?;
        }
        Ok(true)
    }

    /// Appends another replica's batches, which continue a log that ends at `end` with `last_epoch`. A log that ends
    /// below `start` restarts there. If the object store has the records before `start`, the log restarts after their
    /// segment, with its producers and without the batches. Returns false while those producers are loading, if this
    /// replica leads, or if its log has changed. Blocks.
    pub fn append_restored(
        &self,
        end: i64,
        last_epoch: Option<i32>,
        start: i64,
        mut batches: Vec<Batch>,
        now_ms: i64,
    ) -> Result<bool, ReplicaAppendError> {
        let _follower = self.follower.lock();
        let log = self.log();
        if self.is_leader() || log.log_end_offset() != end || log.latest_epoch() != last_epoch {
            return Ok(false);
        }
        if start > end {
            match self.remote_producers(start) {
                RemoteProducers::Loading => return Ok(false),
                RemoteProducers::Loaded { end_offset, snapshot } => {
                    log.restart_with_producers(end_offset, &snapshot)?;
                    batches.clear();
                }
                RemoteProducers::Unknown => log.truncate_fully_and_start_at(start)?,
            }
            if batches.is_empty() {
                self.publish(Some(log.log_start_offset()));
                self.restart_durable();
                return Ok(true);
            }
        }
        self.align_log_start(batches.first(), 0)?;
        log.append(batches, AppendOptions { leader_epoch: self.leader_epoch(), origin: Origin::Replication, now_ms })?;
        if last_epoch.is_none() {
            log.advance_start_offset(start, start)?;
        }
        self.on_durable();
        Ok(true)
    }

    /// Restarts an empty log at the base offset of the first batch. The leader's log start offset may fall inside a
    /// batch, which it can only send whole. The deleted records are dropped here too when the follower adopts that
    /// offset. A log that ends at `leader_start` counts as empty: the leader can no longer tell whether it has diverged.
    fn align_log_start(&self, first: Option<&Batch>, leader_start: i64) -> Result<(), LogError> {
        let start = self.log().log_start_offset();
        let end = self.log().log_end_offset();
        let base = first.map(|batch| batch.header().base_offset).filter(|base| (0..end).contains(base));
        match base {
            Some(base) if start == end || leader_start == end => self.log().truncate_fully_and_start_at(base),
            _ => Ok(()),
        }
    }

    /// Handles an error or a diverging epoch from the leader. Blocks if the log must be truncated.
    ///
    /// # Errors
    /// Fails if the truncation fails; the fetch is retried after a backoff.
    pub fn on_fetch_rejected(
        &self,
        requested: &FetchPosition,
        rejection: FetchRejection,
        now: Duration,
    ) -> Result<(), LogError> {
        let mut guard = self.follower.lock();
        let Some(follower) = guard.as_mut() else { return Ok(()) };
        let log = self.log();
        let _work = log.health().stall().begin_work();
        let is_in_doubt = matches!(rejection, FetchRejection::Diverging { .. }) && log.has_doubtful_epochs();
        let rejection = if is_in_doubt { FetchRejection::Failed } else { rejection };
        let committed = follower.high_watermark();
        let step = follower.on_rejection(requested, rejection, &Replica(&self.log()), now);
        let divergence =
            Divergence { opened: self.opened_end(), is_committed: matches!(step, Step::Stop(_)), comparison: None };
        if let Step::Truncate(offset) | Step::Stop(Halt::BelowHighWatermark { offset, .. }) = step
            && divergence.next_step() == DivergedStep::Compare
        {
            follower.on_failure(now);
            self.dispute(offset);
            return Ok(());
        }
        if let Step::Truncate(offset) | Step::StartOver(offset) = step {
            debug_assert!(!self.is_leader(), "the leader of {self:?} truncates nothing");
            debug_assert!(
                offset >= committed.min(log.log_end_offset()),
                "only an unclean election truncates {self:?} below {committed}: {step:?}"
            );
            self.save_before_truncation(offset);
        }
        let truncated = match step {
            Step::Truncate(offset) => {
                tracing::info!(partition = ?self, offset, end = self.log().log_end_offset(), "follower log diverged; truncating to match the leader");
                self.truncate_to(offset)
            }
            Step::CutAfterUnclean { offset, high_watermark } => {
                self.truncate_after_unclean(follower, offset, high_watermark)
            }
            Step::StartOver(offset) => {
                tracing::info!(partition = ?self, offset, "fully truncating the follower log and restarting from the leader's offset");
                if let FetchRejection::OutOfRange { log_start } = rejection {
                    self.tier.leader_start.store(log_start, Ordering::Release);
                }
                self.log().truncate_fully_and_start_at(offset)
            }
            Step::Stop(_) | Step::Nothing | Step::Append(_) => return Ok(()),
        };
        if let Err(error) = truncated {
            follower.on_failure(now);
            return Err(error);
        }
        self.publish(Some(follower.high_watermark()));
        self.restart_durable();
        Ok(())
    }

    /// Truncates the log. That may reopen a transaction which counted as stable, because a producer snapshot does not
    /// say which markers were uncommitted.
    pub(crate) fn truncate_to(&self, offset: i64) -> Result<(), LogError> {
        let log = self.log();
        // Meanwhile, readers get the last stable offset from the log.
        self.last_stable.restart(0);
        let truncated = log.truncate_to(offset);
        self.last_stable.restart(log.last_stable_offset(self.high_watermark().min(log.log_end_offset())));
        truncated
    }

    fn restart_durable(&self) {
        // Hold the lock that publishes durability, so that the offset from before the truncation cannot be republished.
        let _leader = self.leader.lock();
        self.durable.restart(self.log().durable_end());
        // Producers may still wait to learn whether the new leader has their records.
        self.high_watermark.nudge();
    }

    /// Replaces the end of the log with another replica's batches, which must include its committed records. Returns
    /// false if this replica leads, has no room, or has changed. Blocks.
    pub fn replace_end(&self, end: &LogEnd, batches: Vec<Batch>, now_ms: i64) -> Result<bool, ReplicaAppendError> {
        let _follower = self.follower.lock();
        let log = self.log();
        let from = end.offsets.start;
        if self.is_leader() || !self.can_store() || self.end_from(from) != *end {
            return Ok(false);
        }
        let start = log.log_start_offset();
        self.save_before_truncation(from);
        self.truncate_to(from)?;
        self.restart_durable();
        let options = AppendOptions { leader_epoch: self.leader_epoch(), origin: Origin::Replication, now_ms };
        let refill = || -> Result<_, ReplicaAppendError> {
            self.align_log_start(batches.first(), 0)?;
            log.append(batches, options)?;
            Ok(log.advance_start_offset(start, start)?)
        };
        // The replica must not lead without those records.
        refill().inspect_err(|_| self.halt())?;
        self.publish(Some(self.high_watermark()));
        self.on_durable();
        Ok(true)
    }

    /// Keeps a copy of the records that the leader lacks. A failure does not keep the replica out of the ISR.
    pub(crate) fn save_before_truncation(&self, offset: i64) {
        match self.log().save_before_truncation(offset) {
            Ok(None) => {}
            Ok(Some(file)) => {
                tracing::info!(partition = ?self, file = %file.display(), "saved records before truncating them")
            }
            Err(error) => {
                tracing::warn!(partition = ?self, offset, %error, "cannot save records before truncating them")
            }
        }
    }

    /// Truncates records that an uncleanly elected leader lacks. Reports them all, because some may have been
    /// acknowledged and a replica that was killed does not always know which.
    ///
    /// If compaction may have removed earlier values in favor of those records, the replica copies the whole log again.
    fn truncate_after_unclean(
        &self,
        follower: &mut Follower,
        offset: i64,
        high_watermark: i64,
    ) -> Result<(), LogError> {
        let start = self.log().log_start_offset();
        let end = self.log().log_end_offset();
        let lost = end.saturating_sub(offset.max(start));
        let bytes = self.log().size();
        // An attempt that failed has already lowered the follower's own high watermark.
        let high_watermark = high_watermark.max(self.high_watermark());
        let _compaction_pause = self.log().hold_compaction();
        let restarts = offset < start || self.log().may_lose_values_at(offset);
        let new_end = if restarts { offset.min(start) } else { offset };
        // Without room for the whole log, the records that the leader lacks may still fit.
        if new_end == offset || self.log().save_before_truncation(new_end).is_err() {
            self.save_before_truncation(offset);
        }
        if lost > 0 || offset < high_watermark {
            self.log().report_loss(LossReport::new(LossKind::Truncated, offset..end))?;
        }
        if new_end < high_watermark {
            self.log().give_up_committed(new_end)?;
        }
        tracing::warn!(
            partition = ?self, from = offset, committed = high_watermark, end, lost, new_end,
            "unclean leader election: truncating records that the new leader lacks; acknowledged data may be \
             lost"
        );
        if restarts {
            self.log().truncate_fully_and_start_at(new_end)?;
            follower.on_restarted(new_end);
        } else {
            self.truncate_to(new_end)?;
        }
        self.context.counts.lost_records.add(u64::try_from(lost).unwrap_or(0));
        tracing::warn!(partition = ?self, bytes = bytes.saturating_sub(self.log().size()), "truncated log after unclean leader election");
        if new_end < high_watermark {
            self.high_watermark.restart(new_end);
            self.last_stable.restart(self.log().last_stable_offset(new_end));
        }
        self.nudge_readers();
        Ok(())
    }

    /// Waits until the whole log is durable, or the partition fails or closes. Cancel-safe.
    pub async fn wait_all_durable(&self) {
        self.wait_durable_below(i64::MAX).await;
    }

    /// Like [`Self::wait_all_durable`], for the records below `offset`.
    pub async fn wait_durable_below(&self, offset: i64) {
        self.durable.pass(offset.min(self.log().log_end_offset()), self.context.commits.reserve()).await;
    }

    /// Halts the partition because the leader lacks these committed records, unless the dispute is outdated.
    pub fn refuse_truncation(&self, disputed: &LogEnd) {
        let offset = disputed.offsets.start;
        if self.end_from(offset) == *disputed {
            let halt = Halt::BelowHighWatermark { offset, high_watermark: self.high_watermark() };
            tracing::error!(partition = ?self, %halt, "partition halted on this node: the leader lacks committed records; refusing to truncate below the high \
             watermark");
            self.halt();
        }
    }

    /// Stops all reads and writes, because continuing would lose committed records (invariant 2).
    fn halt(&self) {
        self.failed.store(true, Ordering::Release);
        for gate in self.gates() {
            gate.close();
        }
    }
}

fn span(batch: &Batch) -> BatchSpan {
    let header = batch.header();
    BatchSpan {
        base_offset: header.base_offset,
        next_offset: header.next_offset(),
        epoch: header.partition_leader_epoch,
    }
}

/// Splits records into batches and verifies their CRCs.
pub fn verified_batches(records: Records) -> Result<Vec<Batch>, ReplicaAppendError> {
    let mut batches = Vec::new();
    for batch in split(&records.into_bytes()) {
        let batch = batch.map_err(|error| ReplicaAppendError::Corrupt(error.to_string()))?;
        batch.verify_crc().map_err(|error| ReplicaAppendError::Corrupt(error.to_string()))?;
        batches.push(batch);
    }
    Ok(batches)
}
