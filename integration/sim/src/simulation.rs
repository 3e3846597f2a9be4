//! One simulation run: machines, a network, clients and faults, all derived from one seed.
//!
//! 1. The cluster starts and the load topic is created, or restored with a past.
//! 2. Faults are injected while the clients run.
//! 3. Faults stop. Every node must serve again, every partition must have a leader and a full ISR, and every client
//!    must finish, each within 40 s of simulated time.
//! 4. The history is checked against the nodes' state.

mod age;
pub(crate) mod backup;
mod busy;
mod combined;
mod damage;
mod disks;
mod fail_back;
mod group_resets;
mod lasting;
mod majority;
mod mirror;
mod network;
mod queue;
mod queue_handovers;
mod scarce;
mod scenarios;
mod switch;
mod tiered;

pub use backup::run_backup;
pub use busy::run_busy;
pub use combined::run_combined;
pub use damage::run_damage;
pub use damage::table::{DAMAGE_TABLE_SEEDS, run_damage_table};
pub(crate) use group_resets::run_group_resets;
pub use lasting::{run_cut_link, run_lasting};
pub use majority::run_majority;
pub use mirror::run_mirror;
pub use queue::run_queue;
pub(crate) use queue_handovers::run_queue_handovers;
pub use scarce::run_scarce;
pub use switch::run_overlapping_switches;
pub use tiered::run_tiered;

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use goatq_metadata::image::PartitionImage;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use turmoil::{Builder, Sim};

use super::cases::Cases;
use super::clients::neighbors::Neighbors;
use super::crash_budget::CrashBudget;
use super::defect::Defect;
use super::invariants::coordinators::StateMatchesLog;
use super::invariants::silence::NoFalseSilence;
use super::invariants::{self, Invariant, NodeView};
use super::isr_race::IsrRace;
use super::machine::{ClusterSpec, CrashKind, DiskMode, Machine};
use super::nemesis::{Fault, Injection, Nemesis, Roles};
use super::net::SimClientEnv;
use super::overlaps::{Overlaps, ReadWatch};
use super::routes::RouteWatch;
use super::store::FaultyStore;
use goatq_traffic::checks;
use goatq_traffic::checks::Replicas;
use goatq_traffic::{self as traffic, LOAD, Shared, Stage, TrafficConfig};

/// The initial number of nodes.
const MACHINES: i32 = 3;
/// The duration of one simulation step.
const TICK: Duration = Duration::from_millis(4);
/// Interval between invariant checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// Interval at which the nodes' state is added to the trace.
const TRACE_INTERVAL: Duration = Duration::from_millis(250);
/// Maximum pause between a producer's batches.
const MAX_PAUSE_MS: u64 = 120;
/// Maximum padding per value, used to fill segments quickly.
const MAX_PADDING: usize = 60_000;
/// Timeout for any operation on a fault-free cluster.
const LIVENESS_TIMEOUT: Duration = Duration::from_secs(40);

/// The result of a simulation.
#[derive(Debug, Clone)]
pub struct Report {
    /// Its seed.
    pub seed: u64,
    /// Hash of the event trace.
    pub trace: u64,
    /// Elapsed simulated time.
    pub elapsed: Duration,
    /// Number of faults injected.
    pub faults: usize,
    /// Records that were acknowledged.
    pub acked: usize,
    /// In a combined run, the reads during which their log changed.
    pub overlaps: Option<Overlaps>,
    /// In a combined run, how often a log began or ceased to skip the journal.
    pub route_changes: Option<u64>,
    /// In a majority run, how often it reached its cases.
    pub cases: Option<Cases>,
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
    let mut simulation = Simulation::new(seed, options);
    let outcome = simulation.run_faults_at_any_age(seed).and_then(|()| simulation.verify());
    simulation.report(seed, outcome)
}

impl Report {
    pub(super) fn new(
        seed: u64,
        shared: &Shared,
        elapsed: Duration,
        faults: usize,
        outcome: Result<(), String>,
    ) -> Self {
        let mut history = shared.history.borrow_mut();
        if let Err(message) = outcome {
            history.violation(elapsed, message);
        }
        Report {
            seed,
            trace: history.trace.hash(),
            elapsed,
            faults,
            acked: history.acked_count(),
            overlaps: None,
            route_changes: None,
            cases: None,
            violations: history.violations.clone(),
            lines: history.trace.lines().map(str::to_owned).collect(),
        }
    }
}

