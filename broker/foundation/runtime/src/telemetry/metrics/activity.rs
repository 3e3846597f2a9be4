//! The last ten minutes of a broker's throughput and latency, for the console's charts.

use std::collections::VecDeque;
use std::time::Duration;

use goatq_protocol::ApiKey;
use serde::{Deserialize, Serialize};

use super::Metrics;
use super::histogram::Snapshot;

pub const INTERVAL_MS: i64 = 2000;
const MAX_SAMPLES: usize = 300;

/// One interval. Rates are per second.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Sample {
    /// A multiple of the interval in Unix milliseconds, so that the samples of different brokers line up.
    time: i64,
    bytes_in: f32,
    bytes_out: f32,
    records_in: f32,
    produce_p50_ms: Option<f64>,
    produce_p99_ms: Option<f64>,
}

/// What a broker reports to the console.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Activity {
    samples: VecDeque<Sample>,
    /// The `degraded:` lines of the health probes.
    pub problems: Vec<String>,
}

/// The counters at one moment.
pub struct Reading {
    at: Duration,
    traffic: [u64; 3],
    produce_times: Snapshot,
}

impl Reading {
    pub fn new(metrics: &Metrics, at: Duration) -> Self {
        Self { at, traffic: metrics.topics.traffic(), produce_times: metrics.requests.total_times(ApiKey::Produce) }
    }
}

impl Activity {
    /// Adds the interval between two readings, of which the later was taken at `wall_ms`.
    pub fn record(&mut self, earlier: &Reading, later: &Reading, wall_ms: i64) {
        let time = (wall_ms + INTERVAL_MS / 2) / INTERVAL_MS * INTERVAL_MS;
        let seconds = later.at.saturating_sub(earlier.at).as_secs_f32().max(0.001);
        let [bytes_in, bytes_out, records_in] =
            [0, 1, 2].map(|index| later.traffic[index].saturating_sub(earlier.traffic[index]) as f32 / seconds);
        let [produce_p50_ms, produce_p99_ms] =
            [0.5, 0.99].map(|quantile| later.produce_times.quantile_since(&earlier.produce_times, quantile));
        // The wall clock may have stepped back.
        self.samples.retain(|sample| sample.time < time);
        if self.samples.len() == MAX_SAMPLES {
            self.samples.pop_front();
        }
        self.samples.push_back(Sample { time, bytes_in, bytes_out, records_in, produce_p50_ms, produce_p99_ms });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_covers_only_its_interval() {
        let (metrics, mut activity) = (Metrics::new(), Activity::default());
        let mut earlier = Reading::new(&metrics, Duration::ZERO);
        for step in 1..=400 {
            let (now, micros) = (Duration::from_secs(2 * step), step % 7);
            metrics.requests.rotate(now);
            metrics.topics.topic("t").bytes_in.add(1000);
            metrics.requests.record_times(ApiKey::Produce, 9, Duration::from_micros(micros), Duration::ZERO);
            let later = Reading::new(&metrics, now);
            activity.record(&earlier, &later, step as i64 * 2000 + 3);
            let sample = activity.samples.back().unwrap();
            assert_eq!((sample.time, sample.bytes_in), (step as i64 * 2000, 500.0));
            assert_eq!(sample.produce_p99_ms, Some(micros as f64 / 1000.0));
            earlier = later;
        }
        activity.record(&earlier, &earlier, 900_000);
        assert_eq!((activity.samples.len(), activity.samples[MAX_SAMPLES - 1].produce_p50_ms), (MAX_SAMPLES, None));
    }
}
