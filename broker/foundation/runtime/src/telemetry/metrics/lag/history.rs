//! Lag in seconds: how long ago the high watermark was at a group's current committed offset.
//!
//! This needs no record reads. Each scrape samples the high watermark of every partition on which a group lags, and
//! offsets between samples are interpolated. Offsets before the first sample are extrapolated from the average rate
//! since then. kafka-lag-exporter uses the same definition.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use goatq_protocol::PartitionId;

/// Maximum samples per partition. Beyond this, every other sample is dropped, so older history is coarser.
const MAX_SAMPLES: usize = 64;
/// More frequent scrapes replace the last sample instead of adding one.
const MIN_SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq)]
struct Sample {
    offset: i64,
    at: Duration,
}

/// Samples for the partitions in the latest scrape. The caller of [`Self::sample`] bounds their number.
#[derive(Debug, Default)]
pub struct LagHistory {
    samples: BTreeMap<PartitionId, VecDeque<Sample>>,
}

impl LagHistory {
    /// Records high watermarks at a monotonic time, and drops partitions that are not listed.
    pub fn sample(&mut self, now: Duration, watermarks: impl IntoIterator<Item = (PartitionId, i64)>) {
        let mut known = std::mem::take(&mut self.samples);
        for (key, offset) in watermarks {
            let mut samples = known.remove(&key).unwrap_or_default();
            add(&mut samples, Sample { offset, at: now });
            self.samples.insert(key, samples);
        }
    }

    /// Returns the seconds since the high watermark passed `committed`, or `None` until two distinct values have been
    /// sampled.
    pub fn seconds_behind(&self, key: PartitionId, committed: i64, now: Duration) -> Option<f64> {
        let samples = self.samples.get(&key)?;
        let first = samples.front()?;
        let last = samples.back()?;
        if committed >= last.offset {
            return Some(0.0);
        }
        let later = samples.partition_point(|sample| sample.offset <= committed);
        let (from, to) = match later.checked_sub(1) {
            Some(earlier) => (samples.get(earlier)?, samples.get(later)?),
            None => (first, last),
        };
        if from.offset == to.offset {
            return None;
        }
        let fraction = (committed - from.offset) as f64 / (to.offset - from.offset) as f64;
        let passed = from.at.as_secs_f64() + fraction * (to.at.as_secs_f64() - from.at.as_secs_f64());
        Some((now.as_secs_f64() - passed).max(0.0))
    }
}

/// Adds a sample, keeping the samples ordered by time and offset.
fn add(samples: &mut VecDeque<Sample>, sample: Sample) {
    // Reset the history if the log was truncated or recreated under the same id.
    if samples.back().is_some_and(|last| last.offset > sample.offset) {
        samples.clear();
    }
    let before = samples.len().checked_sub(2).and_then(|at| samples.get(at).copied());
    if let (Some(before), Some(last)) = (before, samples.back_mut()) {
        // If nothing was written since the second-to-last sample, keep that one: it shows when the watermark reached
        // this offset.
        if before.offset == sample.offset || sample.at.saturating_sub(before.at) < MIN_SAMPLE_INTERVAL {
            *last = sample;
            return;
        }
    }
    samples.push_back(sample);
    if samples.len() > MAX_SAMPLES {
        let mut at = 0;
        samples.retain(|_| {
            at += 1;
            at % 2 == 1 || at > MAX_SAMPLES
        });
    }
}

#[cfg(test)]
mod tests {
    use goatq_protocol::Uuid;

    use super::*;

    const KEY: PartitionId = (Uuid([7; 16]), 3);

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn history(samples: &[(u64, i64)]) -> LagHistory {
        let mut history = LagHistory::default();
        for (seconds, offset) in samples {
            history.sample(at(*seconds), [(KEY, *offset)]);
        }
        history
    }

    #[test]
    fn offsets_between_samples_are_interpolated() {
        let history = history(&[(100, 1000), (110, 2000), (120, 2500)]);
        assert_eq!(history.seconds_behind(KEY, 1500, at(120)), Some(15.0));
        assert_eq!(history.seconds_behind(KEY, 2250, at(121)), Some(6.0));
        assert_eq!(history.seconds_behind(KEY, 2500, at(125)), Some(0.0), "fully caught up");
        assert_eq!(history.seconds_behind(KEY, 250, at(120)), Some(30.0), "extrapolated from the average rate");
        assert_eq!(history.seconds_behind((Uuid([8; 16]), 3), 0, at(120)), None);
    }

    #[test]
    fn nonzero_lag_needs_two_distinct_watermarks() {
        let history = history(&[(100, 1000), (110, 1000), (500, 1000)]);
        assert_eq!(history.seconds_behind(KEY, 999, at(500)), None);
        assert_eq!(history.seconds_behind(KEY, 1000, at(500)), Some(0.0));
    }

    #[test]
    fn a_pause_of_the_producer_counts() {
        let history = history(&[(100, 0), (110, 1000), (120, 1000), (130, 1000), (140, 2000)]);
        assert_eq!(history.seconds_behind(KEY, 500, at(140)), Some(35.0));
        assert_eq!(history.seconds_behind(KEY, 1000, at(140)), Some(10.0), "the next record came after 130");
    }

    #[test]
    fn memory_is_bounded_and_unsampled_partitions_are_dropped() {
        let mut history = LagHistory::default();
        for second in 0..10_000 {
            history.sample(at(second), [(KEY, i64::try_from(second).unwrap() * 10)]);
            history.sample(at(second) + Duration::from_millis(200), [(KEY, i64::try_from(second).unwrap() * 10 + 2)]);
        }
        assert!(history.samples[&KEY].len() <= MAX_SAMPLES);
        let behind = history.seconds_behind(KEY, 50_000, at(10_000)).unwrap();
        assert!((behind - 5_000.0).abs() < 2.0, "{behind}");
        history.sample(at(10_001), []);
        assert_eq!(history.seconds_behind(KEY, 50_000, at(10_001)), None);
    }

    #[test]
    fn decreasing_watermark_resets_history() {
        let history = history(&[(100, 1000), (110, 2000), (120, 10)]);
        assert_eq!(history.seconds_behind(KEY, 5, at(120)), None);
    }
}