struct Simulation {
    sim: Sim<'static>,
    machines: Vec<Arc<Machine>>,
    /// A machine that joins later, and its join time.
    joining: Option<(Arc<Machine>, Duration)>,
    shared: Rc<Shared>,
    nemesis: Nemesis,
    rng: StdRng,
    invariants: Vec<Box<dyn Invariant>>,
    coordinators: StateMatchesLog,
    silence: NoFalseSilence,
    /// Machines that are down, and when they start again.
    down: Vec<(Arc<Machine>, Duration)>,
    /// Whether the load topic uses page-cache durability.
    page_cache: bool,
    /// Whether segments roll and are compacted within seconds.
    rolls: bool,
    /// The crashes since the cluster was last fully replicated.
    crash_budget: CrashBudget,
    isr_race: Option<IsrRace>,
    disks: disks::DiskFaultState,
    /// The active network fault and its end time.
    network_fault: Option<(Fault, Duration)>,
    injections: usize,
    /// In a mirror run, the cluster that copies this one.
    destination: Option<mirror::Destination>,
    /// In a tiered run, the object store.
    store: Option<FaultyStore>,
    /// In a combined run, the operator's mistakes.
    mistakes: Option<combined::Mistakes>,
    /// In a scarce run, the clients that use up the nodes' memory.
    neighbors: Option<Rc<Neighbors>>,
    /// In a run with damaged files, which replicas may get them.
    damage: Option<damage::Schedule>,
    /// In a busy run, the network and the load on the disks and links.
    bandwidths: Option<busy::Bandwidths>,
    /// In a majority run, the slow disk and the counts.
    majority: Option<majority::Majority>,
    reads: ReadWatch,
    routes: RouteWatch,
    is_queue: bool,
    /// How much longer than usual the faults last.
    extra_load: Duration,
    /// Limits a clock jump, in milliseconds, to what the run's workload tolerates.
    clock_jump: fn(i64) -> i64,
    /// The time after the last step. Checks run outside any host, so they have no clock.
    now: Rc<Cell<Duration>>,
    last_check: Duration,
    last_trace: Duration,
}

impl Simulation {
    fn new(seed: u64, options: Options) -> Self {
        let mut simulation = Self::without_clients(seed, options, false);
        invariants::tokens::add_client(&mut simulation.sim, &simulation.shared);
        // In the other runs, deletions are final.
        let undeleter = simulation.rolls.then(|| crate::clients::undeleter::client(&simulation.shared));
        for (name, client) in traffic::create_clients(&simulation.shared).into_iter().chain(undeleter) {
            simulation.sim.client(name, async move {
                client.await;
                Ok(())
            });
        }
        simulation
    }

