//! Majority runs: plain and combined runs in which topics change between `fsync` and `fsync-majority`, one disk is
//! usually slow, and all nodes lose power while that disk lacks committed records.

mod torn;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use goatq_partition::Partition;
use goatq_traffic::{LOAD, TXN_TOPIC};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::combined::{JOBS, run_combined_with};
use super::{MACHINES, Options, Report, Simulation};
use crate::cases::{Case, CaseWatch};
use crate::clients::{churn, durabilities};
use crate::invariants::NodeView;
use crate::invariants::coordinators::TOPICS as COORDINATOR_TOPICS;
use crate::invariants::majority::MajorityHasSynced;
use crate::machine::{CrashKind, Machine};
use torn::WrittenLogs;

/// The share of the usual faults that a power failure of all nodes follows.
const POWER_FAILURE_SHARE: f64 = 0.25;
/// How long a power failure waits for the state that it aims at.
const AIMING_TIME: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct Majority {
    slow_disk: Option<SlowDisk>,
    pub(super) watch: CaseWatch,
}

/// A disk that completes its writes at intervals.
struct SlowDisk {
    machine: Arc<Machine>,
    interval: Duration,
    due: Duration,
}

/// Runs the majority simulation for a seed, and also returns a line that lists its features.
pub fn run_majority(seed: u64, options: Options) -> (Report, String) {
    // Both kinds of run differ between odd and even seeds.
    if seed % 4 >= 2 {
        return run_combined_with(seed, options, Simulation::add_majority);
    }
    let mut simulation = Simulation::new(seed, options);
    simulation.add_majority();
    let outcome = simulation.run_faults_at_any_age(seed).and_then(|()| simulation.verify());
    (simulation.report(seed, outcome), format!("{:?}", simulation.shared.config))
}

impl Simulation {
    /// Must be called before the nodes start.
    fn add_majority(&mut self) {
        self.majority = Some(Majority::default());
        self.invariants.push(Box::new(MajorityHasSynced::default()));
        self.extra_load += AIMING_TIME;
        let is_in_files = self.rng.random_bool(0.4);
        if is_in_files {
            for machine in self.machines.iter().chain(self.joining.as_ref().map(|(machine, _)| machine)) {
                machine.state.lock().operator.settings.push(("log.durability", "fsync-majority".to_owned()));
            }
        }
        if is_in_files && self.rng.random_bool(0.25) {
            return;
        }
        let mut topics = COORDINATOR_TOPICS.to_vec();
        if !self.page_cache {
            topics.extend([LOAD, LOAD, LOAD, TXN_TOPIC, JOBS, churn::QUEUE, churn::STREAM]);
        }
        let shared = self.shared.clone();
        let rng = StdRng::seed_from_u64(self.rng.random());
        self.sim.client("durabilities", async move {
            durabilities::change(&shared, &topics, rng).await;
            Ok(())
        });
    }

    pub(super) fn has_slow_disk(&self) -> bool {
        self.disks.is_any_slow() || self.majority.as_ref().is_some_and(|majority| majority.slow_disk.is_some())
    }

    pub(super) fn step_majority(&mut self, nodes: &[NodeView], now: Duration) {
        let Some(majority) = &mut self.majority else { return };
        majority.watch.step(nodes);
        if let Some(slow) = &mut majority.slow_disk
            && now >= slow.due
        {
            slow.due = now + slow.interval;
            if self.rolls {
                // Compaction blocks its thread until a segment write completes, which a simulated node cannot do.
                slow.machine.step_slow_disk();
            } else {
                slow.machine.release_writes();
                slow.machine.hold_writes();
            }
        }
    }

    pub(super) fn end_slow_disk(&mut self) {
        if let Some(slow) = self.majority.as_mut().and_then(|majority| majority.slow_disk.take()) {
            self.note(&format!("the disk of {} is quick again", slow.machine.host));
            slow.machine.release_writes();
            slow.machine.disk().resume();
        }
    }

    fn choose_slow_disk(&mut self) {
        self.end_slow_disk();
        let machine = self.machines[self.rng.random_range(0..self.machines.len())].clone();
        let longest = if self.rng.random_bool(0.3) { 2_000 } else { 500 };
        let interval = Duration::from_millis(self.rng.random_range(40..longest));
        self.note(&format!("the disk of {} takes up to {interval:?} per write", machine.host));
        self.injections += 1;
        self.majority.get_or_insert_default().slow_disk = Some(SlowDisk { machine, interval, due: Duration::ZERO });
    }

