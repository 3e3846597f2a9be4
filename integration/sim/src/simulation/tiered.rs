//! Tiered runs: the faults of an ordinary run, on topics that keep almost nothing locally, with a faulty object store.
//!
//! At the end a client reads every replica from its start, and the usual checks run on what it got.

use std::cell::RefCell;
use std::rc::Rc;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::{MACHINES, MAX_PAUSE_MS, Options, Report, Simulation, add_host, new_network};
use crate::clients::tiered::{read_replica, reread, tiered_partitions};
use crate::invariants::tiering::RecordedBeforeDeleted;
use crate::machine::{ClusterSpec, DiskMode, Machine};
use crate::net::SimClientEnv;
use crate::store::FaultyStore;
use goatq_traffic::checks::{self, Replicas};
use goatq_traffic::history::PartitionKey;
use goatq_traffic::{self as traffic, LOAD, Shared, TrafficConfig};

pub(super) const SETTINGS: [(&str, &str); 6] = [
    ("remote.log.storage.system.enable", "true"),
    ("remote.log.manager.task.interval.ms", "200"),
    ("remote.log.manager.task.retry.backoff.ms", "20"),
    ("remote.log.manager.task.retry.backoff.max.ms", "200"),
    ("remote.log.cache.bytes", "1048576"),
    ("log.segment.delete.delay.ms", "100"),
];
/// The clients of every run, by the start of their names.
const CLIENTS: [&str; 4] = ["creator", "producer", "consumer-0", "deleter"];
/// Each run adds one kind of these.
const OTHER_CLIENTS: [&str; 4] = ["transactor", "transactor", "mover", "sharer"];

/// Runs the tiered storage simulation for a seed.
pub fn run_tiered(seed: u64, options: Options) -> Report {
    let mut simulation = Simulation::tiered(StdRng::seed_from_u64(seed), options, &OTHER_CLIENTS);
    let outcome = simulation.run_faults_at_any_age(seed).and_then(|()| simulation.verify_tiered().map(drop));
    Report::new(seed, &simulation.shared, simulation.sim.elapsed(), simulation.injections, outcome)
}

impl Simulation {
    pub(super) fn tiered(mut rng: StdRng, Options { loud, defect }: Options, other_clients: &[&str]) -> Self {
        let disks = if rng.random_bool(0.5) { DiskMode::Failing } else { DiskMode::Reliable };
        let page_cache = rng.random_bool(0.2);
        let spec =
            ClusterSpec { machines: MACHINES, replication: 3, min_insync: 2, page_cache, disks, rolls: false, defect };
        let config = TrafficConfig {
            nodes: (1..=MACHINES).collect(),
            newcomer: None,
            replication: spec.replication,
            max_pause_ms: 2 * MAX_PAUSE_MS,
            padding: 0,
            extra_clients: true,
            load_configs: vec![
                ("remote.storage.enable", "true".to_owned()),
                ("local.retention.bytes", rng.random_range(-200..400).max(0).to_string()),
                ("segment.ms", rng.random_range(100..600).to_string()),
                ("durability", if page_cache { "page-cache" } else { "fsync" }.to_owned()),
            ],
        };
        let shared = Shared::new(config, Rc::new(SimClientEnv), rng.random());
        shared.history.borrow_mut().trace.loud = loud;
        let (mut sim, store) = (new_network(&mut rng), FaultyStore::new(rng.random(), rng.random_range(0.01..0.12)));
        let machines: Vec<_> = (1..=MACHINES).map(|id| Machine::new(id, &spec, rng.random())).collect();
        for machine in &machines {
            machine.state.lock().operator.settings = SETTINGS.map(|(name, value)| (name, value.to_owned())).to_vec();
            machine.state.lock().store = Some(store.clone());
            add_host(&mut sim, machine);
        }
        let other = other_clients[rng.random_range(0..other_clients.len())];
        let mut clients = traffic::create_clients(&shared);
        clients.retain(|(name, _)| CLIENTS.iter().chain([&other]).any(|kind| name.starts_with(kind)));
        shared.working.set(clients.len() as u32);
        let (clients, reader) =
            (FuturesUnordered::from_iter(clients.into_iter().map(|(_, client)| client)), shared.clone());
        // One host for all clients, because each host adds to the cost of a step.
        sim.client("clients", async move {
            tokio::join!(clients.count(), reread(&reader));
            Ok(())
        });
        let mut simulation = Self::assemble(sim, machines, &spec, shared.clone(), rng);
        simulation.invariants.push(Box::new(RecordedBeforeDeleted(shared)));
        Self { store: Some(store), ..simulation }
    }

    /// Whether all records are stable, and each replica of the load with many segments has deleted some.
    fn is_tiered_and_settled(&self) -> bool {
        self.nodes().iter().all(|view| {
            let mut replicas =
                tiered_partitions().into_iter().filter_map(|key| view.node.partitions().get(&key.0, key.1));
            replicas.all(|replica| {
                let log = replica.log();
                let is_tiered = replica.topic() != LOAD || log.log_start_offset() > 0 || log.segment_count() < 10;
                is_tiered && replica.last_stable_offset() == replica.log_end_offset()
            })
        })
    }

    /// Checks the tiered partitions and returns their records.
    pub(super) fn verify_tiered(&mut self) -> Result<Replicas, String> {
        self.run_until("old records are remote and all are stable", Self::is_tiered_and_settled)?;
        let replicas = self.read_as_client(&tiered_partitions())?;
        let violations = checks::check(&self.shared.history.borrow(), &replicas);
        violations.into_iter().next().map_or(Ok(replicas), Err)
    }

    /// Fetches every replica of the partitions from its start.
    pub(super) fn read_as_client(&mut self, partitions: &[PartitionKey]) -> Result<Replicas, String> {
        let mut ends = Vec::new();
        for view in self.nodes() {
            for key in partitions.iter().cloned() {
                ends.extend(
                    view.node.partitions().get(&key.0, key.1).map(|replica| (view.id, key, replica.high_watermark())),
                );
            }
        }
        let result = Rc::new(RefCell::new(None));
        let (shared, output) = (self.shared.clone(), result.clone());
        self.sim.client("final-reader", async move {
            let logs = join_all(ends.iter().map(|(node, key, end)| read_replica(&shared, *node, key, *end))).await;
            let mut replicas = Replicas::new();
            for ((node, key, _), log) in ends.into_iter().zip(logs) {
                replicas.entry(key).or_default().insert(node, log);
            }
            output.replace(Some(replicas));
            Ok(())
        });
        self.run_until("every replica has been read from its start", |_| result.borrow().is_some())
            .map_err(|problem| format!("{problem}; unstable: {:?}", self.unstable_replicas()))?;
        Ok(result.take().unwrap_or_default())
    }

    fn unstable_replicas(&self) -> Vec<String> {
        let mut unstable = Vec::new();
        for view in self.nodes() {
            for replica in
                view.node.partitions().all().iter().filter(|it| it.last_stable_offset() < it.high_watermark())
            {
                let open = replica.log().open_transactions();
                unstable.push(format!("{replica:?} on node {} at {}: {open:?}", view.id, replica.last_stable_offset()));
            }
        }
        unstable
    }
}