    fn without_clients(seed: u64, options: Options, is_queue: bool) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let page_cache = rng.random_bool(0.3) && !is_queue;
        let spec = ClusterSpec {
            machines: MACHINES,
            replication: 3,
            min_insync: 2,
            page_cache,
            disks: match rng.random_range(0..5) {
                0..=1 => DiskMode::Failing,
                // No bit rot with page-cache durability: if the last ISR member is killed and finds its copy corrupt,
                // the data is lost, because other replicas are not consulted.
                2 if !page_cache && !is_queue => DiskMode::Corrupting(rng.random_range(1..=MACHINES)),
                _ => DiskMode::Reliable,
            },
            rolls: rng.random_bool(0.5),
            defect: options.defect,
        };
        // Bit rot needs sealed segments, so they must fill up.
        let padded = matches!(spec.disks, DiskMode::Corrupting(_)) || rng.random_bool(0.1);
        let mut sim = new_network(&mut rng);
        let newcomer = (rng.random_bool(0.3) && !is_queue).then_some(MACHINES + 1);
        let config = TrafficConfig {
            newcomer,
            nodes: (1..=spec.machines).collect(),
            replication: spec.replication,
            max_pause_ms: MAX_PAUSE_MS,
            padding: if padded { MAX_PADDING } else { 0 },
            extra_clients: rng.random_bool(0.5),
            load_configs: if spec.page_cache { vec![("durability", "page-cache".to_owned())] } else { Vec::new() },
        };
        let shared = Shared::new(config, Rc::new(SimClientEnv), rng.random());
        shared.history.borrow_mut().trace.loud = options.loud;
        let machines: Vec<_> = (1..=spec.machines).map(|id| Machine::new(id, &spec, rng.random())).collect();
        machines.iter().for_each(|machine| add_host(&mut sim, machine));
        let joining = newcomer.map(|id| {
            let at = Duration::from_millis(rng.random_range(1_000..5_000));
            (Machine::new(id, &spec, rng.random()), at)
        });
        Self { joining, is_queue, ..Self::assemble(sim, machines, &spec, shared, rng) }
    }

    fn assemble(
        sim: Sim<'static>,
        machines: Vec<Arc<Machine>>,
        spec: &ClusterSpec,
        shared: Rc<Shared>,
        mut rng: StdRng,
    ) -> Self {
        Self {
            sim,
            machines,
            joining: None,
            page_cache: spec.page_cache,
            rolls: spec.rolls,
            crash_budget: CrashBudget::Unused,
            isr_race: None,
            disks: disks::DiskFaultState::of(spec.disks),
            shared,
            nemesis: Nemesis::new(StdRng::seed_from_u64(rng.random()), spec.machines, spec.disks),
            rng,
            invariants: invariants::all(),
            coordinators: StateMatchesLog::default(),
            silence: NoFalseSilence::default(),
            down: Vec::new(),
            network_fault: None,
            injections: 0,
            destination: None,
            store: None,
            mistakes: None,
            neighbors: None,
            damage: None,
            bandwidths: None,
            majority: None,
            reads: ReadWatch::default(),
            routes: RouteWatch::default(),
            is_queue: false,
            extra_load: Duration::ZERO,
            clock_jump: |by_ms| by_ms,
            now: Rc::default(),
            last_check: Duration::ZERO,
            last_trace: Duration::ZERO,
        }
    }

    fn report(&self, seed: u64, outcome: Result<(), String>) -> Report {
        let cases = self.majority.as_ref().map(|majority| majority.watch.cases);
        Report { cases, ..Report::new(seed, &self.shared, self.sim.elapsed(), self.injections, outcome) }
    }

    /// Runs the phases before the final checks. The error describes a violation.
    fn run_faults(&mut self) -> Result<(), String> {
        self.run_until("the cluster has started", |simulation| {
            simulation.shared.ready.get() && simulation.all_serving()
        })?;
        self.await_neighbors()?;
        let end = self.sim.elapsed() + Duration::from_millis(self.rng.random_range(4_000..12_000)) + self.extra_load;
        while self.sim.elapsed() < end {
            let next = self.sim.elapsed() + self.nemesis.pause();
            while self.sim.elapsed() < next {
                self.step()?;
            }
            // A node that crashes now may be the only one that has applied the newest metadata.
            self.check_invariants(&self.nodes())?;
            let injection = self.nemesis.choose(self.roles());
            self.inject(injection);
            self.inject_damage();
            self.inject_majority_faults()?;
        }
        // The last fault ends at once, but may have dropped packets that are never sent again.
        self.check_silence(&self.nodes(), self.sim.elapsed())?;
        self.heal();
        self.shared.stage.set(Stage::Drain);
        self.note("fault injection has ended");
        self.run_until("all nodes are serving", |simulation| simulation.all_serving())?;
        self.run_until("all partitions are fully replicated", |simulation| simulation.fully_replicated())?;
        self.run_until("all clients have finished", |simulation| simulation.shared.working.get() == 0)?;
        self.outlast_neighbors()?;
        self.outlast_damage()?;
        self.run_until("all partitions are fully replicated", |simulation| simulation.fully_replicated())
    }

    /// Steps the simulation until the condition holds, or fails on timeout.
    fn run_until(&mut self, message: &str, reached: impl Fn(&Self) -> bool) -> Result<(), String> {
        let start = self.sim.elapsed();
        while !reached(self) {
            if self.sim.elapsed() > start + LIVENESS_TIMEOUT {
                return Err(format!(
                    "liveness: timed out after {LIVENESS_TIMEOUT:?} waiting until {message}; {}",
                    self.describe()
                ));
            }
            self.step()?;
        }
        self.note(message);
        Ok(())
    }

    fn run_for(&mut self, time: Duration) -> Result<(), String> {
        let end = self.sim.elapsed() + time;
        while self.sim.elapsed() < end {
            self.step()?;
        }
        Ok(())
    }

    fn step(&mut self) -> Result<(), String> {
        self.step_bandwidths();
        self.sim.step().map_err(|error| format!("a node or client failed: {error:#}"))?;
        let now = self.sim.elapsed();
        self.now.set(now);
        self.reads.step(&self.machines, now);
        self.expire_faults(now);
        if now >= self.last_check + CHECK_INTERVAL {
            self.routes.step(&self.machines);
            self.last_check = now;
            let nodes = self.nodes();
            if (self.crash_budget != CrashBudget::Unused || self.disks.has_lost()) && self.fully_replicated() {
                self.crash_budget = CrashBudget::Unused;
                self.disks.clear_lost();
            }
            self.drive_isr_race(&nodes, now);
            self.step_destination(now)?;
            self.step_mistakes(now);
            self.step_majority(&nodes, now);
            self.check_invariants(&nodes)?;
            self.check_silence(&nodes, now)?;
            let has_damage = self.machines.iter().any(|machine| machine.state.lock().has_damage);
            invariants::coordinator_loads::check(!self.disks.has_lost() && !has_damage)?;
            if !self.has_slow_disk() && self.store.is_none() && self.bandwidths.is_none() {
                poll_to_completion(self.coordinators.check(&nodes, false)).unwrap_or(Ok(()))?;
            }
            let violation = self.shared.history.borrow().violations.first().cloned();
            if violation.is_some() {
                // The violation is already recorded.
                return Err("see above".to_owned());
            }
        }
        if now >= self.last_trace + TRACE_INTERVAL {
            self.last_trace = now;
            let state = self.describe();
            self.note(&state);
        }
        Ok(())
    }

    fn check_invariants(&mut self, nodes: &[NodeView]) -> Result<(), String> {
        self.invariants.iter_mut().try_for_each(|invariant| invariant.check(nodes))
    }

    /// Ends expired faults and starts machines that are due.
    fn expire_faults(&mut self, now: Duration) {
        if let Some((machine, _)) = self.joining.take_if(|joining| now >= joining.1 && self.shared.ready.get()) {
            self.note(&format!("{} joins", machine.host));
            add_host(&mut self.sim, &machine);
            self.machines.push(machine);
            self.nemesis.add_machine();
            self.shared.joined.set(true);
        }
        let (due, waiting): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.down).into_iter().partition(|down| now >= down.1);
        self.down = waiting;
        for (machine, _) in due {
            self.start(&machine);
        }
        // Schedule a restart for nodes that have shut down.
        for machine in self.machines.clone() {
            if !self.is_down(machine.id) && !self.sim.is_host_running(machine.host.as_str()) {
                self.note(&format!("{} has stopped", machine.host));
                self.down.push((machine, now + Duration::from_millis(self.rng.random_range(10..1_000))));
            }
        }
        if let Some((fault, _)) = self.network_fault.take_if(|network_fault| now >= network_fault.1) {
            self.note(&format!("fault ended: {fault:?}"));
            self.repair_network(&fault);
        }
        self.step_disk_faults(now);
    }

    fn start(&mut self, machine: &Arc<Machine>) {
        self.replace_failed_disk(machine);
        self.damage_files(machine);
        self.note(&format!("{} starts", machine.host));
        machine.prepare_restart();
        self.sim.bounce(machine.host.as_str());
    }

    fn inject(&mut self, Injection { fault, duration }: Injection) {
        let until = self.sim.elapsed() + duration;
        match &fault {
            Fault::Crash(id, how) => self.crash(*id, *how, until),
            Fault::CrashAll(how) => {
                let how = if self.page_cache { CrashKind::Kill } else { *how };
                self.machines.clone().iter().for_each(|machine| self.crash(machine.id, how, until));
            }
            Fault::Stop(id) => self.stop(*id),
            Fault::ClockJump(id, by_ms) => {
                self.note(&format!("{fault:?}"));
                self.machine(*id).jump_clock((self.clock_jump)(*by_ms));
                self.shared.history.borrow_mut().clock_jumped = true;
            }
            Fault::Disk(id, disk_fault) => {
                if !self.inject_disk_fault(*id, *disk_fault, until) {
                    return;
                }
            }
            _ if self.network_fault.is_some() || self.isr_race.is_some() => return,
            _ => {
                self.note(&format!("{fault:?} for {duration:?}"));
                self.break_network(&fault);
                self.network_fault = Some((fault, until));
            }
        }
        self.injections += 1;
    }

    /// Returns the roles according to the node with the newest metadata.
    fn roles(&self) -> Roles {
        let nodes = self.nodes();
        let newest = nodes.iter().max_by_key(|view| view.node.image().applied_index);
        let Some(newest) = newest else { return Roles::default() };
        let image = newest.node.image();
        let load = image.topics.by_name(LOAD).and_then(|topic| topic.partition(0)).map(|partition| partition.leader);
        Roles { controller: newest.node.controller().status().leader, leader: load.filter(|leader| *leader > 0) }
    }

    fn crash(&mut self, id: i32, how: CrashKind, until: Duration) {
        let machine = self.machine(id);
        if self.is_down(id) {
            return;
        }
        let Some(how) = (if self.page_cache { self.crash_budget.allow(id, how) } else { Some(how) }) else { return };
        self.note(&format!("{} crashes: {how:?}", machine.host));
        // Crash the disk first, so that writes made while tasks are dropped are lost.
        machine.crash(how);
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
        if let Some(mut isr_race) = self.isr_race.take() {
            isr_race.finish(now).into_iter().for_each(|next| self.perform(next));
        }
        if let Some((fault, _)) = self.network_fault.take() {
            self.repair_network(&fault);
        }
        self.clear_disk_fault();
        self.end_slow_disk();
        self.injections += self.store.as_ref().map_or(0, FaultyStore::heal);
        for down in &mut self.down {
            down.1 = Duration::ZERO;
        }
    }

    fn all_serving(&self) -> bool {
        let serves = |machine: &Arc<Machine>| machine.is_ready() && !machine.disk_status().allows_exit();
        self.down.is_empty() && self.machines.iter().all(serves)
    }

    /// Whether all nodes agree that every partition has a leader and a full ISR.
    fn fully_replicated(&self) -> bool {
        let nodes = self.nodes();
        let newest = nodes.iter().map(|view| view.node.image().applied_index).max();
        self.all_serving()
            && nodes.iter().all(|view| {
                let image = view.node.image();
                let fully_replicated = image
                    .topics
                    .all()
                    .flat_map(|topic| &topic.partitions)
                    .all(|partition| is_fully_replicated(partition));
                fully_replicated && Some(image.applied_index) == newest
            })
    }

    fn nodes(&self) -> Vec<NodeView> {
        running_nodes(&self.machines)
    }

    /// Summarizes the nodes' state in one line.
    fn describe(&self) -> String {
        let mut text = String::new();
        for machine in &self.machines {
            let disk = machine.disk().counters();
            text += &format!("{} writes {} syncs {}", machine.host, disk.writes, disk.syncs);
            let Some((incarnation, node)) = machine.node() else {
                text += " down; ";
                continue;
            };
            let image = node.image();
            text += &format!(
                " incarnation {incarnation} serving {} metadata {}",
                machine.is_serving(),
                image.applied_index
            );
            for partition in node.partitions().all() {
                let (leader, epoch) = partition.leader();
                let (end, committed) = (partition.log_end_offset(), partition.high_watermark());
                text += &format!(" {partition:?}:{leader}/{epoch}:{committed}/{end}");
            }
            text += "; ";
        }
        text
    }

    fn note(&self, message: &str) {
        self.shared.history.borrow_mut().trace.note(self.sim.elapsed(), format_args!("{message}"));
    }

    fn verify(&mut self) -> Result<(), String> {
        let nodes = self.nodes();
        let waits = || "the final checks blocked on a disk".to_owned();
        poll_to_completion(self.coordinators.check(&nodes, true)).ok_or_else(waits)??;
        let replicas: Replicas =
            poll_to_completion(invariants::read_all(&nodes, self.disks.corrupt_node())).ok_or_else(waits)??;
        let mut history = self.shared.history.borrow_mut();
        let mut found = checks::check(&history, &replicas);
        found.extend(invariants::topics::check(&history, &nodes));
        for message in found {
            history.violation(self.sim.elapsed(), message);
        }
        Ok(())
    }
}

