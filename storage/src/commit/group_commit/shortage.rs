//! Decides whether a disk is short of bandwidth, so that small commits should skip the journal. Does no I/O.
//!
//! The journal spends bandwidth to save operations: it carries half of what the disk can write. A commit to the log's
//! own file writes its bytes once, and takes an operation or more.
//!
//! 1. While segments are written all the time, often with a queue, the disk shows its bandwidth.
//! 2. When frames take about half of what large commits leave of that, the disk is short of bandwidth. The small
//!    commits of busy logs then go to their files.
//! 3. They return when they carry less than the journal would: the load has fallen, or the disk is short of operations.
//!    The next attempt backs off.
//! 4. A measured bandwidth expires, because disks and their other work change.
//!
//! `Flow::is_behind` cannot replace the measurement. With ample memory, write-back takes its half of a full disk
//! without falling behind.

use std::time::Duration;

use super::pass::LOG_GROUP;
use crate::commit::journal::BypassRoom;
use crate::io::scheduler::QUEUE_DELAY;

/// The shortest time over which rates are measured.
const WINDOW: Duration = Duration::from_secs(1);
/// Writes to segments fill the disk if they run for this part of a window. Their syncs take the rest.
const BUSY_SHARE: f64 = 0.75;
/// They must also queue for this part, because a disk with a high latency always has writes in flight.
const QUEUED_SHARE: f64 = 0.25;
/// The part of the journal's capacity at which commits leave it.
const FULL_SHARE: f64 = 0.9;
/// Large commits that take more of the bandwidth than this would also take whatever small ones save, and delay them.
const MAX_LARGE_SHARE: f64 = 0.5;
/// The logs with which an attempt begins. A hard disk commits them in about a second.
const MIN_LOGS: usize = 8 * LOG_GROUP;
/// A route that has held for this long was no failed attempt.
const SETTLED_AFTER: Duration = Duration::from_secs(10);
/// How long a measured bandwidth holds at first. Each repeat that confirms the shortage holds for longer.
const MIN_LIFETIME: Duration = Duration::from_secs(120);
const BACKOFF_FACTOR: u32 = 4;
const MAX_BACKOFF: Duration = Duration::from_secs(256);
const MAX_LIFETIME: Duration = Duration::from_secs(3600);

/// The state of the writes to segments, by write-back and by commits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SegmentWrites {
    Idle,
    Running,
    /// Some run, and further operations wait for the disk.
    Queued,
}

/// What the disk has completed in a window.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Traffic {
    pub(super) frame_bytes: f64,
    /// Journaled bytes that have reached their segments.
    pub(super) written_back_bytes: f64,
    /// Bytes of small commits that have skipped the journal.
    pub(super) bypassed_bytes: f64,
    /// Bytes of commits that skip it in any case.
    pub(super) large_bytes: f64,
    pub(super) small_commits: u32,
}

/// A log's recent appends. Their bytes count half as much with each window.
#[derive(Debug, Default)]
pub(super) struct RecentBytes {
    bytes: usize,
    window: u32,
}

impl RecentBytes {
    pub(super) fn add(&mut self, bytes: usize) {
        self.bytes = self.bytes.saturating_add(bytes);
    }

    pub(super) fn as_of(&mut self, window: u32) -> usize {
        self.bytes = self.bytes.unbounded_shr(window.wrapping_sub(self.window));
        self.window = window;
        self.bytes
    }
}

#[derive(Clone, Copy, Debug)]
struct Bandwidth {
    bytes_per_second: f64,
    measured_at: Duration,
}

#[derive(Debug)]
pub(super) struct Shortage {
    pub(super) traffic: Traffic,
    /// The operator's choice, which overrules the measurements.
    pub(super) configured: Option<bool>,
    /// The number of the current window.
    pub(super) window: u32,
    window_start: Duration,
    updated: Duration,
    busy_time: Duration,
    queued_time: Duration,
    last_rate: f64,
    /// The disk was full in the last window. One such window may be a stall.
    was_full: bool,
    bandwidth: Option<Bandwidth>,
    lifetime: Duration,
    short_since: Option<Duration>,
    /// The last window carried less than the journal would. On a slow disk, one such window may be chance.
    was_worse: bool,
    small_commits_per_second: f64,
    backoff: Duration,
    next_attempt: Duration,
}

impl Default for Shortage {
    fn default() -> Self {
        Self {
            traffic: Traffic::default(),
            configured: None,
            window: 0,
            window_start: Duration::ZERO,
            updated: Duration::ZERO,
            busy_time: Duration::ZERO,
            queued_time: Duration::ZERO,
            last_rate: 0.0,
            was_full: false,
            bandwidth: None,
            lifetime: MIN_LIFETIME,
            short_since: None,
            was_worse: false,
            small_commits_per_second: 0.0,
            backoff: WINDOW,
            next_attempt: Duration::ZERO,
        }
    }
}

