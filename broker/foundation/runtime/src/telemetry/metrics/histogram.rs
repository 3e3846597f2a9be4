//! A bounded histogram of durations that may be written from many threads without a lock.

use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

/// Eight buckets for every doubling: a quantile is at most 12.5 % too high.
const SUB_BITS: u32 = 3;
const SUBS: usize = 1 << SUB_BITS;
/// Values below this have a bucket of their own.
const LINEAR: u64 = 2 * SUBS as u64;
/// 2^36 microseconds are 19 hours; longer durations count as that.
const MAX_EXPONENT: u32 = 36;
const BUCKETS: usize = LINEAR as usize + (MAX_EXPONENT - SUB_BITS) as usize * SUBS;
/// The quantiles reported for each histogram, matching Kafka's reporters.
pub(super) const QUANTILES: [(f64, &str); 6] =
    [(0.5, "0.50"), (0.75, "0.75"), (0.95, "0.95"), (0.98, "0.98"), (0.99, "0.99"), (0.999, "0.999")];

/// Durations in microseconds, with an all-time count and sum and with recent quantiles.
///
/// Quantiles cover the current and the previous window. The reader calls [`Histogram::rotate`] at the end of each
/// window, so that old peaks age out. The size is fixed at about 2.4 KiB.
#[derive(Debug)]
pub struct Histogram {
    windows: [Box<[AtomicU32]>; 2],
    active: AtomicUsize,
    count: AtomicU64,
    sum_us: AtomicU64,
}

impl Default for Histogram {
    fn default() -> Self {
        let window = || (0..BUCKETS).map(|_| AtomicU32::new(0)).collect();
        Self {
            windows: [window(), window()],
            active: AtomicUsize::new(0),
            count: AtomicU64::new(0),
            sum_us: AtomicU64::new(0),
        }
    }
}

fn bucket_of(us: u64) -> usize {
    if us < LINEAR {
        return us as usize;
    }
    let exponent = (63 - us.leading_zeros()).min(MAX_EXPONENT);
    let sub = if exponent == MAX_EXPONENT { 0 } else { (us >> (exponent - SUB_BITS)) as usize & (SUBS - 1) };
    (LINEAR as usize + (exponent - SUB_BITS - 1) as usize * SUBS + sub).min(BUCKETS - 1)
}

/// Returns the largest value that falls into a bucket.
fn upper_bound(bucket: usize) -> u64 {
    if bucket < LINEAR as usize {
        return bucket as u64;
    }
    let above = bucket - LINEAR as usize;
    let exponent = (above / SUBS) as u32 + SUB_BITS + 1;
    let sub = (above % SUBS) as u64;
    ((SUBS as u64 + sub + 1) << (exponent - SUB_BITS)) - 1
}

/// The bucket counts of the active window at one moment.
#[derive(Default)]
pub(super) struct Snapshot {
    window: usize,
    counts: Vec<u32>,
}

impl Snapshot {
    /// Returns a quantile, in milliseconds, of the durations since `earlier` or since a rotation in between.
    pub(super) fn quantile_since(&self, earlier: &Self, quantile: f64) -> Option<f64> {
        let before =
            |bucket: usize| earlier.counts.get(bucket).copied().filter(|_| earlier.window == self.window).unwrap_or(0);
        let mut added = self.counts.iter().enumerate().map(|(at, count)| u64::from(count.wrapping_sub(before(at))));
        let rank = ((added.clone().sum::<u64>() as f64 * quantile).ceil() as u64).max(1);
        let mut seen = 0;
        let bucket = added.position(|count| {
            seen += count;
            seen >= rank
        })?;
        Some(upper_bound(bucket) as f64 / 1000.0)
    }
}

impl Histogram {
    pub(super) fn snapshot(&self) -> Snapshot {
        let window = self.active.load(Ordering::Relaxed) & 1;
        Snapshot { window, counts: self.windows[window].iter().map(|count| count.load(Ordering::Relaxed)).collect() }
    }

