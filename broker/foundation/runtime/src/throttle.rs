//! Replication throttling (KIP-73), based on a rate measured over a sliding window.
//!
//! All traffic of partitions marked as throttled on this node is counted, but only out-of-sync replicas are delayed.
//! The rate is checked before reading and updated after sending, so one response may exceed it; later responses then
//! wait until the average is back below the limit.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

/// The rate that disables a throttle.
pub const UNLIMITED: u64 = i64::MAX.unsigned_abs();

/// A rate limit and its measurement windows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ThrottleConfig {
    /// Bytes per second.
    pub rate: u64,
    /// `replication.quota.window.num`: the number of windows, including the current one.
    pub windows: usize,
    /// `replication.quota.window.size.seconds`.
    pub window: Duration,
}

/// Measures and limits traffic in one direction.
#[derive(Debug, Clone)]
pub struct Throttle {
    config: ThrottleConfig,
    /// The start time and byte count of up to `windows` windows.
    samples: VecDeque<(Duration, u64)>,
}

impl Throttle {
    /// Creates a throttle with no recorded traffic.
    pub fn new(config: ThrottleConfig) -> Self {
        Self { config, samples: VecDeque::new() }
    }

    /// Changes the limit, keeping existing measurements.
    pub fn set_rate(&mut self, rate: u64) {
        self.config.rate = rate;
    }

    /// Records bytes sent or received.
    pub fn record(&mut self, bytes: u64, now: Duration) {
        self.expire(now);
        match self.samples.back_mut() {
            Some((start, sum)) if now < start.saturating_add(self.config.window) => *sum = sum.saturating_add(bytes),
            _ => self.samples.push_back((now, bytes)),
        }
        while self.samples.len() > self.config.windows.max(1) {
            self.samples.pop_front();
        }
    }

    /// Returns bytes per second, averaged over at least one window.
    pub fn rate(&self, now: Duration) -> u64 {
        let Some((first, bytes)) = self.counted(now) else { return 0 };
        let elapsed = now.saturating_sub(first).max(self.config.window).max(Duration::from_millis(1));
        let rate = u128::from(bytes) * 1_000 / elapsed.as_millis();
        u64::try_from(rate).unwrap_or(u64::MAX)
    }

    /// A client's throttle time: how long until its average is back at the limit. As in Kafka, it can be longer than
    /// all windows together; it is at most what `throttle_time_ms` can hold.
    pub fn throttle_time(&self, now: Duration) -> Duration {
        let (bytes, period_ms) = self.client_usage(now);
        let needed_ms = bytes * 1_000 / u128::from(self.config.rate.max(1));
        let throttle_ms = i32::try_from(needed_ms.saturating_sub(period_ms)).unwrap_or(i32::MAX);
        Duration::from_millis(throttle_ms.unsigned_abs().into())
    }

    /// Returns the rate per second that a client's quota is compared with.
    pub fn client_rate(&self, now: Duration) -> f64 {
        let (bytes, period_ms) = self.client_usage(now);
        bytes as f64 * 1000.0 / period_ms.max(1) as f64
    }

    /// Returns the sum of all unexpired windows.
    pub fn total(&self, now: Duration) -> u64 {
        self.counted(now).map_or(0, |(_, bytes)| bytes)
    }

    /// Recorded bytes, and the milliseconds that client quotas average them over. Missing windows count as empty, so an
    /// idle client can start with a burst.
    fn client_usage(&self, now: Duration) -> (u128, u128) {
        let (first, bytes) = self.counted(now).unwrap_or((now, 0));
        let elapsed_ms = now.saturating_sub(first).as_millis();
        let full_windows_ms = self.span().saturating_sub(self.config.window).as_millis();
        (bytes.into(), elapsed_ms.max(full_windows_ms + elapsed_ms % self.config.window.as_millis().max(1)))
    }

    /// Returns whether the rate exceeds the limit.
    pub fn is_exceeded(&self, now: Duration) -> bool {
        self.config.rate < UNLIMITED && self.rate(now) > self.config.rate
    }

