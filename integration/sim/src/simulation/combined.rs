//! Combined runs: each seed draws any set of features, which act on the same topics during the usual faults.
//!
//! [`crate::invariants::accounted`] covers them all.

mod backups;
mod mistakes;
mod races;

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use self::backups::{Backups, Restore};
pub(super) use self::mistakes::Mistakes;
use super::damage::Schedule;
use super::scarce::Scarcity;
use super::{MACHINES, MAX_PAUSE_MS, Options, Report, Simulation, add_host, new_network, tiered};
use crate::clients::churn;
use crate::clients::combined::maintenance;
use crate::clients::combined::table::TABLE;
use crate::clients::combined::{Ledger, configs, purger, schemas, table, topics};
use crate::clients::queue::{DEAD_LETTERS, QueueLoad, Shape, sqs};
use crate::clients::tiered::{reread, tiered_partitions};
use crate::clock::wall_ms_at;
use crate::invariants::NodeView;
use crate::invariants::accounted::{Expected, Originals, RemovedByRule};
use crate::invariants::good_copy::NothingGivenUp;
use crate::invariants::maintenance::is_vacated;
use crate::invariants::tiering::RecordedBeforeDeleted;
use crate::machine::{ClusterSpec, DiskMode, Machine};
use crate::net::SimClientEnv;
use crate::store::FaultyStore;
use goatq_traffic::checks::{self, Replicas};
use goatq_traffic::history::PartitionKey;
use goatq_traffic::{self as traffic, ClientFuture, LOAD, Shared, TXN_TOPIC, TrafficConfig};

pub(super) const JOBS: &str = "jobs";
/// The cluster that holds the mirror. Mirror runs test one with several nodes.
const STANDBY: [i32; 1] = [11];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Feature {
    Tiering,
    Backup,
    Mirror,
    Undelete,
    Queue,
    Transactions,
    Compaction,
    DeleteRecords,
    ConfigChanges,
    CopiedDisks,
    SwappedStore,
    Schemas,
    Sqs,
    Scarcity,
    Damage,
    Maintenance,
    DiskMoves,
    /// New replicas skip uploaded records, and uploads are delayed.
    LeanTiering,
}

impl Feature {
    /// The share of runs that draw each feature. Those that need more nodes are rarer.
    const SHARES: [(Self, f64); 11] = [
        (Self::Tiering, 0.65),
        (Self::Backup, 0.5),
        (Self::Mirror, 0.4),
        (Self::Undelete, 0.4),
        (Self::Queue, 0.3),
        (Self::Transactions, 0.5),
        (Self::Compaction, 0.5),
        (Self::DeleteRecords, 0.6),
        (Self::ConfigChanges, 0.4),
        (Self::CopiedDisks, 0.3),
        (Self::SwappedStore, 0.4),
    ];
}

/// Runs the combined simulation for a seed, and also returns a line that lists its features.
pub fn run_combined(seed: u64, options: Options) -> (Report, String) {
    run_combined_with(seed, options, |_| ())
}

/// Like [`run_combined`]. `prepare` may add to the simulation before it starts.
pub(super) fn run_combined_with(seed: u64, options: Options, prepare: fn(&mut Simulation)) -> (Report, String) {
    let mut rng = StdRng::seed_from_u64(seed);
    let features = Feature::SHARES.into_iter().filter_map(|(feature, share)| rng.random_bool(share).then_some(feature));
    let mut features: Vec<_> = features.collect();
    // The other draws do not depend on these, so the seeds that tests replay keep their faults.
    features.extend((seed % 2 == 1).then_some(Feature::Schemas));
    features.extend((seed % 2 == 1 && features.contains(&Feature::Queue)).then_some(Feature::Sqs));
    features.extend(seed.is_multiple_of(7).then_some(Feature::Scarcity));
    features.push(if seed % 5 == 4 { Feature::Damage } else { Feature::DiskMoves });
    features.extend((seed % 11 == 10).then_some(Feature::Maintenance));
    features.extend((seed % 11 >= 9 && features.contains(&Feature::Tiering)).then_some(Feature::LeanTiering));
    let line = format!("{features:?}");
    let mut run = CombinedRun::new(rng, features, options);
    run.simulation.note(&line);
    prepare(&mut run.simulation);
    run.start_clients(options);
    let outcome = run.simulation.run_faults().and_then(|()| run.verify());
    let Simulation { reads, routes, .. } = &run.simulation;
    let report = run.simulation.report(seed, outcome);
    (Report { overlaps: Some(reads.overlaps.clone()), route_changes: Some(routes.changes), ..report }, line)
}

