//! Simulation runs in which the faults are an operator's mistakes.
//!
//! Each round backs up the disks of a healthy cluster under load, makes a mistake on any subset of the nodes, restarts
//! nodes repeatedly, undoes what can be undone and, if the cluster is still down, runs `cluster recover`.
//!
//! 1. **One history.** No offset is acknowledged with two values, and all nodes have the same metadata at an index.
//!    Where the running nodes cannot detect the mistake (see `is_undetectable`), the histories must not mix: at the
//!    end of the round all replicas are equal.
//! 2. **No copy is deleted.** Every acknowledged record that the mistake left on a disk stays on that disk.
//! 3. One damaged node rejoins and regains its vote without help, and nothing acknowledged is lost.
//! 4. After `cluster recover`, the cluster serves every acknowledged record that the survivor held.

mod copies;
mod files;
mod load;
mod mistake;
mod scripts;
mod steps;
mod tree;

pub use files::{FILE_ACTION_COUNT, run_files};
pub use scripts::{SCRIPT_COUNT, run_script};

use std::collections::BTreeSet;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use goatq_admin::elections::ElectionType;
use goatq_storage::io::Disk;
use goatq_storage::io::sim::SimDisk;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use turmoil::Sim;

use super::admin::admin_at;
use super::invariants::false_alarm::NoFalseAlarm;
use super::invariants::metadata::SameMetadata;
use super::invariants::{self, Invariant};
use super::machine::{ClusterSpec, CrashKind, DiskMode, Machine};
use super::net::SimNetwork;
use super::simulation::{
    Options, Report, add_host, is_fully_replicated, new_network, poll_to_completion, running_nodes,
};
use copies::Copies;
use goatq_traffic::history::Value;
use goatq_traffic::{LOAD, Shared, checks};
use mistake::{Mistake, is_undetectable};

const NODES: i32 = 3;
/// How long a cluster that must become healthy may take.
const HEALTHY_TIMEOUT: Duration = Duration::from_secs(40);
/// How long the operator waits before running `cluster recover`.
const RECOVER_AFTER: Duration = Duration::from_secs(6);

/// Runs the simulation of one seed.
pub fn run(seed: u64, options: Options) -> Report {
    let mut run = Run::new(seed, options);
    let outcome = run.rounds();
    Report::new(seed, &run.shared, run.sim.elapsed(), run.mistakes, outcome)
}

struct Run {
    sim: Sim<'static>,
    machines: Vec<Arc<Machine>>,
    shared: Rc<Shared>,
    rng: StdRng,
    /// `None` while the history may legitimately change.
    same_metadata: Option<SameMetadata>,
    /// Checked after every step.
    invariants: Vec<Box<dyn Invariant>>,
    mistakes: usize,
    options: Options,
}

