//! The simulated cluster, its possible next events and its invariants.

mod faults;
mod log_end;
mod majority;

use std::collections::BTreeSet;
use std::fmt;

use goatq_metadata::election::RestartState;

use super::super::follower::{FetchPosition, ReplicaLog};
use super::super::leader::{IsrProposal, IsrResponse};
use super::controller::{Metadata, index};
use super::log::Record;
use super::node::{Node, Response, Role};
pub(super) use faults::Fault;
pub(super) use log_end::EndState;
use log_end::{Damage, Evidence};
use majority::Action;
pub(super) use majority::{Ending, Majority, RecoveryState};

/// Maximum in-flight fetch requests and responses per follower.
const MAX_FETCHES: usize = 2;

/// How many times each kind of event may occur.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Budget {
    pub(super) appends: u8,
    pub(super) crashes: u8,
    pub(super) fences: u8,
    /// Leader lag checks.
    pub(super) ticks: u8,
    /// Resent proposals.
    pub(super) retries: u8,
    /// Duplicated messages.
    pub(super) repeats: u8,
}

/// Which parts of a fetch can be delayed. Fewer delays allow a deeper search of other events.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Fetches {
    /// The request and the response are one event.
    Immediate,
    /// Responses may be delayed.
    LateResponses,
    /// Requests and responses may be delayed.
    Late,
}

/// How a crash affects a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Disks {
    /// Records are acknowledged after a sync, and synced records survive.
    Synced,
    /// Records are acknowledged immediately, and a crash may lose any of them.
    Cached,
    /// Records are acknowledged after a sync, but the disk returns empty or as an older copy.
    Replaced,
    /// As `Synced`, but one log may lose its end. Restarted replicas compare their logs before they are unfenced.
    Damaged,
}

impl Disks {
    /// Returns whether records are acknowledged before they are synced.
    pub(super) fn acks_before_sync(self) -> bool {
        self == Self::Cached
    }

    /// Returns how the controller classifies a restarted replica.
    pub(super) fn returning(self) -> RestartState {
        match self {
            Self::Synced | Self::Damaged => RestartState::Complete,
            Self::Cached => RestartState::Torn,
            Self::Replaced => RestartState::Unknown,
        }
    }
}

/// The bounds of a simulation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Scope {
    pub(super) nodes: i32,
    pub(super) min_insync: usize,
    pub(super) disks: Disks,
    pub(super) fetches: Fetches,
    /// Whether followers fetch while they sync.
    pub(super) fetch_ahead: bool,
    pub(super) budget: Budget,
    /// Whether high watermarks survive a crash.
    pub(super) checkpoints: bool,
    pub(super) majority: Option<Majority>,
    pub(super) fault: Option<Fault>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) enum Message {
    Fetch { from: i32, to: i32, broker_epoch: i64, sent: FetchPosition, durable_end: i64 },
    Response { to: i32, sent: FetchPosition, response: Response },
    Alter { from: i32, proposal: IsrProposal },
    Altered { to: i32, proposal: IsrProposal, response: IsrResponse },
    Confirm { from: i32, broker_epoch: i64, changed_in: i32 },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Event {
    Learn { node: usize, version: usize },
    Append { node: usize },
    Sync { node: usize },
    Fetch { node: usize },
    Deliver { message: Message, duplicate: bool },
    Tick { node: usize },
    Retry { node: usize },
    Crash { node: usize, kept: usize },
    Restart { node: usize },
    LoseEnd { node: usize, kept: usize, evidence: Evidence },
    Restore { node: usize },
    Resend { node: usize },
    Fence { node: usize },
    Unfence { node: usize },
    Majority(Action),
}

impl Event {
    /// Whether it uses up a budget. The other events are those of a cluster that is left alone.
    pub(super) fn is_limited(&self) -> bool {
        use Event::{Deliver, Fetch, Learn, Majority, Restart, Restore, Sync, Unfence};
        match self {
            Learn { .. } | Sync { .. } | Fetch { .. } | Restart { .. } | Restore { .. } | Unfence { .. } => false,
            Majority(Action::Ask { .. } | Action::Compare { .. } | Action::Confirm { .. }) => false,
            Deliver { duplicate, .. } => *duplicate,
            _ => true,
        }
    }
}

/// A violated invariant.
pub(super) type Violation = String;

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Simulation {
    scope: Scope,
    nodes: Vec<Node>,
    /// Metadata versions, from the oldest that a node still needs to the newest.
    metadata: Vec<(usize, Metadata)>,
    network: BTreeSet<Message>,
    /// The records that any node has treated as committed, which must never be lost.
    committed: Vec<Record>,
    appended: u8,
    damage: Damage,
    /// Whether nodes apply each metadata change at once.
    has_prompt_metadata: bool,
    has_returns: bool,
    has_slow_disks: bool,
}

impl fmt::Debug for Simulation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for node in &self.nodes {
            writeln!(f, "    {node:?}")?;
        }
        writeln!(f, "    newest metadata {:?}", self.newest())?;
        writeln!(f, "    committed {:?}, network {:?}", self.committed, self.network)
    }
}

