//! Scarce runs: the usual clients and faults, on nodes with tiny budgets that neighbors use up.
//!
//! The neighbors stay while the cluster recovers and the usual clients finish. [`crate::invariants::memory`] has the
//! further checks.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::iter::repeat_n;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join_all;
use goatq_runtime::resources::Resource;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::{MACHINES, MAX_PAUSE_MS, Options, Report, Simulation, add_host, new_network};
use crate::clients::neighbors::{BATCH_BYTES, Habit, Neighbors, Phase};
use crate::invariants::memory;
use crate::machine::{self, ClusterSpec, DiskMode, Machine};
use crate::net::SimClientEnv;
use crate::net::windowed::WindowedNetwork;
use goatq_traffic::{self as traffic, Shared, TrafficConfig};

/// Longer than the timeouts that the last fault may have started. A leader repeats a lost ISR change after 5 seconds.
const SETTLING_TIME: Duration = Duration::from_secs(6);

/// The least KiB that a run draws for each pool, and a quarter of the most. The usual clients fit into them.
const LEAST_KIB: [(Resource, usize); 9] = [
    (Resource::Connections, 4096),
    (Resource::Replication, 64),
    (Resource::FetchSessions, 4),
    // A node enforces no lower limit.
    (Resource::Producers, 512),
    (Resource::Groups, 256),
    (Resource::Transactions, 64),
    (Resource::Validation, 1024),
    (Resource::Schemas, 1024),
    (Resource::Queues, 1024),
];

/// Runs the scarce simulation for a seed, and also returns a line with its budgets and neighbors.
pub fn run_scarce(seed: u64, Options { loud, defect }: Options) -> (Report, String) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut scarcity = Scarcity::draw(rng.random());
    let spec = ClusterSpec {
        machines: MACHINES,
        replication: 3,
        min_insync: 2,
        page_cache: false,
        disks: if rng.random_bool(0.3) { DiskMode::Failing } else { DiskMode::Reliable },
        rolls: rng.random_bool(0.3),
        defect,
    };
    let config = TrafficConfig {
        nodes: (1..=MACHINES).collect(),
        newcomer: None,
        replication: spec.replication,
        max_pause_ms: 2 * MAX_PAUSE_MS,
        padding: if rng.random_bool(0.3) { 2_000 } else { 0 },
        extra_clients: rng.random_bool(0.4),
        load_configs: Vec::new(),
    };
    let shared = Shared::new(config, Rc::new(SimClientEnv), rng.random());
    shared.history.borrow_mut().trace.loud = loud;
    let mut sim = new_network(&mut rng);
    let machines: Vec<_> = (1..=MACHINES).map(|id| scarcity.machine(id, &spec, rng.random())).collect();
    machines.iter().for_each(|machine| add_host(&mut sim, machine));
    // One host for all clients, because each host adds to the cost of a step.
    let clients = traffic::create_clients(&shared).into_iter().map(|(_, client)| client);
    sim.client("clients", join_all(clients).map(|_| Ok(())));
    let mut simulation = Simulation::assemble(sim, machines, &spec, shared, rng);
    let line = scarcity.describe();
    simulation.add_neighbors(scarcity);
    let outcome = simulation.run_faults().and_then(|()| simulation.verify());
    (Report::new(seed, &simulation.shared, simulation.sim.elapsed(), simulation.injections, outcome), line)
}

