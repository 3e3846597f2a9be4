//! Flush times and the cleaner's backlog.

use std::fmt;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::encoding::DescriptorEncoder;

use super::encode::Metric;
use super::histogram::{Histogram, QUANTILES};

/// What the cleaner found in its last search through all logs.
#[derive(Debug, Default, Clone, Copy)]
pub struct CleanerBacklog {
    /// The highest share of a log's cleanable bytes that is not compacted yet, from 0 to 1.
    pub max_dirty_ratio: f64,
    /// The furthest that a log is past `max.compaction.lag.ms`.
    pub max_delay_ms: i64,
}

/// The metrics of all log directories.
#[derive(Debug, Default)]
pub struct LogMetrics {
    /// The times that commits took on the disk.
    pub flushes: Histogram,
    /// Replaced by each search.
    pub cleaner_backlog: Mutex<CleanerBacklog>,
    /// The monotonic time at which the cleaner last looked for a log.
    pub cleaner_ran_at: Mutex<Duration>,
}

impl LogMetrics {
    /// Writes the series. `now` is monotonic time.
    pub fn encode(&self, encoder: &mut DescriptorEncoder<'_>, now: Duration) -> fmt::Result {
        let help = "Time that a flush took to write and sync records, in milliseconds.";
        let mut times = Metric::gauge(encoder, "kafka_log_logflushstats_logflushrateandtimems", help)?;
        let values = self.flushes.quantiles_ms(QUANTILES.map(|(quantile, _)| quantile));
        for (value, (_, label)) in values.into_iter().zip(QUANTILES) {
            times.value(&[("quantile", label)], value)?;
        }
        let backlog = *self.cleaner_backlog.lock();
        let since_run = now.saturating_sub(*self.cleaner_ran_at.lock());
        for (name, help, value) in [
            (
                "kafka_log_logflushstats_logflushrateandtimems_count",
                "Flushes. One can cover many logs.",
                self.flushes.count().cast_signed(),
            ),
            (
                "kafka_log_logcleanermanager_max_dirty_percent",
                "Share of the dirtiest log that waits for compaction, from 0 to 100.",
                (100.0 * backlog.max_dirty_ratio) as i64,
            ),
            (
                "kafka_log_logcleaner_max_compaction_delay_secs",
                "The furthest that a log is past max.compaction.lag.ms.",
                backlog.max_delay_ms / 1000,
            ),
            (
                "kafka_log_logcleanermanager_time_since_last_run_ms",
                "Time since the cleaner last looked for a log to compact.",
                i64::try_from(since_run.as_millis()).unwrap_or(i64::MAX),
            ),
        ] {
            Metric::gauge(encoder, name, help)?.integer(&[], value)?;
        }
        Ok(())
    }
}
