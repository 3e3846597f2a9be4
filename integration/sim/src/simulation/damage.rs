//! Damage runs: the usual clients and faults, plus damaged files and faults that all nodes have at once.
//!
//! Every committed record keeps a good copy. It is on two replicas, and only one replica of a partition gets any kind
//! of damage. A second one gets damage only in sealed segments whose records the third has. In a majority run it gets
//! none: recovery truncates a log at damage above its recovery point, and the third may not have synced what follows.

pub(super) mod table;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::{LIVENESS_TIMEOUT, MACHINES, MAX_PAUSE_MS, Options, Report, Simulation, add_host, new_network};
use crate::clients::tiered::{reread, tiered_partitions};
use crate::damage::{Damage, File, Injector, Kind};
use crate::invariants::good_copy::{NothingGivenUp, check_repaired};
use crate::machine::{ClusterSpec, CrashKind, DiskMode, Machine};
use crate::nemesis::{DiskFault, Fault, Injection, RESERVE};
use crate::net::SimClientEnv;
use goatq_traffic::history::PartitionKey;
use goatq_traffic::{self as traffic, BEST_EFFORT_TOPIC, LOAD, Shared, TrafficConfig, checks};

const INTERNAL_TOPICS: [&str; 3] = ["__consumer_offsets", "__transaction_state", "__share_group_state"];
/// Attempts to damage a file after each fault, and before each start. Many find no such file, or no other good copy.
const ATTEMPTS: usize = 5;
const REPAIR_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Runs the simulation with damaged files for a seed. Also returns a line with the nodes that got damage during the
/// faults, by partition.
pub fn run_damage(seed: u64, options: Options) -> (Report, String) {
    let mut simulation =
        Simulation::for_damage(seed, options, &[("log.roll.ms", "1000"), ("log.dir.stall.timeout.ms", "1500")]);
    let shared = simulation.shared.clone();
    let has_moves = simulation.rng.random();
    let mut clients = traffic::create_clients(&shared);
    clients.retain(|(name, _)| has_moves || name != "mover");
    shared.working.set(clients.len() as u32);
    let clients = FuturesUnordered::from_iter(clients.into_iter().map(|(_, client)| client));
    clients.push(Box::pin(async move { reread(&shared).await }));
    // One host for all clients, because each host adds to the cost of a step.
    simulation.sim.client("clients", clients.count().map(|_| Ok(())));
    let schedule = Schedule::new(simulation.rng.random(), tiered_partitions());
    simulation.damage = Some(Schedule { has_moves, has_episodes: true, ..schedule });
    let outcome = simulation.run_faults_at_any_age(seed);
    let line = match &simulation.damage {
        Some(Schedule { damaged, .. }) if !damaged.is_empty() => format!("damaged replicas: {damaged:?}"),
        _ => "no damage during the faults".to_owned(),
    };
    let outcome = outcome.and_then(|()| simulation.lose_log_ends()).and_then(|()| simulation.verify()).and_then(|()| {
        let mut partitions = tiered_partitions();
        partitions.push((BEST_EFFORT_TOPIC.to_owned(), 0));
        let replicas = simulation.read_as_client(&partitions)?;
        checks::check(&simulation.shared.history.borrow(), &replicas).into_iter().next().map_or(Ok(()), Err)
    });
    (Report::new(seed, &simulation.shared, simulation.sim.elapsed(), simulation.injections, outcome), line)
}

/// Decides which replicas may be damaged.
pub(super) struct Schedule {
    injector: Injector,
    partitions: Vec<PartitionKey>,
    /// The nodes on which each partition was damaged, in order.
    damaged: BTreeMap<PartitionKey, Vec<i32>>,
    /// Whether a reassignment may remove a replica of the load topic.
    has_moves: bool,
    /// Whether all nodes get the same fault now and then.
    has_episodes: bool,
}

