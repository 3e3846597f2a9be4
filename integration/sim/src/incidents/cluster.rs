//! The machines of a cluster, and the truth about them: which of them run, and which a fault affects.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use goatq_metadata::image::{MetadataImage, PartitionImage};
use goatq_partition::Partition;
use goatq_traffic::history::PartitionKey;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::layout::{Layout, RESERVE_BYTES};
use super::process::{Process, TICK};
use crate::defect::Defect;
use crate::invariants::NodeView;
use crate::lasting::fault::{Fault, Kind};
use crate::lasting::network::{Network, Rule};
use crate::lasting::socket::Interface;
use crate::machine::{ClusterSpec, CrashKind, DiskMode, Machine};
use crate::simulation::{is_fully_replicated, running_nodes};

/// Addresses from here on are no node's id.
const FIRST_SPARE_ADDRESS: i32 = 100;

pub(super) struct Cluster {
    pub(super) layout: Layout,
    pub(super) members: BTreeMap<i32, Member>,
    /// A machine that has a member's node id.
    pub(super) duplicate: Option<Member>,
    pub(super) network: Arc<Mutex<Network>>,
    /// The firewall's rules, by node id.
    pub(super) rules: Vec<Rule>,
    /// The newest metadata that any node has had.
    pub(super) image: Arc<MetadataImage>,
    pub(super) now: Duration,
    spare_address: i32,
    spec: ClusterSpec,
    seeds: StdRng,
}

pub(super) struct Member {
    pub(super) machine: Arc<Machine>,
    address: i32,
    pub(super) process: Option<Process>,
    pub(super) condition: Condition,
    /// Whether it has had no fault since the cluster was last settled.
    pub(super) is_untouched: bool,
    /// The keys that its config file lacks.
    pub(super) omitted: Vec<&'static str>,
    /// If its disk is small, how many bytes of records fit above the reserve.
    pub(super) disk_bytes: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Condition {
    Healthy,
    /// Only its links to other brokers fail.
    CutOff,
    /// It is killed, paused or half broken.
    Faulty,
    PoweredOff,
    /// It was stopped cleanly while the quorum worked.
    HandedOver,
}

impl Member {
    pub(super) fn replicas(&self) -> Vec<Arc<Partition>> {
        self.machine.node().map(|(_, node)| node.partitions().all()).unwrap_or_default()
    }

    pub(super) fn log_bytes(&self) -> u64 {
        self.replicas().iter().map(|replica| replica.log().size()).sum()
    }

    /// Resizes a small disk so that only records count. They are tiny here, beside the journal and preallocated files.
    pub(super) fn resize_disk(&self, image: &MetadataImage) {
        // A new broker reports its space before its start returns.
        let id = self.machine.id;
        let mut partitions = image.topics.iter().flat_map(|topic| &topic.partitions);
        let is_new = image.brokers.get(id).is_some() && partitions.all(|partition| !partition.replicas.contains(&id));
        if let Some(disk_bytes) = self.disk_bytes
            && (is_new || self.machine.node().is_some())
        {
            let disk = self.machine.disk();
            let without_reserve = (disk.used() + disk_bytes).saturating_sub(self.log_bytes());
            // A broker reserves at most half of its disk, which is tiny while it has no journal.
            disk.set_capacity(without_reserve + RESERVE_BYTES.min(without_reserve));
        }
    }

    pub(super) fn has_served(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.has_served)
    }

    fn start(&mut self, layout: &Layout, now: Duration) {
        let mut file = layout.file(self.machine.id, self.address);
        file.retain(|(name, _)| !self.omitted.contains(name));
        self.machine.state.lock().operator.settings = file;
        self.process = Some(Process::start(&self.machine, now));
        self.condition = Condition::Healthy;
    }

    fn end_process(&mut self, network: &Mutex<Network>) {
        self.process = None;
        network.lock().end_process(self.address);
    }
}

impl Cluster {
    pub(super) fn new(layout: Layout, defect: Option<Defect>, seed: u64) -> Self {
        // The machines take only the defect from it, because their settings come from the layout.
        let spec = ClusterSpec {
            machines: 0,
            replication: 0,
            min_insync: 0,
            page_cache: false,
            disks: DiskMode::Reliable,
            rolls: false,
            defect,
        };
        let mut cluster = Self {
            layout,
            members: BTreeMap::new(),
            duplicate: None,
            network: Arc::default(),
            rules: Vec::new(),
            image: Arc::default(),
            now: Duration::ZERO,
            spare_address: FIRST_SPARE_ADDRESS,
            spec,
            seeds: StdRng::seed_from_u64(seed),
        };
        cluster.layout.topology.nodes().into_iter().for_each(|id| cluster.add(id));
        cluster
    }

    /// Adds a machine whose node does not run yet.
    pub(super) fn add(&mut self, id: i32) {
        let member = self.new_member(id, id);
        self.members.insert(id, member);
    }

    fn new_member(&mut self, id: i32, address: i32) -> Member {
        self.network.lock().set_round_trip(address, self.layout.topology.round_trip);
        let interface = Arc::new(Interface { network: self.network.clone(), node: address });
        Member {
            machine: Machine::with_settings(id, &self.spec, self.seeds.random(), Vec::new(), interface),
            address,
            process: None,
            condition: Condition::Faulty,
            is_untouched: false,
            omitted: Vec::new(),
            disk_bytes: None,
        }
    }

