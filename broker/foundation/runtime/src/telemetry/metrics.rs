//! Metrics: one struct of handles per subsystem, created per node and passed to the code that updates it.
//!
//! Names follow Strimzi's mapping of Kafka's JMX names, so that existing dashboards work. State that is cheap to read
//! is collected at scrape time; only events are counted as they happen. Clients cannot create unbounded label
//! cardinality.

pub mod activity;
mod bounded;
pub mod coordinator;
pub mod costs;
pub mod encode;
pub mod histogram;
pub mod idle;
pub mod lag;
pub mod logs;
pub mod network;
pub mod plain_text;
pub mod queues;
pub mod quorum;
pub mod replication;
pub mod requests;
pub mod resources;
pub mod shares;
pub mod topics;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::registry::Registry;

use super::clients::ClientTelemetry;
use super::traffic::Traffic;
use crate::resources::Resources;
use coordinator::GroupMetrics;
use lag::remote::RemoteWatermarks;
use network::NetworkMetrics;
use replication::ReplicationCounts;
use requests::RequestMetrics;
use shares::ShareMetrics;
use topics::TopicMetrics;

/// All handles of one node, and the registry that they are scraped through.
#[derive(Debug)]
pub struct Metrics {
    registry: Mutex<Registry>,
    /// Recent history, for the console.
    pub activity: Mutex<activity::Activity>,
    /// Requests by API.
    pub requests: Arc<RequestMetrics>,
    /// Traffic by topic.
    pub topics: Arc<TopicMetrics>,
    /// Traffic by principal and by rack.
    pub costs: Arc<costs::CostMetrics>,
    /// Traffic by client, while a measurement runs.
    pub traffic: Traffic,
    /// Connections.
    pub network: Arc<NetworkMetrics>,
    /// Replication between brokers.
    pub replication: Arc<ReplicationCounts>,
    /// The group coordinator.
    pub groups: Arc<GroupMetrics>,
    /// Share groups.
    pub shares: Arc<ShareMetrics>,
    /// The metrics that clients push, served at `/metrics/clients`.
    pub clients: ClientTelemetry,
    /// High watermarks of partitions that other brokers lead, for consumer lag.
    pub remote_watermarks: RemoteWatermarks,
    /// The memory that clients share.
    pub resources: Arc<Resources>,
    pub threads: Arc<resources::ThreadMetrics>,
    pub logs: Arc<logs::LogMetrics>,
}

impl Metrics {
    /// Creates the handles and registers them in a new registry.
    pub fn new() -> Self {
        let metrics = Self {
            registry: Mutex::new(Registry::default()),
            activity: Mutex::default(),
            requests: Arc::default(),
            topics: Arc::default(),
            costs: Arc::default(),
            traffic: Traffic::default(),
            network: Arc::default(),
            replication: Arc::default(),
            groups: Arc::default(),
            shares: Arc::default(),
            clients: ClientTelemetry::default(),
            remote_watermarks: RemoteWatermarks::default(),
            resources: Arc::default(),
            threads: Arc::default(),
            logs: Arc::default(),
        };
        metrics.collect_from(metrics.requests.clone());
        metrics.collect_from(metrics.topics.clone());
        metrics.collect_from(metrics.costs.clone());
        metrics.collect_from(metrics.network.clone());
        metrics.collect_from(metrics.replication.clone());
        metrics.collect_from(metrics.groups.clone());
        metrics.collect_from(metrics.shares.clone());
        metrics.collect_from(metrics.resources.clone());
        metrics.collect_from(metrics.threads.clone());
        metrics
    }

    /// Registers a collector that runs on every scrape.
    pub fn collect_from(&self, collector: impl Collector) {
        self.registry.lock().register_collector(Box::new(collector));
    }

    /// Encodes `/metrics` in OpenMetrics format. `now` is monotonic time, used to rotate quantile windows.
    ///
    /// # Errors
    /// Fails only if a collector fails to write, which does not happen in practice.
    pub fn encode(&self, now: Duration) -> Result<String, fmt::Error> {
        self.requests.rotate(now);
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &self.registry.lock())?;
        Ok(text)
    }

    /// Like [`Self::encode`], but leaves out series of the largest metrics to stay within `max_bytes`.
    pub fn encode_within(&self, now: Duration, max_bytes: usize) -> Result<String, fmt::Error> {
        self.requests.rotate(now);
        let mut text = bounded::BoundedText::new(max_bytes);
        prometheus_client::encoding::text::encode_registry(&mut text, &self.registry.lock())?;
        text.finish()
    }
}

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}
