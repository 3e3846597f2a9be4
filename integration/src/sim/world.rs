//! One simulation run: machines, a network, clients and faults, all derived from one seed.
//!
//! 1. The cluster starts and the load topic is created.
//! 2. Faults are injected while the clients run.
//! 3. Faults stop. Every node must serve again, every partition must have a leader and a full ISR, and every client
//!    must finish, each within 40 s of simulated time.
//! 4. The history is checked against the nodes' state.

mod ambushes;
mod disks;
mod network;

use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use goatq_controller::image::PartitionImage;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use turmoil::{Builder, Sim};

use super::ambush::Ambush;
use super::defect::Defect;
use super::invariants::coordinators::LiveIsReplay;
use super::invariants::{self, Invariant, Sight};
use super::machine::{Disks, End, Machine, Shape};
use super::nemesis::{Fault, Nemesis, Roles, Strike};
use super::net::SimReach;
use super::worn::Worn;
use crate::traffic::verdict::{self, Replicas};
use crate::traffic::{self, LOAD, Manner, Shared, Stage};

/// The initial number of nodes.
const MACHINES: i32 = 3;
/// The duration of one simulation step.
const TICK: Duration = Duration::from_millis(4);
/// Interval between invariant checks.
const LOOK: Duration = Duration::from_millis(20);
/// Interval at which the nodes' state is added to the trace.
const NOTE: Duration = Duration::from_millis(250);
/// Maximum pause between a producer's batches.
const LONGEST_REST_MS: u64 = 120;
/// Maximum padding per value, used to fill segments quickly.
const LONGEST_PADDING: usize = 60_000;
/// Timeout for any operation on a fault-free cluster.
const PATIENCE: Duration = Duration::from_secs(40);

/// The result of a simulation.
#[derive(Debug, Clone)]
pub struct Report {
    /// Its seed.
    pub seed: u64,
    /// Hash of the event trace.
    pub trace: u64,
    /// Elapsed simulated time.
    pub lasted: Duration,
    /// Number of faults injected.
    pub faults: usize,
    /// Records that were acknowledged.
    pub acked: usize,
    /// Invariant violations.
    pub violations: Vec<String>,
    /// The last trace lines.
    pub lines: Vec<String>,
}

/// Simulation options.
#[derive(Debug, Clone, Copy, Default)]
pub struct Options {
    /// Whether to print every event.
    pub loud: bool,
    /// A deliberate defect.
    pub defect: Option<Defect>,
}

/// Runs the simulation for a seed.
pub fn run(seed: u64, options: Options) -> Report {
    let mut world = World::new(seed, options);
    let outcome = world.history_of_it();
    Report::new(seed, &world.shared, world.sim.elapsed(), world.strikes, outcome)
}

impl Report {
    pub(super) fn new(
        seed: u64,
        shared: &Shared,
        lasted: Duration,
        faults: usize,
        outcome: Result<(), String>,
    ) -> Self {
        let mut history = shared.history.borrow_mut();
        if let Err(what) = outcome {
            history.violation(lasted, what);
        }
        Report {
            seed,
            trace: history.trace.hash(),
            lasted,
            faults,
            acked: history.acked_count(),
            violations: history.violations.clone(),
            lines: history.trace.lines().map(str::to_owned).collect(),
        }
    }
}

struct World {
    sim: Sim<'static>,
    machines: Vec<Arc<Machine>>,
    /// A machine that joins later, and its join time.
    later: Option<(Arc<Machine>, Duration)>,
    shared: Rc<Shared>,
    nemesis: Nemesis,
    rng: StdRng,
    invariants: Vec<Box<dyn Invariant>>,
    coordinators: LiveIsReplay,
    /// Machines that are down, and when they start again.
    down: Vec<(Arc<Machine>, Duration)>,
    /// Whether the load topic uses page-cache durability.
    page_cache: bool,
    /// The crashes since the cluster was last fully replicated.
    worn: Worn,
    ambush: Option<Ambush>,
    disks: disks::Ward,
    /// The active network fault and its end time.
    broken: Option<(Fault, Duration)>,
    strikes: usize,
    looked: Duration,
    noted: Duration,
}