impl Simulation {
    pub(super) fn new(scope: Scope) -> Self {
        let metadata = vec![(1, Metadata::new(&scope))];
        let nodes = (0..scope.nodes).map(Node::new).collect();
        let mut simulation = Self {
            scope,
            nodes,
            metadata,
            network: BTreeSet::new(),
            committed: Vec::new(),
            appended: 0,
            damage: Damage::NotYet,
            has_prompt_metadata: false,
            has_returns: true,
            has_slow_disks: false,
        };
        for node in 0..simulation.nodes.len() {
            simulation.learn(node, 1);
        }
        simulation
    }

    /// Returns the state after the leader has committed a record that all replicas know of.
    pub(super) fn with_committed_record(mut self) -> Self {
        self.scope.budget.appends += 1;
        let rounds = (0..self.nodes.len()).cycle().take(4 * self.nodes.len());
        let replication = rounds.flat_map(|node| [Event::Fetch { node }, Event::Sync { node }]);
        for event in [Event::Append { node: 0 }].into_iter().chain(replication) {
            self.apply(&event).expect("no fault has occurred");
        }
        assert!(self.nodes.iter().all(|node| node.high_watermark == node.log.end() && node.high_watermark > 0));
        self
    }

    /// Leaves out delays of metadata, which allows a deeper search of other events.
    pub(super) fn with_prompt_metadata(self) -> Self {
        Self { has_prompt_metadata: true, ..self }
    }

    /// Keeps fenced nodes fenced, for the same reason.
    pub(super) fn without_returns(self) -> Self {
        Self { has_returns: false, ..self }
    }

    /// Delays syncs even if no crash is left.
    pub(super) fn with_slow_disks(self) -> Self {
        Self { has_slow_disks: true, ..self }
    }

    /// Returns the state in which the search for a fault begins.
    pub(super) fn to_detect(fault: Fault) -> Self {
        let start = Self::new(fault.scope());
        if fault == Fault::CheckpointTakenForEnd {
            start.with_prompt_metadata().with_committed_record().with_committed_record()
        } else {
            start
        }
    }

    fn newest(&self) -> &Metadata {
        &self.metadata.last().expect("there is always metadata").1
    }

    /// Returns all enabled events.
    pub(super) fn events(&self) -> Vec<Event> {
        let mut events = Vec::new();
        let budget = self.scope.budget;
        for (at, node) in self.nodes.iter().enumerate() {
            let fenced = self.newest().brokers[at].fenced;
            if !fenced && budget.fences > 0 {
                events.push(Event::Fence { node: at });
            }
            if !node.up {
                events.extend((self.has_returns || !fenced).then_some(Event::Restart { node: at }));
                continue;
            }
            if fenced && self.has_returns && !node.end.is_starting() {
                events.push(Event::Unfence { node: at });
            }
            self.events_of(at, node, &mut events);
            self.log_end_events(at, node, &mut events);
        }
        events.extend(self.actions().into_iter().map(Event::Majority));
        for message in &self.network {
            events.push(Event::Deliver { message: message.clone(), duplicate: false });
            if budget.repeats > 0 && !matches!(message, Message::Alter { .. }) {
                events.push(Event::Deliver { message: message.clone(), duplicate: true });
            }
        }
        events
    }