struct CombinedRun {
    simulation: Simulation,
    features: Vec<Feature>,
    ledger: Rc<Ledger>,
    queue: Option<Rc<QueueLoad>>,
    restores: Rc<RefCell<Vec<Restore>>>,
}

impl CombinedRun {
    fn new(mut rng: StdRng, features: Vec<Feature>, Options { loud, defect }: Options) -> Self {
        let has = |feature| features.contains(&feature);
        // A failed disk could hold the only good copy.
        let disks = if rng.random_bool(0.4) && !has(Feature::Damage) { DiskMode::Failing } else { DiskMode::Reliable };
        let (replication, min_insync, page_cache) = (3, 2, false);
        let spec = ClusterSpec { machines: MACHINES, replication, min_insync, page_cache, disks, rolls: true, defect };
        let config = traffic_config(&mut rng, has(Feature::Tiering), has(Feature::ConfigChanges));
        let shared = Shared::new(config, Rc::new(SimClientEnv), rng.random());
        shared.history.borrow_mut().trace.loud = loud;
        let (mut sim, store) = (new_network(&mut rng), FaultyStore::new(rng.random(), rng.random_range(0.0..0.05)));
        let mut scarcity = has(Feature::Scarcity).then(|| Scarcity::draw(rng.random()));
        let machine = |id| match &mut scarcity {
            Some(scarcity) => scarcity.machine(id, &spec, rng.random()),
            None => Machine::new(id, &spec, rng.random()),
        };
        let machines: Vec<_> = (1..=MACHINES).map(machine).collect();
        machines.iter().for_each(|machine| configure(machine, &features, &store));
        races::prepare(&machines, has(Feature::DiskMoves), &mut rng);
        machines.iter().for_each(|machine| add_host(&mut sim, machine));
        let single = [(Feature::Compaction, TABLE), (Feature::Queue, JOBS)];
        let single = single.into_iter().filter(|(feature, _)| has(*feature)).map(|(_, topic)| (topic.to_owned(), 0));
        let ledger = Ledger::new(shared.clone(), tiered_partitions().into_iter().chain(single));
        let shape = if has(Feature::Sqs) { Shape::WITH_SQS } else { Shape::SIMPLE };
        let queue = has(Feature::Queue).then(|| Rc::new(QueueLoad::new(shared.clone(), JOBS, shape, &mut rng)));
        let mut simulation = Simulation::assemble(sim, machines, &spec, shared.clone(), rng);
        simulation.store = Some(store);
        // The checks of retention, backups and due times compare the nodes' times with the clients'.
        if [Feature::ConfigChanges, Feature::Backup, Feature::Queue].into_iter().any(has) {
            simulation.clock_jump = |_| 0;
        }
        // A full disk purges deleted topics.
        simulation.disks.may_fill = !has(Feature::Undelete);
        let removals = RemovedByRule::new(ledger.clone(), simulation.now.clone(), simulation.machines.clone());
        simulation.invariants.push(Box::new(removals));
        if has(Feature::Damage) {
            simulation.damage = Some(Schedule::new(simulation.rng.random(), ledger.partitions()));
            simulation.invariants.push(Box::new(NothingGivenUp::new(shared.clone()).with_retention()));
        }
        simulation.invariants.push(Box::new(RecordedBeforeDeleted(shared)));
        if has(Feature::Mirror) {
            simulation.add_destination(
                &STANDBY,
                ledger.topics().join("|") + "|_schemas",
                false,
                Duration::from_secs(14),
            );
        }
        if let Some(scarcity) = scarcity {
            simulation.add_neighbors(scarcity);
        }
        Self { simulation, features, ledger, queue, restores: Rc::default() }
    }

    fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    /// Returns the clients that finish once the faults have ended.
    fn clients(&self) -> Vec<ClientFuture> {
        let mut clients = traffic::create_clients(&self.ledger.shared);
        let has_transactions = self.has(Feature::Transactions);
        // The queue has a transactional producer of its own, with the second id.
        let transactors = if self.has(Feature::Queue) { "transactor-0" } else { "transactor" };
        clients
            .retain(|(name, _)| name.starts_with("producer-1") || (has_transactions && name.starts_with(transactors)));
        self.ledger.shared.working.set(clients.len() as u32);
        let mut clients: Vec<_> = clients.into_iter().map(|(_, client)| client).collect();
        for &feature in &self.features {
            let (ledger, is_tiered) = (self.ledger.clone(), self.has(Feature::Tiering));
            ledger.shared.working.update(|working| working + 1);
            clients.push(Box::pin(async move {
                let purge = |topic: &str| purger::run(&ledger, (topic.to_owned(), 2));
                match feature {
                    Feature::Tiering => reread(&ledger.shared).await,
                    Feature::Undelete => topics::delete_and_undelete(&ledger).await,
                    Feature::Compaction => table::run(&ledger).await,
                    Feature::DeleteRecords => drop(tokio::join!(purge(LOAD), purge(TXN_TOPIC))),
                    Feature::ConfigChanges => configs::run(&ledger, is_tiered).await,
                    Feature::Schemas => schemas::run(&ledger).await,
                    Feature::Maintenance => maintenance::run(&ledger).await,
                    _ => {}
                }
                ledger.shared.working.update(|working| working - 1);
            }));
        }
        clients
    }

