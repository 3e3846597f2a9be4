//! Tiered storage metrics.

use std::fmt;

use goatq_runtime::telemetry::metrics::encode::Metric;
use prometheus_client::encoding::DescriptorEncoder;

use super::View;

impl View {
    pub(super) fn tiering(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let store = &self.node.tiering.store;
        let status = self.node.tiering.status();
        if !store.is_configured() && status.failing_partitions == 0 && !status.is_store_in_doubt {
            return Ok(());
        }
        for (name, help, count) in [
            (
                "goatq_remote_copy_bytes",
                "Bytes of the segments that this node has uploaded and recorded.",
                &store.copies.bytes,
            ),
            (
                "goatq_remote_fetch_bytes",
                "Bytes of records read from the object store for clients.",
                &store.fetches.bytes,
            ),
            ("goatq_remote_deleted_objects", "Expired and orphaned objects deleted.", &store.deleted_objects),
            (
                "goatq_remote_checked_bytes",
                "Bytes of stored records that this node has verified.",
                &store.checked_bytes,
            ),
            ("goatq_remote_repaired_objects", "Lost or damaged objects written again.", &store.repaired_objects),
            ("goatq_remote_errors", "Operations on the object store that failed.", &store.errors),
            ("goatq_remote_corrupt_objects", "Reads of an object that failed verification.", &store.corrupt_objects),
        ] {
            Metric::counter(encoder, name, help)?.count(&[], count.get())?;
        }
        let is_up = store.is_configured() && status.store_error.is_none();
        for (name, help, value) in [
            ("goatq_remote_store_up", "0 if the last probe of the object store failed, otherwise 1.", is_up.into()),
            (
                "goatq_remote_store_in_doubt",
                "1 if the store is missing, wrong or shared with a copy of the cluster.",
                status.is_store_in_doubt.into(),
            ),
            ("goatq_remote_damaged_objects", "Lost or damaged objects that are not repaired.", status.damaged_objects),
            ("goatq_remote_log_bytes", "Remote bytes of the partitions led by this node.", status.remote_bytes),
            (
                "goatq_remote_copy_lag_bytes",
                "Bytes of sealed segments that this node has to upload.",
                status.copy_lag_bytes,
            ),
            (
                "goatq_remote_cache_bytes",
                "Memory that holds remote records and indexes.",
                store.cache_bytes().cast_signed(),
            ),
            (
                "goatq_remote_failing_partitions",
                "Tiered replicas with a failing job or a damaged object.",
                status.failing_partitions,
            ),
        ] {
            Metric::gauge(encoder, name, help)?.integer(&[], value)?;
        }
        let help = "Time that the last probe took to write and read a small object.";
        Metric::gauge(encoder, "goatq_remote_store_probe_seconds", help)?.value(&[], status.probe_seconds)
    }
}