    fn events_of(&self, at: usize, node: &Node, events: &mut Vec<Event>) {
        let budget = self.scope.budget;
        let unknown = self.metadata.iter().map(|(version, _)| *version).filter(|version| *version > node.seen);
        events.extend(unknown.map(|version| Event::Learn { node: at, version }));
        if node.log.durable < node.log.records.len() {
            events.push(Event::Sync { node: at });
        }
        if budget.crashes > 0 {
            let kept = if matches!(self.scope.disks, Disks::Synced | Disks::Damaged) { node.log.durable } else { 0 };
            events.extend((kept..=node.log.records.len()).map(|kept| Event::Crash { node: at, kept }));
        }
        if let Role::Leads(_) = node.role {
            if budget.appends > 0 {
                events.push(Event::Append { node: at });
            }
            if budget.ticks > 0 {
                events.push(Event::Tick { node: at });
            }
            if budget.retries > 0 && node.sent.is_some() {
                events.push(Event::Retry { node: at });
            }
        }
        if let Some((to, sent, durable_end)) = node.next_fetch(&self.scope) {
            let message = Message::Fetch { from: node.id, to, broker_epoch: node.broker_epoch, sent, durable_end };
            let concerns = |message: &&Message| match message {
                Message::Fetch { from, .. } => *from == node.id,
                Message::Response { to, .. } => *to == node.id,
                Message::Alter { .. } | Message::Altered { .. } | Message::Confirm { .. } => false,
            };
            if !self.network.contains(&message) && self.network.iter().filter(concerns).count() < MAX_FETCHES {
                events.push(Event::Fetch { node: at });
            }
        }
    }

    /// Applies an event and checks the invariants.
    pub(super) fn apply(&mut self, event: &Event) -> Result<(), Violation> {
        let before: Vec<(bool, i64)> = self.nodes.iter().map(|node| (node.up, node.high_watermark)).collect();
        self.execute(event);
        if self.has_prompt_metadata {
            self.spread_metadata();
        }
        if self.scope.budget.crashes == 0 && !self.has_slow_disks {
            // With no crashes left, syncing immediately makes no observable difference.
            let scope = self.scope;
            self.nodes.iter_mut().for_each(|node| node.sync(&scope));
        }
        self.prune();
        self.check(&before)
    }

    fn execute(&mut self, event: &Event) {
        match event {
            Event::Learn { node, version } => self.learn(*node, *version),
            Event::Append { node } | Event::Resend { node } => {
                self.scope.budget.appends -= 1;
                self.appended += u8::from(matches!(event, Event::Append { .. }));
                self.nodes[*node].append(self.appended, &self.scope);
            }
            Event::Sync { node } => self.nodes[*node].sync(&self.scope),
            Event::Fetch { node } => self.fetch(*node),
            Event::Deliver { message, duplicate } => {
                if *duplicate {
                    self.scope.budget.repeats -= 1;
                } else {
                    self.network.remove(message);
                }
                self.deliver(message);
            }
            Event::Tick { node } => {
                self.scope.budget.ticks -= 1;
                self.tick(*node);
            }
            Event::Retry { node } => {
                self.scope.budget.retries -= 1;
                if let Some(sent) = self.nodes[*node].sent.clone() {
                    self.altered(*node, &sent, IsrResponse::Unanswered);
                }
            }
            Event::Crash { node, kept } => self.crash(*node, *kept),
            Event::Restart { node } => self.restart(*node),
            Event::LoseEnd { node, kept, evidence } => self.lose_end(*node, *kept, *evidence),
            Event::Restore { node } => self.restore(*node),
            Event::Majority(action) => self.act(action),
            Event::Fence { node } => {
                self.scope.budget.fences -= 1;
                let id = self.nodes[*node].id;
                self.decide(|metadata| metadata.fence(id));
            }
            Event::Unfence { node } => {
                let id = self.nodes[*node].id;
                self.decide(|metadata| metadata.unfence(id));
            }
        }
    }

