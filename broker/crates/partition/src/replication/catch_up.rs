//! Decides when producers must leave room for a follower that catches up. Does no I/O.
//!
//! Producers that fill the disks or links write as fast as a follower can copy, so a restarted one would never rejoin
//! the ISR. They then get two thirds of that follower's speed, in the partitions where it lags. A follower that gains
//! by itself slows nobody down, and neither does one that has less than half of the producers' speed.

use std::collections::VecDeque;
use std::time::Duration;

/// The samples that a decision needs.
const SAMPLES: usize = 4;
/// Above this ratio of written to copied bytes, the follower hardly gains.
const MIN_RATIO: f64 = 0.9;
/// Above this one, the follower itself is slow.
const MAX_RATIO: f64 = 2.0;
/// The ratio that the limit sets.
const LIMITED_RATIO: f64 = 2.0 / 3.0;
/// The longest pause of a producer. Five of them fit into a client's default request timeout.
const MAX_PAUSE: Duration = Duration::from_secs(4);

/// The traffic of all partitions in which one follower lags behind this leader.
#[derive(Debug, Clone, Copy, Default)]
struct Sample {
    written_bytes: f64,
    copied_bytes: f64,
    elapsed: Duration,
}

/// The state for one follower, while it has a backlog.
#[derive(Debug, Default)]
pub struct CatchUp {
    samples: VecDeque<Sample>,
    limit: Option<f64>,
    /// The bytes for the next sample.
    written_bytes: u64,
    sent_bytes: u64,
    /// The written bytes that `free_at` does not cover yet.
    uncharged_bytes: u64,
    /// When the limit allows what has been written.
    free_at: Duration,
}

impl CatchUp {
    /// Returns the bytes per second that producers may write.
    pub fn limit(&self) -> Option<f64> {
        self.limit
    }

    pub(crate) fn on_written(&mut self, bytes: u64) {
        self.written_bytes += bytes;
        self.uncharged_bytes += bytes;
    }

    pub(crate) fn on_sent(&mut self, bytes: u64) {
        self.sent_bytes += bytes;
    }

    /// Returns how long producers must pause to keep to the limit, if there is one.
    pub(crate) fn pause(&mut self, now: Duration) -> Option<Duration> {
        let bytes = std::mem::take(&mut self.uncharged_bytes);
        let cost = Duration::try_from_secs_f64(bytes as f64 / self.limit?).unwrap_or_default();
        let pause = self.free_at.saturating_sub(now).saturating_add(cost).min(MAX_PAUSE);
        self.free_at = now + pause;
        Some(pause)
    }

    /// Takes a sample. What was sent counts as copied only once the follower `has_advanced`.
    pub fn on_tick(&mut self, elapsed: Duration, has_advanced: bool) {
        let written_bytes = std::mem::take(&mut self.written_bytes) as f64;
        let copied_bytes = if has_advanced { std::mem::take(&mut self.sent_bytes) as f64 } else { 0.0 };
        self.samples.push_front(Sample { written_bytes, copied_bytes, elapsed });
        self.samples.truncate(SAMPLES);
        let written: f64 = self.samples.iter().map(|sample| sample.written_bytes).sum();
        let copied: f64 = self.samples.iter().map(|sample| sample.copied_bytes).sum();
        let elapsed: Duration = self.samples.iter().map(|sample| sample.elapsed).sum();
        let is_needed = self.limit.is_some() || written > copied * MIN_RATIO;
        let is_limited = self.samples.len() == SAMPLES && is_needed && written < copied * MAX_RATIO;
        self.limit = is_limited.then(|| copied * LIMITED_RATIO / elapsed.as_secs_f64());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns what producers that offer 90 bytes per second may write, beside a follower with these speeds.
    fn written(speeds: &[f64]) -> Vec<f64> {
        let mut rule = CatchUp::default();
        let second = |&copied_bytes: &f64| {
            let written_bytes = rule.limit().unwrap_or(90.0).min(90.0);
            rule.on_written(written_bytes as u64);
            rule.on_sent(copied_bytes as u64);
            rule.on_tick(Duration::from_secs(1), true);
            written_bytes.round()
        };
        speeds.iter().map(second).collect()
    }

    #[test]
    fn only_a_follower_of_about_the_producers_speed_slows_them_down() {
        assert_eq!(written(&[90.0; 12]), [&[90.0; 4][..], &[60.0; 8]].concat());
        for speed in [0.0, 40.0, 110.0] {
            assert_eq!(written(&[speed; 12]), [90.0; 12]);
        }
    }

    #[test]
    fn producers_pause_for_their_bytes_but_not_for_a_follower_that_stores_nothing() {
        for (has_advanced, expected) in [(true, [1, 3, 4].map(|it| Some(Duration::from_secs(it)))), (false, [None; 3])]
        {
            let mut rule = CatchUp::default();
            for _ in 0..SAMPLES {
                rule.on_written(90);
                assert_eq!(rule.pause(Duration::ZERO), None);
                rule.on_sent(90);
                rule.on_tick(Duration::from_secs(1), has_advanced);
            }
            let pauses = [60, 120, 6000].map(|bytes| {
                rule.on_written(bytes);
                rule.pause(Duration::ZERO)
            });
            assert_eq!(pauses, expected);
        }
    }

    #[test]
    fn a_follower_that_stops_releases_the_producers() {
        assert_eq!(written(&[[90.0; 8], [0.0; 8]].concat())[11..], [90.0; 5]);
    }
}