    fn spare_machine(&mut self, id: i32) -> Member {
        self.spare_address += 1;
        self.new_member(id, self.spare_address)
    }

    pub(super) fn member(&mut self, id: i32) -> &mut Member {
        self.members.get_mut(&id).expect("a plan names only members")
    }

    pub(super) fn start(&mut self, id: i32) {
        self.members.entry(id).and_modify(|member| member.start(&self.layout, self.now));
        self.apply_rules();
    }

    pub(super) fn start_duplicate(&mut self, id: i32) {
        let mut duplicate = self.spare_machine(id);
        duplicate.machine.state.lock().operator.may_refuse = true;
        duplicate.start(&self.layout, self.now);
        self.duplicate = Some(duplicate);
    }

    pub(super) fn crash(&mut self, id: i32, kind: CrashKind) {
        self.afflict(id, if kind == CrashKind::Kill { Condition::Faulty } else { Condition::PoweredOff });
        // Crash the disk first, so that writes made while tasks are dropped are lost.
        self.members[&id].machine.crash(kind);
        self.members.entry(id).and_modify(|member| member.end_process(&self.network));
        self.apply_rules();
    }

    /// Attaches a stopped node's disk to a machine with another address.
    pub(super) fn relocate(&mut self, id: i32) {
        let spare = self.spare_machine(id);
        let member = self.member(id);
        std::mem::swap(&mut *member.machine.state.lock(), &mut *spare.machine.state.lock());
        member.machine = spare.machine;
        member.address = spare.address;
    }

    pub(super) fn afflict(&mut self, id: i32, condition: Condition) {
        let member = self.member(id);
        member.condition = condition;
        member.is_untouched = false;
    }

    /// Gives the network the firewall's rules, and silences the machines without power.
    pub(super) fn apply_rules(&self) {
        let dark = self.members.iter().filter(|(_, member)| member.condition == Condition::PoweredOff);
        let silence = dark.flat_map(|(id, _)| Fault { node: *id, kind: Kind::PoweredOff }.rules());
        let address = |id| self.members[&id].address;
        let mut network = self.network.lock();
        network.clear_rules();
        for rule in silence.chain(self.rules.iter().copied()) {
            network.add_rule(Rule { caller: rule.caller.map(address), callee: rule.callee.map(address), ..rule });
        }
    }

    pub(super) fn step(&mut self) -> Result<(), String> {
        self.network.lock().deliver(self.now);
        for member in self.members.values_mut().chain(&mut self.duplicate) {
            if let Some(process) = &mut member.process
                && !process.step()?
            {
                member.end_process(&self.network);
            }
        }
        self.now += TICK;
        Ok(())
    }

    pub(super) fn nodes(&self) -> Vec<NodeView> {
        running_nodes(&self.members.values().map(|member| member.machine.clone()).collect::<Vec<_>>())
    }

    /// Returns whether some node has newer metadata.
    pub(super) fn update_image(&mut self, nodes: &[NodeView]) -> bool {
        let before = self.image.applied_index;
        for image in nodes.iter().map(|view| view.node.controller().image()) {
            if image.applied_index > self.image.applied_index {
                self.image = image;
            }
        }
        self.image.applied_index > before
    }

    pub(super) fn partition(&self, (topic, index): &PartitionKey) -> &Arc<PartitionImage> {
        &self.image.topics.by_name(topic).expect("no client deletes a topic").partitions[index.unsigned_abs() as usize]
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = &Arc<PartitionImage>> {
        self.image.topics.all().flat_map(|topic| &topic.partitions)
    }

    /// Returns the active controller, or else a voter.
    pub(super) fn controller(&self) -> i32 {
        self.nodes().iter().find_map(|view| view.node.controller().status().leader).unwrap_or(1)
    }

    pub(super) fn is(&self, id: i32, condition: Condition) -> bool {
        self.members.get(&id).is_some_and(|member| member.condition == condition)
    }

    /// Whether a majority of the voters run and are connected.
    pub(super) fn has_quorum(&self) -> bool {
        let voters = &self.layout.topology.voters;
        let working = voters.iter().filter(|id| self.is(**id, Condition::Healthy) || self.is(**id, Condition::CutOff));
        working.count() > voters.len() / 2
    }

    /// Whether a node serves, and is not fenced if it is a broker.
    pub(super) fn serves(&self, id: i32) -> bool {
        self.members[&id].machine.is_serving()
            && (self.image.brokers.may_lead(id) || !self.layout.topology.brokers.contains(&id))
    }

    /// Whether all nodes are ready, all replicas are in sync and nothing moves.
    pub(super) fn is_settled(&self) -> bool {
        self.members.iter().all(|(id, member)| self.serves(*id) && member.machine.is_ready())
            && self.partitions().all(|partition| is_fully_replicated(partition))
    }
}

/// Shows each partition as its leader, its ISR, its ELR and its replicas.
impl fmt::Display for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let serving: Vec<_> = self.members.keys().filter(|id| self.serves(**id)).collect();
        write!(f, "metadata {}, serving {serving:?}", self.image.applied_index)?;
        let digits = |ids: &[i32]| ids.iter().map(i32::to_string).collect::<String>();
        for topic in self.image.topics.all() {
            write!(f, "; {}", topic.name)?;
            for it in &topic.partitions {
                write!(f, " {}:{}+{}/{}", it.leader, digits(&it.isr), digits(&it.elr), digits(&it.replicas))?;
            }
        }
        Ok(())
    }
}
