//! Metrics of recoverable topics, which all other topic and partition metrics leave out.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use goatq_partition::Partition;
use goatq_runtime::telemetry::metrics::encode::Metric;
use prometheus_client::encoding::DescriptorEncoder;

use super::{View, count};

impl View {
    pub(super) fn deleted_topics(
        &self,
        encoder: &mut DescriptorEncoder<'_>,
        replicas: &[Arc<Partition>],
    ) -> fmt::Result {
        let topics = self.image.topics.deletions().recoverable().count();
        let help = "Deleted topics of the cluster that can be undeleted.";
        Metric::gauge(encoder, "goatq_deleted_topics", help)?.integer(&[], count(topics))?;
        let bytes: u64 = replicas.iter().map(|replica| replica.log().size()).sum();
        let help = "Size of this node's logs of topics that can be undeleted.";
        Metric::gauge(encoder, "goatq_deleted_topic_bytes", help)?
            .integer(&[], i64::try_from(bytes).unwrap_or(i64::MAX))?;
        let purges = self.node.directories.early_purges.load(Ordering::Relaxed);
        let help = "Deleted topics that this node purged before their time, to free disk space.";
        Metric::counter(encoder, "goatq_deleted_topic_early_purges", help)?.count(&[], purges)
    }
}