/// Whether the partition has a leader, a full ISR and no reassignment.
pub(super) fn is_fully_replicated(partition: &PartitionImage) -> bool {
    let all = partition.isr.len() == partition.replicas.len();
    partition.has_leader() && all && !partition.is_reassigning()
}

/// Adds a machine to the network and starts its node.
pub(super) fn add_host(sim: &mut Sim<'_>, machine: &Arc<Machine>) {
    let template = machine.clone();
    sim.host(machine.host.as_str(), move || {
        let machine = template.clone();
        async move { Ok(machine.run().await?) }
    });
}

/// Polls a future that inspects the nodes between steps. Returns `None` if it blocks on one of them.
pub(super) fn poll_to_completion<T>(work: impl Future<Output = T>) -> Option<T> {
    /// Enough for any log, since a simulated read completes within a few polls.
    const MAX_POLLS: u32 = 1_000_000;
    let mut work = std::pin::pin!(work);
    let mut context = Context::from_waker(Waker::noop());
    (0..MAX_POLLS).find_map(|_| match work.as_mut().poll(&mut context) {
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

pub(super) fn running_nodes(machines: &[Arc<Machine>]) -> Vec<NodeView> {
    let running = machines.iter().filter_map(|machine| {
        let (incarnation, node) = machine.node()?;
        let state = machine.state.lock();
        let damaged_logs = state.damaged_logs.clone();
        Some(NodeView { id: machine.id, incarnation, node, has_damage: state.has_damage, damaged_logs })
    });
    running.collect()
}
