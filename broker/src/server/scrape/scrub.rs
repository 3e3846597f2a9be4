//! Metrics of the scrubber and of repairs.

use std::fmt;

use goatq_cluster::replica::scrub::Selection;
use goatq_runtime::telemetry::metrics::encode::Metric;
use prometheus_client::encoding::DescriptorEncoder;

use super::View;

impl View {
    pub(super) fn scrub(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let status = self.node.scrubber.status(&Selection::default());
        for (name, help, count) in [
            ("goatq_scrub_bytes", "Bytes that the scrubber has read on this node.", status.checked_bytes),
            ("goatq_log_damage_found", "Damaged segments that the scrubber or another reader found.", status.found),
            ("goatq_log_damage_repaired", "Damaged segments that were rewritten.", status.repaired),
            ("goatq_log_skipped_offsets", "Offsets given up with goatq cluster skip-lost.", status.skipped_offsets),
        ] {
            Metric::counter(encoder, name, help)?.count(&[], count)?;
        }
        for (name, help, value) in [
            (
                "goatq_scrub_age_seconds",
                "Time since the scrubber completed a pass, or since it first ran.",
                status.age_seconds,
            ),
            (
                "goatq_scrub_unchecked_partitions",
                "Replicas that the scrubber has failed to read or compare for ten minutes.",
                status.unchecked_partitions,
            ),
            (
                "goatq_scrub_tied_partitions",
                "Replicas that differ from others, with no majority.",
                status.tied_partitions,
            ),
            (
                "goatq_scrub_metadata_problems",
                "Problems in the last check of the metadata log.",
                status.metadata_problems.len() as u64,
            ),
            ("goatq_log_damaged_partitions", "Replicas with damage that is not repaired.", status.damaged_partitions),
            (
                "goatq_log_lost_partitions",
                "Replicas with damaged records of which no copy exists.",
                status.lost_partitions,
            ),
        ] {
            Metric::gauge(encoder, name, help)?.integer(&[], value.cast_signed())?;
        }
        Ok(())
    }
}