impl Schedule {
    /// Damages these partitions and those of the coordinators.
    pub(super) fn new(seed: u64, mut partitions: Vec<PartitionKey>) -> Self {
        partitions.extend(INTERNAL_TOPICS.iter().flat_map(|&topic| [0, 1].map(|index| (topic.to_owned(), index))));
        let mut injector = Injector::new(StdRng::seed_from_u64(seed));
        injector.may_look_torn = false;
        // The clients, mirrors and backups of these runs rely on offsets. The damage table covers such moves.
        injector.may_move_records = false;
        Self { injector, partitions, damaged: BTreeMap::new(), has_moves: false, has_episodes: false }
    }

    fn attempt(&mut self, simulation: &Simulation, machine: &Machine) -> Option<String> {
        let rng = &mut self.injector.rng;
        let key = self.partitions.choose(rng)?.clone();
        let files: &[File] = match rng.random_range(0..10) {
            0..=5 => &File::SEGMENTS,
            6..=8 => &File::DERIVED,
            _ => &File::CHECKPOINTS,
        };
        let file = *files.choose(rng)?;
        let damage = Damage { kind: *file.kinds().choose(rng)?, file, percent: rng.random_range(0..100) };
        let active = File::ActiveSegment.find(&machine.disk(), &key, rng)?;
        let sealed_end: i64 = active.file_stem()?.to_str()?.parse().ok()?;
        let mut nodes = self.damaged.get(&key).cloned().unwrap_or_default();
        if !nodes.contains(&machine.id) {
            nodes.push(machine.id);
        }
        if nodes[0] != machine.id {
            let third = simulation.nodes().into_iter().find(|view| !nodes.contains(&view.id))?;
            let copy = third.node.partitions().get(&key.0, key.1)?;
            let has_copy = copy.high_watermark().min(copy.log().durable_end()) >= sealed_end;
            let is_sealed = matches!(file, File::OldestSegment | File::MiddleSegment);
            if !has_copy || !is_sealed || simulation.majority.is_some() || (self.has_moves && key.0 == LOAD) {
                return None;
            }
        }
        let line = self.injector.apply(machine, &key, damage)?;
        self.damaged.insert(key, nodes);
        Some(line)
    }
}