    /// Has the running nodes apply the newest metadata, and renumbers it so that equal states merge.
    fn spread_metadata(&mut self) {
        let (version, newest) = self.metadata.last().expect("there is always metadata").clone();
        for at in 0..self.nodes.len() {
            if self.nodes[at].up && self.nodes[at].seen < version {
                self.learn(at, version);
            }
            self.nodes[at].seen = 1;
        }
        self.metadata = vec![(1, newest)];
    }

    fn fetch(&mut self, node: usize) {
        let node = &self.nodes[node];
        let Some((to, sent, durable_end)) = node.next_fetch(&self.scope) else { return };
        let request = Message::Fetch { from: node.id, to, broker_epoch: node.broker_epoch, sent, durable_end };
        if self.scope.fetches == Fetches::Late {
            self.network.insert(request);
            return;
        }
        self.deliver(&request);
        let mut responses = self.network.iter().filter(|message| matches!(message, Message::Response { .. }));
        if self.scope.fetches == Fetches::Immediate
            && let Some(response) = responses.next().cloned()
        {
            self.network.remove(&response);
            self.deliver(&response);
        }
    }

    fn decide<T>(&mut self, change: impl FnOnce(&mut Metadata) -> T) -> T {
        let (version, mut metadata) = self.metadata.last().expect("there is always metadata").clone();
        let result = change(&mut metadata);
        if metadata != *self.newest() {
            self.metadata.push((version + 1, metadata));
        }
        result
    }

    fn propose(&mut self, node: usize, proposal: Option<IsrProposal>) {
        let from = self.nodes[node].id;
        self.network.extend(proposal.map(|proposal| Message::Alter { from, proposal }));
    }

    fn learn(&mut self, node: usize, version: usize) {
        let found = self.metadata.iter().find(|(known, _)| *known == version);
        let Some((_, metadata)) = found else { return };
        let proposal = self.nodes[node].apply_metadata(metadata, version, &self.scope);
        self.propose(node, proposal);
    }

    fn tick(&mut self, node: usize) {
        let proposal = self.nodes[node].tick(&self.scope);
        self.propose(node, proposal);
    }

    fn crash(&mut self, node: usize, kept: usize) {
        self.scope.budget.crashes -= 1;
        let id = self.nodes[node].id;
        self.nodes[node].crash(kept, &self.scope);
        self.forget_destroyed();
        self.network.retain(|message| match message {
            Message::Fetch { to, .. } | Message::Response { to, .. } | Message::Altered { to, .. } => *to != id,
            Message::Alter { .. } | Message::Confirm { .. } => true,
        });
    }

    fn restart(&mut self, node: usize) {
        let id = self.nodes[node].id;
        let scope = self.scope;
        let ending = std::mem::take(&mut self.nodes[node].recovery.ending);
        let epoch = self.decide(|metadata| {
            metadata.register(id, ending, &scope);
            metadata.brokers[index(id)].epoch
        });
        let version = self.metadata.last().map_or(0, |(version, _)| *version);
        self.nodes[node].restart(epoch, version, &scope);
        if scope.disks == Disks::Damaged {
            self.open_log(node);
        }
    }

    fn deliver(&mut self, message: &Message) {
        match message {
            Message::Fetch { from, to, broker_epoch, sent, durable_end } => {
                let at = index(*to);
                if !self.nodes[at].up {
                    return;
                }
                let (response, proposal) =
                    self.nodes[at].on_fetch(*from, *broker_epoch, (sent, *durable_end), &self.scope);
                self.network.extend(response.map(|response| Message::Response { to: *from, sent: *sent, response }));
                self.propose(at, proposal);
            }
            Message::Response { to, sent, response } => {
                self.nodes[index(*to)].on_response(sent, response, &self.scope);
                self.settle(index(*to));
            }
            Message::Alter { from, proposal } => {
                let scope = self.scope;
                let response = self.decide(|metadata| metadata.alter(*from, proposal, &scope));
                self.network.insert(Message::Altered { to: *from, proposal: proposal.clone(), response });
            }
            Message::Altered { to, proposal, response } => self.altered(index(*to), proposal, response.clone()),
            &Message::Confirm { from, broker_epoch, changed_in } => {
                self.decide(|metadata| metadata.confirm(from, broker_epoch, changed_in));
            }
        }
    }

