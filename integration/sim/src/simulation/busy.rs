//! Busy runs: producers fill the bandwidth of the disks or of the links.
//!
//! 1. The load runs without a fault, under the checks of [`back_pressure`].
//! 2. A follower restarts while the load goes on.
//! 3. The load ends, the follower must rejoin every ISR, and the usual final checks run.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use turmoil::Builder;

use super::combined::read_from_start;
use super::{MACHINES, MAX_PAUSE_MS, Options, Report, Simulation, add_host};
use crate::clients::bulk::{self, Kind, Sender};
use crate::defect::Defect;
use crate::invariants::back_pressure::{self, SteadyReplicas};
use crate::lasting::network::{CLIENTS, Network};
use crate::lasting::socket::Interface;
use crate::lasting::topology::{REPLICATION, Topology};
use crate::machine::{ClusterSpec, CrashKind, DATA, DiskMode, Machine};
use crate::nemesis::{Fault, Injection};
use goatq_traffic::client::Client;
use goatq_traffic::committer::GROUP;
use goatq_traffic::{LOAD, PARTITIONS, Shared, TrafficConfig, creator, group, random_sleep};

const TICK: Duration = Duration::from_millis(10);
/// `replica.lag.time.max.ms`: longer than one request of each producer takes, and shorter than a full pipeline.
const MAX_LAG: Duration = Duration::from_secs(8);
/// How long the load runs without a fault.
const HEALTHY_LOAD: Duration = Duration::from_secs(15);
/// How long it runs before the fault.
const SHORT_LOAD: Duration = Duration::from_secs(2);
/// How many times faster than the bottleneck the disks or links are that are not it.
const HEADROOM: usize = 8;
/// The topics that are created during the load.
const NEW_TOPICS: usize = 3;