    /// Returns the start of the oldest unexpired window and the total bytes since then.
    fn counted(&self, now: Duration) -> Option<(Duration, u64)> {
        let oldest = self.oldest(now);
        let mut counted = self.samples.iter().filter(|(start, _)| *start >= oldest);
        let (first, bytes) = *counted.next()?;
        Some((first, counted.map(|(_, bytes)| *bytes).fold(bytes, u64::saturating_add)))
    }

    /// Returns the total length of all windows.
    fn span(&self) -> Duration {
        self.config.window.saturating_mul(u32::try_from(self.config.windows).unwrap_or(u32::MAX).max(1))
    }

    fn oldest(&self, now: Duration) -> Duration {
        now.saturating_sub(self.span())
    }

    fn expire(&mut self, now: Duration) {
        let oldest = self.oldest(now);
        while self.samples.front().is_some_and(|(start, _)| *start < oldest) {
            self.samples.pop_front();
        }
    }
}

/// A node's throttles for leader traffic, follower traffic and moves between log directories.
#[derive(Debug)]
pub struct Throttles {
    leader: Mutex<Throttle>,
    follower: Mutex<Throttle>,
    moves: Mutex<Throttle>,
}

impl Throttles {
    /// Creates the throttles with no recorded traffic.
    pub fn new(leader: ThrottleConfig, follower: ThrottleConfig, moves: ThrottleConfig) -> Self {
        let [leader, follower, moves] = [leader, follower, moves].map(|config| Mutex::new(Throttle::new(config)));
        Self { leader, follower, moves }
    }

    /// Locks the throttle for moves between log directories.
    pub fn moves(&self) -> MutexGuard<'_, Throttle> {
        self.moves.lock()
    }

    /// Locks the throttle for bytes sent as a leader.
    pub fn leader(&self) -> MutexGuard<'_, Throttle> {
        self.leader.lock()
    }

    /// Locks the throttle for bytes fetched as a follower.
    pub fn follower(&self) -> MutexGuard<'_, Throttle> {
        self.follower.lock()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const CONFIG: ThrottleConfig = ThrottleConfig { rate: 1_000, windows: 11, window: Duration::from_secs(1) };

    fn at(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn the_rate_is_an_average_of_the_last_windows() {
        let mut throttle = Throttle::new(CONFIG);
        assert!(!throttle.is_exceeded(at(0)));
        throttle.record(3_000, at(0));
        assert_eq!((throttle.rate(at(500)), throttle.rate(at(2_000))), (3_000, 1_500));
        assert!(throttle.is_exceeded(at(2_900)) && !throttle.is_exceeded(at(3_000)));
        // Expired windows do not count.
        assert_eq!(throttle.rate(at(12_000)), 0);
        throttle.record(500, at(12_000));
        assert_eq!(throttle.rate(at(12_500)), 500);
        throttle.set_rate(400);
        assert!(throttle.is_exceeded(at(12_500)));
        throttle.set_rate(UNLIMITED);
        throttle.record(u64::MAX, at(12_600));
        assert!(!throttle.is_exceeded(at(12_700)));
    }

    proptest! {
        /// A sender that respects the throttle stays below the rate, except for its last response.
        #[test]
        fn a_throttled_sender_reaches_the_configured_rate(response_sizes in prop::collection::vec(1..5_000_u64, 1..200), pause in 1..400_u64) {
            let mut throttle = Throttle::new(CONFIG);
            let (mut now, mut sent, mut largest) = (0, 0, 0);
            for bytes in response_sizes {
                while throttle.is_exceeded(at(now)) {
                    now += pause;
                    prop_assert!(now < 10_000_000, "throttled forever");
                }
                throttle.record(bytes, at(now));
                sent += bytes;
                largest = largest.max(bytes);
                let allowed = CONFIG.rate * (now + 1_000) / 1_000 + largest;
                // Allow some slack: old traffic expires from the average a whole response at a time.
                prop_assert!(sent <= allowed + allowed / 10 + largest, "{} bytes by {} ms", sent, now);
            }
            prop_assert!(throttle.samples.len() <= 11);
        }
    }
}