    /// Records one duration.
    pub fn observe(&self, duration: Duration) {
        let us = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        self.count.fetch_add(1, Ordering::Relaxed);
        self.sum_us.fetch_add(us, Ordering::Relaxed);
        let window = &self.windows[self.active.load(Ordering::Relaxed) & 1];
        window[bucket_of(us)].fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the number of samples since startup.
    pub(crate) fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    /// Returns recent quantiles in milliseconds, or 0 if there are no samples. `quantiles` must be ascending and
    /// between 0 and 1.
    pub(crate) fn quantiles_ms<const N: usize>(&self, quantiles: [f64; N]) -> [f64; N] {
        self.quantiles_with_zeros(quantiles, 0)
    }

    /// Returns quantiles over the events of `all`, for a histogram that gets only their durations above zero.
    pub(super) fn quantiles_ms_among<const N: usize>(&self, all: &Self, quantiles: [f64; N]) -> [f64; N] {
        self.quantiles_with_zeros(quantiles, all.recent_count().saturating_sub(self.recent_count()))
    }

    /// Returns the mean over the events of `all`, for the same kind of histogram.
    pub(super) fn mean_ms_among(&self, all: &Self) -> f64 {
        self.sum_us.load(Ordering::Relaxed) as f64 / all.count().max(1) as f64 / 1000.0
    }

    fn recent_count(&self) -> u64 {
        (0..BUCKETS).map(|bucket| self.recent_in(bucket)).sum()
    }

    fn recent_in(&self, bucket: usize) -> u64 {
        self.windows.iter().map(|window| u64::from(window[bucket].load(Ordering::Relaxed))).sum()
    }

    fn quantiles_with_zeros<const N: usize>(&self, quantiles: [f64; N], zeros: u64) -> [f64; N] {
        let total = zeros + self.recent_count();
        let mut result = [0.0; N];
        if total == 0 {
            return result;
        }
        let mut seen = zeros + self.recent_in(0);
        let mut bucket = 0;
        for (slot, quantile) in result.iter_mut().zip(quantiles) {
            let rank = ((total as f64 * quantile).ceil() as u64).clamp(1, total);
            // Concurrent writers may have changed the counts since `total` was summed: stop at the last bucket.
            while seen < rank && bucket + 1 < BUCKETS {
                bucket += 1;
                seen += self.recent_in(bucket);
            }
            *slot = upper_bound(bucket) as f64 / 1000.0;
        }
        result
    }

    /// Starts a new window and discards the oldest one.
    pub fn rotate(&self) {
        let next = (self.active.load(Ordering::Relaxed) + 1) & 1;
        for bucket in &self.windows[next] {
            bucket.store(0, Ordering::Relaxed);
        }
        self.active.store(next, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_without_a_duration_count_as_zero() {
        let all = Histogram::default();
        (0..10).for_each(|_| all.observe(Duration::from_secs(1)));
        let some = Histogram::default();
        some.observe(Duration::from_micros(10));
        assert_eq!(some.quantiles_ms_among(&all, [0.75, 0.99]), [0.0, 0.01]);
        assert_eq!(some.mean_ms_among(&all), 0.001);
    }

    #[test]
    fn every_value_lies_in_its_bucket() {
        let values = (0..64).chain((6..40).flat_map(|e| [(1u64 << e) - 1, 1 << e, (1 << e) + (1 << (e - 1))]));
        for us in values {
            let bucket = bucket_of(us);
            assert!(bucket < BUCKETS);
            if us < 1 << MAX_EXPONENT {
                assert!(us <= upper_bound(bucket), "{us}");
                assert!(bucket == 0 || us > upper_bound(bucket - 1), "{us}");
                assert!(upper_bound(bucket) as f64 <= us as f64 * 1.126 + 1.0, "{us}");
            }
        }
    }

    #[test]
    fn quantiles_follow_the_recent_past() {
        let histogram = Histogram::default();
        assert_eq!(histogram.quantiles_ms([0.5, 0.99]), [0.0, 0.0]);
        for ms in 1..=100 {
            histogram.observe(Duration::from_millis(ms));
        }
        let [p50, p99] = histogram.quantiles_ms([0.5, 0.99]);
        assert!((50.0..57.0).contains(&p50) && (99.0..112.0).contains(&p99), "{p50} {p99}");
        assert_eq!(histogram.count(), 100);
        assert!((histogram.mean_ms_among(&histogram) - 50.5).abs() < 0.01);
        histogram.rotate();
        assert!(histogram.quantiles_ms([0.5])[0] > 0.0);
        histogram.rotate();
        assert_eq!(histogram.quantiles_ms([0.5]), [0.0]);
        assert_eq!(histogram.count(), 100);
    }
}