impl World {
    fn new(seed: u64, options: Options) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let page_cache = rng.random_bool(0.3);
        let shape = Shape {
            machines: MACHINES,
            replication: 3,
            min_insync: 2,
            page_cache,
            disks: match rng.random_range(0..5) {
                0..=1 => Disks::Lost,
                // No bit rot with page-cache durability: if the last ISR member is killed and finds its copy corrupt,
                // the data is lost, because other replicas are not consulted.
                2 if !page_cache => Disks::Rotten(rng.random_range(1..=MACHINES)),
                _ => Disks::Sound,
            },
            rolls: rng.random_bool(0.5),
            defect: options.defect,
        };
        // Bit rot needs sealed segments, so they must fill up.
        let is_long = matches!(shape.disks, Disks::Rotten(_)) || rng.random_bool(0.1);
        let mut sim = new_network(&mut rng);
        let newcomer = rng.random_bool(0.3).then_some(MACHINES + 1);
        let manner = Manner {
            newcomer,
            nodes: (1..=shape.machines).collect(),
            replication: shape.replication,
            rest_ms: LONGEST_REST_MS,
            padding: if is_long { LONGEST_PADDING } else { 0 },
            pastimes: rng.random_bool(0.5),
            load: if shape.page_cache { vec![("durability", "page-cache".to_owned())] } else { Vec::new() },
        };
        let shared = Shared::new(manner, Rc::new(SimReach), rng.random());
        shared.history.borrow_mut().trace.loud = options.loud;
        let machines: Vec<_> = (1..=shape.machines).map(|id| Machine::new(id, &shape, rng.random())).collect();
        machines.iter().for_each(|machine| settle(&mut sim, machine));
        let later = newcomer.map(|id| {
            let at = Duration::from_millis(rng.random_range(1_000..5_000));
            (Machine::new(id, &shape, rng.random()), at)
        });
        for (name, life) in traffic::begin(&shared) {
            sim.client(name, async move {
                life.await;
                Ok(())
            });
        }
        Self {
            sim,
            machines,
            later,
            page_cache: shape.page_cache,
            worn: Worn::Not,
            ambush: None,
            disks: disks::Ward::of(shape.disks),
            shared,
            nemesis: Nemesis::new(StdRng::seed_from_u64(rng.random()), shape.machines, shape.disks),
            rng,
            invariants: invariants::all(),
            coordinators: LiveIsReplay::default(),
            down: Vec::new(),
            broken: None,
            strikes: 0,
            looked: Duration::ZERO,
            noted: Duration::ZERO,
        }
    }

    /// Runs all phases. The error describes a violation.
    fn history_of_it(&mut self) -> Result<(), String> {
        self.run_until("the cluster has started", |world| world.shared.ready.get() && world.all_serve())?;
        let end = self.sim.elapsed() + Duration::from_millis(self.rng.random_range(4_000..12_000));
        while self.sim.elapsed() < end {
            let next = self.sim.elapsed() + self.nemesis.pause();
            while self.sim.elapsed() < next {
                self.step()?;
            }
            let strike = self.nemesis.choose(self.roles());
            self.strike(strike);
        }
        self.heal();
        self.shared.stage.set(Stage::Drain);
        self.note("fault injection has ended");
        self.run_until("all nodes are serving", |world| world.all_serve())?;
        self.run_until("all partitions are fully replicated", |world| world.whole())?;
        self.run_until("all clients have finished", |world| world.shared.working.get() == 0)?;
        self.run_until("all partitions are fully replicated", |world| world.whole())?;
        self.judge()
    }

    /// Steps the simulation until the condition holds, or fails on timeout.
    fn run_until(&mut self, what: &str, reached: impl Fn(&Self) -> bool) -> Result<(), String> {
        let begun = self.sim.elapsed();
        while !reached(self) {
            if self.sim.elapsed() > begun + PATIENCE {
                return Err(format!(
                    "liveness: timed out after {PATIENCE:?} waiting until {what}; {}",
                    self.describe()
                ));
            }
            self.step()?;
        }
        self.note(what);
        Ok(())
    }

    fn step(&mut self) -> Result<(), String> {
        self.sim.step().map_err(|error| format!("a node or client failed: {error:#}"))?;
        let now = self.sim.elapsed();
        self.mend(now);
        if now >= self.looked + LOOK {
            self.looked = now;
            let nodes = self.nodes();
            if (self.worn != Worn::Not || self.disks.has_lost()) && self.whole() {
                self.worn = Worn::Not;
                self.disks.whole();
            }
            self.lie_in_wait(&nodes, now);
            for invariant in &mut self.invariants {
                invariant.look(&nodes)?;
            }
            if !self.disks.is_any_slow() {
                promptly(self.coordinators.look(&nodes, false)).unwrap_or(Ok(()))?;
            }
            let violation = self.shared.history.borrow().violations.first().cloned();
            if violation.is_some() {
                // The violation is already recorded.
                return Err("see above".to_owned());
            }
        }
        if now >= self.noted + NOTE {
            self.noted = now;
            let state = self.describe();
            self.note(&state);
        }
        Ok(())
    }

    /// Ends expired faults and starts machines that are due.
    fn mend(&mut self, now: Duration) {
        if let Some((machine, _)) = self.later.take_if(|later| now >= later.1 && self.shared.ready.get()) {
            self.note(&format!("{} joins", machine.host));
            settle(&mut self.sim, &machine);
            self.machines.push(machine);
            self.nemesis.welcome();
            self.shared.joined.set(true);
        }
        let (over, still): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.down).into_iter().partition(|down| now >= down.1);
        self.down = still;
        for (machine, _) in over {
            self.start(&machine);
        }
        // Schedule a restart for nodes that have shut down.
        for machine in self.machines.clone() {
            if !self.is_down(machine.id) && !self.sim.is_host_running(machine.host.as_str()) {
                self.note(&format!("{} has stopped", machine.host));
                self.down.push((machine, now + Duration::from_millis(self.rng.random_range(10..1_000))));
            }
        }
        if let Some((fault, _)) = self.broken.take_if(|broken| now >= broken.1) {
            self.note(&format!("fault ended: {fault:?}"));
            self.repair_network(&fault);
        }
        self.visit_disks(now);
    }

    fn start(&mut self, machine: &Arc<Machine>) {
        self.look_after_failed_disk(machine);
        self.note(&format!("{} starts", machine.host));
        machine.begin_again();
        self.sim.bounce(machine.host.as_str());
    }

    fn strike(&mut self, Strike { fault, lasts }: Strike) {
        let until = self.sim.elapsed() + lasts;
        match &fault {
            Fault::End(id, how) => self.crash(*id, *how, until),
            Fault::EndAll(how) => {
                let how = if self.page_cache { End::Kill } else { *how };
                self.machines.clone().iter().for_each(|machine| self.crash(machine.id, how, until));
            }
            Fault::Stop(id) => self.stop(*id),
            Fault::Jump(id, by_ms) => {
                self.note(&format!("{fault:?}"));
                self.machine(*id).jump(*by_ms);
                self.shared.history.borrow_mut().clock_jumped = true;
            }
            Fault::Disk(id, illness) => {
                if !self.fall_ill(*id, *illness, until) {
                    return;
                }
            }
            _ if self.broken.is_some() || self.ambush.is_some() => return,
            _ => {
                self.note(&format!("{fault:?} for {lasts:?}"));
                self.break_network(&fault);
                self.broken = Some((fault, until));
            }
        }
        self.strikes += 1;
    }

    /// Returns the roles according to the node with the newest metadata.
    fn roles(&self) -> Roles {
        let nodes = self.nodes();
        let newest = nodes.iter().max_by_key(|sight| sight.node.image().applied_index);
        let Some(newest) = newest else { return Roles::default() };
        let image = newest.node.image();
        let load = image.topics.by_name(LOAD).and_then(|topic| topic.partition(0)).map(|partition| partition.leader);
        Roles { controller: newest.node.controller().status().leader, leader: load.filter(|leader| *leader > 0) }
    }

    fn crash(&mut self, id: i32, how: End, until: Duration) {
        let machine = self.machine(id);
        if self.is_down(id) {
            return;
        }
        let Some(how) = (if self.page_cache { self.worn.bears(id, how) } else { Some(how) }) else { return };
        self.note(&format!("{} crashes: {how:?}", machine.host));
        // Crash the disk first, so that writes made while tasks are dropped are lost.
        machine.end(how);
        self.sim.crash(machine.host.as_str());
        self.down.push((machine, until));
    }

    /// Requests a clean shutdown. The node restarts after it has stopped.
    fn stop(&mut self, id: i32) {
        let machine = self.machine(id);
        if !self.is_down(id) && machine.is_serving() {
            self.note(&format!("{} stops", machine.host));
            machine.stop();
        }
    }

    fn is_down(&self, id: i32) -> bool {
        self.down.iter().any(|(machine, _)| machine.id == id)
    }

    fn machine(&self, id: i32) -> Arc<Machine> {
        self.machines.iter().find(|machine| machine.id == id).cloned().expect("unknown machine id")
    }

    fn heal(&mut self) {
        let now = self.sim.elapsed();
        if let Some(mut ambush) = self.ambush.take() {
            ambush.give_up(now).into_iter().for_each(|next| self.make(next));
        }
        if let Some((fault, _)) = self.broken.take() {
            self.repair_network(&fault);
        }
        self.cure();
        for down in &mut self.down {
            down.1 = Duration::ZERO;
        }
    }

    fn all_serve(&self) -> bool {
        let serves = |machine: &Arc<Machine>| machine.is_serving() && !machine.trouble().excuses_end();
        self.down.is_empty() && self.machines.iter().all(serves)
    }

    /// Whether all nodes agree that every partition has a leader and a full ISR.
    fn whole(&self) -> bool {
        let nodes = self.nodes();
        let newest = nodes.iter().map(|sight| sight.node.image().applied_index).max();
        self.all_serve()
            && nodes.iter().all(|sight| {
                let image = sight.node.image();
                let whole =
                    image.topics.iter().flat_map(|topic| &topic.partitions).all(|partition| is_whole(partition));
                whole && Some(image.applied_index) == newest
            })
    }

    fn nodes(&self) -> Vec<Sight> {
        running_nodes(&self.machines)
    }

    /// Summarizes the nodes' state in one line.
    fn describe(&self) -> String {
        let mut text = String::new();
        for machine in &self.machines {
            let disk = machine.disk().counters();
            text += &format!("{} writes {} syncs {}", machine.host, disk.writes, disk.syncs);
            let Some((life, node)) = machine.node() else {
                text += " down; ";
                continue;
            };
            let image = node.image();
            text += &format!(" incarnation {life} serving {} metadata {}", machine.is_serving(), image.applied_index);
            for partition in node.partitions().all() {
                let (leader, epoch) = partition.leader();
                let (end, committed) = (partition.log_end_offset(), partition.high_watermark());
                text += &format!(" {partition:?}:{leader}/{epoch}:{committed}/{end}");
            }
            text += "; ";
        }
        text
    }

    fn note(&self, what: &str) {
        self.shared.history.borrow_mut().trace.note(self.sim.elapsed(), format_args!("{what}"));
    }

    fn judge(&mut self) -> Result<(), String> {
        let nodes = self.nodes();
        let waits = || "the final checks blocked on a disk".to_owned();
        promptly(self.coordinators.look(&nodes, true)).ok_or_else(waits)??;
        let replicas: Replicas = promptly(invariants::read_all(&nodes, self.disks.rotten())).ok_or_else(waits)??;
        let mut history = self.shared.history.borrow_mut();
        let mut found = verdict::check(&history, &replicas);
        found.extend(invariants::topics::check(&history, &nodes));
        for what in found {
            history.violation(self.sim.elapsed(), what);
        }
        Ok(())
    }
}

