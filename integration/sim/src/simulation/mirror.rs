//! Mirror runs: a second cluster copies an ordinary run, under faults of its own, and is promoted.
//!
//! Some runs force the promotion under load. The others promote once the source's clients have finished. Each ends
//! with a [fail-back](super::fail_back).

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;

use super::{Options, Report, Simulation, add_host, is_fully_replicated, poll_to_completion, running_nodes};
use crate::clients::mirror::{GroupOffset, MirrorOperator, TOPICS, produce_compacted};
use crate::invariants::{self, Invariant, NodeView};
use crate::machine::{ClusterSpec, CrashKind, DiskMode, Machine, PORT, host};
use goatq_traffic::LOAD;
use goatq_traffic::checks::Replicas;

/// How much longer the load runs, so that leaders change several times while they copy.
const EXTRA_LOAD: Duration = Duration::from_secs(10);
const NODES: [i32; 3] = [11, 12, 13];

/// The cluster that holds the mirror.
pub(super) struct Destination {
    machines: Vec<Arc<Machine>>,
    invariants: Vec<Box<dyn Invariant>>,
    operator: Rc<MirrorOperator>,
    is_forced: bool,
    /// The links whose messages are held back.
    held: Vec<(String, String)>,
    is_faulty: bool,
    /// When the current fault ends, or the next begins.
    next_change: Duration,
    faults_end: Duration,
}

/// Runs the mirror simulation for a seed.
pub fn run_mirror(seed: u64, options: Options) -> Report {
    let mut simulation = Simulation::new(seed, options);
    let (is_forced, faults_end) = (simulation.rng.random(), Duration::from_secs(simulation.rng.random_range(18..32)));
    let operator = simulation.add_destination(&NODES, TOPICS.join("|"), is_forced, faults_end);
    let shared = simulation.shared.clone();
    simulation.sim.client("mirror-clients", async move {
        tokio::join!(operator.read_offsets(&shared), produce_compacted(shared.clone()));
        Ok(())
    });
    simulation.extra_load = EXTRA_LOAD;
    let outcome = simulation.run_faults_at_any_age(seed).and_then(|()| simulation.promote_and_verify());
    let outcome = outcome.and_then(|()| simulation.fail_back(&TOPICS.map(str::to_owned), false).map(drop));
    Report::new(seed, &simulation.shared, simulation.sim.elapsed(), simulation.injections, outcome)
}

/// Whether every replica is in sync, and those of some topics know that their whole log is committed and stable.
pub(super) fn is_settled(machines: &[Arc<Machine>], has_topic: impl Fn(&str) -> bool) -> bool {
    machines.iter().all(|machine| machine.is_serving())
        && running_nodes(machines).iter().all(|NodeView { node, .. }| {
            let mut replicas = node.partitions().all().into_iter().filter(|replica| has_topic(replica.topic()));
            node.image().topics.iter().flat_map(|topic| &topic.partitions).all(|it| is_fully_replicated(it))
                && replicas.all(|replica| replica.last_stable_offset() == replica.log_end_offset())
        })
}

impl Simulation {
    /// Adds a cluster of these nodes that mirrors the topics which match a pattern.
    pub(super) fn add_destination(
        &mut self,
        nodes: &[i32],
        topics: String,
        is_forced: bool,
        faults_end: Duration,
    ) -> Rc<MirrorOperator> {
        let replication = nodes.len() as i16;
        let (disks, rolls) = (DiskMode::Reliable, self.rng.random_bool(0.5));
        let spec = ClusterSpec {
            machines: NODES[2],
            replication,
            min_insync: replication.min(2),
            page_cache: false,
            disks,
            rolls,
            defect: None,
        };
        let machines: Vec<_> = nodes.iter().map(|id| Machine::new(*id, &spec, self.rng.random())).collect();
        for machine in &machines {
            let voters = Vec::from_iter(nodes.iter().map(|id| format!("{id}@{}:9093", host(*id)))).join(",");
            machine.state.lock().operator.settings = vec![
                ("cluster.id", "sheep-sheep-sheep-shew".to_owned()),
                ("controller.quorum.voters", voters),
                ("schema.registry.listener", "127.0.0.1:8081".to_owned()),
            ];
            add_host(&mut self.sim, machine);
        }
        let operator = Rc::new(MirrorOperator::new(nodes.to_vec()));
        let source: Vec<_> = self.machines.iter().map(|machine| format!("{}:{PORT}", machine.host)).collect();
        let (client, shared) = (operator.clone(), self.shared.clone());
        self.sim.client("mirror-operator", async move {
            client.run(&shared, source.join(","), topics).await;
            Ok(())
        });
        self.destination = Some(Destination {
            machines,
            invariants: invariants::all(),
            operator: operator.clone(),
            is_forced,
            held: Vec::new(),
            is_faulty: false,
            next_change: Duration::from_secs(4),
            faults_end,
        });
        operator
    }

