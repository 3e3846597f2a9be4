//! A run with lasting faults, at default timeouts. It checks the cluster while the fault lasts.
//!
//! 1. The cluster starts, and takes writes on every partition.
//! 2. The fault begins. Metadata changes may pause for [`DEADLINE`], and writes for that.
//! 3. From then on they must succeed, and the controller, the leaders and the fenced brokers must stay the same.
//! 4. The clients are cut off, and the nodes must send and log little.
//! 5. The fault ends, the cluster recovers and the usual final checks run.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use turmoil::Builder;

use super::{LIVENESS_TIMEOUT, Options, Report, Simulation, add_host};
use crate::clients::lasting::{self, Changes};
use crate::lasting::checks::{self, Expectations, Roles, load_partitions};
use crate::lasting::fault::{Fault, Kind};
use crate::lasting::log_lines;
use crate::lasting::network::{Action, CLIENTS, Network, Rule};
use crate::lasting::socket::Interface;
use crate::lasting::topology::{REPLICATION, Topology};
use crate::machine::{ClusterSpec, CrashKind, DiskMode, Machine};
use crate::nemesis::DiskFault;
use crate::scenario::require;
use goatq_traffic::{self as traffic, LOAD, Shared, Stage, TrafficConfig};

/// The duration of one step, and the time that a segment takes between two close nodes.
const TICK: Duration = Duration::from_millis(10);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How long a fault may keep the healthy nodes from their work.
const DEADLINE: Duration = Duration::from_secs(15);
/// Multiples of this seed always cut a link that replicates. It is even, because odd seeds have incidents.
const CUT_LINK_SEEDS: u64 = 50;
/// How long a follower that cannot reach its leader may stay in the ISR.
const LINK_DEADLINE: Duration = Duration::from_secs(8);
/// How long the clients go on after the deadline.
const SETTLED_LOAD: Duration = Duration::from_secs(6);
/// How long the followers get to catch up after the last write.
const WIND_DOWN: Duration = Duration::from_secs(2);
/// The phase without clients. The roles are watched for longer than two broker sessions in all.
const IDLE: Duration = Duration::from_secs(12);
/// How long a supervisor waits before it restarts a node that has exited.
const RESTART_DELAY: Duration = Duration::from_secs(10);

/// Runs the simulation with lasting faults for a seed. Also returns its topology and faults, in one line.
///
/// The process must have installed [`log_lines::layer`].
pub fn run_lasting(seed: u64, options: Options) -> (Report, String) {
    let plan = if seed.is_multiple_of(CUT_LINK_SEEDS) { Plan::CutLink } else { Plan::Random };
    run_plan(seed, Topology::draw, plan, options)
}

/// Like [`run_lasting`], but always cuts a link that replicates, among three nodes.
pub fn run_cut_link(seed: u64, options: Options) -> (Report, String) {
    run_plan(seed, |_| Topology::new(&[1, 2, 3], &[1, 2, 3]), Plan::CutLink, options)
}

/// How a run gets its faults.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Plan {
    Random,
    CutLink,
}

fn run_plan(seed: u64, topology: fn(&mut StdRng) -> Topology, plan: Plan, options: Options) -> (Report, String) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut run = Run::new(topology(&mut rng), rng, options);
    let outcome = run.start().and_then(|()| run.suffer(plan)).and_then(|()| run.recover());
    let Run { simulation, expected, scenario, .. } = run;
    (Report::new(seed, &simulation.shared, simulation.sim.elapsed(), expected.faults.len(), outcome), scenario)
}

struct Run {
    simulation: Simulation,
    topology: Topology,
    network: Arc<Mutex<Network>>,
    changes: Changes,
    expected: Expectations,
    /// Whether the faults are in effect.
    is_faulty: bool,
    /// The roles that must not change.
    settled: Option<Roles>,
    scenario: String,
}

