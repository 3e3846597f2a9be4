//! Work queue metrics. Each node reports the share partitions that it leads.

use std::fmt;

use goatq_rpc::describe_queues::QueuePartition;
use goatq_runtime::telemetry::metrics::encode::{Metric, shorten_label};
use prometheus_client::encoding::DescriptorEncoder;

use super::{View, by_partition};

/// A name, a help text and a value.
type Gauge = (&'static str, &'static str, fn(&QueuePartition) -> f64);

const GAUGES: [Gauge; 8] = [
    ("goatq_queue_depth_records", "Unfinished records, including those in flight and delayed.", |row| row.depth as f64),
    ("goatq_queue_in_flight_records", "Records that consumers have acquired.", |row| row.in_flight as f64),
    ("goatq_queue_delayed_records", "Records that wait for a delay or a retry backoff.", |row| row.delayed as f64),
    ("goatq_queue_oldest_age_seconds", "Time for which the oldest unfinished record has been due.", |row| {
        row.oldest_age_ms.unwrap_or(0) as f64 / 1000.0
    }),
    ("goatq_queue_dead_letters_failing", "1 if the queue cannot write to its dead-letter topic.", |row| {
        row.dead_letter_error.is_some().into()
    }),
    ("goatq_queue_full", "1 if the queue is at its size limit.", |row| row.full.into()),
    ("goatq_queue_paused", "1 if the queue is paused, so that its workers get no new records.", |row| {
        row.paused.into()
    }),
    ("goatq_queue_blocked", "1 if waiting records fill the look-ahead and hold up all later ones.", |row| {
        row.blocked.into()
    }),
];

impl View {
    pub(super) fn queues(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let mut rows = self.node.shares.describe_loaded(&self.node.partitions);
        rows.iter_mut().for_each(|row| shorten_label(&mut row.group));
        for (name, help, value) in GAUGES {
            let mut metric = Metric::gauge(encoder, name, help)?;
            for row in &rows {
                metric.value(
                    &[("group", &row.group), ("topic", &row.topic), ("partition", &row.partition.to_string())],
                    value(row),
                )?;
            }
        }
        self.node
            .shares
            .outcomes
            .encode(encoder, &rows.iter().map(|row| (row.group.clone(), row.topic.clone())).collect())?;
        let replicas = self.partitions.iter().filter(|partition| partition.queue_config().is_some());
        let replicas: Vec<_> = replicas.cloned().collect();
        let help =
            "1 if the replica keeps segments past their retention for unfinished or delayed records, or message ids.";
        by_partition(encoder, "goatq_queue_retention_held", help, &replicas, |replica| {
            replica.is_retention_held().into()
        })?;
        let mut metric = Metric::counter(
            encoder,
            "goatq_queue_duplicate_records",
            "Produced records dropped for a repeated message id.",
        )?;
        replicas.iter().try_for_each(|replica| {
            metric.count(
                &[("topic", replica.topic()), ("partition", &replica.index().to_string())],
                replica.duplicates_dropped(),
            )
        })
    }
}
