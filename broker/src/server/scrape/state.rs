//! Kafka's BrokerState. It has its own collector, because it must be there while the node starts.

use std::fmt;
use std::sync::Arc;

use goatq_runtime::telemetry::health::{Health, Phase};
use goatq_runtime::telemetry::metrics::encode::Metric;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

#[derive(Debug)]
pub(in crate::server) struct BrokerState(pub(in crate::server) Arc<Health>);

impl Collector for BrokerState {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let state = match self.0.phase() {
            Phase::Starting("partitions" | "unfencing") => 2,
            Phase::Starting(_) => 1,
            Phase::Serving => 3,
            Phase::Stopping | Phase::Failed(_) => 7,
        };
        let help = "1 while the broker starts, 2 while it recovers, 3 while it runs, 7 while it shuts down.";
        Metric::gauge(&mut encoder, "kafka_server_kafkaserver_brokerstate", help)?.integer(&[], state)
    }
}