impl Run {
    fn new(topology: Topology, mut rng: StdRng, options: Options) -> Self {
        let network = Arc::new(Mutex::new(Network::default()));
        let interface = |node| Interface { network: network.clone(), node };
        let mut sim = Builder::new()
            .rng_seed(rng.random())
            .epoch(std::time::UNIX_EPOCH)
            .simulation_duration(Duration::from_secs(600))
            .tick_duration(TICK)
            .build();
        let spec = ClusterSpec {
            machines: topology.nodes().into_iter().max().unwrap_or(0),
            replication: REPLICATION,
            min_insync: 2,
            page_cache: false,
            disks: DiskMode::Reliable,
            rolls: false,
            defect: options.defect,
        };
        let mut machines = Vec::new();
        for id in topology.nodes() {
            network.lock().set_round_trip(id, topology.round_trip);
            let machine =
                Machine::with_settings(id, &spec, rng.random(), topology.settings(id), Arc::new(interface(id)));
            add_host(&mut sim, &machine);
            machines.push(machine);
        }
        let config = TrafficConfig {
            nodes: topology.brokers.clone(),
            newcomer: None,
            replication: REPLICATION,
            max_pause_ms: 1_000,
            padding: 2_000,
            extra_clients: false,
            load_configs: Vec::new(),
        };
        let shared = Shared::new(config, Rc::new(interface(CLIENTS)), rng.random());
        shared.history.borrow_mut().trace.loud = options.loud;
        Self {
            simulation: Simulation::assemble(sim, machines, &spec, shared, rng),
            scenario: topology.to_string(),
            topology,
            network,
            changes: Changes::default(),
            expected: Expectations { faults: Vec::new() },
            is_faulty: false,
            settled: None,
        }
    }

    fn start(&mut self) -> Result<(), String> {
        self.run_until("the cluster has started", |run| {
            let image = run.expected.image(&run.simulation.nodes());
            run.simulation.all_serving() && image.brokers.unfenced().count() == run.topology.brokers.len()
        })?;
        if log_lines::take().is_empty() {
            return Err("the process does not count the lines that the nodes log".to_owned());
        }
        let shared = self.simulation.shared.clone();
        let clients = lasting::clients(&shared, &self.changes);
        shared.working.set(1);
        // One host for all clients, because every host costs time in every step.
        self.simulation.sim.client("clients", async move {
            for client in clients.into_iter().map(tokio::task::spawn_local).collect::<Vec<_>>() {
                client.await?;
            }
            shared.working.set(0);
            Ok(())
        });
        self.run_until("every partition takes writes", |run| {
            run.simulation.shared.history.borrow().acked_at.len() == traffic::load_partitions().len()
        })?;
        let pause = Duration::from_millis(self.simulation.rng.random_range(0..2_000));
        self.run_for(pause, |_| Ok(()))
    }

    /// Runs the phases in which the faults last.
    fn suffer(&mut self, plan: Plan) -> Result<(), String> {
        let controller = self.simulation.roles().controller.ok_or("there is no controller before the fault")?;
        self.expected.faults = if plan == Plan::CutLink {
            let image = self.expected.image(&self.simulation.nodes());
            vec![load_partitions(&image).first().and_then(|it| Fault::cut_link(it)).ok_or("the load has no follower")?]
        } else {
            Fault::draw(&self.topology, controller, &mut self.simulation.rng)
        };
        self.scenario += &format!(", controller {controller}: {:?}", self.expected.faults);
        self.simulation.note(&self.scenario);
        self.expected.faults.clone().into_iter().for_each(|fault| self.inject(fault));
        self.is_faulty = true;
        if plan == Plan::CutLink {
            require(self.check_cut_link().is_err(), "an ISR member cannot reach its leader")?;
        }
        let began = self.now();
        self.run_for(LINK_DEADLINE, |_| Ok(()))?;
        self.check_cut_link()?;
        self.run_for(DEADLINE.saturating_sub(LINK_DEADLINE), |_| Ok(()))?;
        self.check_metadata_changes(began)?;
        self.check_writes(began)?;

        let roles = self.expected.roles(&self.simulation.nodes());
        self.simulation.note(&format!("the deadline has passed: {roles:?}"));
        self.expected.check_fencing(&roles)?;
        self.settled = Some(roles);
        self.run_for(SETTLED_LOAD, Self::check_roles)?;
        self.check_writes(began + DEADLINE)?;
        self.check_metadata_changes(began + DEADLINE)?;

        self.network.lock().add_rule(Rule { caller: Some(CLIENTS), callee: None, port: None, action: Action::Reject });
        self.run_for(WIND_DOWN, Self::check_roles)?;
        self.network.lock().take_bytes();
        log_lines::take();
        self.run_for(IDLE, Self::check_roles)?;
        let figures = checks::check_idle(&self.network.lock().take_bytes(), &log_lines::take(), IDLE)?;
        self.simulation.note(&figures);

        let problems = self.simulation.machines.iter().map(|machine| (machine.id, machine.problems())).collect();
        self.simulation.note(&format!("health: {problems:?}"));
        self.expected.check_health(&problems, &self.expected.image(&self.simulation.nodes()))
    }

