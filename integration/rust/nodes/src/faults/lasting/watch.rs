//! Checks the cluster while one node is sick.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, ensure};
use goatq_protocol::message::metadata::MetadataResponse;

use super::{SETTLE_LIMIT, diagnosis, writes};
use crate::faults::librdkafka;
use crate::faults::test_node::TestNode;
use crate::faults::testbed::{Testbed, metadata, quorum};
use crate::traffic::history::PartitionKey;
use crate::traffic::{LOAD, load_partitions};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// The most lines that a node may log per second, averaged over the fault. The load creates about one topic per second,
/// and a fail-over logs a few lines for each partition.
const MAX_LINES_PER_SECOND: usize = 5;

/// What happened while the fault lasted.
#[derive(Debug)]
pub(super) struct Observed {
    /// The longest time in which a load partition acknowledged nothing.
    gap: Duration,
    /// The most lines that one node logged.
    lines: usize,
    pub(super) violations: Vec<String>,
}

impl fmt::Display for Observed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "write gap {:.1} s, at most {} log lines per node", self.gap.as_secs_f64(), self.lines)
    }
}

/// Watches a fault that has just begun, for the testbed's duration.
pub(super) fn watch(testbed: &Testbed, sick: i32) -> anyhow::Result<Observed> {
    let start = Instant::now();
    let (settled, end) = (start + SETTLE_LIMIT, start + testbed.duration);
    let sick = testbed.nodes.iter().find(|node| node.id == sick).context("the sick node is unknown")?;
    let healthy = testbed.nodes.iter().find(|node| node.is_broker() && node.id != sick.id).context("one broker")?;
    let count_lines = |node: &TestNode| node.full_log().lines().count();
    let lines_before: Vec<_> = testbed.nodes.iter().map(count_lines).collect();

    let mut results = std::thread::scope(|scope| {
        let probes = scope.spawn(|| probe_until(sick, end));
        let diagnosis = scope.spawn(|| {
            sleep_until(settled);
            diagnosis::check(&testbed.nodes, sick, healthy, end)
        });
        let stable = check_stable(healthy, sick.id, start, end);
        let joined = [probes, diagnosis].map(|check| check.join().unwrap_or_else(|_| Err(anyhow!("a check panicked"))));
        Vec::from_iter(joined.into_iter().chain([stable]))
    });
    results.push(write_to_idle_partitions(testbed, healthy));
    let mut violations: Vec<_> =
        results.into_iter().filter_map(Result::err).map(|error| format!("{error:#}")).collect();

    let gap = write_gap(testbed);
    if gap > SETTLE_LIMIT {
        violations.push(format!("a load partition took no write for {gap:.1?}; the limit is {SETTLE_LIMIT:?}"));
    }
    let (mut lines, limit) = (0, MAX_LINES_PER_SECOND * usize::try_from(start.elapsed().as_secs())?);
    for (node, before) in testbed.nodes.iter().zip(lines_before) {
        let logged = count_lines(node) - before;
        lines = lines.max(logged);
        if logged > limit {
            violations.push(format!("node {} logged {logged} lines; the limit is {limit}", node.id));
        }
    }
    Ok(Observed { gap, lines, violations })
}

fn sleep_until(time: Instant) {
    std::thread::sleep(time.saturating_duration_since(Instant::now()));
}

/// Returns the longest gap so far, including one that has not ended.
fn write_gap(testbed: &Testbed) -> Duration {
    let (progress, now) = (testbed.traffic.progress(), testbed.traffic.now());
    let acked_at = load_partitions().into_iter().map(|key| progress.acked_at.get(&key).copied().unwrap_or_default());
    acked_at.map(|at| now.saturating_sub(at)).fold(progress.gap, Duration::max)
}

/// Requests the node's probes and metrics until `end`. A probe may report any state, but it must respond.
fn probe_until(node: &TestNode, end: Instant) -> anyhow::Result<()> {
    while Instant::now() < end {
        for (path, statuses) in [("/healthz", &[200, 503][..]), ("/readyz", &[200, 503]), ("/metrics", &[200])] {
            let (status, body) = diagnosis::get(node, path)?;
            ensure!(statuses.contains(&status), "{path} of node {} responded with {status}: {body}", node.id);
        }
        sleep_until(end.min(Instant::now() + PROBE_INTERVAL));
    }
    Ok(())
}

fn leaders(response: &MetadataResponse) -> BTreeMap<PartitionKey, i32> {
    let mut leaders = BTreeMap::new();
    for topic in &response.topics {
        let name = topic.name.as_deref().unwrap_or_default();
        leaders.extend(topic.partitions.iter().map(|one| ((name.to_owned(), one.partition_index), one.leader_id)));
    }
    leaders
}

/// Who does what, according to one node.
struct Roles {
    /// The active controller and its epoch.
    controller: (i32, i32),
    unfenced: BTreeSet<i32>,
    leaders: BTreeMap<PartitionKey, i32>,
}

impl Roles {
    fn read(node: &TestNode) -> anyhow::Result<Self> {
        let response = metadata(node).with_context(|| format!("node {} sent no metadata", node.id))?;
        Ok(Self {
            controller: quorum(node).with_context(|| format!("node {} knows no active controller", node.id))?,
            unfenced: response.brokers.iter().map(|broker| broker.node_id).collect(),
            leaders: leaders(&response),
        })
    }

    /// A partition that is not in `existing` was created during the fault. It may still leave the sick node.
    fn check_same(&self, next: &Self, sick: i32, existing: &BTreeMap<PartitionKey, i32>) -> anyhow::Result<()> {
        let (old, new) = (self.controller, next.controller);
        ensure!(old == new, "the active controller and its epoch changed from {old:?} to {new:?}");
        let (old, new) = (&self.unfenced, &next.unfenced);
        ensure!(old == new, "the unfenced brokers changed from {old:?} to {new:?}");
        for (partition, old) in &self.leaders {
            let new = next.leaders.get(partition).unwrap_or(old);
            let is_first_handover = *old == sick && !existing.contains_key(partition);
            ensure!(old == new || is_first_handover, "the leader of {partition:?} changed from {old} to {new}");
        }
        Ok(())
    }
}

/// Checks that no role changes between the settling time and `end`, and that the load's new topics appear.
fn check_stable(node: &TestNode, sick: i32, start: Instant, end: Instant) -> anyhow::Result<()> {
    let existing = leaders(&metadata(node)?);
    sleep_until(start + SETTLE_LIMIT);
    let when = || format!("{:.1?} after the fault began", start.elapsed());
    let mut roles = Roles::read(node).with_context(when)?;
    let partitions = roles.leaders.len();
    while Instant::now() < end {
        std::thread::sleep(SAMPLE_INTERVAL);
        let next = Roles::read(node).with_context(when)?;
        roles.check_same(&next, sick, &existing).with_context(when)?;
        roles = next;
    }
    ensure!(roles.leaders.len() > partitions, "no topic was created after the first {SETTLE_LIMIT:?}");
    Ok(())
}

/// Writes to the topics that the load only creates, including those that it created during the fault.
fn write_to_idle_partitions(testbed: &Testbed, healthy: &TestNode) -> anyhow::Result<()> {
    let is_idle =
        |(topic, _): &PartitionKey| !topic.starts_with("__") && ![LOAD, librdkafka::TOPIC].contains(&&**topic);
    let idle = leaders(&metadata(healthy)?).into_keys().filter(is_idle).collect();
    writes::write_to_each(testbed, healthy, idle, b"idle")
}
