//! Connection metrics.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::RwLock;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::encode::Metric;
use super::topics::Count;
use crate::budget::MemoryBudget;

/// An integer gauge.
#[derive(Debug, Default)]
pub struct Level(AtomicI64);

impl Level {
    /// Adds `n`, which may be negative.
    pub fn add(&self, n: i64) {
        self.0.fetch_add(n, Ordering::Relaxed);
    }

    /// Returns the current value.
    pub fn get(&self) -> i64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Connections of one listener.
#[derive(Debug, Default)]
pub struct ListenerCounts {
    /// Currently open connections.
    pub connections: Level,
    /// Connections accepted since the start.
    pub accepted: Count,
    /// Connections closed because of a limit (total, per address, rate, files).
    pub refused: Count,
    /// Connections closed because of an invalid request.
    pub protocol_errors: Count,
    /// Connections closed because they were idle, sent a frame too slowly, or did not read responses.
    pub timed_out: Count,
    /// Successful authentications.
    pub logins: Count,
    /// Failed authentications.
    pub failed_logins: Count,
}

/// How often the node has made a client wait, by reason.
#[derive(Debug, Default)]
pub struct BackPressure {
    /// The connection's requests in flight would not complete soon.
    pub in_flight: Count,
    /// A log directory's memory for staged writes was full.
    pub staging: Count,
}

/// Per-listener and node-wide connection metrics.
#[derive(Debug, Default)]
pub struct NetworkMetrics {
    listeners: RwLock<BTreeMap<String, Arc<ListenerCounts>>>,
    /// In-flight requests across all connections.
    pub requests_in_flight: Level,
    /// Connections that wait for their thread.
    pub request_queue: Level,
    pub back_pressure: BackPressure,
    /// The memory budget for in-flight requests, set when the server starts.
    request_memory: OnceLock<MemoryBudget>,
}

impl NetworkMetrics {
    /// Returns a listener's counters, creating them if needed. Listeners come from the config, so there are few.
    pub fn listener(&self, name: &str) -> Arc<ListenerCounts> {
        self.listeners.write().entry(name.to_owned()).or_default().clone()
    }

    /// Returns the open connections of all listeners.
    pub fn connections(&self) -> usize {
        let open: i64 = self.listeners.read().values().map(|counts| counts.connections.get()).sum();
        usize::try_from(open).unwrap_or(0)
    }

    /// Exposes the usage of this budget as a metric. Only the first call has an effect.
    pub fn watch_memory(&self, budget: MemoryBudget) {
        self.request_memory.get_or_init(|| budget);
    }
}

type Read = fn(&ListenerCounts) -> u64;

impl Collector for NetworkMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let listeners = self.listeners.read();
        let name = "kafka_server_socket_server_metrics_connection_count";
        let mut open = Metric::gauge(&mut encoder, name, "Currently open connections.")?;
        for (listener, counts) in listeners.iter() {
            open.integer(&[("listener", listener)], counts.connections.get())?;
        }
        let counters: [(&str, &str, Read); 6] = [
            ("connection_creation", "Connections accepted.", |c| c.accepted.get()),
            ("connection_refused", "Connections rejected because of a connection limit.", |c| c.refused.get()),
            ("connection_protocol_error", "Connections closed because of an invalid request.", |c| {
                c.protocol_errors.get()
            }),
            ("connection_timeout", "Connections closed because of idleness, slow requests or unread responses.", |c| {
                c.timed_out.get()
            }),
            ("successful_authentication", "Successful authentications.", |c| c.logins.get()),
            ("failed_authentication", "Failed authentications.", |c| c.failed_logins.get()),
        ];
        for (suffix, help, read) in counters {
            let family = format!("kafka_server_socket_server_metrics_{suffix}");
            let mut metric = Metric::counter(&mut encoder, &family, help)?;
            for (listener, counts) in listeners.iter() {
                metric.count(&[("listener", listener)], read(counts))?;
            }
        }
        let BackPressure { in_flight, staging } = &self.back_pressure;
        let help = "Times that the broker made a client wait, because a disk, a link or a follower was behind.";
        let mut waits = Metric::counter(&mut encoder, "goatq_back_pressure", help)?;
        for (reason, count) in [("in_flight", in_flight), ("staging", staging)] {
            waits.count(&[("reason", reason)], count.get())?;
        }
        let memory = self.request_memory.get().map_or(0, |budget| budget.pool().used());
        let levels = [
            (
                "kafka_network_requestchannel_requestqueuesize",
                "Connections with work that waits for a network thread, sampled each second.",
                self.request_queue.get(),
            ),
            (
                "goatq_requests_in_flight",
                "Requests in flight, including fetches that wait for records.",
                self.requests_in_flight.get(),
            ),
            (
                "goatq_request_memory_bytes",
                "Bytes held by requests in flight.",
                i64::try_from(memory).unwrap_or(i64::MAX),
            ),
        ];
        for (family, help, level) in levels {
            Metric::gauge(&mut encoder, family, help)?.integer(&[], level)?;
        }
        Ok(())
    }
}
