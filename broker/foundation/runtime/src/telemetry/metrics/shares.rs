//! Share group metrics.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::encode::Metric;
use super::topics::Count;

/// Share group record counters, updated by partition leaders.
#[derive(Debug, Default)]
pub struct ShareMetrics {
    /// Records acquired by members, including redeliveries.
    pub acquired: Count,
    /// Records that members accepted.
    pub accepted: Count,
    /// Records that members released.
    pub released: Count,
    /// Records that members rejected.
    pub rejected: Count,
    /// Records whose acquisition lock was renewed.
    pub renewed: Count,
}

impl Collector for ShareMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let family = "kafka_server_share_group_metrics_record_acknowledgement";
        let mut metric = Metric::counter(&mut encoder, family, "Records that members of share groups acknowledged.")?;
        let types = [
            ("accept", &self.accepted),
            ("release", &self.released),
            ("reject", &self.rejected),
            ("renew", &self.renewed),
        ];
        for (name, count) in types {
            metric.count(&[("ackType", name)], count.get())?;
        }
        let family = "goatq_share_records_acquired";
        Metric::counter(&mut encoder, family, "Records acquired by share group members.")?
            .count(&[], self.acquired.get())
    }
}