/// Whether the partition has a leader, a full ISR and no reassignment.
pub(super) fn is_whole(partition: &PartitionImage) -> bool {
    let all = partition.isr.len() == partition.replicas.len();
    partition.has_leader() && all && !partition.is_reassigning()
}

/// Adds a machine to the network and starts its node.
pub(super) fn settle(sim: &mut Sim<'_>, machine: &Arc<Machine>) {
    let lives = machine.clone();
    sim.host(machine.host.as_str(), move || {
        let machine = lives.clone();
        async move { Ok(machine.live().await?) }
    });
}

/// Polls a future that inspects the nodes between steps. Returns `None` if it blocks on one of them.
pub(super) fn promptly<T>(work: impl Future<Output = T>) -> Option<T> {
    /// Enough for any log, since a simulated read completes within a few polls.
    const MOST_POLLS: u32 = 1_000_000;
    let mut work = std::pin::pin!(work);
    let mut context = Context::from_waker(Waker::noop());
    (0..MOST_POLLS).find_map(|_| match work.as_mut().poll(&mut context) {
        Poll::Ready(done) => Some(done),
        Poll::Pending => None,
    })
}

/// Creates a simulated network with a random latency.
pub(super) fn new_network(rng: &mut StdRng) -> Sim<'static> {
    Builder::new()
        .rng_seed(rng.random())
        .epoch(std::time::UNIX_EPOCH)
        .simulation_duration(Duration::from_secs(600))
        .tick_duration(TICK)
        .min_message_latency(TICK)
        .max_message_latency(Duration::from_millis(rng.random_range(5..15)))
        .tcp_capacity(4_096)
        .enable_random_order()
        .build()
}

pub(super) fn running_nodes(machines: &[Arc<Machine>]) -> Vec<Sight> {
    let running = machines.iter().filter_map(|machine| {
        let (life, node) = machine.node()?;
        Some(Sight { id: machine.id, life, node })
    });
    running.collect()
}
