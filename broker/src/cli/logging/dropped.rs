//! Reports dropped log lines to the metrics and to `cluster doctor`.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use goatq_runtime::telemetry::health::{Health, Problem};
use goatq_runtime::telemetry::metrics::Metrics;
use goatq_runtime::telemetry::metrics::encode::Metric;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use tokio::time::Instant;

use super::LogWriter;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long the node reports a problem after it has dropped a line.
const PROBLEM_DURATION: Duration = Duration::from_secs(60);
const PROBLEM: &str = "log lines were dropped in the last minute, because standard error is full, closed or read too \
                       slowly. Check the program or disk that takes the log, or lower the log level";

/// Starts the reports, on the current runtime.
pub(in crate::cli) fn report_drops(writer: &LogWriter, metrics: &Metrics, health: Arc<Health>) {
    metrics.collect_from(DroppedLines(writer.clone()));
    tokio::spawn(watch(writer.clone(), health));
}

async fn watch(writer: LogWriter, health: Arc<Health>) {
    let mut seen = 0;
    let mut last_drop = None;
    loop {
        let dropped = writer.dropped_lines();
        if std::mem::replace(&mut seen, dropped) < dropped {
            last_drop = Some(Instant::now());
        }
        let is_recent = last_drop.is_some_and(|time| time.elapsed() < PROBLEM_DURATION);
        health.set_problems("logging", Vec::from_iter(is_recent.then(|| Problem::degraded(PROBLEM))));
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

struct DroppedLines(LogWriter);

impl fmt::Debug for DroppedLines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DroppedLines")
    }
}

impl Collector for DroppedLines {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let help = "Log lines that were dropped, because standard error did not take them.";
        Metric::counter(&mut encoder, "goatq_logging_dropped_lines", help)?.count(&[], self.0.dropped_lines())
    }
}
