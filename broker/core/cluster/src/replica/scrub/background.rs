//! The passes in the background. Each directory has its own, so that a stalled disk holds up no other.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join;
use tokio::time::{sleep, timeout};

use super::Scrubber;
use super::checkpoint::Position;
use super::read::Directory;
use super::scan::{Scan, Scanner};

/// The time that a node has to itself after its start, unless the interval is shorter.
const START_DELAY: Duration = Duration::from_secs(5);
/// The least time between passes.
const MIN_REST: Duration = Duration::from_millis(100);
/// The time after checking one replica's files.
const FILES_PAUSE: Duration = Duration::from_millis(2);
/// A read counts as at least this many bytes, which paces small and empty logs.
const MIN_READ_COST: u64 = 16 << 10;
/// Saves and revisits start at the shorter delay and back off to the longer.
const MIN_DELAY: Duration = Duration::from_secs(1);
const MAX_DELAY: Duration = Duration::from_secs(60);

impl Scrubber {
    /// Waits until the scrubber is on and `remaining` returns zero. Asks again whenever a setting changes.
    async fn wait(&self, remaining: impl Fn() -> Duration) {
        let mut changes = self.parts.config.changes();
        loop {
            let time = if self.parts.config.current().log.scrub.rate == 0 { MAX_DELAY } else { remaining() };
            if time.is_zero() {
                return;
            }
            // A change and the timeout are treated alike.
            let _ = timeout(time.clamp(Duration::from_millis(1), MAX_DELAY), changes.changed()).await;
        }
    }

    /// Sleeps for a time that depends on the settings, and for as long as the scrubber is off.
    async fn rest(&self, time: impl Fn() -> Duration) {
        let start = self.now();
        self.wait(|| time().saturating_sub(self.now().saturating_sub(start))).await;
    }

    /// Waits for as long as reading these bytes may take.
    pub(super) async fn pause(&self, bytes: u64) {
        let _turn = self.pause_turn.lock().await;
        let cost = bytes.max(MIN_READ_COST).saturating_mul(1_000_000);
        let stored_bytes = self.stored_bytes.load(Ordering::Relaxed);
        let is_busy = self.dirs.iter().any(|dir| dir.log_dir.commit().is_short_of_bandwidth());
        let config = &self.parts.config;
        let rate = || config.current().log.scrub.rate_for(stored_bytes, is_busy);
        self.rest(|| Duration::from_micros(cost.div_ceil(rate().max(1)))).await;
    }

    /// Leaves out the logs whose lock a stalled disk may hold.
    fn measure_stored_bytes(&self) {
        let all = self.parts.partitions.snapshot();
        let readable = all.iter().filter(|it| !it.is_stalled() && !it.is_locked_for(Duration::ZERO));
        self.stored_bytes.store(readable.map(|it| it.log().size()).sum(), Ordering::Relaxed);
    }

    fn interval(&self) -> Duration {
        self.parts.config.current().log.scrub.interval.max(MIN_REST)
    }

    pub(super) async fn scrub_metadata(self: Arc<Self>) {
        self.rest(|| START_DELAY.min(self.interval())).await;
        loop {
            self.check_metadata().await;
            let limit = if self.metadata_problems.lock().is_empty() { Duration::MAX } else { MAX_DELAY };
            self.rest(|| self.interval().min(limit)).await;
        }
    }

    pub(super) async fn scrub_directory(&self, dir: &Directory) {
        self.load(dir).await;
        self.rest(|| START_DELAY.min(self.interval())).await;
        let due_in = || dir.checkpoint.lock().due_in(self.parts.clock.wall_ms(), self.interval());
        let passes = async {
            if !due_in().is_zero() {
                self.check_all_files(dir).await;
            }
            loop {
                self.wait(due_in).await;
                // Side by side, because frequent restarts would otherwise leave no time for the records.
                join(self.check_all_files(dir), self.pass(dir)).await;
                sleep(MIN_REST).await;
            }
        };
        join(passes, self.revisit_findings(dir)).await;
    }

    async fn wait_usable(&self, dir: &Directory) {
        self.wait(|| dir.check_usable().map_or(MIN_DELAY, |()| Duration::ZERO)).await;
    }

    async fn check_all_files(&self, dir: &Directory) {
        for id in self.replicas_in(dir) {
            self.wait_usable(dir).await;
            if let Some(finding) = self.check_files(id).await {
                self.findings.lock().entry(id).or_insert(finding);
            }
            sleep(FILES_PAUSE).await;
        }
    }

    /// Reads all replicas of a directory, or the rest of them after a restart.
    async fn pass(&self, dir: &Directory) {
        let resumed = dir.checkpoint.lock().position.clone();
        let first = resumed.as_ref().map(|position| position.id);
        if first.is_none() {
            dir.checkpoint.lock().started_ms = Some(self.parts.clock.wall_ms());
        }
        let mut scanner = Scanner::new(self, None);
        let mut saved_at = self.now();
        let mut save_delay = MIN_DELAY;
        for id in self.replicas_in(dir).into_iter().filter(|id| Some(*id) >= first) {
            let position = resumed.as_ref().filter(|_| Some(id) == first);
            let mut scan = Scan::new(id, position.map_or(0..i64::MAX, |position| position.offsets.clone()));
            let mut has_more = true;
            while has_more {
                self.wait_usable(dir).await;
                has_more = scanner.step(&mut scan).await;
                // Only a revisit or a run removes a finding.
                if let Some(finding) = scan.finding.take() {
                    let mut findings = self.findings.lock();
                    if findings.get(&id).is_none_or(|known| finding.offset < known.offset) {
                        findings.insert(id, finding);
                    }
                }
                dir.checkpoint.lock().position = Some(Position { id, offsets: scan.offsets.clone() });
                if self.now() >= saved_at + save_delay {
                    self.measure_stored_bytes();
                    self.save(dir).await;
                    (saved_at, save_delay) = (self.now(), MAX_DELAY.min(save_delay * 2));
                }
            }
        }
        dir.checkpoint.lock().position = None;
        dir.checkpoint.lock().completed_ms = Some(self.parts.clock.wall_ms());
        self.save(dir).await;
    }

    /// Returns to each finding until it is gone. Attempts that get nowhere take at most a tenth of the time.
    async fn revisit_findings(&self, dir: &Directory) {
        let mut delay = MIN_DELAY;
        loop {
            let findings = self.findings_in(dir);
            let start = self.now();
            let mut scanner = Scanner::new(self, None);
            let mut has_advanced = false;
            for (id, finding) in &findings {
                self.wait_usable(dir).await;
                let next = scanner.revisit(*id, finding).await;
                has_advanced |= next.as_ref().is_none_or(|next| next.offset > finding.offset);
                if self.findings.lock().get(id) == Some(finding) {
                    self.record(*id, next);
                }
            }
            if has_advanced {
                self.save(dir).await;
            }
            let backoff = MAX_DELAY.min(delay * 2).max(self.now().saturating_sub(start) * 9);
            delay = if has_advanced || findings.is_empty() { MIN_DELAY } else { backoff };
            self.rest(|| delay.min(self.interval().max(MIN_DELAY))).await;
        }
    }
}