    fn recover(&mut self) -> Result<(), String> {
        self.is_faulty = false;
        self.network.lock().clear_rules();
        for fault in &self.expected.faults {
            let machine = self.simulation.machine(fault.node);
            machine.clear_disk_fault();
            self.network.lock().set_round_trip(fault.node, self.topology.round_trip);
            if let Kind::Clock(by_ms) = fault.kind {
                machine.jump_clock(-by_ms);
            }
        }
        self.simulation.down.iter_mut().for_each(|(_, until)| *until = Duration::ZERO);
        self.simulation.shared.stage.set(Stage::Drain);
        self.simulation.note("the faults have ended");
        self.run_until("all clients have finished", |run| run.simulation.shared.working.get() == 0)?;
        self.run_until("all partitions are fully replicated", |run| run.simulation.fully_replicated())?;
        self.simulation.verify()
    }

    fn inject(&mut self, fault: Fault) {
        let machine = self.simulation.machine(fault.node);
        fault.rules().into_iter().for_each(|rule| self.network.lock().add_rule(rule));
        match fault.kind {
            Kind::Blocked(..) => {}
            Kind::Distant(round_trip) => self.network.lock().set_round_trip(fault.node, round_trip),
            Kind::HungDisk(path) | Kind::SlowDisk(path, _) => machine.disk().stall(path),
            Kind::FullDisk(left) => drop(machine.inject_disk_fault(DiskFault::Full(left), &mut self.simulation.rng)),
            Kind::Clock(by_ms) => machine.jump_clock(by_ms),
            Kind::Killed | Kind::PoweredOff => {
                let how = if fault.kind == Kind::Killed { CrashKind::Kill } else { CrashKind::PowerCut };
                self.simulation.crash(fault.node, how, Duration::MAX);
                self.network.lock().end_process(fault.node);
            }
        }
    }

    /// If the only fault is a cut link between two brokers, checks that no commit waits for that link.
    fn check_cut_link(&self) -> Result<(), String> {
        let rules = match self.expected.faults[..] {
            [fault] if fault.cuts_one_broker_link() => fault.rules(),
            _ => return Ok(()),
        };
        for partition in load_partitions(&self.expected.image(&self.simulation.nodes())) {
            let mut cut_off = rules.iter().filter(|it| it.callee == Some(partition.leader)).filter_map(|it| it.caller);
            if let Some(follower) = cut_off.find(|id| partition.isr.contains(id)) {
                return Err(format!("follower {follower} cannot reach its leader, but is in sync: {partition:?}"));
            }
        }
        Ok(())
    }