    /// In a majority run, adds to the fault that the nemesis has just injected.
    pub(super) fn inject_majority_faults(&mut self) -> Result<(), String> {
        if self.majority.is_none() {
            return Ok(());
        }
        if !self.page_cache && self.rng.random_bool(POWER_FAILURE_SHARE) {
            return self.cut_all_power();
        }
        if !self.has_slow_disk() || self.rng.random_bool(0.2) {
            self.choose_slow_disk();
        }
        Ok(())
    }

    fn cut_all_power(&mut self) -> Result<(), String> {
        self.aim_power_failure()?;
        let is_sound = self.disks.is_sound() && self.disks.corrupt_node().is_none() && self.damage.is_none();
        // With a newcomer, two nodes may be no quorum.
        let needs_only_two = is_sound && self.fully_replicated() && self.shared.config.newcomer.is_none();
        let mut torn = BTreeMap::new();
        for machine in self.machines.clone() {
            let written = WrittenLogs::of(&machine);
            let until = self.sim.elapsed() + Duration::from_millis(self.rng.random_range(20..600));
            self.crash(machine.id, CrashKind::PowerCut, until);
            torn.insert(machine.id, written.torn_on(&machine.disk()));
        }
        self.end_slow_disk();
        self.count(Case::PowerFailure);
        let victim = self.rng.random_range(1..=MACHINES);
        if self.rng.random_bool(0.6) && self.lose_disk(victim) {
            self.count(Case::LostDisk);
            // The other two would be a majority, if the empty disk counted.
            let until = self.sim.elapsed() + Duration::from_millis(self.rng.random_range(20..3_000));
            self.keep_down(victim % MACHINES + 1, until);
        } else if needs_only_two && self.rng.random_bool(0.7) {
            self.count(Case::NodeStaysDown);
            self.keep_down(victim, Duration::MAX);
            self.note(&format!("the disks have torn or lost writes to {torn:?}"));
            // Writes that a power failure has reordered look like damage. Such a log counts only once all replicas are
            // back. A report about a log that the disk has kept whole is no excuse.
            let has_torn_end = |node: i32, replica: &Partition| {
                let log = replica.log();
                torn[&node].contains(log.dir()) && !log.loss_reports().is_empty()
            };
            self.run_until("two nodes lead every partition with three replicas", |simulation| {
                simulation.has_each_partition(|node, replica| replica.is_leader() || has_torn_end(node, replica))
            })?;
            if !self.has_each_partition(|_, replica| replica.is_leader()) {
                self.count(Case::TornEnd);
            }
            self.keep_down(victim, self.sim.elapsed() + Duration::from_millis(500));
        }
        Ok(())
    }

    /// Waits a while for a replica that has not synced what is committed. Usually the cluster may recover first.
    fn aim_power_failure(&mut self) -> Result<(), String> {
        if self.rng.random_bool(0.7) {
            self.end_slow_disk();
            self.run_briefly_until(Self::fully_replicated)?;
            self.choose_slow_disk();
            let lead_time = Duration::from_millis(self.rng.random_range(100..600));
            self.run_for(lead_time)?;
        }
        self.run_briefly_until(|simulation| {
            let mut replicas = simulation.nodes().into_iter().flat_map(|view| view.node.partitions().all());
            replicas.any(|replica| replica.log().durable_end() < replica.high_watermark())
        })?;
        self.check_invariants(&self.nodes())
    }

    fn run_briefly_until(&mut self, reached: impl Fn(&Self) -> bool) -> Result<(), String> {
        let deadline = self.sim.elapsed() + AIMING_TIME;
        while !reached(self) && self.sim.elapsed() < deadline {
            self.step()?;
        }
        Ok(())
    }

    fn keep_down(&mut self, id: i32, until: Duration) {
        self.down.iter_mut().filter(|(machine, _)| machine.id == id).for_each(|(_, due)| *due = until);
    }

    /// Whether each partition that is assigned to every node has a running replica that matches.
    fn has_each_partition(&self, matches: impl Fn(i32, &Partition) -> bool) -> bool {
        let nodes = self.nodes();
        let has_match = |topic, index| {
            nodes
                .iter()
                .any(|view| view.node.partitions().get_by_id(topic, index).is_some_and(|it| matches(view.id, &it)))
        };
        let Some(view) = nodes.iter().find(|view| self.machine(view.id).is_serving()) else { return false };
        view.node.image().topics.iter().all(|topic| {
            let mut partitions = (0..).zip(&topic.partitions);
            partitions
                .all(|(index, assigned)| assigned.replicas.len() < self.machines.len() || has_match(topic.id, index))
        })
    }

    fn count(&mut self, case: Case) {
        self.note(&format!("{case:?}"));
        self.injections += 1;
        self.majority.get_or_insert_default().watch.cases.add(case, 1);
    }
}
