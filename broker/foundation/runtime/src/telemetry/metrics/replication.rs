//! Replication metrics: ISR changes, inter-broker traffic, data loss and repairs.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::encode::Metric;
use super::topics::Count;

/// Counters shared by all partitions of a node.
#[derive(Debug, Default)]
pub struct ReplicationCounts {
    /// ISR shrinks of partitions led by this node.
    pub isr_shrinks: Count,
    /// ISR expansions.
    pub isr_expands: Count,
    /// ISR updates that the controller did not apply.
    pub failed_isr_updates: Count,
    /// Record bytes fetched from leaders.
    pub bytes_in: Count,
    /// Record bytes sent to followers.
    pub bytes_out: Count,
    /// The part of `bytes_in` for replicas being reassigned to this node.
    pub reassignment_bytes_in: Count,
    /// The part of `bytes_out` for partitions being reassigned.
    pub reassignment_bytes_out: Count,
    /// Records that local followers truncated after an unclean election; some may have been acknowledged.
    pub lost_records: Count,
    /// Corrupt local logs repaired from another replica.
    pub healed_logs: Count,
    /// Local logs that were missing acknowledged records when opened.
    pub short_logs: Count,
    /// Advances of a high watermark past what an in-sync replica had synced.
    pub majority_commits: Count,
    /// Appends with `acks=1` that a slow follower made wait for the controller.
    pub overdue_receipts: Count,
    /// Partitions that this node took over after a crash, for which it had to compare its log with other replicas.
    pub compared_recoveries: Count,
    /// Those for which it also had to copy records.
    pub copied_recoveries: Count,
}

impl Collector for ReplicationCounts {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let counts = [
            ("kafka_server_replicamanager_isrshrinks", "ISR shrinks.", &self.isr_shrinks),
            ("kafka_server_replicamanager_isrexpands", "ISR expansions.", &self.isr_expands),
            ("kafka_server_replicamanager_failedisrupdates", "Failed ISR updates.", &self.failed_isr_updates),
            ("kafka_server_brokertopicmetrics_replicationbytesin", "Bytes read from leaders.", &self.bytes_in),
            ("kafka_server_brokertopicmetrics_replicationbytesout", "Bytes sent to followers.", &self.bytes_out),
            (
                "kafka_server_brokertopicmetrics_reassignmentbytesin",
                "Bytes fetched for partition reassignments.",
                &self.reassignment_bytes_in,
            ),
            (
                "kafka_server_brokertopicmetrics_reassignmentbytesout",
                "Bytes sent for partition reassignments.",
                &self.reassignment_bytes_out,
            ),
            (
                "goatq_replication_lost_records",
                "Records truncated after an unclean leader election.",
                &self.lost_records,
            ),
            ("goatq_replication_healed_logs", "Corrupt logs repaired from another replica.", &self.healed_logs),
            (
                "goatq_replication_short_logs",
                "Logs that were missing acknowledged records when opened.",
                &self.short_logs,
            ),
            (
                "goatq_replication_majority_commits",
                "Commits that did not wait for the sync of every in-sync replica.",
                &self.majority_commits,
            ),
            (
                "goatq_replication_overdue_receipts",
                "Appends with acks=1 that an in-sync follower did not receive in time.",
                &self.overdue_receipts,
            ),
            (
                "goatq_replication_compared_recoveries",
                "Partitions taken over after a crash that needed a comparison with another replica.",
                &self.compared_recoveries,
            ),
            (
                "goatq_replication_copied_recoveries",
                "Partitions taken over after a crash that needed records from another replica.",
                &self.copied_recoveries,
            ),
        ];
        for (name, help, count) in counts {
            Metric::counter(&mut encoder, name, help)?.count(&[], count.get())?;
        }
        Ok(())
    }
}
