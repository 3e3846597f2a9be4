//! Periodically reports partition sizes and free disk space to the active controller, for the balancer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use goatq_controller::service::BrokerReport;
use goatq_node::Node;
use goatq_protocol::Uuid;
use goatq_storage::log_dir::LogDir;
use tokio_util::sync::CancellationToken;

/// Bounds on the report interval, which is otherwise half of `balancer.interval.ms`.
const MAX_INTERVAL: Duration = Duration::from_secs(60);
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// Smaller partitions are too small to matter and are not reported.
const MIN_REPORTED_BYTES: u64 = 64 << 10;

/// Reports until cancelled: once per interval, and as soon as a directory fills up or has room again, because
/// reassignments to a full broker are refused.
pub(crate) async fn run(node: Arc<Node>, cancel: CancellationToken) {
    let (mut reported_at, mut reported_full) = (node.clock.monotonic(), None);
    loop {
        tokio::select! {
            () = cancel.cancelled() => return,
            () = tokio::time::sleep(MIN_INTERVAL) => {}
        }
        let interval = (node.config.current().balance.interval / 2).clamp(MIN_INTERVAL, MAX_INTERVAL);
        let full = node.directories.open().iter().filter(|dir| free(dir) == 0).count();
        if reported_full == Some(full) && node.clock.monotonic().saturating_sub(reported_at) < interval {
            continue;
        }
        (reported_at, reported_full) = (node.clock.monotonic(), Some(full));
        let source = node.clone();
        let report = node.offload.run(move || report(&source)).await;
        let result = tokio::select! {
            () = cancel.cancelled() => return,
            result = node.controller.report(report) => result,
        };
        if let Err(error) = result {
            tracing::debug!(%error, "failed to report partition sizes to the active controller; retrying at the next interval");
        }
    }
}

fn free(dir: &Arc<LogDir>) -> u64 {
    let has_room = dir.health().has_space() && !dir.health().stall().is_suspended();
    dir.health().last_space().filter(|_| has_room).map_or(0, |space| space.available)
}

fn report(node: &Node) -> BrokerReport {
    let mut partitions: BTreeMap<Uuid, Vec<(i32, u64)>> = BTreeMap::new();
    for partition in
        node.partitions.all().into_iter().filter(|partition| partition.is_leader() && !partition.is_stalled())
    {
        let bytes = partition.log().size();
        if bytes >= MIN_REPORTED_BYTES {
            partitions.entry(partition.topic_id()).or_default().push((partition.index(), bytes));
        }
    }
    BrokerReport {
        id: node.id,
        free_bytes: node.directories.open().iter().map(free).sum(),
        partitions: partitions.into_iter().collect(),
    }
}