    fn start_clients(&mut self, options: Options) {
        let clients = FuturesUnordered::from_iter(self.clients());
        clients.push(self.racing_clients());
        let (ledger, queue) = (self.ledger.clone(), self.queue.clone());
        clients.push(Box::pin(async move {
            topics::create(&ledger).await;
            match queue {
                Some(queue) => queue.run(None).await,
                None => ledger.shared.ready.set(true),
            }
        }));
        let seed = self.simulation.rng.random();
        let backups = self.has(Feature::Backup).then(|| Backups::new(self.ledger.clone(), seed, options));
        let (copies_disks, swaps_store) =
            (self.has(Feature::CopiedDisks), self.has(Feature::SwappedStore) && self.has(Feature::Tiering));
        let mistakes = Mistakes::draw(&mut self.simulation.rng, copies_disks, swaps_store);
        if let Some(backups) = backups {
            let (restores, shared) = (self.restores.clone(), self.ledger.shared.clone());
            shared.working.update(|working| working + 1);
            clients.push(Box::pin(backups.run(mistakes.is_copy_running()).map(move |done| {
                restores.replace(done);
                shared.working.update(|working| working - 1);
            })));
        }
        self.simulation.mistakes = Some(mistakes);
        // One host for all clients, because each host adds to the cost of a step.
        self.simulation.sim.client("clients", clients.count().map(|_| Ok(())));
    }

    fn verify(&mut self) -> Result<(), String> {
        let mut partitions = self.ledger.partitions();
        self.simulation
            .run_until("all topics exist and are stable", |simulation| is_stable(simulation, &partitions))?;
        if self.has(Feature::Maintenance) {
            let is_done = |simulation: &Simulation| is_vacated(&simulation.nodes(), maintenance::LAST);
            self.simulation.run_until("the broker in maintenance has handed over", is_done)?;
        }
        let standby = self.has(Feature::Mirror).then(|| self.simulation.promote()).transpose()?;
        let promoted_ms = wall_ms_at(self.simulation.sim.elapsed());
        partitions.retain(|key| key.0 != TABLE);
        let mut logs = self.simulation.read_as_client(&partitions)?;
        for (key, purged) in self.ledger.purged.borrow().iter().filter(|(key, _)| key.0 == TXN_TOPIC) {
            logs.entry(key.clone()).or_default().values_mut().for_each(|log| log.records.extend(purged));
        }
        checks::check(&self.ledger.shared.history.borrow(), &logs).into_iter().next().map_or(Ok(()), Err)?;
        if let Some(queue) = &self.queue {
            self.simulation
                .drain_queue(queue, logs.get(&(JOBS.to_owned(), 0)).and_then(|logs| logs.values().next()))?;
        }
        let (nodes, originals) = (self.simulation.nodes(), Originals::new(&self.ledger, &logs));
        self.check_start_offsets(&nodes)?;
        super::poll_to_completion(self.simulation.coordinators.check(&nodes, true))
            .ok_or("the audit blocked on a disk")??;
        let (local, accounts) = (read_from_start(&nodes)?, self.ledger.accounts.borrow().clone());
        let whole = |key: &PartitionKey| Expected::new(&accounts[key], &accounts[key], promoted_ms);
        if self.has(Feature::Compaction) {
            originals.check((TABLE, TABLE), &local, whole)?;
        }
        // In other topics, a gap has only records that a rule has removed.
        let is_reported = |topic: &String| topic == TABLE && self.simulation.has_reported_gap((TABLE, 0));
        for topic in self.ledger.topics().into_iter().filter(|topic| !is_reported(topic)) {
            let checked = standby.as_ref().map(|standby| originals.check((&topic, &topic), standby, whole));
            checked.transpose().map_err(|problem| format!("in the promoted mirror, {problem}"))?;
        }
        self.restores.borrow().iter().try_for_each(|restore| restore.check(&originals, &accounts, &local))?;
        if !self.has(Feature::Mirror) {
            return Ok(());
        }
        let has_table = self.has(Feature::Compaction) && !is_reported(&TABLE.to_owned());
        let logs: Vec<_> = self.ledger.topics().into_iter().filter(|topic| topic != TABLE).collect();
        let returned = self.simulation.fail_back(&logs, self.has(Feature::Schemas))?.filter(|_| has_table);
        let checked = returned.map_or(Ok(()), |returned| originals.check((TABLE, TABLE), &returned, whole));
        checked.map_err(|problem| format!("after the fail-back, {problem}"))
    }

