//! The age of the cluster's backups. Every node reports the same.

use std::collections::BTreeMap;
use std::fmt;

use goatq_metadata::decide::backups::backup_series;
use goatq_runtime::telemetry::metrics::encode::Metric;
use prometheus_client::encoding::DescriptorEncoder;

use super::View;

impl View {
    pub(super) fn backups(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let mut newest = BTreeMap::<_, i64>::new();
        for (_, series) in backup_series(&self.image) {
            if let Some(completed_ms) = series.completed_ms {
                let time_ms = newest.entry(series.location).or_default();
                *time_ms = completed_ms.max(*time_ms);
            }
        }
        let help = "Age of the cluster's newest complete backup in each location.";
        let (mut metric, now_ms) =
            (Metric::gauge(encoder, "goatq_backup_age_seconds", help)?, self.node.clock.wall_ms());
        newest.iter().try_for_each(|(location, time_ms)| {
            metric.integer(&[("location", location)], now_ms.saturating_sub(*time_ms).max(0) / 1000)
        })
    }
}
