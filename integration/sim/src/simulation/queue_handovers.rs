//! A scripted run in which a busy queue's leader goes into maintenance or stops, again and again, and once more
//! while the queue is paused. No job may stay hidden.

use std::rc::Rc;
use std::time::Duration;

use goatq_traffic::{LOAD, Shared, Stage, TrafficConfig};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::{MACHINES, Options, Report, Simulation, add_host, new_network};
use crate::clients::queue::planned::PlannedLoad;
use crate::clients::queue::sqs;
use crate::lasting::log_lines::has_logged;
use crate::machine::{ClusterSpec, DiskMode, Machine};
use crate::net::SimClientEnv;
use crate::scenario::require;

const ROUNDS: usize = 3;
const SLOW_WRITE: Duration = Duration::from_millis(300);

/// Runs the script on a cluster, or with an odd seed on one node. Also returns which, in one line.
pub(crate) fn run_queue_handovers(seed: u64, options: Options) -> (Report, String) {
    let mut rng = StdRng::seed_from_u64(seed);
    let nodes = if seed.is_multiple_of(2) { MACHINES } else { 1 };
    let spec = ClusterSpec {
        machines: nodes,
        replication: nodes as _,
        min_insync: nodes.min(2) as _,
        page_cache: false,
        disks: DiskMode::Reliable,
        rolls: false,
        defect: options.defect,
    };
    let config = TrafficConfig {
        nodes: (1..=nodes).collect(),
        newcomer: None,
        replication: spec.replication,
        max_pause_ms: 0,
        padding: 0,
        extra_clients: false,
        load_configs: Vec::new(),
    };
    let shared = Shared::new(config, Rc::new(SimClientEnv), rng.random());
    shared.history.borrow_mut().trace.loud = options.loud;
    let mut sim = new_network(&mut rng);
    let machines: Vec<_> = (1..=nodes).map(|id| Machine::new(id, &spec, rng.random())).collect();
    for machine in &machines {
        machine.state.lock().operator.settings = sqs::SETTINGS.map(|(name, value)| (name, value.to_owned())).to_vec();
        add_host(&mut sim, machine);
    }
    let load = Rc::new(PlannedLoad::new(shared.clone()));
    let clients = load.clone();
    sim.client("queue", async move {
        Box::pin(clients.run()).await;
        Ok(())
    });
    let mut simulation = Simulation::assemble(sim, machines, &spec, shared, rng);
    let outcome = simulation.change_queue_leaders(&load);
    let report = Report::new(seed, &simulation.shared, simulation.sim.elapsed(), 0, outcome);
    (Report { acked: load.deliveries(), ..report }, format!("a queue with {nodes} replicas"))
}

impl Simulation {
    fn change_queue_leaders(&mut self, load: &PlannedLoad) -> Result<(), String> {
        for _ in 0..ROUNDS {
            if self.machines.len() > 1 {
                let leader = self.await_busy_leader(load)?;
                load.maintenance.set(Some(leader));
                self.run_until("the leader has changed", |run| run.roles().leader != Some(leader))?;
                load.maintenance.set(None);
            }
            let leader = self.await_busy_leader(load)?;
            self.stop_during_receives(leader)?;
            self.run_until("the leader has stopped", |run| run.is_down(leader))?;
        }
        self.stop_during_pause(load)?;
        self.shared.stage.set(Stage::Drain);
        self.run_until("every job has reached a worker", |_| load.waiting.borrow().is_empty())?;
        require(has_logged("a queue gives back the jobs"), "a leader changes during a receive")
    }

    fn stop_during_pause(&mut self, load: &PlannedLoad) -> Result<(), String> {
        let leader = self.await_busy_leader(load)?;
        load.wants_pause.set(true);
        self.await_empty_polls(load)?;
        self.stop(leader);
        self.run_until("the leader has stopped", |run| run.is_down(leader))?;
        self.await_empty_polls(load)?;
        require(!load.waiting.borrow().is_empty(), "jobs wait during the pause")?;
        load.wants_pause.set(false);
        Ok(())
    }

    fn await_empty_polls(&mut self, load: &PlannedLoad) -> Result<(), String> {
        let polls = load.pause.empty_polls.get() + 3;
        self.run_until("the paused queue sends workers away", |_| load.pause.empty_polls.get() >= polls)
    }

    /// An only node stores a lock within one step, unless its disk is slow.
    fn stop_during_receives(&mut self, leader: i32) -> Result<(), String> {
        if self.machines.len() > 1 {
            self.stop(leader);
            return Ok(());
        }
        self.machine(leader).hold_writes();
        self.run_for(SLOW_WRITE / 2)?;
        self.stop(leader);
        self.run_for(SLOW_WRITE / 2)?;
        self.machine(leader).release_writes();
        Ok(())
    }

    fn await_busy_leader(&mut self, load: &PlannedLoad) -> Result<i32, String> {
        self.run_until("all partitions are fully replicated", Self::fully_replicated)?;
        let deliveries = load.deliveries() + 20;
        self.run_until("the workers receive jobs", |_| load.deliveries() >= deliveries)?;
        self.roles().leader.ok_or_else(|| format!("{LOAD} has no leader"))
    }
}