    fn check_start_offsets(&self, nodes: &[NodeView]) -> Result<(), String> {
        for (key, account) in self.ledger.accounts.borrow().iter() {
            let replicas = nodes.iter().filter_map(|view| view.node.partitions().get(&key.0, key.1));
            if let Some(start) = replicas.map(|replica| replica.log_start_offset()).find(|at| *at < account.removed) {
                return Err(format!(
                    "{key:?} starts at {start} again; the records below {} were deleted",
                    account.removed
                ));
            }
        }
        Ok(())
    }
}

fn configure(machine: &Machine, features: &[Feature], store: &FaultyStore) {
    let has = |feature| features.contains(&feature);
    let mut state = machine.state.lock();
    let mut settings =
        vec![("group.share.min.record.lock.duration.ms", churn::LOCK_MS), ("log.initial.task.delay.ms", "500")];
    if machine.id != 2 {
        // Batches vary in size, so logs keep changing their route.
        settings.push(("log.journal.bypass.enable", "true"));
    }
    if machine.id == 3 {
        settings.push(("log.journal.dir", "/journal"));
    }
    if !has(Feature::Damage) {
        settings.push(("log.scrub.interval.ms", "9000"));
    }
    if has(Feature::Undelete) {
        settings.push(("deleted.topic.retention.ms", "86400000"));
    }
    if has(Feature::Tiering) {
        settings.extend(tiered::SETTINGS);
        state.store = Some(store.mount());
    }
    if has(Feature::LeanTiering) {
        settings.extend([("follower.fetch.last.tiered.offset.enable", "true"), ("log.remote.copy.lag.ms", "500")]);
    }
    if has(Feature::Schemas) {
        settings.push(("schema.registry.listener", "127.0.0.1:8081"));
    }
    if has(Feature::Sqs) {
        settings.extend(sqs::SETTINGS);
    }
    state.operator.settings = settings.into_iter().map(|(name, value)| (name, value.to_owned())).collect();
}

fn traffic_config(rng: &mut StdRng, is_tiered: bool, has_retention: bool) -> TrafficConfig {
    let mut load_configs = vec![("segment.ms", rng.random_range(200..800).to_string())];
    if is_tiered {
        let local_bytes = rng.random_range(-200..400).max(0).to_string();
        load_configs.extend([("remote.storage.enable", "true".to_owned()), ("local.retention.bytes", local_bytes)]);
    }
    if has_retention {
        load_configs.push(("message.timestamp.type", "LogAppendTime".to_owned()));
    }
    TrafficConfig {
        nodes: (1..=MACHINES).collect(),
        newcomer: None,
        replication: 3,
        max_pause_ms: 4 * MAX_PAUSE_MS,
        padding: 0,
        extra_clients: true,
        load_configs,
    }
}

/// Whether every node has the partitions, and knows that all their records and all restored ones are stable.
fn is_stable(simulation: &Simulation, partitions: &[PartitionKey]) -> bool {
    simulation.nodes().iter().all(|view| {
        let mut replicas = view.node.partitions().all();
        replicas.retain(|replica| !replica.topic().starts_with("__") && replica.topic() != DEAD_LETTERS);
        partitions.iter().all(|key| view.node.partitions().get(&key.0, key.1).is_some())
            && replicas.iter().all(|replica| replica.last_stable_offset() == replica.log_end_offset())
    })
}

/// Reads the nodes' local logs, without the records that a client cannot fetch.
pub(super) fn read_from_start(nodes: &[NodeView]) -> Result<Replicas, String> {
    let read = super::poll_to_completion(crate::invariants::read_all(nodes, None));
    let mut logs = read.ok_or("the final checks blocked on a disk")??;
    for view in nodes {
        for replica in view.node.partitions().all() {
            let log =
                logs.get_mut(&(replica.topic().to_owned(), replica.index())).and_then(|all| all.get_mut(&view.id));
            log.into_iter().for_each(|log| log.records = log.records.split_off(&replica.log_start_offset()));
        }
    }
    Ok(logs)
}