impl Run {
    fn new(seed: u64, options: Options) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        // `Lost` gives the metadata log a directory of its own.
        let disks = if rng.random_bool(0.5) { DiskMode::Failing } else { DiskMode::Reliable };
        let mut run = Self::assemble(rng, options, NODES, NODES, disks);
        load::start(&mut run.sim, &run.shared);
        run
    }

    /// Creates a cluster without clients.
    fn idle(seed: u64, options: Options, nodes: i32, disks: DiskMode, settings: &[(&'static str, &str)]) -> Self {
        let run = Self::assemble(StdRng::seed_from_u64(seed), options, nodes, nodes, disks);
        run.configure(settings);
        run
    }

    fn configure(&self, settings: &[(&'static str, &str)]) {
        for machine in &self.machines {
            machine.state.lock().operator.settings =
                settings.iter().map(|&(name, value)| (name, value.to_owned())).collect();
        }
    }

    fn assemble(mut rng: StdRng, options: Options, nodes: i32, voters: i32, disks: DiskMode) -> Self {
        let defect = options.defect;
        let shape = ClusterSpec {
            machines: voters,
            replication: nodes as i16,
            min_insync: nodes.min(2) as i16,
            page_cache: false,
            disks,
            rolls: false,
            defect,
        };
        let mut sim = new_network(&mut rng);
        let machines: Vec<_> = (1..=nodes).map(|id| Machine::new(id, &shape, rng.random())).collect();
        for machine in &machines {
            machine.state.lock().operator.may_refuse = true;
            add_host(&mut sim, machine);
        }
        let shared = load::shared(&shape, rng.random());
        shared.history.borrow_mut().trace.loud = options.loud;
        Self {
            sim,
            machines,
            shared,
            rng,
            same_metadata: Some(SameMetadata::default()),
            invariants: Vec::new(),
            mistakes: 0,
            options,
        }
    }

    fn rounds(&mut self) -> Result<(), String> {
        self.expect_healthy("after its first start")?;
        for _ in 0..self.rng.random_range(1..=2) {
            if !self.round()? {
                break;
            }
        }
        Ok(())
    }

    /// Returns whether a cluster is left.
    fn round(&mut self) -> Result<bool, String> {
        let backups = self.take_backups()?;
        let mut order = self.machines.clone();
        order.shuffle(&mut self.rng);
        let (victims, others) = order.split_at([1, 1, 2, 2, 2, 3][self.rng.random_range(0..6)]);
        let absent: Vec<_> = others.iter().filter(|_| self.rng.random_bool(0.4)).cloned().collect();
        self.stop(&absent);
        self.wait_up_to(1_000)?;
        self.stop(victims);

        let mistakes = Mistake::draw(victims, &mut self.rng);
        self.mistakes += mistakes.len();
        for (machine, mistake) in victims.iter().zip(&mistakes) {
            self.note(&format!("mistake on {}: {mistake:?}", machine.host));
            let backup = &backups[machine.id.unsigned_abs() as usize - 1];
            mistake.apply(machine, backup).map_err(|error| format!("cannot apply {mistake:?}: {error}"))?;
        }
        let undetectable = is_undetectable(victims, &mistakes, !absent.is_empty());
        if undetectable {
            self.same_metadata = None;
        }
        let before = self.copies()?;
        let swapped = victims.len() > 1 && mistakes.iter().all(|mistake| *mistake == Mistake::SwapDisks);
        if swapped {
            mistake::swap_disks(&victims[0], &victims[1]);
        }
        self.restart_repeatedly(victims)?;
        self.start(&absent);
        self.wait_up_to(3_000)?;

        self.note("the operator undoes configuration changes and swaps");
        let reversible = victims.iter().zip(&mistakes).filter(|(_, mistake)| mistake.is_reversible());
        let reversible: Vec<_> = reversible.map(|(machine, _)| machine.clone()).collect();
        self.stop(&reversible);
        reversible.iter().for_each(|machine| machine.state.lock().operator.settings.clear());
        if swapped {
            mistake::swap_disks(&victims[0], &victims[1]);
        }
        self.start(&reversible);
        if !undetectable && mistakes.iter().filter(|mistake| mistake.damages_node()).count() <= 1 {
            self.expect_healthy("although at most one node was damaged")?;
        }
        let healthy = self.wait_until_healthy(RECOVER_AFTER)?;
        self.check_copies(&before)?;
        let expected = match healthy {
            true if undetectable => Some(BTreeSet::new()),
            true => Some(self.acknowledged()),
            false => self.recover(undetectable)?,
        };
        expected.map_or(Ok(false), |expected| self.check_replicas(&expected).map(|()| true))
    }

    /// Snapshots the disks of the running nodes, then lets the cluster move on.
    fn take_backups(&mut self) -> Result<Vec<SimDisk>, String> {
        self.wait_up_to(1_000)?;
        let backups = self.machines.iter().map(|machine| machine.disk().crash_image()).collect();
        let restarted: Vec<_> = self.machines.iter().filter(|_| self.rng.random_bool(0.3)).cloned().collect();
        self.stop(&restarted);
        self.start(&restarted);
        self.wait_up_to(1_000)?;
        self.expect_healthy("after a restart")?;
        Ok(backups)
    }

    fn restart_repeatedly(&mut self, machines: &[Arc<Machine>]) -> Result<(), String> {
        for _ in 0..self.rng.random_range(0..3) {
            self.start(machines);
            self.wait_up_to(1_500)?;
            self.stop(machines);
        }
        self.start(machines);
        self.wait_up_to(4_000)
    }

    /// Follows the runbook for a lost quorum. Returns what the survivor held, or `None` if no node has metadata.
    fn recover(&mut self, forked: bool) -> Result<Option<BTreeSet<Value>>, String> {
        let mut order = self.machines.clone();
        order.shuffle(&mut self.rng);
        self.same_metadata = None;
        for (at, survivor) in order.iter().enumerate() {
            self.stop(&order);
            let held = Copies::read(&survivor.disk(), &self.acknowledged())?.served;
            self.note(&format!("cluster recover on {}", survivor.host));
            // Simulated files have no times, so each of two clusters can take the other for the older one.
            let superseded = Path::new(survivor.metadata_dir).join("__cluster_metadata-0/superseded");
            if forked && survivor.disk().remove_file(&superseded).is_ok() {
                self.note("the operator keeps the younger cluster");
            }
            survivor.state.lock().operator.recover = true;
            self.start(&order[at..=at]);
            self.wait_until(HEALTHY_TIMEOUT, |_| survivor.is_serving() || survivor.refusal().is_some())?;
            match survivor.refusal() {
                Some(reason) if reason.contains("metadata log is empty") || reason.contains("has no metadata log") => {
                    continue;
                }
                Some(reason) => return Err(format!("recovery on {} failed: {reason}", survivor.host)),
                None => {}
            }
            let others: Vec<_> = order.iter().filter(|machine| machine.id != survivor.id).cloned().collect();
            if !forked {
                let before = self.copies()?;
                self.start(&others);
                self.wait_until_healthy(RECOVER_AFTER)?;
                self.check_copies(&before)?;
            }
            for machine in others.into_iter().filter(|machine| forked || machine.refusal().is_some()) {
                self.note(&format!("{} has another history and gets an empty disk", machine.host));
                let machine = [machine];
                self.stop(&machine);
                machine[0].state.lock().disk = SimDisk::new(self.rng.random());
                self.start(&machine);
            }
            self.accept_reported_losses()?;
            self.expect_healthy("after cluster recover")?;
            return Ok(Some(held));
        }
        Ok(None)
    }

    /// Runs `cluster unclean --elect` if a node asks for it. A crashed survivor does when no other replica is left.
    fn accept_reported_losses(&mut self) -> Result<(), String> {
        let asking = |run: &Self| {
            let asks = |machine: &&Arc<Machine>| machine.problems().iter().any(|it| it.contains("Too many replicas"));
            run.machines.iter().find(asks).map(|machine| machine.id)
        };
        if !self.wait_until(HEALTHY_TIMEOUT, |run| run.is_healthy() || asking(run).is_some())? {
            return Err(self.unhealthy("after cluster recover"));
        }
        let Some(node) = asking(self) else { return Ok(()) };
        self.note("the operator accepts the loss of what only the other disks had");
        let elected = self.client(async move |_| {
            let admin = admin_at(Arc::new(SimNetwork), node);
            let leaderless = admin.leaderless(None).await?;
            let partitions: Vec<_> = leaderless.iter().map(|it| (it.topic.as_str(), it.partition)).collect();
            admin.elect_leaders(ElectionType::Unclean, &partitions).await
        })?;
        elected.map(drop).map_err(|error| format!("cluster unclean --elect failed: {error}"))
    }

    fn acknowledged(&self) -> BTreeSet<Value> {
        self.shared.history.borrow().acked.values().flat_map(|values| values.keys().copied()).collect()
    }

    fn copies(&self) -> Result<Vec<Copies>, String> {
        let acknowledged = self.acknowledged();
        self.machines.iter().map(|machine| Copies::read(&machine.disk(), &acknowledged)).collect()
    }

    fn check_copies(&self, before: &[Copies]) -> Result<(), String> {
        for ((machine, before), after) in self.machines.iter().zip(before).zip(self.copies()?) {
            if let Some((topic, value)) = before.all.difference(&after.all).next() {
                return Err(format!("no copy is deleted: {} has deleted {value:?} of {topic}", machine.host));
            }
        }
        Ok(())
    }

    /// Checks that all replicas are equal and hold `expected`. What they hold is the history of the next round.
    fn check_replicas(&mut self, expected: &BTreeSet<Value>) -> Result<(), String> {
        let nodes = running_nodes(&self.machines);
        let replicas = poll_to_completion(invariants::read_all(&nodes, None)).ok_or("reading a replica blocked")??;
        let mut history = self.shared.history.borrow_mut();
        if let Some(difference) = checks::replicas::check(&history, &replicas).into_iter().next() {
            return Err(difference);
        }
        for node in &nodes {
            let logs = replicas.values().filter_map(|replicas| replicas.get(&node.id));
            let held: BTreeSet<_> =
                logs.flat_map(|log| log.records.values()).filter_map(|record| record.value).collect();
            if let Some(value) = expected.difference(&held).next() {
                return Err(format!("node {} does not serve acknowledged {value:?}", node.id));
            }
            if self.same_metadata.is_none() {
                history.acked.values_mut().for_each(|values| values.retain(|value, _| held.contains(value)));
                history.content.values_mut().for_each(|offsets| offsets.retain(|_, value| held.contains(value)));
            }
        }
        self.same_metadata.get_or_insert_default();
        Ok(())
    }

    fn stop(&mut self, machines: &[Arc<Machine>]) {
        for machine in machines {
            let how = if self.rng.random_bool(0.5) { CrashKind::Kill } else { CrashKind::PowerCut };
            self.crash(machine, how);
        }
    }

    fn crash(&mut self, machine: &Machine, how: CrashKind) {
        self.note(&format!("{} stops: {how:?}; refusal: {:?}", machine.host, machine.refusal()));
        machine.crash(how);
        self.sim.crash(machine.host.as_str());
    }

    fn start(&mut self, machines: &[Arc<Machine>]) {
        for machine in machines {
            self.note(&format!("{} starts", machine.host));
            machine.prepare_restart();
            self.sim.bounce(machine.host.as_str());
        }
    }

    /// Every node serves and votes, and every replica of the load is in sync.
    fn is_healthy(&self) -> bool {
        let nodes = running_nodes(&self.machines);
        self.machines.iter().all(|machine| machine.is_serving())
            && nodes.iter().all(|sight| {
                let (image, status) = (sight.node.image(), sight.node.controller().status());
                image
                    .topics
                    .by_name(LOAD)
                    .is_some_and(|topic| topic.partitions.iter().all(|partition| is_fully_replicated(partition)))
                    && image.applied_index == nodes[0].node.controller().status().last_index
                    && status.voters.values().filter(|voter| !voter.directory_id.is_zero()).count() == nodes.len()
            })
    }

    fn expect_healthy(&mut self, when: &str) -> Result<(), String> {
        if self.wait_until_healthy(HEALTHY_TIMEOUT)? { Ok(()) } else { Err(self.unhealthy(when)) }
    }

    fn unhealthy(&self, when: &str) -> String {
        let state = |machine: &Arc<Machine>| match machine.node() {
            Some((_, node)) => format!("{:?} {:?}", node.controller().status(), node.image().topics.by_name(LOAD)),
            None => format!("{} is down or starting: {:?}", machine.host, machine.refusal()),
        };
        let states: Vec<_> = self.machines.iter().map(state).collect();
        format!("liveness: the cluster is not healthy {when}: {states:#?}")
    }

    /// A cluster counts as healthy once every partition has also acknowledged a new record.
    fn wait_until_healthy(&mut self, timeout: Duration) -> Result<bool, String> {
        if !self.wait_until(timeout, Self::is_healthy)? {
            return Ok(false);
        }
        let since = self.sim.elapsed() + Duration::from_millis(50);
        self.wait_until(timeout, |run| load::has_progressed(&run.shared, since) && run.is_healthy())
    }

    fn wait_up_to(&mut self, max_ms: u64) -> Result<(), String> {
        let time = Duration::from_millis(self.rng.random_range(0..max_ms));
        self.wait_until(time, |_| false).map(drop)
    }

    /// Steps the simulation, checking invariant 1. Returns whether `reached` became true in time.
    fn wait_until(&mut self, timeout: Duration, reached: impl Fn(&Self) -> bool) -> Result<bool, String> {
        const STEPS_PER_CHECK: usize = 5;
        let deadline = self.sim.elapsed() + timeout;
        while self.sim.elapsed() < deadline {
            for _ in 0..STEPS_PER_CHECK {
                self.step()?;
            }
            NoFalseAlarm.check(&running_nodes(&self.machines))?;
            let conflicts = std::mem::take(&mut self.shared.history.borrow_mut().violations);
            if let Some(same_metadata) = &mut self.same_metadata {
                let conflict =
                    conflicts.into_iter().next().or(same_metadata.check(&running_nodes(&self.machines)).err());
                conflict.map_or(Ok(()), |conflict| Err(format!("one history: {conflict}")))?;
            }
            if reached(self) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn step(&mut self) -> Result<(), String> {
        self.sim.step().map_err(|error| format!("a node or client failed: {error:#}"))?;
        self.invariants.iter_mut().try_for_each(|invariant| invariant.check(&running_nodes(&self.machines)))
    }

    fn note(&self, what: &str) {
        self.shared.history.borrow_mut().trace.note(self.sim.elapsed(), format_args!("{what}"));
    }
}