    /// Checks the destination's invariants, and starts or ends a fault if that is due.
    pub(super) fn step_destination(&mut self, now: Duration) -> Result<(), String> {
        let Some(destination) = &mut self.destination else { return Ok(()) };
        let nodes = running_nodes(&destination.machines);
        destination.invariants.iter_mut().try_for_each(|invariant| invariant.check(&nodes))?;
        if now < destination.next_change {
            return Ok(());
        }
        let max_ms = if destination.is_faulty { 1_200 } else { 3_000 };
        destination.next_change = now + Duration::from_millis(self.rng.random_range(100..max_ms));
        let has_topics =
            nodes.iter().any(|view| view.node.partitions().get(LOAD, 0).is_some_and(|load| load.high_watermark() > 0));
        if destination.is_forced && has_topics && self.rng.random_bool(0.15) {
            destination.operator.promote.set(Some(true));
        }
        destination.held.drain(..).for_each(|(one, other)| self.sim.release(one, other));
        for machine in &destination.machines {
            if !self.sim.is_host_running(machine.host.as_str()) {
                machine.prepare_restart();
                self.sim.bounce(machine.host.as_str());
            }
        }
        destination.is_faulty = !destination.is_faulty && now < destination.faults_end;
        if !destination.is_faulty {
            return Ok(());
        }
        let victim = destination.machines[self.rng.random_range(0..destination.machines.len())].clone();
        let kind = self.rng.random_range(0..4);
        if kind < 2 {
            victim.crash([CrashKind::Kill, CrashKind::PowerCut][kind]);
            self.sim.crash(victim.host.as_str());
        } else {
            // Cut off from its own cluster, a deposed leader keeps copying.
            let others = if kind == 2 { &destination.machines } else { &self.machines };
            let others = others.iter().filter(|other| other.id != victim.id);
            destination.held = others.map(|other| (victim.host.clone(), other.host.clone())).collect();
            destination.held.iter().for_each(|(one, other)| self.sim.hold(one.as_str(), other.as_str()));
        }
        self.injections += 1;
        self.note(&format!(
            "{} {}",
            victim.host,
            ["is killed", "loses power", "loses its cluster", "loses the source"][kind]
        ));
        Ok(())
    }

    fn destination(&self) -> &Destination {
        self.destination.as_ref().expect("a mirror run has a destination")
    }

    pub(super) fn standby_ids(&self) -> Vec<i32> {
        self.destination().machines.iter().map(|machine| machine.id).collect()
    }

    pub(super) fn standby_nodes(&self) -> Vec<NodeView> {
        running_nodes(&self.destination().machines)
    }

    pub(super) fn is_standby_settled(&self) -> bool {
        !self.destination().is_faulty && is_settled(&self.destination().machines, |_| true)
    }

    /// Promotes the mirror, unless that was forced before, and returns its records.
    pub(super) fn promote(&mut self) -> Result<Replicas, String> {
        let operator = self.destination().operator.clone();
        operator.promote.set(Some(operator.promote.get().is_some()));
        if let Some(destination) = &mut self.destination {
            destination.is_forced = false;
        }
        self.run_until("the mirror is promoted", |_| operator.is_promoted.get())?;
        self.run_until("the copy is replicated and stable", Self::is_standby_settled)?;
        super::combined::read_from_start(&self.standby_nodes())
    }

    /// Whether the promotion failed at first, because the mirror lacks records of the partition.
    pub(super) fn has_reported_gap(&self, (topic, partition): (&str, i32)) -> bool {
        self.destination.iter().any(|it| it.operator.gaps.borrow().contains(&format!("{topic}-{partition}:")))
    }

    fn promote_and_verify(&mut self) -> Result<(), String> {
        let operator = self.destination().operator.clone();
        let is_forced = operator.promote.get().is_some();
        let copies = self.promote()?;
        self.run_until("the group's offsets are read", |_| operator.offsets.get().is_some())?;
        let source = poll_to_completion(invariants::read_all(&self.nodes(), self.disks.corrupt_node()));
        let mut source = source.ok_or("the final checks blocked on a disk")??;
        source.retain(|key, _| TOPICS.contains(&key.0.as_str()) && (!is_forced || copies.contains_key(key)));
        let ranges = self.standby_nodes().iter().find_map(|view| view.node.image().topics.mirrors().producer_ids());
        invariants::mirror::expect_stored_ids(&mut source, ranges.ok_or("the standby has no producer id ranges")?)?;
        invariants::mirror::check(&source, &copies, &self.shared.history.borrow().deleted, !is_forced)?;
        let end = copies[&(LOAD.to_owned(), 0)].values().map(|replica| replica.high_watermark).max().unwrap_or(0);
        let is_copied = |&GroupOffset { copied, original }: &GroupOffset| {
            copied <= end && original.is_none_or(|original| copied == original.min(end))
        };
        match operator.offsets.get() {
            Some(offsets) if offsets.iter().all(is_copied) => Ok(()),
            offsets => Err(format!("the consumer group and the share group have {offsets:?}; the log ends at {end}")),
        }
    }
}
