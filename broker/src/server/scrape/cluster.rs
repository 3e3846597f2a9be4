//! Gauges that describe the whole cluster.
//!
//! Only the active controller reports them, so a sum over all nodes counts everything once. Other nodes report 0 for
//! the controller's gauges and leave out the rest.

use std::fmt;

use goatq_metadata::image::BrokerImage;
use goatq_runtime::telemetry::metrics::encode::Metric;
use goatq_text::host_port::HostPort;
use prometheus_client::encoding::DescriptorEncoder;

use super::{View, count};

impl View {
    pub(super) fn cluster(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let controller = &self.node.controller;
        // A leader that has lost its majority stays leader until it learns of a newer epoch.
        let is_active = controller.status().leader == Some(self.node.id) && controller.quorum_problem().is_none();
        self.node_info(encoder)?;
        self.controller_gauges(encoder, is_active)?;
        if is_active { self.brokers_and_topics(encoder) } else { Ok(()) }
    }

    fn node_info(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let id = self.node.id.to_string();
        let config = self.node.config.current();
        let roles = match (config.quorum.is_broker, config.quorum.is_controller) {
            (true, true) => "broker,controller",
            (true, false) => "broker",
            (false, _) => "controller",
        };
        let labels = [
            ("cluster_id", &*self.image.cluster_id),
            ("node_id", &id),
            ("roles", roles),
            ("version", env!("CARGO_PKG_VERSION")),
        ];
        Metric::gauge(encoder, "goatq_node_info", "Always 1; the labels identify this node.")?.integer(&labels, 1)
    }

    fn controller_gauges(&self, encoder: &mut DescriptorEncoder<'_>, is_active: bool) -> fmt::Result {
        let topics = &self.image.topics;
        let brokers = &self.image.brokers;
        let partitions = || topics.iter().flat_map(|topic| &topic.partitions);
        let offline = partitions().filter(|partition| !partition.has_leader()).count();
        let imbalance = partitions().filter(|partition| partition.leader != partition.preferred_leader()).count();
        let reassigning = partitions().filter(|partition| partition.is_reassigning()).count();
        let fenced = brokers.iter().filter(|broker| broker.fenced).count();
        let kafka = |name: &str| format!("kafka_controller_kafkacontroller_{name}");
        for (name, help, value) in [
            (kafka("activecontrollercount"), "1 on the active controller", 1),
            (kafka("offlinepartitionscount"), "Partitions without a leader", offline),
            (kafka("preferredreplicaimbalancecount"), "Partitions not led by their preferred replica", imbalance),
            (kafka("globaltopiccount"), "Topics", topics.len()),
            (kafka("globalpartitioncount"), "Partitions", topics.partition_count()),
            (kafka("fencedbrokercount"), "Fenced brokers", fenced),
            (kafka("activebrokercount"), "Unfenced brokers", brokers.len() - fenced),
            ("redpanda_cluster_unavailable_partitions".to_owned(), "Partitions without a leader", offline),
            ("goatq_reassigning_partitions".to_owned(), "Partitions being reassigned", reassigning),
        ] {
            let help = format!("{help}; 0 on nodes that are not the active controller.");
            Metric::gauge(encoder, &name, &help)?.integer(&[], if is_active { count(value) } else { 0 })?;
        }
        Ok(())
    }

    /// Like kafka_exporter, counts only the brokers that clients can see.
    fn brokers_and_topics(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let unfenced = || self.image.brokers.iter().filter(|broker| !broker.fenced);
        let help = "Unfenced brokers. Active controller only.";
        Metric::gauge(encoder, "kafka_brokers", help)?.integer(&[], count(unfenced().count()))?;
        let help = "1 for each unfenced broker. Active controller only.";
        let mut metric = Metric::gauge(encoder, "kafka_broker_info", help)?;
        for broker in unfenced() {
            metric.integer(&[("address", &address(broker)), ("id", &broker.id.to_string())], 1)?;
        }
        let help = "1 if the registered broker is fenced, otherwise 0. Active controller only.";
        let mut metric = Metric::gauge(encoder, "goatq_broker_fenced", help)?;
        for broker in self.image.brokers.iter() {
            metric.integer(&[("broker", &broker.id.to_string())], broker.fenced.into())?;
        }
        let help = "Partitions of the topic. Active controller only.";
        let mut metric = Metric::gauge(encoder, "kafka_topic_partitions", help)?;
        for topic in self.image.topics.iter() {
            metric.integer(&[("topic", &topic.name)], topic.partition_count().into())?;
        }
        Ok(())
    }
}

/// Returns the broker's first advertised address.
fn address(broker: &BrokerImage) -> String {
    broker.endpoints.first().map_or_else(String::new, |it| HostPort::new(&it.host, it.port).to_string())
}
