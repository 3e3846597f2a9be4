//! The settings that trade latency for CPU time or disk operations.

use std::num::NonZeroU64;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

/// The current values, shared by all threads of a node. Zero turns a setting off.
#[derive(Debug, Default)]
pub struct Tuning {
    /// `network.thread.linger.us`.
    pub linger_us: AtomicU64,
    /// `log.group.commit.interval.us`. Without it, the commit threads choose the interval.
    pub commit_interval: Mutex<Option<Duration>>,
    /// `fetch.catchup.max.bytes.per.second`.
    pub catch_up_rate: AtomicU64,
    /// `max.in.flight.ms.per.connection`.
    pub max_in_flight_ms: AtomicU64,
}

impl Tuning {
    pub(super) fn linger(&self) -> Duration {
        Duration::from_micros(self.linger_us.load(Ordering::Relaxed))
    }

    pub fn max_in_flight_time(&self) -> Option<Duration> {
        NonZeroU64::new(self.max_in_flight_ms.load(Ordering::Relaxed)).map(|ms| Duration::from_millis(ms.get()))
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
