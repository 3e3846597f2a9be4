//! Feeds a queue's scheduler with settings, time, the log's records and the index's blocks.

use std::fmt::Display;
use std::time::Duration;

use goatq_config::queue::filter::Filter;
use goatq_runtime::purgatory::{Purgatory, Signal};
use goatq_runtime::resources::Shortage;
use goatq_runtime::telemetry::log_limiter::log_limited;

use super::Queue;
use super::index_file::IndexFile;
use super::records::{MAX_SCAN_RECORDS, ScanLimits};
use crate::read::is_unreadable;
use crate::scheduler::Scheduler;
use crate::scheduler::memory::{RECORD_BYTES, SHORT_LOOKAHEAD};

/// The longest sleep. It bounds how late the queue notices a jump of the wall clock or a new log start offset.
const MAX_SLEEP: Duration = Duration::from_secs(1);
/// How long the queue takes in no records after an I/O error.
const ERROR_BACKOFF: Duration = Duration::from_secs(2);

/// The state of the intake loop.
#[derive(Default)]
struct Intake {
    file: IndexFile,
    paused_until: Duration,
}

impl Queue {
    /// Tells the scheduler whether memory is short, and returns how many records the next scan may take in.
    fn plan_scan(&self, scheduler: &mut Scheduler, log_end: i64) -> usize {
        let records = scheduler.unscanned(log_end).clamp(1, MAX_SCAN_RECORDS);
        let is_short = !self.memory.lock().has_room(records.min(scheduler.rules().lookahead) * RECORD_BYTES);
        if scheduler.set_short_of_memory(is_short) {
            self.shares.pool().record(Shortage::Delayed, 1);
        }
        if is_short { records.min(SHORT_LOOKAHEAD) } else { records }
    }

    /// Call it when the queue's settings or its partition's state have changed.
    pub(crate) fn on_metadata_change(&self) {
        self.wake_intake.notify_one();
    }

    /// Runs until the leadership ends, or until the queue is drained and has no queue settings left.
    pub(super) async fn take_in(&self) {
        let mut intake = Intake::default();
        let purgatory = Purgatory::new(1);
        let mut images = self.shares.images.clone();
        images.mark_changed();
        while self.partition.is_leader() && self.is_current(&self.partition) {
            if images.has_changed().unwrap_or(false) {
                images.mark_unchanged();
                let rules = self.shares.queue_rules(&self.key.group, &self.partition);
                self.update(|scheduler, now| {
                    scheduler.set_rules(rules);
                    self.follow_pause(scheduler, now);
                });
            }
            let log_start = self.partition.log_start_offset();
            let (rules, is_drained) = self.update(|scheduler, now| {
                if scheduler.rules().wants_skipped()
                    && let Some(offsets) = scheduler.take_in_skipped(log_start)
                {
                    tracing::info!(group = ?self.key.group, partition = ?self.partition, ?offsets, "a new queue takes in the records from before its first consumer");
                }
                scheduler.on_log_start(log_start, now);
                scheduler.skip_unreadable();
                scheduler.tick(now);
                (scheduler.rules().clone(), scheduler.is_drained())
            });
            self.intake_stepped.notify_waiters();
            self.resume_after_handover();
            let gate = match rules.share.read_committed {
                true => self.partition.last_stable_gate(),
                false => self.partition.high_watermark_gate(),
            };
            let is_plain = rules.topic.is_none() && rules.group.is_plain();
            if gate.is_closed() || (is_plain && is_drained && self.flush().await.is_ok()) {
                return;
            }
            let signal = Signal::default();
            let reached = gate.reached();
            let watcher = match intake.step(self).await {
                true => None,
                false => gate.wait_for(reached + 1, &signal, &purgatory),
            };
            if watcher.is_none() {
                // A scan that never catches up must not suspend the limit.
                if rules.group.filter == Filter::default() {
                    self.limit_depth(&rules);
                }
                tokio::task::yield_now().await;
                continue;
            }
            self.limit_depth(&rules);
            let sleep = self.update(|scheduler, now| scheduler.next_tick(now)).unwrap_or(MAX_SLEEP).min(MAX_SLEEP);
            tokio::select! {
                biased;
                () = self.wake_intake.notified() => {}
                () = signal.woken() => {}
                () = tokio::time::sleep(sleep) => {}
            }
        }
    }
}

impl Intake {
    /// Does the most urgent I/O, and returns whether there may be more.
    async fn step(&mut self, queue: &Queue) -> bool {
        let now = queue.shares.clock.monotonic();
        let log_end = queue.partition.high_watermark();
        let records = queue.plan_scan(&mut queue.scheduler.lock(), log_end);
        if now >= self.paused_until
            && let Err(error) = self.file.spill(queue).await
        {
            self.pause(queue, "write its index", error);
        }
        match self.file.refill(queue).await {
            Ok(true) => return true,
            Ok(false) => {}
            Err(error) => self.pause(queue, "read its index", error),
        }
        let (next, rules) = queue.update(|scheduler, _| (scheduler.next_scan(), scheduler.rules().clone()));
        let end = queue.partition.end_for(rules.isolation());
        let Some(from) = next.filter(|from| *from < end && now >= self.paused_until) else { return false };
        let _scanning = queue.memory.lock().reserve(records.min(rules.lookahead) * RECORD_BYTES);
        match queue.scan(from, ScanLimits { records, ..ScanLimits::FULL }, rules).await {
            Ok((to, entries)) => queue.update(|scheduler, now| scheduler.on_scanned(from..to, &entries, now)),
            Err(_) if from < queue.partition.log_start_offset() => {}
            Err(error) if is_unreadable(&error) => queue.on_read_failed(from, &error).await,
            Err(error) => self.pause(queue, "read the log", error),
        }
        true
    }

    fn pause(&mut self, queue: &Queue, action: &str, error: impl Display) {
        log_limited!(queue.partition.log_limiter, warn, group = ?queue.key.group, partition = ?queue.partition, %error, "a queue failed to {action}; it takes in no records until a retry succeeds");
        self.paused_until = queue.shares.clock.monotonic() + ERROR_BACKOFF;
    }
}