impl Shortage {
    pub(super) fn is_short_of_bandwidth(&self) -> bool {
        self.configured.unwrap_or(self.short_since.is_some())
    }

    /// Returns how much may skip the journal at a time: what the disk completes within [`QUEUE_DELAY`].
    pub(super) fn bypass_room(&self) -> BypassRoom {
        if !self.is_short_of_bandwidth() {
            return BypassRoom::NONE;
        }
        let bytes_per_second = self.bandwidth.map_or(0.0, |bandwidth| bandwidth.bytes_per_second);
        let seconds = QUEUE_DELAY.as_secs_f64();
        BypassRoom {
            logs: ((self.small_commits_per_second * seconds) as usize).max(MIN_LOGS),
            journaled_bytes: ((bytes_per_second * seconds) as u64).max(1),
        }
    }

    /// Lets time pass. `writes` stands for the time since the last call.
    pub(super) fn advance(&mut self, now: Duration, writes: SegmentWrites) {
        if writes == SegmentWrites::Queued {
            self.queued_time += now.saturating_sub(self.updated);
        }
        if writes != SegmentWrites::Idle {
            self.busy_time += now.saturating_sub(self.updated);
        }
        self.updated = self.updated.max(now);
        let elapsed = now.saturating_sub(self.window_start);
        if elapsed < WINDOW {
            return;
        }
        self.window_start = now;
        self.window = self.window.wrapping_add(1);
        let traffic = std::mem::take(&mut self.traffic);
        self.measure(traffic, elapsed);
        self.decide(traffic, elapsed);
    }

    fn measure(&mut self, traffic: Traffic, elapsed: Duration) {
        self.small_commits_per_second = f64::from(traffic.small_commits) / elapsed.as_secs_f64();
        let bytes = traffic.frame_bytes + traffic.written_back_bytes + traffic.bypassed_bytes + traffic.large_bytes;
        let rate = bytes / elapsed.as_secs_f64();
        let mean_rate = rate.midpoint(std::mem::replace(&mut self.last_rate, rate));
        let is_busy = std::mem::take(&mut self.busy_time) >= elapsed.mul_f64(BUSY_SHARE);
        let has_queued = std::mem::take(&mut self.queued_time) >= elapsed.mul_f64(QUEUED_SHARE);
        // Small commits may use up the operations first, and so hide the bandwidth.
        let is_full = is_busy && has_queued && bytes > traffic.frame_bytes && traffic.small_commits == 0;
        if std::mem::replace(&mut self.was_full, is_full) && is_full {
            self.bandwidth = Some(Bandwidth { bytes_per_second: mean_rate, measured_at: self.updated });
        }
        if let Some(bandwidth) = &mut self.bandwidth {
            bandwidth.bytes_per_second = bandwidth.bytes_per_second.max(mean_rate);
        }
    }

    fn decide(&mut self, traffic: Traffic, elapsed: Duration) {
        let now = self.updated;
        let Some(bandwidth) = self.bandwidth else { return };
        if now >= bandwidth.measured_at + self.lifetime {
            self.bandwidth = None;
            if self.short_since.take().is_some() {
                self.lifetime = (self.lifetime * BACKOFF_FACTOR).min(MAX_LIFETIME);
            }
            return;
        }
        let capacity = bandwidth.bytes_per_second * elapsed.as_secs_f64();
        let journal_capacity = (capacity - traffic.large_bytes.min(capacity * MAX_LARGE_SHARE)) / 2.0;
        let Some(since) = self.short_since else {
            if traffic.frame_bytes > journal_capacity * FULL_SHARE && now >= self.next_attempt {
                self.short_since = Some(now);
                self.was_worse = false;
            }
            return;
        };
        // The first commits mostly write what their logs had journaled, which is no failure.
        let through_journal = traffic.frame_bytes.max(traffic.written_back_bytes);
        let is_worse = traffic.bypassed_bytes + through_journal / FULL_SHARE <= journal_capacity;
        if !std::mem::replace(&mut self.was_worse, is_worse) || !is_worse {
            return;
        }
        if now >= since + SETTLED_AFTER {
            self.backoff = WINDOW;
        }
        self.short_since = None;
        self.lifetime = MIN_LIFETIME;
        self.next_attempt = now + self.backoff;
        self.backoff = (self.backoff * BACKOFF_FACTOR).min(MAX_BACKOFF);
    }
}

#[cfg(test)]
mod tests;
