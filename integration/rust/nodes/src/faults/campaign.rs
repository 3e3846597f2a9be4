//! Runs one row of the fault matrix.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context;

use super::driver::{Load, TrafficDriver};
use super::librdkafka::{PARTITIONS, RdkafkaClients, TOPIC};
use super::network::{Kind, TestNetwork};
use super::replicas;
use super::row::Fault;
use super::rows::Row;
use super::system::System;
use super::test_node::{CONTROLLER_PORT, PORT, Role, TestNode};
use super::testbed;
use super::testbed::{GUEST, Testbed, wait_until};
use crate::client_log;
use crate::traffic::checks;

/// Writes must resume within this time after a fault is healed.
pub const RESUME_LIMIT: Duration = Duration::from_secs(10);
/// Timeout for any operation on a fault-free cluster.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// Pause before each fault.
const QUIET_PERIOD: Duration = Duration::from_secs(1);
/// Node id of the first dedicated controller.
const FIRST_CONTROLLER: i32 = 11;

/// How to run a row.
#[derive(Debug, Clone)]
pub struct Plan {
    /// `log.durability`.
    pub durability: &'static str,
    /// How long to keep injecting faults.
    pub duration: Duration,
    /// The least number of faults, however long they take.
    pub rounds: usize,
    /// How fast the clients write.
    pub load: Load,
    /// The random seed.
    pub seed: u64,
    /// A script that starts Kafka, to test it instead of goatq.
    pub kafka: Option<PathBuf>,
    /// Whether to print events.
    pub loud: bool,
}

/// The results of a row.
#[derive(Debug, Default)]
pub struct Outcome {
    /// Number of faults injected.
    pub injections: usize,
    /// Records acknowledged to the built-in clients and to librdkafka.
    pub acked: (usize, usize),
    /// The longest time without an acknowledgement of a partition.
    pub gap: Duration,
    /// The longest time from healing to an acknowledgement of every partition.
    pub resumed: Duration,
    /// What the fault measured.
    pub summary: String,
    /// Invariant violations.
    pub violations: Vec<String>,
}

/// Runs a row in `folder`. The process must be in its own namespaces.
///
/// # Errors
/// Fails if setup fails. Later failures are reported in the outcome.
pub fn run(row: &Row, plan: &Plan, folder: &Path) -> anyhow::Result<Outcome> {
    run_fault((row.fault)(), row.network, row.split, plan, folder)
}

/// Like [`run`], for a fault that is no row.
pub(super) fn run_fault(
    mut fault: Box<dyn Fault>,
    kind: Kind,
    split: bool,
    plan: &Plan,
    folder: &Path,
) -> anyhow::Result<Outcome> {
    let (network, mut nodes) = build_cluster(kind, split, plan, folder)?;
    fault.prepare(&mut nodes)?;
    nodes.iter_mut().try_for_each(TestNode::spawn)?;
    nodes.iter_mut().try_for_each(|node| node.wait_listening(RECOVERY_TIMEOUT))?;
    wait_registered(&nodes)?;
    let mut addresses: BTreeMap<_, _> =
        nodes.iter().filter(|node| node.is_broker()).map(|node| (node.id, node.listener())).collect();
    let bootstrap: Vec<_> = addresses.values().map(ToString::to_string).collect();
    let brokers = addresses.keys().copied().collect();
    addresses.insert(GUEST, (network.address(GUEST), PORT).into());
    let traffic = TrafficDriver::start(brokers, addresses, plan.seed, plan.load);
    let testbed = Testbed::new(nodes, network, traffic, plan);
    testbed.wait_acked(Duration::ZERO, RECOVERY_TIMEOUT).with_context(|| {
        let logs: Vec<_> = testbed.nodes.iter().map(|node| format!("node {}:\n{}", node.id, node.log())).collect();
        format!("the cluster failed to start\n{}", logs.join("\n"))
    })?;
    wait_until("topic creation", RECOVERY_TIMEOUT, || {
        testbed::create_topic(&testbed.nodes[0], TOPIC, PARTITIONS).ok()
    })?;
    testbed.wait_fully_replicated(RECOVERY_TIMEOUT)?;
    let rdkafka_clients = RdkafkaClients::start(&bootstrap.join(","), plan.load.record_interval)?;
    let mut campaign = Campaign { testbed, fault, plan, outcome: Outcome::default() };
    if let Err(error) = campaign.inject_faults() {
        campaign.violation(format!("{error:#}"));
    }
    Ok(campaign.verify(rdkafka_clients))
}

/// Waits until every broker is unfenced, so that each one leads a partition of the first topic.
fn wait_registered(nodes: &[TestNode]) -> anyhow::Result<()> {
    let brokers: Vec<_> = nodes.iter().filter(|node| node.is_broker()).collect();
    let knows_all = |node: &&TestNode| testbed::metadata(node).is_ok_and(|found| found.brokers.len() == brokers.len());
    wait_until("every broker to register", RECOVERY_TIMEOUT, || brokers.iter().all(knows_all).then_some(()))
}