/// The budgets and neighbors of a run.
pub(super) struct Scarcity {
    budget: usize,
    /// A tiny machine, whose one budget bounds the state in place of caps.
    memory: Option<u64>,
    settings: Vec<(&'static str, String)>,
    habits: Vec<(Habit, usize)>,
    client_ids: usize,
    networks: BTreeMap<i32, Arc<WindowedNetwork>>,
    rng: StdRng,
}

impl Scarcity {
    pub(super) fn draw(seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let budget: usize = rng.random_range(48 << 10..=80 << 10);
        let limit = |(resource, least): (Resource, usize)| {
            format!("{}:{}KiB", resource.name(), rng.random_range(least..=4 * least))
        };
        let limits = LEAST_KIB.map(limit).into_iter().zip(LEAST_KIB);
        let memory = seed.is_multiple_of(3).then_some(16 << 20);
        let limits = limits.filter(|(_, (resource, _))| memory.is_none() || !resource.is_state());
        let mut limits = limits.map(|(limit, _)| limit).collect::<Vec<_>>().join(",");
        let slots = [0, 2, 8, 1_000][rng.random_range(0..4)];
        let mut settings = vec![("max.incremental.fetch.session.cache.slots", slots.to_string())];
        if rng.random_bool(0.5) {
            settings
                .extend(["queued.max.request.bytes", "socket.request.max.bytes"].map(|key| (key, budget.to_string())));
        } else {
            limits += &format!(",requests:{budget},responses:{budget}");
        }
        settings.push(("memory.limits", limits));
        // Half as many again as the budget has room for.
        let readers = budget * 3 / 2 / BATCH_BYTES;
        let slow = rng.random_range(0..=readers);
        let mut habits = vec![(Habit::SlowReader, slow), (Habit::StalledReader, readers - slow)];
        for (habit, share, count) in
            [(Habit::StalledWriter, 0.25, 3), (Habit::SessionChurn, 0.7, 1), (Habit::ProducerChurn, 0.5, 1)]
        {
            habits.extend(rng.random_bool(share).then_some((habit, count)));
        }
        let client_ids = [1, 2, 16][rng.random_range(0..3)];
        Self { budget, memory, settings, habits, client_ids, networks: BTreeMap::new(), rng }
    }

    /// Creates a machine with the budgets, which the neighbors can reach.
    pub(super) fn machine(&mut self, id: i32, spec: &ClusterSpec, seed: u64) -> Arc<Machine> {
        let settings = [machine::settings(id, spec), self.settings.clone()].concat();
        let machine = Machine::with_settings(id, spec, seed, settings, self.networks.entry(id).or_default().clone());
        if let Some(memory) = self.memory {
            machine.memory.store(memory, Ordering::Relaxed);
        }
        machine
    }

    fn describe(&self) -> String {
        format!("{:?} with {} client ids, memory {:?}, {:?}", self.habits, self.client_ids, self.memory, self.settings)
    }
}

impl Simulation {
    pub(super) fn add_neighbors(&mut self, scarcity: Scarcity) {
        self.note(&scarcity.describe());
        let Scarcity { budget, habits, client_ids, networks, rng, .. } = scarcity;
        let neighbors = Rc::new(Neighbors {
            shared: self.shared.clone(),
            networks,
            habits: habits.into_iter().flat_map(|(habit, count)| repeat_n(habit, count)).collect(),
            client_ids,
            budget,
            phase: Cell::new(Phase::Filling),
        });
        self.neighbors = Some(neighbors.clone());
        self.invariants.push(Box::new(memory::WithinLimits));
        self.sim.client("neighbors", async move {
            neighbors.run(rng).await;
            Ok(())
        });
    }

    /// In a run with neighbors, waits until they have something to read.
    pub(super) fn await_neighbors(&mut self) -> Result<(), String> {
        let Some(neighbors) = self.neighbors.clone() else { return Ok(()) };
        self.run_until("the neighbors have arrived", |_| neighbors.phase.get() == Phase::Crowded)
    }

    /// In a run with neighbors, checks the recovered cluster beside them and after they have left.
    pub(super) fn outlast_neighbors(&mut self) -> Result<(), String> {
        let Some(neighbors) = self.neighbors.clone() else { return Ok(()) };
        let settled = self.sim.elapsed() + SETTLING_TIME;
        self.run_until("the cluster has settled", |it| it.sim.elapsed() >= settled && it.fully_replicated())?;
        self.invariants.push(Box::new(memory::WholeIsr));
        self.run_until("responses are short of memory", |it| memory::has_met_shortage(&it.nodes()))?;
        neighbors.phase.set(Phase::Writing);
        // The writer has its own timeout.
        while neighbors.phase.get() != Phase::Left {
            self.step()?;
        }
        self.run_until("the neighbors' memory is free", |it| memory::unreturned(&it.nodes()).is_none())
            .map_err(|error| format!("{error} {}", memory::unreturned(&self.nodes()).unwrap_or_default()))?;
        self.invariants.pop();
        Ok(())
    }
}
