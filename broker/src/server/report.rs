//! Periodically reports partition sizes and this broker's profile to the active controller, for the balancer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use goatq_controller::service::BrokerReport;
use goatq_metadata::balance::safeguards::BrokerProfile;
use goatq_node::{Node, profile};
use goatq_protocol::Uuid;
use goatq_runtime::backoff::ExponentialBackoff;
use goatq_storage::log_dir::LogDir;
use tokio_util::sync::CancellationToken;

/// Bounds on the report interval, which is otherwise half of `balancer.interval.ms`.
const MAX_INTERVAL: Duration = Duration::from_secs(60);
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// Smaller partitions are too small to matter and are not reported.
const MIN_REPORTED_BYTES: u64 = 64 << 10;
/// Usable space is reported early when it has changed by this fraction, so reports get more frequent as a disk fills.
const SPACE_CHANGE_DIVISOR: u64 = 16;

/// The facts whose change does not wait for the interval.
#[derive(PartialEq)]
struct Urgent {
    /// A new active controller has no reports.
    term: i32,
    controller: Option<i32>,
    broker_epoch: Option<i64>,
    full_dirs: usize,
    /// Without the space.
    profile: BrokerProfile,
}

struct Sample {
    at: Duration,
    usable_bytes: u64,
    urgent: Urgent,
}

impl Sample {
    fn of(node: &Node) -> Self {
        let profile = profile::of(node);
        let quorum = node.controller.status();
        Self {
            at: node.clock.monotonic(),
            usable_bytes: profile.usable_bytes.unwrap_or(0),
            urgent: Urgent {
                term: quorum.term,
                controller: quorum.leader,
                broker_epoch: node.controller.image().brokers.get(node.id).map(|broker| broker.epoch),
                full_dirs: node.directories.open().iter().filter(|dir| free(dir) == 0).count(),
                profile: BrokerProfile { usable_bytes: None, next_dir_bytes: None, ..profile },
            },
        }
    }

    fn outdates(&self, reported: &Self, interval: Duration) -> bool {
        self.urgent != reported.urgent
            || self.usable_bytes.abs_diff(reported.usable_bytes) > reported.usable_bytes / SPACE_CHANGE_DIVISOR
            || self.at.saturating_sub(reported.at) >= interval
    }
}

/// Reports until cancelled.
pub(crate) async fn run(node: Arc<Node>, cancel: CancellationToken) {
    let mut reported = None;
    let mut backoff = ExponentialBackoff::new(MIN_INTERVAL, ExponentialBackoff::BACKGROUND_REQUEST.max);
    while cancel.run_until_cancelled(tokio::time::sleep(backoff.next_delay())).await.is_some() {
        let interval = (node.config.current().balance.interval / 2).clamp(MIN_INTERVAL, MAX_INTERVAL);
        let sample = Sample::of(&node);
        if reported.as_ref().is_none_or(|reported| sample.outdates(reported, interval)) {
            let source = node.clone();
            let report = node.offload.run(move || report(&source)).await;
            if let Some(Err(error)) = cancel.run_until_cancelled(node.controller.submit(report)).await {
                tracing::debug!(%error, "failed to report partition sizes to the active controller; retrying");
                continue;
            }
            reported = Some(sample);
        }
        backoff.reset();
    }
}

fn free(dir: &Arc<LogDir>) -> u64 {
    let has_room = dir.health().has_space() && !dir.health().stall().is_suspended();
    dir.health().last_space().filter(|_| has_room).map_or(0, |space| space.available)
}

fn report(node: &Node) -> BrokerReport {
    let image = node.image();
    let mut partitions: BTreeMap<Uuid, Vec<(i32, u64)>> = BTreeMap::new();
    let mut catching_up_bytes = 0;
    for partition in node.partitions.all().into_iter().filter(|partition| !partition.is_stalled()) {
        let bytes = partition.log().size();
        let assigned =
            image.topics.any_by_id(&partition.topic_id()).and_then(|topic| topic.partition(partition.index()));
        if assigned.is_some_and(|assigned| !assigned.isr.contains(&node.id)) {
            catching_up_bytes += bytes;
        } else if bytes >= MIN_REPORTED_BYTES {
            partitions.entry(partition.topic_id()).or_default().push((partition.index(), bytes));
        }
    }
    // The free space must not be older than the sizes, or a replica that has just arrived would seem to take none.
    for dir in node.directories.open().iter().filter(|dir| free(dir) > 0) {
        if let Err(error) = dir.health().check_space() {
            tracing::debug!(%error, "failed to check the free space; reporting the last result");
        }
    }
    BrokerReport {
        id: node.id,
        free_bytes: node.directories.open().iter().map(free).sum(),
        partitions: partitions.into_iter().collect(),
        profile: profile::of(node),
        catching_up_bytes,
    }
}

#[cfg(test)]
mod tests {
    use goatq_storage::io::sim::SimDisk;

    use super::*;
    use crate::server::assembly::testing::started;

    /// An older figure would leave out a replica that has just arrived.
    #[tokio::test(flavor = "multi_thread")]
    async fn a_report_measures_the_free_space_anew() {
        let disk = Arc::new(SimDisk::new(1));
        let running = started(&[("listeners", "PLAINTEXT://127.0.0.1:0"), ("log.dirs", "/data")], disk.clone()).await;
        // Maintenance measures it too, but not twice in a row.
        for capacity in [512 << 30, 256 << 30] {
            disk.set_capacity(capacity);
            let node = running.node().clone();
            let free_bytes = running.node().offload.run(move || report(&node)).await.free_bytes;
            assert!((capacity / 2..=capacity).contains(&free_bytes), "{free_bytes} of {capacity} bytes are free");
        }
        running.shutdown().await;
    }
}
