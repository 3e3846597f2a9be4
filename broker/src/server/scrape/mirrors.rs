//! Mirror metrics. Each node reports the partitions that it leads.

use std::fmt;

use goatq_rpc::mirror::MirrorState;
use goatq_runtime::telemetry::metrics::encode::Metric;
use prometheus_client::encoding::DescriptorEncoder;

use super::{View, count};

impl View {
    pub(super) fn mirrors(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let running = self.image.topics.mirrors().iter().filter(|mirror| !mirror.promoted);
        let reports: Vec<_> =
            running.map(|mirror| (("mirror", &*mirror.name), self.node.mirrors.report(mirror.id))).collect();
        let mut metric = Metric::gauge(
            encoder,
            "goatq_mirror_lag_offsets",
            "Offsets by which the mirrored partitions led by this node trail the source. An unknown lag counts as 1.",
        )?;
        reports.iter().try_for_each(|(label, report)| metric.integer(&[*label], report.lag()))?;
        let mut metric =
            Metric::gauge(encoder, "goatq_mirror_partitions", "Mirrored partitions led by this node, by state.")?;
        for (label, report) in &reports {
            for state in [MirrorState::Starting, MirrorState::Mirroring, MirrorState::Retrying, MirrorState::Stopped] {
                let partitions = report.partitions.iter().filter(|partition| partition.status.state == state);
                metric.integer(&[*label, ("state", state.name())], count(partitions.count()))?;
            }
        }
        let mut metric = Metric::gauge(
            encoder,
            "goatq_mirror_problems",
            "Current gaps, and failures of this node to copy topics, configs, ACLs or group offsets.",
        )?;
        reports.iter().try_for_each(|(label, report)| metric.integer(&[*label], count(report.problems.len())))?;
        let mut metric =
            Metric::counter(encoder, "goatq_mirror_bytes", "Bytes that this node has copied from the source.")?;
        reports.iter().try_for_each(|(label, report)| metric.count(&[*label], report.bytes))
    }
}