    /// Checks that writes have succeeded after `since`.
    fn check_writes(&self, since: Duration) -> Result<(), String> {
        let image = self.expected.image(&self.simulation.nodes());
        let history = self.simulation.shared.history.borrow();
        for (index, partition) in (0..).zip(load_partitions(&image)) {
            let last = history.acked_at.get(&(LOAD.to_owned(), index)).copied().unwrap_or_default();
            if self.expected.must_take_writes(partition) && last <= since {
                let (leader, isr) = (partition.leader, &partition.isr);
                return Err(format!("partition {index} took no write after {last:?}: leader {leader}, ISR {isr:?}"));
            }
        }
        Ok(())
    }

    /// Checks that each healthy broker has completed a metadata change after `since`.
    fn check_metadata_changes(&self, since: Duration) -> Result<(), String> {
        for node in self.topology.brokers.iter().filter(|node| self.expected.is_healthy(**node)) {
            let last = self.changes.borrow().get(node).copied().unwrap_or_default();
            if last <= since {
                return Err(format!("healthy node {node} made no metadata change after {last:?}"));
            }
        }
        Ok(())
    }

    fn check_roles(&self) -> Result<(), String> {
        let roles = self.expected.roles(&self.simulation.nodes());
        match &self.settled {
            Some(settled) if *settled != roles => Err(format!("roles still change: from {settled:?} to {roles:?}")),
            _ => Ok(()),
        }
    }

    fn now(&self) -> Duration {
        self.simulation.sim.elapsed()
    }

    fn run_for(&mut self, time: Duration, check: impl Fn(&Self) -> Result<(), String>) -> Result<(), String> {
        let end = self.now() + time;
        while self.now() < end {
            self.advance()?;
            check(self)?;
        }
        Ok(())
    }

    fn run_until(&mut self, goal: &str, reached: impl Fn(&Self) -> bool) -> Result<(), String> {
        let end = self.now() + LIVENESS_TIMEOUT;
        while !reached(self) {
            if self.now() > end {
                let state = self.simulation.describe();
                return Err(format!("liveness: timed out after {LIVENESS_TIMEOUT:?} waiting until {goal}; {state}"));
            }
            self.advance()?;
        }
        self.simulation.note(goal);
        Ok(())
    }

    /// Advances by [`CHECK_INTERVAL`], and checks what must always hold.
    fn advance(&mut self) -> Result<(), String> {
        let end = self.now() + CHECK_INTERVAL;
        while self.now() < end {
            self.network.lock().deliver(self.now());
            self.step_slow_disks();
            self.simulation.sim.step().map_err(|error| format!("a node or client failed: {error:#}"))?;
        }
        self.supervise();
        let nodes = self.simulation.nodes();
        self.simulation.check_invariants(&nodes)?;
        checks::check_retention(&nodes)?;
        if self.now().subsec_nanos() == 0 {
            self.simulation.note(&format!("{:?}", self.expected.roles(&nodes)));
        }
        if self.simulation.shared.history.borrow().violations.is_empty() { Ok(()) } else { Err("see above".to_owned()) }
    }

    fn step_slow_disks(&self) {
        for fault in self.expected.faults.iter().filter(|_| self.is_faulty) {
            if let Kind::SlowDisk(path, interval) = fault.kind
                && self.now().as_millis() % interval.as_millis() < TICK.as_millis()
            {
                self.simulation.machine(fault.node).disk().stall(path);
            }
        }
    }

    /// Restarts the nodes that have exited.
    fn supervise(&mut self) {
        let (now, simulation) = (self.now(), &mut self.simulation);
        for machine in simulation.machines.clone() {
            if !simulation.is_down(machine.id) && !simulation.sim.is_host_running(machine.host.as_str()) {
                simulation.note(&format!("{} has stopped", machine.host));
                self.network.lock().end_process(machine.id);
                simulation.down.push((machine, if self.is_faulty { now + RESTART_DELAY } else { now }));
            }
        }
        for (machine, _) in simulation.down.extract_if(.., |(_, until)| now >= *until).collect::<Vec<_>>() {
            simulation.start(&machine);
        }
    }
}
