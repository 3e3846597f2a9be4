//! The events of a scope with a [`Majority`]: comparisons after a crash, clean restarts, lost disks, and changes of the
//! durability and the replicas. Each question, copy and proposal of a comparison is a separate event.

use std::collections::BTreeMap;

use goatq_metadata::durability::{ALL_SYNCS, CommitPolicy, Durability};
use goatq_metadata::image::PartitionImage;

use super::log_end::peer_end;
use super::{Event, Fault, Message, Simulation, Violation, index};
use crate::replication::follower::ReplicaLog;
use crate::replication::leader::IsrProposal;
use crate::replication::log_end::OwnEnd;
use crate::replication::log_end::recovery::{RecoveryStep, Witness, next_step};
use crate::replication::model::controller::Metadata;
use crate::replication::model::log::Record;
use crate::replication::model::node::{Node, Role};

/// Enough rounds for every record to be copied, and for every replica to rejoin.
const MAX_ROUNDS: usize = 40;

/// The partition at the start, and how many times each further kind of event may occur.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(in crate::replication::model) struct Majority {
    /// `None` leaves the durability and the minimum ISR to their defaults.
    pub(in crate::replication::model) durability: Option<Durability>,
    /// The nodes beyond the replication factor are for reassignments.
    pub(in crate::replication::model) factor: i32,
    pub(in crate::replication::model) stops: u8,
    pub(in crate::replication::model) wipes: u8,
    pub(in crate::replication::model) changes: u8,
    pub(in crate::replication::model) moves: u8,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::replication::model) enum Action {
    Ask {
        node: usize,
        peer: usize,
    },
    Compare {
        node: usize,
    },
    Confirm {
        node: usize,
    },
    Stop {
        node: usize,
    },
    Wipe {
        node: usize,
    },
    Configure(CommitPolicy),
    /// Without a target, cancels the reassignment.
    Reassign(Option<Vec<i32>>),
}

/// How a node's last process has ended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(in crate::replication::model) enum Ending {
    #[default]
    Crash,
    Clean,
    LostDisk,
}

/// What a node knows for these events.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(in crate::replication::model) struct RecoveryState {
    pub(in crate::replication::model) applied: Option<Metadata>,
    pub(super) ending: Ending,
    /// The responses so far, each with the first record that this node lacks.
    witnesses: BTreeMap<i32, (Witness, Option<Record>)>,
}

impl RecoveryState {
    pub(in crate::replication::model) fn with(applied: &Metadata) -> Self {
        Self { applied: Some(applied.clone()), ..Self::default() }
    }
}

impl Simulation {
    pub(super) fn actions(&self) -> Vec<Action> {
        let mut actions = Vec::new();
        let Some(budget) = self.scope.majority else { return actions };
        for (at, node) in self.nodes.iter().enumerate() {
            if !node.up {
                actions.extend((budget.wipes > 0).then_some(Action::Wipe { node: at }));
                continue;
            }
            actions.extend((budget.stops > 0).then_some(Action::Stop { node: at }));
            let Some(applied) = &node.recovery.applied else { continue };
            if applied.leader < 0 && applied.marks.may_recover(&applied.image(), node.id) {
                let peers = applied.replicas.iter().filter(|id| !node.recovery.witnesses.contains_key(id));
                let running = peers.map(|id| index(*id)).filter(|peer| *peer != at && self.nodes[*peer].up);
                actions.extend(running.map(|peer| Action::Ask { node: at, peer }));
                actions.push(Action::Compare { node: at });
            }
            actions.extend(self.change_to_confirm(node).map(|_| Action::Confirm { node: at }));
        }
        if budget.changes > 0 {
            actions.extend(self.policies().into_iter().map(Action::Configure));
        }
        if budget.moves > 0 {
            actions.extend(self.targets().into_iter().map(Action::Reassign));
        }
        actions
    }

