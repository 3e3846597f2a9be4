//! Metrics for open transactions, which hold back `read_committed` consumers.

use std::fmt;
use std::time::Duration;

use goatq_partition::Partition;
use prometheus_client::encoding::DescriptorEncoder;

use super::{View, by_partition, count, gauges};

/// The time that Kafka gives a coordinator to abort a transaction, before it counts as late.
const LATE_MARGIN: Duration = Duration::from_mins(5);

impl View {
    pub(super) fn transactions(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let help = "Offsets that open transactions keep from read_committed consumers.";
        let lag = |p: &Partition| (p.high_watermark() - p.last_stable_offset()).max(0);
        by_partition(encoder, "kafka_cluster_partition_laststableoffsetlag", help, &self.partitions, lag)?;

        let max_age = self.node.config.current().transactions.max_timeout.saturating_add(LATE_MARGIN);
        let cutoff_ms =
            self.node.clock.wall_ms().saturating_sub(i64::try_from(max_age.as_millis()).unwrap_or(i64::MAX));
        let late = self.partitions.iter().filter(|p| p.is_leader() && has_late_transaction(p, cutoff_ms)).count();
        let help = "Partitions led by this node whose oldest transaction is 5 minutes past transaction.max.timeout.ms.";
        gauges(encoder, &[("kafka_server_replicamanager_partitionswithlatetransactionscount", help, count(late))])
    }
}

fn has_late_transaction(partition: &Partition, cutoff_ms: i64) -> bool {
    let open = partition.log().open_transactions();
    let oldest = open.iter().min_by_key(|producer| producer.current_txn_start_offset);
    oldest.is_some_and(|producer| (1..cutoff_ms).contains(&producer.last_timestamp))
}