impl Simulation {
    /// Creates a cluster without clients, whose small segments have index entries.
    fn for_damage(seed: u64, Options { loud, defect }: Options, settings: &[(&'static str, &str)]) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let spec = ClusterSpec {
            machines: MACHINES,
            replication: 3,
            min_insync: 2,
            page_cache: false,
            disks: DiskMode::Reliable,
            rolls: false,
            defect,
        };
        let config = TrafficConfig {
            nodes: (1..=MACHINES).collect(),
            newcomer: None,
            replication: spec.replication,
            max_pause_ms: 2 * MAX_PAUSE_MS,
            padding: rng.random_range(0..1_000),
            extra_clients: true,
            load_configs: Vec::new(),
        };
        let shared = Shared::new(config, Rc::new(SimClientEnv), rng.random());
        shared.history.borrow_mut().trace.loud = loud;
        let mut sim = new_network(&mut rng);
        let machines: Vec<_> = (1..=MACHINES).map(|id| Machine::new(id, &spec, rng.random())).collect();
        let common = [
            ("log.index.interval.bytes", "200"),
            ("replica.high.watermark.checkpoint.interval.ms", "200"),
            ("log.cleaner.backoff.ms", "1000"),
            ("log.retention.check.interval.ms", "1000"),
            ("log.initial.task.delay.ms", "500"),
        ];
        for machine in &machines {
            let settings = common.iter().chain(settings).map(|&(name, value)| (name, value.to_owned()));
            machine.state.lock().operator.settings = settings.collect();
            add_host(&mut sim, machine);
        }
        let mut simulation = Self::assemble(sim, machines, &spec, shared.clone(), rng);
        simulation.invariants.push(Box::new(NothingGivenUp::new(shared)));
        simulation
    }

    /// Adds to the fault that the nemesis has just injected.
    pub(super) fn inject_damage(&mut self) {
        let Some(schedule) = &self.damage else { return };
        if schedule.has_episodes && self.rng.random_bool(0.2) {
            self.begin_episode();
        }
        let id = self.rng.random_range(1..=MACHINES);
        self.damage_files(&self.machine(id));
        // A run is too short for periodic checkpoints, so only a clean shutdown puts damage below the recovery point.
        if self.down.is_empty() && self.rng.random_bool(0.15) {
            self.stop(id);
        }
    }

    pub(super) fn damage_files(&mut self, machine: &Machine) {
        let Some(mut schedule) = self.damage.take() else { return };
        schedule.injector.copy_files(machine);
        for _ in 0..ATTEMPTS {
            if let Some(line) = schedule.attempt(self, machine) {
                self.note(&line);
                self.injections += 1;
            }
        }
        self.damage = Some(schedule);
    }

    /// Gives all nodes one fault at once.
    fn begin_episode(&mut self) {
        let duration = Duration::from_millis(self.rng.random_range(100..5_000));
        let until = self.sim.elapsed() + duration;
        match self.rng.random_range(0..4) {
            0 => self.inject_shared_disk_fault(DiskFault::Slow(0), until),
            1 => {
                let left = self.rng.random_range(0..2 * RESERVE);
                self.inject_shared_disk_fault(DiskFault::Full(left), until);
            }
            2 => {
                let by_ms = self.rng.random_range(-10_000_000..10_000_000);
                self.note(&format!("all clocks jump by {by_ms} ms"));
                self.machines.iter().for_each(|machine| machine.jump_clock(by_ms));
                self.shared.history.borrow_mut().clock_jumped = true;
            }
            _ => {
                self.note(&format!("all nodes pause for {duration:?}"));
                self.machines.iter().for_each(|machine| machine.pause(duration));
                self.shared.history.borrow_mut().clock_jumped = true;
            }
        }
        self.injections += 1;
    }

    /// Kills all nodes, and damages the ends of one node's logs. It also loses the high watermarks that would reveal it.
    fn lose_log_ends(&mut self) -> Result<(), String> {
        let Some(Schedule { mut injector, partitions, damaged, .. }) = self.damage.take() else { return Ok(()) };
        self.inject(Injection { fault: Fault::CrashAll(CrashKind::Kill), duration: Duration::from_millis(100) });
        let machine = self.machine(injector.rng.random_range(1..=MACHINES));
        injector.may_look_torn = true;
        // A node that was slow to stop has got its damage after the last wait for repairs.
        let mut damaged = Vec::from_iter(damaged.into_keys());
        for key in partitions {
            let kinds = [Kind::FlippedBit, Kind::ZeroedBlock, Kind::Truncation, Kind::Deletion];
            let kind = kinds[injector.rng.random_range(0..kinds.len())];
            let damage = Damage { kind, file: File::ActiveSegment, percent: injector.rng.random_range(50..100) };
            if let Some(line) = injector.apply(&machine, &key, damage) {
                self.note(&line);
                injector.apply(&machine, &key, Damage { kind: Kind::Deletion, file: File::HighWatermarks, percent: 0 });
                damaged.push(key);
            }
        }
        self.run_until("all partitions are fully replicated", Self::fully_replicated)?;
        self.await_repairs(damaged, LIVENESS_TIMEOUT)
    }

    /// Waits until all damage of the run is repaired.
    pub(super) fn outlast_damage(&mut self) -> Result<(), String> {
        let Some(schedule) = &self.damage else { return Ok(()) };
        self.await_repairs(schedule.damaged.keys().cloned().collect(), LIVENESS_TIMEOUT)
    }

    fn await_repairs(&mut self, mut partitions: Vec<PartitionKey>, timeout: Duration) -> Result<(), String> {
        let deadline = self.sim.elapsed() + timeout;
        loop {
            let mut problems = Vec::new();
            partitions.retain(|key| check_repaired(&self.machines, key).map_err(|why| problems.push(why)).is_err());
            if partitions.is_empty() {
                return Ok(());
            }
            if self.sim.elapsed() > deadline {
                return Err(format!("not repaired after {timeout:?}: {}", problems.join("\n  ")));
            }
            self.run_for(REPAIR_CHECK_INTERVAL)?;
        }
    }
}