    fn altered(&mut self, node: usize, proposal: &IsrProposal, response: IsrResponse) {
        let proposal = self.nodes[node].on_isr_response(proposal, response, &self.scope);
        self.propose(node, proposal);
    }

    /// Drops messages and metadata that can no longer have an effect, to reduce the state space.
    fn prune(&mut self) {
        let known: Vec<i32> = self.nodes.iter().map(|node| node.leader_epoch).collect();
        let newest = self.newest().leader_epoch;
        let marks = self.newest().marks.clone();
        self.network.retain(|message| match message {
            Message::Fetch { to, sent, .. } | Message::Response { to, sent, .. } => {
                sent.leader_epoch >= known[index(*to)]
            }
            Message::Alter { proposal, .. } => proposal.leader_epoch >= newest,
            Message::Confirm { from, .. } => marks.former_syncs(*from).is_some(),
            Message::Altered { response: IsrResponse::Superseded, .. } => false,
            Message::Altered { to, proposal, .. } => proposal.leader_epoch >= known[index(*to)],
        });
        let slowest = self.nodes.iter().map(|node| node.seen).min().unwrap_or(0);
        let last = self.metadata.len() - 1;
        let mut at = 0;
        self.metadata.retain(|(version, _)| {
            at += 1;
            *version > slowest || at > last
        });
    }

    fn check(&mut self, before: &[(bool, i64)]) -> Result<(), Violation> {
        if self.damage == Damage::Unnoticed {
            let short = self.nodes.iter().find(|node| node.log.end() < node.high_watermark);
            return short.map_or(Ok(()), |node| Err(format!("node {} truncated below its high watermark", node.id)));
        }
        for (at, (was_up, high_watermark)) in before.iter().enumerate() {
            let node = &self.nodes[at];
            if let Some(halted) = &node.halted {
                return Err(format!("node {at} stopped: {halted}"));
            }
            if *was_up && node.up && !node.is_removed() && node.high_watermark < *high_watermark {
                return Err(format!("the high watermark of node {at} decreased"));
            }
            let visible = node.log.below(node.high_watermark);
            let common = visible.len().min(self.committed.len());
            if visible[..common] != self.committed[..common] {
                return Err(format!("node {at} exposes records that differ from the committed ones"));
            }
            if visible.len() > common {
                self.committed = visible.to_vec();
            }
        }
        self.check_leaders()?;
        self.check_eligible()
    }

    fn check_leaders(&self) -> Result<(), Violation> {
        let newest = self.newest();
        let mut epochs = BTreeSet::new();
        for node in &self.nodes {
            let Role::Leads(leader) = &node.role else { continue };
            if !epochs.insert(leader.epoch()) {
                return Err(format!("two leaders in epoch {}", leader.epoch()));
            }
            let is_newest = leader.epoch() == newest.leader_epoch;
            if is_newest && !node.log.records.starts_with(&self.committed) {
                return Err(format!("leader {} lacks committed records", node.id));
            }
        }
        Ok(())
    }

    /// Checks that every replica eligible for leadership has the committed records that the controller expects.
    fn check_eligible(&self) -> Result<(), Violation> {
        let newest = self.newest();
        for id in newest.isr.iter().chain(&newest.elr) {
            let node = &self.nodes[index(*id)];
            // A loss only becomes visible when the node restarts.
            let lossy = self.scope.disks != Disks::Synced && (!node.up || node.end.is_starting());
            let trusted = match self.scope.majority {
                Some(_) => self.trusted_records(node),
                None => (!lossy).then_some(&node.log.records[..node.log.durable]),
            };
            if trusted.is_some_and(|records| !records.starts_with(&self.committed)) {
                return Err(format!("replica {id} is eligible to lead but lacks committed records"));
            }
        }
        Ok(())
    }
}