    /// Returns the policies that differ in one setting. A set durability stays set.
    fn policies(&self) -> Vec<CommitPolicy> {
        let current = self.newest().policy;
        let durabilities = [Durability::FsyncMajority, Durability::Fsync];
        let mut policies = durabilities.map(|it| CommitPolicy { durability: Some(it), ..current }).to_vec();
        if self.scope.majority.is_some_and(|majority| majority.durability.is_none()) {
            // No durability survives a lost disk with a minimum of 1.
            let minimums = [None, Some(2), Some(3), Some(self.scope.min_insync)];
            policies.extend(minimums.map(|min_insync| CommitPolicy { min_insync, ..current }));
            policies.push(CommitPolicy { durability: None, ..current });
            policies.push(CommitPolicy { allows_unclean: !current.allows_unclean, ..current });
        }
        policies.retain(|policy| *policy != current);
        policies
    }

    /// Returns the reassignments that add, remove or replace one replica, and a cancellation.
    fn targets(&self) -> Vec<Option<Vec<i32>>> {
        let current = self.newest().image().assigned_replicas();
        let spare = Vec::from_iter((0..self.scope.nodes).find(|id| !current.contains(id)));
        let mut targets = vec![None, Some([&current[..], &spare].concat())];
        for removed in &current {
            let kept: Vec<i32> = current.iter().copied().filter(|id| id != removed).collect();
            targets.extend([Some([&kept[..], &spare].concat()), Some(kept)]);
        }
        targets.retain(|target| target.as_ref().is_none_or(|target| !target.is_empty()));
        targets
    }

    fn change_to_confirm(&self, node: &Node) -> Option<i32> {
        let applied = node.recovery.applied.as_ref().filter(|applied| applied.marks.is_changing())?;
        if node.log.durable_end() < node.log.end() {
            return None;
        }
        let leader = if self.scope.fault == Some(Fault::FollowerConfirmsFirst) { node.id } else { applied.leader };
        applied.marks.change_to_confirm(&PartitionImage { leader, ..applied.image() }, node.id)
    }

    pub(super) fn act(&mut self, action: &Action) {
        let scope = self.scope;
        let budget = self.scope.majority.as_mut().expect("the scope has these events");
        match *action {
            Action::Ask { node, peer } => self.ask(node, peer),
            Action::Compare { node } => self.compare(node),
            Action::Confirm { node } => {
                let Node { id: from, broker_epoch, .. } = self.nodes[node];
                let change = self.change_to_confirm(&self.nodes[node]);
                self.network.extend(change.map(|changed_in| Message::Confirm { from, broker_epoch, changed_in }));
            }
            Action::Stop { node } => {
                budget.stops -= 1;
                self.scope.budget.crashes += 1;
                self.crash(node, self.nodes[node].log.records.len());
                self.nodes[node].recovery.ending = Ending::Clean;
            }
            Action::Wipe { node } => {
                budget.wipes -= 1;
                self.nodes[node].crash(0, &scope);
                self.nodes[node].recovery.ending = Ending::LostDisk;
            }
            Action::Configure(policy) => {
                budget.changes -= 1;
                self.decide(|metadata| metadata.configure(policy, &scope));
            }
            Action::Reassign(ref target) => {
                budget.moves -= 1;
                self.decide(|metadata| metadata.reassign(target.as_deref()));
            }
        }
    }

    fn ask(&mut self, at: usize, peer: usize) {
        let own = &self.nodes[at];
        let other = &self.nodes[peer];
        let fenced = if self.scope.fault == Some(Fault::NoFence) { own } else { other };
        let partition_epoch = fenced.recovery.applied.as_ref().map_or(-1, |applied| applied.partition_epoch);
        let witness = Witness { log: peer_end(other, own.log.end()), start: 0, is_refuted: false, partition_epoch };
        let next = other.log.records.get(own.log.records.len()).copied();
        self.nodes[at].recovery.witnesses.insert(witness.log.node, (witness, next));
    }

    fn compare(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        let responses = std::mem::take(&mut node.recovery.witnesses);
        let Some(applied) = &node.recovery.applied else { return };
        let log = &node.log;
        let own =
            OwnEnd { end: log.end(), durable_end: log.durable_end(), last_epoch: log.last_epoch(), former_epoch: None };
        let witnesses: Vec<Witness> = responses.values().map(|(witness, _)| *witness).collect();
        let step = match self.scope.fault {
            Some(Fault::NoComparison) => RecoveryStep::Lead,
            _ => next_step(node.id, &applied.image(), &applied.marks, own, &witnesses),
        };
        match step {
            RecoveryStep::CopyFrom(source) => node.log.records.extend(responses[&source].1),
            RecoveryStep::Lead if own.durable_end == own.end => {
                let Metadata { leader_epoch, partition_epoch, .. } = *applied;
                let isr = vec![(node.id, node.broker_epoch)];
                self.propose(at, Some(IsrProposal { leader_epoch, partition_epoch, isr, attempt: 1 }));
            }
            RecoveryStep::Lead | RecoveryStep::Await(_) => {}
            RecoveryStep::StartAt(_) => unreachable!("the model deletes no records"),
        }
    }

