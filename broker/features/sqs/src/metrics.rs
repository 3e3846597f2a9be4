//! The metrics of the SQS API.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI64, AtomicU64};

use goatq_runtime::telemetry::metrics::encode::Metric;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use crate::actions::Action;

const RESULTS: [&str; 3] = ["success", "client_error", "server_error"];

#[derive(Debug, Default)]
pub(crate) struct SqsMetrics {
    /// By action and result. The last row counts requests without a known action.
    requests: [[AtomicU64; RESULTS.len()]; Action::ALL.len() + 1],
    pub(crate) connections: AtomicI64,
    pub(crate) waiting: AtomicI64,
}

impl SqsMetrics {
    pub(crate) fn count(&self, action: Option<Action>, status: u16) {
        let result = usize::from(status >= 400) + usize::from(status >= 500);
        self.requests[action.map_or(Action::ALL.len(), |action| action as usize)][result].fetch_add(1, Relaxed);
    }
}

/// Counts one in a gauge until it is dropped.
pub(crate) struct Counted<'a>(&'a AtomicI64);

impl<'a> Counted<'a> {
    pub(crate) fn new(gauge: &'a AtomicI64) -> Self {
        gauge.fetch_add(1, Relaxed);
        Self(gauge)
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

#[derive(Debug)]
pub(crate) struct SqsCollector(pub(crate) Arc<SqsMetrics>);

impl Collector for SqsCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let SqsMetrics { requests, connections, waiting } = &*self.0;
        let mut metric = Metric::counter(&mut encoder, "goatq_sqs_requests", "Requests to the SQS API.")?;
        for (action, counters) in Action::ALL.iter().map(|action| action.name()).chain(["unknown"]).zip(requests) {
            // An action appears with its first request.
            if action == "unknown" || counters.iter().any(|counter| counter.load(Relaxed) > 0) {
                for (result, counter) in RESULTS.into_iter().zip(counters) {
                    metric.count(&[("action", action), ("result", result)], counter.load(Relaxed))?;
                }
            }
        }
        Metric::gauge(&mut encoder, "goatq_sqs_connections", "Open connections to the SQS API.")?
            .integer(&[], connections.load(Relaxed))?;
        Metric::gauge(&mut encoder, "goatq_sqs_waiting_receives", "Long polls that wait for a message.")?
            .integer(&[], waiting.load(Relaxed))
    }
}