/// Creates the network and the nodes, without starting them.
///
/// # Errors
/// Fails if the network cannot be created.
pub fn build_cluster(
    kind: Kind,
    split: bool,
    plan: &Plan,
    folder: &Path,
) -> anyhow::Result<(TestNetwork, Vec<TestNode>)> {
    let ids: Vec<i32> =
        if split { (1..=3).chain(FIRST_CONTROLLER..FIRST_CONTROLLER + 3).collect() } else { (1..=3).collect() };
    let network = TestNetwork::create(kind, &ids)?;
    let is_voter = |id: &&i32| !split || **id >= FIRST_CONTROLLER;
    let voters: Vec<_> =
        ids.iter().filter(is_voter).map(|id| format!("{id}@{}:{CONTROLLER_PORT}", network.address(*id))).collect();
    let voters = voters.join(",");
    let system = match &plan.kafka {
        Some(script) => System::Kafka { script: script.clone(), voters },
        None => System::Goatq { durability: plan.durability, voters },
    };
    let new_node = |id: &i32| {
        let role = match (split, *id >= FIRST_CONTROLLER) {
            (false, _) => Role::Both,
            (true, false) => Role::Broker,
            (true, true) => Role::Controller,
        };
        let mut node = TestNode::new(*id, role, network.address(*id), folder.join(format!("n{id}")), system.clone());
        node.command_prefix = network.command_prefix(*id);
        node
    };
    let nodes = ids.iter().map(new_node).collect();
    Ok((network, nodes))
}

struct Campaign<'a> {
    testbed: Testbed,
    fault: Box<dyn Fault>,
    plan: &'a Plan,
    outcome: Outcome,
}

impl Campaign<'_> {
    fn log(&self, description: &str) {
        if self.plan.loud {
            println!("{:>8.3} {description}", self.testbed.traffic.now().as_secs_f64());
        }
    }

    fn violation(&mut self, description: String) {
        self.log(&format!("VIOLATION {description}"));
        self.outcome.violations.push(description);
    }

    fn inject_faults(&mut self) -> anyhow::Result<()> {
        let start = Instant::now();
        for round in 0.. {
            if start.elapsed() >= self.plan.duration && round >= self.plan.rounds {
                break;
            }
            std::thread::sleep(QUIET_PERIOD);
            let description = self.fault.inject(&mut self.testbed, round)?;
            self.outcome.injections += 1;
            self.testbed.mark_healed();
            self.fault.heal(&mut self.testbed).with_context(|| description.clone())?;
            let resumed = self
                .testbed
                .wait_acked(self.testbed.healed_at, RECOVERY_TIMEOUT)
                .with_context(|| description.clone())?;
            let gap = self.testbed.traffic.progress().gap;
            self.log(&format!(
                "{description}; writes resumed {resumed:.3?} after healing, longest gap so far {gap:.3?}"
            ));
            self.outcome.resumed = self.outcome.resumed.max(resumed);
            if resumed > RESUME_LIMIT {
                self.violation(format!("writes resumed too late, {resumed:.1?} after healing: {description}"));
            }
            self.testbed.wait_fully_replicated(RECOVERY_TIMEOUT).with_context(|| description.clone())?;
            self.fault.verify(&mut self.testbed).with_context(|| description.clone())?;
            let violations = self.testbed.traffic.progress().violations;
            anyhow::ensure!(violations.is_empty(), "after: {description}: {violations:?}");
        }
        Ok(())
    }

    /// Stops the clients and nodes, and checks the history against the logs.
    fn verify(mut self, rdkafka_clients: RdkafkaClients) -> Outcome {
        // After a violation something may still be broken.
        let healed = self.fault.heal(&mut self.testbed).and_then(|()| self.testbed.network.heal());
        if let Err(error) = healed {
            self.violation(format!("failed to heal the fault: {error:#}"));
        }
        self.outcome.summary = self.fault.summary();
        self.testbed.traffic.drain();
        let drained = wait_until("all clients to finish", RECOVERY_TIMEOUT, || {
            (self.testbed.traffic.progress().working == Some(0)).then_some(())
        });
        let finished = rdkafka_clients.finish();
        match drained.and(finished) {
            Ok(acked) => self.outcome.acked.1 = acked,
            Err(error) => self.violation(format!("{error:#}")),
        }
        if let Err(error) = self.testbed.wait_fully_replicated(RECOVERY_TIMEOUT) {
            self.violation(format!("{error:#}"));
        }
        self.log("stops");
        let progress = self.testbed.traffic.progress();
        (self.outcome.acked.0, self.outcome.gap) = (progress.acked, progress.gap);
        if let Err(error) = self.stop() {
            self.violation(format!("{error:#}"));
        }
        let Self { testbed, mut outcome, .. } = self;
        match testbed.traffic.finish() {
            Ok(history) => {
                outcome.violations.extend(history.violations.clone());
                match replicas::read(&testbed.nodes) {
                    Ok(found) => outcome.violations.extend(checks::check(&history, &found)),
                    Err(error) => outcome.violations.push(format!("{error:#}")),
                }
            }
            Err(error) => outcome.violations.push(format!("{error:#}")),
        }
        match replicas::find_divergent(&testbed.nodes) {
            Ok(unequal) => outcome.violations.extend(unequal),
            Err(error) => outcome.violations.push(format!("{error:#}")),
        }
        if let Some(output_dir) = client_log::output_dir() {
            testbed.nodes.iter().for_each(|node| {
                // Best effort: these logs are only for debugging.
                let _ = std::fs::write(output_dir.join(format!("node-{}", node.id)), node.full_log());
            });
        }
        if !outcome.violations.is_empty() {
            testbed.nodes.iter().for_each(|node| println!("node {}:\n{}", node.id, node.log()));
        }
        outcome
    }

    /// Stops the nodes one by one, dedicated controllers last.
    fn stop(&mut self) -> anyhow::Result<()> {
        self.testbed.nodes.iter_mut().try_for_each(|node| if node.is_running() { node.terminate() } else { Ok(()) })
    }
}
