//! The settings that trade latency for CPU time or disk operations.

use std::num::NonZeroU64;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// The current values, shared by all threads of a node. Zero turns a setting off.
#[derive(Debug, Default)]
pub struct Tuning {
    /// `network.thread.linger.us`.
    pub linger_us: AtomicU64,
    /// `log.group.commit.interval.us`.
    pub commit_interval_us: AtomicU64,
    /// That interval is not set, so the commit threads choose it.
    pub paces_commits: AtomicBool,
    /// `fetch.catchup.max.bytes.per.second`.
    pub catch_up_rate: AtomicU64,
}

impl Tuning {
    pub(super) fn linger(&self) -> Duration {
        Duration::from_micros(self.linger_us.load(Ordering::Relaxed))
    }

    pub(super) fn commit_interval(&self) -> Option<Duration> {
        let interval = Duration::from_micros(self.commit_interval_us.load(Ordering::Relaxed));
        (!self.paces_commits.load(Ordering::Relaxed)).then_some(interval)
    }

    pub fn catch_up_rate(&self) -> Option<NonZeroU64> {
        NonZeroU64::new(self.catch_up_rate.load(Ordering::Relaxed))
    }
}

/// Blocks the thread for a configured delay.
pub(super) fn sleep(delay: Duration) {
    if !delay.is_zero() {
        #[expect(clippy::disallowed_methods, reason = "tokio's timers only have millisecond resolution")]
        std::thread::sleep(delay);
    }
}
