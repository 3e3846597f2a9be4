//! Metrics of the schema registry.

use std::fmt;
use std::sync::atomic::Ordering;

use goatq_runtime::telemetry::metrics::encode::Metric;
use prometheus_client::encoding::DescriptorEncoder;

use super::{View, count, gauges};

impl View {
    pub(super) fn schemas(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let counts = self.node.schemas.counts();
        let counters = &self.node.schemas.counters;
        gauges(
            encoder,
            &[
                ("goatq_schema_subjects", "Subjects in this node's copy of the registry.", count(counts.subjects)),
                ("goatq_schema_versions", "Versions of those subjects.", count(counts.versions)),
            ],
        )?;
        let mut requests = Metric::counter(encoder, "goatq_schema_requests", "Requests to the schema registry.")?;
        for (result, counter) in ["success", "client_error", "server_error"].into_iter().zip(&counters.requests) {
            requests.count(&[("result", result)], counter.load(Ordering::Relaxed))?;
        }
        let help = "Produced batches that schema validation refused.";
        Metric::counter(encoder, "goatq_schema_refused_batches", help)?
            .count(&[], counters.refused_batches.load(Ordering::Relaxed))
    }
}
