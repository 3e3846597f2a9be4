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

/// The traffic of all partitions in which one follower lags behind this leader.
#[derive(Debug, Clone, Copy, Default)]
pub struct Sample {
    pub written_bytes: f64,
    pub copied_bytes: f64,
    pub elapsed: Duration,
}

/// The state for one follower, while it has a backlog.
#[derive(Debug, Default)]
pub struct CatchUp {
    samples: VecDeque<Sample>,
    limit: Option<f64>,
}

impl CatchUp {
    /// Returns the bytes per second that producers may write.
    pub fn limit(&self) -> Option<f64> {
        self.limit
    }

    pub fn on_sample(&mut self, sample: Sample) {
        self.samples.push_front(sample);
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
            rule.on_sample(Sample { written_bytes, copied_bytes, elapsed: Duration::from_secs(1) });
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
    fn a_follower_that_stops_releases_the_producers() {
        assert_eq!(written(&[[90.0; 8], [0.0; 8]].concat())[11..], [90.0; 5]);
    }
}