    /// Returns the part of an eligible replica's log that the controller trusts to have the committed records.
    pub(super) fn trusted_records<'a>(&self, node: &'a Node) -> Option<&'a [Record]> {
        let newest = self.newest();
        if newest.marks.is_crashed(node.id) || node.recovery.ending == Ending::LostDisk {
            return None;
        }
        if newest.policy.needed_syncs(&newest.image()) == ALL_SYNCS && newest.marks.former_syncs(node.id).is_none() {
            return Some(&node.log.records[..node.log.durable]);
        }
        (node.up || node.recovery.ending == Ending::Clean).then_some(&node.log.records[..])
    }

    /// Checks liveness: once the faults end, the nodes that are not `lost` commit a new record. If none is lost, all
    /// marks and reassignments end too.
    pub(in crate::replication::model) fn check_progress(mut self, lost: &[usize]) -> Result<(), Violation> {
        for &node in lost {
            self.force(&Event::Crash { node, kept: self.nodes[node].log.durable })?;
            self.force(&Event::Fence { node })?;
        }
        let earlier = self.appended;
        for round in 0..MAX_ROUNDS {
            for event in self.events() {
                let is_wanted = match &event {
                    Event::Restart { node } => !lost.contains(node),
                    Event::Learn { version, .. } => self.metadata.last().is_some_and(|(last, _)| last == version),
                    _ => !event.is_limited(),
                };
                if is_wanted && self.events().contains(&event) {
                    self.apply(&event)?;
                }
            }
            self.spread_metadata();
            let newest = self.newest();
            let is_settled = !lost.is_empty() || (newest.marks.is_empty() && !newest.image().is_reassigning());
            if is_settled && self.committed.last().is_some_and(|record| record.value > earlier) {
                return Ok(());
            }
            let Some(node) = self.nodes.iter().position(|node| matches!(node.role, Role::Leads(_))) else { continue };
            if self.nodes[node].log.records.last().is_none_or(|record| record.value <= earlier) {
                self.force(&Event::Append { node })?;
            } else if round == MAX_ROUNDS / 2 {
                // Only this ends the wait for a lost replica that was about to join.
                self.force(&Event::Tick { node })?;
            }
        }
        Err(format!("no progress without nodes {lost:?}\n{self:?}"))
    }

    /// Applies an event outside the budget.
    fn force(&mut self, event: &Event) -> Result<(), Violation> {
        let budget = &mut self.scope.budget;
        match event {
            Event::Append { .. } => budget.appends += 1,
            Event::Crash { .. } => budget.crashes += 1,
            Event::Fence { .. } => budget.fences += 1,
            Event::Tick { .. } => budget.ticks += 1,
            _ => {}
        }
        self.apply(event)
    }

    /// Applies steps such as `append 0, fetch 1 2` outside the budget. A crash loses all that is not synced.
    pub(in crate::replication::model) fn after(mut self, script: &str) -> Self {
        self.has_slow_disks = true;
        for (verb, nodes) in script.split(',').filter_map(|step| step.trim().split_once(' ')) {
            for node in nodes.split(' ').map(|node| node.parse().expect("a node")) {
                let event = match verb {
                    "append" => Event::Append { node },
                    "fetch" => Event::Fetch { node },
                    "sync" => Event::Sync { node },
                    "crash" => Event::Crash { node, kept: self.nodes[node].log.durable },
                    "restart" => Event::Restart { node },
                    "fence" => Event::Fence { node },
                    "unfence" => Event::Unfence { node },
                    "learn" => Event::Learn { node, version: self.metadata.last().map_or(0, |(version, _)| *version) },
                    _ => panic!("unknown step {verb}"),
                };
                self.force(&event).expect("the script alone violates nothing");
            }
        }
        Self { has_slow_disks: false, ..self }
    }
}