/// Runs the busy simulation for a seed, and also returns a line with its bandwidth and clients.
pub fn run_busy(seed: u64, options: Options) -> (Report, String) {
    let mut run = Run::new(seed, options);
    let line = format!("{:?}", run.scenario);
    run.simulation.note(&line);
    let outcome = run.start().and_then(|()| run.overload()).and_then(|()| run.restart_follower());
    let Simulation { shared, sim, injections, .. } = &run.simulation;
    (Report::new(seed, shared, sim.elapsed(), *injections, outcome), line)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Bottleneck {
    Disks,
    Links,
}

#[derive(Debug)]
struct Scenario {
    bottleneck: Bottleneck,
    bytes_per_second: usize,
    record_bytes: usize,
    memory: u64,
    /// Each client's kind and partition.
    clients: Vec<(Kind, i32)>,
}

impl Scenario {
    fn draw(seed: u64, rng: &mut StdRng) -> Self {
        let kinds = [Kind::AcksAll, Kind::AcksAll, Kind::Idempotent, Kind::AcksOne, Kind::AcksZero];
        let partitions = rng.random_range(1..=PARTITIONS);
        let mut clients = vec![(Kind::Committer, 0), (Kind::AcksAll, 0)];
        for _ in 0..rng.random_range(0..=4) {
            clients.push((kinds[rng.random_range(0..kinds.len())], rng.random_range(0..partitions)));
        }
        let bytes_per_second = rng.random_range(2 << 20..4 << 20);
        Self {
            bottleneck: if seed.is_multiple_of(2) { Bottleneck::Disks } else { Bottleneck::Links },
            bytes_per_second,
            record_bytes: bytes_per_second / rng.random_range(6..24),
            memory: [16 << 20, 64 << 20, 512 << 20][rng.random_range(0..3)],
            clients,
        }
    }

    fn bandwidth(&self, of: Bottleneck) -> usize {
        if of == self.bottleneck { self.bytes_per_second } else { self.bytes_per_second * HEADROOM }
    }

    fn settings(&self, id: i32, defect: Option<Defect>) -> Vec<(&'static str, String)> {
        let nodes: Vec<_> = (1..=MACHINES).collect();
        let topology =
            Topology { voters: nodes.clone(), brokers: nodes, round_trip: Duration::ZERO, metadata_dir: DATA };
        let mut settings = topology.settings(id);
        // A shrunken ISR refuses records too, which would hide whether the planted refusal is found.
        let refuses = defect.is_some_and(|defect| defect.needs_overload() && defect != Defect::UnboundedPipeline);
        let max_lag = if refuses { MAX_LAG * 10 } else { MAX_LAG };
        settings.extend([
            ("replica.lag.time.max.ms", max_lag.as_millis().to_string()),
            // These two leave each directory less memory for staging than the node has for requests.
            ("log.dirs", format!("{DATA},{DATA}-2,{DATA}-3")),
            ("log.tail.cache.bytes", (1 << 20).to_string()),
            // Fetches shrink with the bandwidth, as the records do.
            ("replica.fetch.response.max.bytes", (self.bytes_per_second / 4).to_string()),
            ("offsets.topic.num.partitions", "1".to_owned()),
            ("log.segment.bytes", (16 * self.bytes_per_second).to_string()),
        ]);
        if defect.is_some_and(Defect::needs_overload) {
            settings.push(("max.in.flight.ms.per.connection", i32::MAX.to_string()));
        }
        settings
    }
}

/// The network of a busy run, and for how long each node's disk and links have been full.
pub(super) struct Bandwidths {
    network: Arc<Mutex<Network>>,
    full_for: BTreeMap<(Bottleneck, i32), Duration>,
}

impl Simulation {
    /// In a busy run, lets the disks and links work for one step.
    pub(super) fn step_bandwidths(&mut self) {
        let Some(Bandwidths { network, full_for }) = &mut self.bandwidths else { return };
        let mut network = network.lock();
        self.down.iter().for_each(|(machine, _)| network.end_process(machine.id));
        network.deliver(self.sim.elapsed());
        for machine in &self.machines {
            if machine.disk().advance(TICK) {
                *full_for.entry((Bottleneck::Disks, machine.id)).or_default() += TICK;
            }
            if network.has_full_link(machine.id) {
                *full_for.entry((Bottleneck::Links, machine.id)).or_default() += TICK;
            }
        }
    }
}

struct Run {
    simulation: Simulation,
    scenario: Scenario,
    senders: Vec<Rc<Sender>>,
}

impl Run {
    fn new(seed: u64, Options { loud, defect }: Options) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let scenario = Scenario::draw(seed, &mut rng);
        let network = Arc::new(Mutex::new(Network::with_bandwidth(scenario.bandwidth(Bottleneck::Links))));
        let interface = |node| Interface { network: network.clone(), node };
        let mut sim = Builder::new()
            .rng_seed(rng.random())
            .epoch(std::time::UNIX_EPOCH)
            .simulation_duration(Duration::from_secs(600))
            .tick_duration(TICK)
            .build();
        let spec = ClusterSpec {
            machines: MACHINES,
            replication: REPLICATION,
            min_insync: 2,
            page_cache: false,
            disks: DiskMode::Reliable,
            rolls: false,
            defect,
        };
        let mut machines = Vec::new();
        for id in 1..=MACHINES {
            let machine =
                Machine::with_settings(id, &spec, rng.random(), scenario.settings(id, defect), Arc::new(interface(id)));
            machine.memory.store(scenario.memory, Ordering::Relaxed);
            machine.disk().set_bandwidth(Some(scenario.bandwidth(Bottleneck::Disks) as u64));
            add_host(&mut sim, &machine);
            machines.push(machine);
        }
        let config = TrafficConfig {
            nodes: (1..=MACHINES).collect(),
            newcomer: None,
            replication: REPLICATION,
            max_pause_ms: MAX_PAUSE_MS,
            padding: 0,
            extra_clients: false,
            load_configs: Vec::new(),
        };
        let shared = Shared::new(config, Rc::new(interface(CLIENTS)), rng.random());
        shared.history.borrow_mut().trace.loud = loud;
        let mut senders = Vec::new();
        for (id, &(kind, partition)) in (0..).zip(&scenario.clients) {
            senders.push(Rc::new(Sender::new(shared.clone(), id, kind, partition, scenario.record_bytes)));
        }
        let mut simulation = Simulation::assemble(sim, machines, &spec, shared, rng);
        simulation.bandwidths = Some(Bandwidths { network, full_for: BTreeMap::new() });
        Self { simulation, scenario, senders }
    }

    fn start(&mut self) -> Result<(), String> {
        self.simulation.run_until("the cluster has started", Simulation::fully_replicated)?;
        let shared = self.simulation.shared.clone();
        let senders = self.senders.clone();
        // One host for all clients, because each host adds to the cost of a step.
        self.simulation.sim.client("clients", async move {
            let mut client = Client::new(&shared, StdRng::seed_from_u64(shared.seed));
            for sender in senders {
                tokio::task::spawn_local(sender.run(StdRng::seed_from_u64(client.rng.random())));
            }
            bulk::prepare(&shared, &mut client).await;
            for number in 0..NEW_TOPICS {
                random_sleep(&mut client.rng, 4_000).await;
                creator::create(&shared, &mut client, (&format!("other-{number}"), &[]), 1).await;
            }
            std::future::pending().await
        });
        self.drain()
    }

    /// Runs and checks the load without a fault.
    fn overload(&mut self) -> Result<(), String> {
        let mut replicas = SteadyReplicas::default();
        let mut steady = Ok(());
        let loaded = self.under_load(|simulation| {
            let end = simulation.sim.elapsed() + HEALTHY_LOAD;
            while simulation.sim.elapsed() < end {
                simulation.step()?;
                if steady.is_ok() {
                    steady = replicas.check(&simulation.nodes());
                }
            }
            Ok(())
        });
        // One violation often causes others, so the report has them all.
        let results = [
            steady.and_then(|()| replicas.check(&self.simulation.nodes())),
            self.senders.iter().try_for_each(|sender| back_pressure::check_responses(sender)),
            loaded.and_then(|()| self.check_records(|kind| kind != Kind::Committer)),
        ];
        let violations: Vec<_> = results.into_iter().filter_map(Result::err).collect();
        if violations.is_empty() { self.check_committed_offset() } else { Err(violations.join("; ")) }
    }

    fn restart_follower(&mut self) -> Result<(), String> {
        self.under_load(|simulation| {
            simulation.run_for(SHORT_LOAD)?;
            let leader = simulation.roles().leader.ok_or("the load's first partition has no leader")?;
            let follower = (leader + simulation.rng.random_range(0..MACHINES - 1)) % MACHINES + 1;
            let fault = match simulation.rng.random_range(0..3) {
                0 => Fault::Stop(follower),
                1 => Fault::Crash(follower, CrashKind::Kill),
                _ => Fault::Crash(follower, CrashKind::PowerCut),
            };
            let duration = Duration::from_millis(simulation.rng.random_range(500..4_000));
            simulation.inject(Injection { fault, duration });
            simulation.run_until("the follower is down", |simulation| simulation.is_down(follower))?;
            simulation.run_until("the follower is back", |simulation| !simulation.is_down(follower))?;
            // The load leaves it no capacity to catch up, so it may rejoin only afterwards.
            simulation.run_for(MAX_LAG + SHORT_LOAD)
        })?;
        self.check_records(|kind| kind == Kind::Idempotent)?;
        self.simulation.verify()
    }

    /// Runs the load during `phase`. Some node's bottleneck must be full for a third of that time.
    fn under_load(&mut self, phase: impl FnOnce(&mut Simulation) -> Result<(), String>) -> Result<(), String> {
        let began = self.simulation.sim.elapsed();
        self.simulation.bandwidths.iter_mut().for_each(|bandwidths| bandwidths.full_for.clear());
        self.senders.iter().for_each(|sender| sender.is_loading.set(true));
        phase(&mut self.simulation)?;
        self.senders.iter().for_each(|sender| sender.is_loading.set(false));

        let lasted = self.simulation.sim.elapsed().saturating_sub(began);
        let bottleneck = self.scenario.bottleneck;
        let times = self.simulation.bandwidths.iter().flat_map(|bandwidths| &bandwidths.full_for);
        let full = times.filter(|((of, _), _)| *of == bottleneck).map(|(_, time)| *time).max().unwrap_or_default();
        let figures = format!("{bottleneck:?} were full for {full:?} of {lasted:?}");
        self.simulation.note(&figures);
        if full < lasted / 3 {
            return Err(format!("the load did not saturate the cluster: {figures}"));
        }
        self.drain()
    }

    /// Waits until the clients have their responses, and the nodes have read and replicated all requests.
    fn drain(&mut self) -> Result<(), String> {
        self.simulation.run_until("the clients are idle and their records committed", |simulation| {
            let replicas = || simulation.nodes().into_iter().flat_map(|view| view.node.partitions().all());
            self.senders.iter().all(|sender| sender.is_idle())
                && simulation.bandwidths.iter().all(|bandwidths| !bandwidths.network.lock().has_unread_from(CLIENTS))
                && replicas().all(|replica| replica.high_watermark() == replica.log_end_offset())
                && simulation.fully_replicated()
        })
    }

    fn check_records(&self, is_checked: fn(Kind) -> bool) -> Result<(), String> {
        let replicas = read_from_start(&self.simulation.nodes())?;
        let mut senders = self.senders.iter().filter(|sender| is_checked(sender.kind));
        senders.try_for_each(|sender| back_pressure::check_records(sender, &replicas))
    }

    /// Checks that no commit has overtaken the last one.
    fn check_committed_offset(&mut self) -> Result<(), String> {
        let shared = self.simulation.shared.clone();
        shared.working.set(1);
        self.simulation.sim.client("offset-reader", async move {
            let mut client = Client::new(&shared, StdRng::seed_from_u64(shared.seed));
            let node = group::coordinator(&mut client, GROUP).await;
            let found = group::committed(&mut client, node, GROUP, (LOAD, 0)).await;
            let last = shared.history.borrow().committed;
            if found != Some(last) {
                return Err(format!("wrong committed offset: {last} was the last, but the group has {found:?}").into());
            }
            shared.working.set(0);
            Ok(())
        });
        self.simulation.run_until("the group has its last offset", |simulation| simulation.shared.working.get() == 0)
    }
}
