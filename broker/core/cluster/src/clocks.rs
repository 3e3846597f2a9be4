//! Compares this node's wall clock with the others' through the active controller, and reports those that differ.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use goatq_controller::Controller;
use goatq_controller::clocks::Comparison;
use goatq_controller::service::CompareClock;
use goatq_runtime::backoff::ExponentialBackoff;
use goatq_runtime::clock::checked::CheckedClock;
use goatq_runtime::telemetry::health::{Health, Problem};
use goatq_runtime::telemetry::metrics::encode::Metric;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use tokio::time::{Instant, sleep_until, timeout};

const INTERVAL: Duration = Duration::from_secs(10);
const FIRST_RETRY: Duration = Duration::from_millis(100);
/// Bounds how stale a reading is when it arrives, and so the error of a comparison.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// How often the node looks for a reason to compare early.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
/// How long the start waits for the first comparison.
const START_TIMEOUT: Duration = Duration::from_secs(2);

/// Compares the clocks until the future is dropped.
pub async fn run(clock: Arc<CheckedClock>, controller: Controller, health: Arc<Health>) {
    let Some(max_skew_ms) = clock.max_skew_ms() else { return };
    let node_id = controller.status().node_id;
    let mut backoff = ExponentialBackoff::new(FIRST_RETRY, INTERVAL);
    loop {
        let machine_ms = clock.machine_ms();
        let leader = leadership(&controller);
        let origin_ms = clock.origin_of(machine_ms);
        let reading = CompareClock::new(node_id, machine_ms, max_skew_ms);
        let call = timeout(CALL_TIMEOUT, controller.submit(reading));
        let problems = match call.await {
            Ok(Ok(comparison)) => apply(&clock, node_id, comparison),
            // The last comparison still holds, and the quorum check reports the cause.
            Ok(Err(_)) | Err(_) => None,
        };
        let is_settled = problems.as_ref().is_some_and(Vec::is_empty);
        if let Some(problems) = problems {
            health.set_problems("clocks", problems.into_iter().map(Problem::degraded).collect());
        }
        let due = Instant::now() + if is_settled { INTERVAL } else { backoff.next_delay() };
        // A new active controller has no readings.
        let has_changed = || {
            leadership(&controller) != leader || clock.origin_of(clock.machine_ms()).abs_diff(origin_ms) > max_skew_ms
        };
        loop {
            clock.set_alone(is_alone(&controller));
            let early = Instant::now() + if leader.0.is_some() { WATCH_INTERVAL } else { FIRST_RETRY };
            sleep_until(due.min(early)).await;
            if has_changed() {
                backoff.reset();
                break;
            }
            if Instant::now() >= due {
                break;
            }
        }
    }
}

fn is_alone(controller: &Controller) -> bool {
    let status = controller.status();
    status.leader == Some(status.node_id) && status.voters.len() + status.learners.len() == 1
}

fn leadership(controller: &Controller) -> (Option<i32>, i32) {
    let status = controller.status();
    (status.leader, status.term)
}

/// Waits briefly for the first comparison. Opening a log expires producer ids by the wall time.
pub async fn await_first(clock: &CheckedClock) {
    timeout(START_TIMEOUT, clock.compared()).await.ok();
}

/// Passes a comparison to the clock and returns its problems, or `None` if it decides nothing.
fn apply(clock: &CheckedClock, node_id: i32, comparison: Comparison) -> Option<Vec<String>> {
    match comparison {
        Comparison::Majority { wall_ms, mut outliers } => {
            clock.set_agreed(Some(wall_ms));
            outliers.retain(|(id, _)| *id != node_id);
            outliers.extend(clock.excess_skew_ms(clock.machine_ms()).map(|skew_ms| (node_id, skew_ms)));
            Some(outliers.into_iter().map(outlier_problem).collect())
        }
        Comparison::Split { nodes, earliest_ms } => {
            clock.set_agreed(None);
            clock.set_earliest(earliest_ms);
            let effect = "retention follows the earliest clock, nothing else expires and no node compacts";
            Some(vec![split_problem(&nodes, effect)])
        }
        Comparison::Pending => None,
    }
}

fn split_problem(nodes: &[i32], effect: &str) -> String {
    format!(
        "the clocks of nodes {nodes:?} differ by more than node.clock.skew.max.ms, and no majority agrees, so \
         {effect}. Synchronize the clocks"
    )
}

pub fn outlier_problem((node_id, skew_ms): (i32, i64)) -> String {
    let direction = if skew_ms > 0 { "ahead of" } else { "behind" };
    format!(
        "the clock of node {node_id} is more than node.clock.skew.max.ms {direction} most nodes', so it deletes \
         by the earlier of the two times. Synchronize its clock"
    )
}

/// The metrics of this node's clock.
pub struct ClockMetrics(pub Arc<CheckedClock>);

impl fmt::Debug for ClockMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClockMetrics")
    }
}

impl Collector for ClockMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let skew_ms = self.0.skew_ms(self.0.machine_ms()).unwrap_or(0);
        let help = "How far this node's clock is ahead of the time that most nodes last agreed on.";
        Metric::gauge(&mut encoder, "goatq_clock_skew_seconds", help)?.value(&[], skew_ms as f64 / 1000.0)?;
        let help = "1 while most nodes have not confirmed this node's clock, which can delay deletions by age.";
        Metric::gauge(&mut encoder, "goatq_clock_unconfirmed", help)?.integer(&[], (!self.0.is_confirmed()).into())
    }
}
