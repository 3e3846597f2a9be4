//! The events of [`Disks::Damaged`]: one log loses its end, and the replicas follow the table in [`log_end`].
//!
//! A leader must have every committed record that some disk still holds, and all of them if the replica knows exactly
//! what it has lost. The exception is [`Damage::Unnoticed`].

use goatq_metadata::decide::losses::ShortReplica;
use goatq_protocol::Uuid;
use goatq_storage::log::Loss;

use super::{Disks, Event, Fault, Message, Simulation, index};
use crate::replication::follower::ReplicaLog;
use crate::replication::leader::IsrProposal;
use crate::replication::log_end::{
    self, Comparison, DivergedStep, Divergence, OpenedEnd, OwnEnd, PeerEnd, Restore, RestoreStep, Stage,
};
use crate::replication::model::node::{Node, Role};
use crate::replication::returning::{MissingRecords, Opened, missing_records};

/// What tells a replica that its log has lost its end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(in crate::replication::model) enum Evidence {
    /// The damage looks like a torn write.
    Nothing,
    /// Intact batches follow the damage.
    LaterBatches,
    /// An old checkpoint covers the first lost record.
    Checkpoint,
    /// A clean shutdown has saved the end offset and the epoch.
    CleanShutdown,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Damage {
    NotYet,
    Done {
        node: usize,
        evidence: Evidence,
    },
    /// The replica cannot prove its loss, and has started while another was down. It may lead without committed records.
    /// The others must still keep those below their high watermarks.
    Unnoticed,
}

/// A node's knowledge of its log's end.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(in crate::replication::model) struct EndState {
    pub(in crate::replication::model) opened: OpenedEnd,
    /// Where the records begin that it has to compare with the leader's.
    pub(in crate::replication::model) disputed: Option<i64>,
    missing: Option<MissingRecords>,
    is_clean: bool,
    former_epoch: Option<i32>,
    restore: Option<(Stage, Restore)>,
}

impl EndState {
    pub(super) fn is_starting(&self) -> bool {
        matches!(self.restore, Some((Stage::Starting, _)))
    }
}

impl Simulation {
    pub(super) fn log_end_events(&self, at: usize, node: &Node, events: &mut Vec<Event>) {
        if self.scope.disks != Disks::Damaged {
            return;
        }
        if node.end.restore.is_some() {
            events.push(Event::Restore { node: at });
        }
        if self.scope.budget.crashes > 0 && self.damage == Damage::NotYet {
            for evidence in [Evidence::Nothing, Evidence::LaterBatches, Evidence::Checkpoint, Evidence::CleanShutdown] {
                events.extend((0..node.log.durable).map(|kept| Event::LoseEnd { node: at, kept, evidence }));
            }
        }
        let lacks_last = self.appended > 0 && node.log.records.iter().all(|record| record.value != self.appended);
        if self.scope.budget.appends > 0 && lacks_last && matches!(node.role, Role::Leads(_)) {
            events.push(Event::Resend { node: at });
        }
    }

    pub(super) fn lose_end(&mut self, at: usize, kept: usize, evidence: Evidence) {
        let former = self.nodes[at].log.clone();
        self.damage = Damage::Done { node: at, evidence };
        self.crash(at, kept);
        let node = &mut self.nodes[at];
        let end = node.log.end();
        let loss = match evidence {
            Evidence::Nothing => None,
            Evidence::LaterBatches => Some(Loss { until: None }),
            Evidence::Checkpoint => Some(Loss { until: Some(end + 1) }),
            Evidence::CleanShutdown => Some(Loss { until: Some(former.end()) }),
        };
        node.end.is_clean = evidence == Evidence::CleanShutdown;
        node.end.missing = missing_records(&Opened { end, loss, after_crash: !node.end.is_clean, ..Opened::default() });
        node.end.former_epoch = match evidence {
            Evidence::Nothing | Evidence::LaterBatches => node.log.last_epoch(),
            Evidence::Checkpoint => Some(former.records[kept].epoch),
            Evidence::CleanShutdown => former.last_epoch(),
        };
    }

    /// Stops requiring the committed records of which a crash has left neither a copy nor a trace.
    pub(super) fn forget_destroyed(&mut self) {
        if matches!(self.damage, Damage::Done { evidence, .. } if evidence != Evidence::CleanShutdown) {
            let held = |node: &Node| node.log.records.iter().zip(&self.committed).take_while(|(a, b)| a == b).count();
            let longest = self.nodes.iter().map(held).max().unwrap_or(0);
            self.committed.truncate(longest);
        }
    }

    /// Opens the log of a node that has registered as fenced, and reports its loss.
    pub(super) fn open_log(&mut self, at: usize) {
        let id = self.nodes[at].id;
        let scope = self.scope;
        let is_eligible = log_end::is_eligible(&self.newest().image(), id);
        let end = &mut self.nodes[at].end;
        let missing = end.missing.take();
        end.opened = OpenedEnd::new(!end.is_clean, missing, is_eligible);
        match (scope.fault, end.opened.lost_until) {
            (Some(Fault::TornEndTrusted), None) | (Some(Fault::CheckpointTakenForEnd), Some(_)) => {
                end.opened.is_uncertain = false;
            }
            (Some(Fault::ShortReplicaReturns), Some(_)) => (end.opened.lost_until, end.former_epoch) = (Some(0), None),
            _ => {}
        }
        end.restore = Some((Stage::Starting, Restore::new(id, Stage::Starting, end.opened)));
        if let Some(missing) = missing {
            let certain = missing != MissingRecords::Suspected;
            let state = ShortReplica { topic_id: Uuid::ZERO, partition: 0, certain }.restart_state();
            self.decide(|metadata| metadata.report(id, state));
        }
        self.learn(at, self.metadata.last().map_or(0, |(version, _)| *version));
    }

    /// Asks the running replicas, and takes one step.
    pub(super) fn restore(&mut self, at: usize) {
        let Some((stage, mut restore)) = self.nodes[at].end.restore.take() else { return };
        let assigned = self.newest().image();
        let Node { id, broker_epoch, ref log, end: EndState { opened, former_epoch, .. }, .. } = self.nodes[at];
        let own = OwnEnd { end: log.end(), durable_end: log.durable_end(), last_epoch: log.last_epoch(), former_epoch };
        let others = self.nodes.iter().filter(|other| other.up && other.id != id);
        let peers: Vec<_> = others.map(|other| peer_end(other, own.end)).collect();
        match restore.next_step(&assigned, own, &peers) {
            (RestoreStep::Copy, source) => {
                let record = self.nodes[index(source.expect("a source"))].log.from(own.end)[0];
                self.nodes[at].log.records.push(record);
                self.nodes[at].sync(&self.scope);
            }
            (RestoreStep::Lead, _) => {
                let leader_epoch = assigned.leader_epoch;
                let partition_epoch = assigned.partition_epoch;
                let proposal = IsrProposal { leader_epoch, partition_epoch, isr: vec![(id, broker_epoch)], attempt: 1 };
                self.network.insert(Message::Alter { from: id, proposal });
            }
            (RestoreStep::Done, _) if stage == Stage::Starting => {
                let is_damaged = matches!(self.damage, Damage::Done { node, .. } if node == at);
                let is_short = is_damaged && !log.records.starts_with(&self.committed);
                if is_short && log_end::is_eligible(&assigned, id) && self.nodes.iter().any(|node| !node.up) {
                    self.damage = Damage::Unnoticed;
                }
                self.nodes[at].sync(&self.scope);
                let next = (Stage::Running, Restore::new(id, Stage::Running, opened));
                self.nodes[at].end.restore = next.1.is_needed(&assigned).then_some(next);
                return self.execute(&Event::Unfence { node: at });
            }
            (RestoreStep::Done | RestoreStep::StayOffline, _) => return,
            (RestoreStep::Wait, _) => {}
        }
        self.nodes[at].end.restore = Some((stage, restore));
    }

    /// Compares a follower's disputed records with its leader's.
    pub(super) fn settle(&mut self, at: usize) {
        let Some(from) = self.nodes[at].end.disputed.take() else { return };
        let Role::Follows(_, leader) = self.nodes[at].role else { return };
        let leader = &self.nodes[index(leader)].log;
        let theirs = leader.from(from.min(leader.end()));
        let node = &mut self.nodes[at];
        let shared = node.log.from(from).iter().zip(&theirs).take_while(|(own, copy)| own.value == copy.value).count();
        let is_same = shared > 0 && from + shared as i64 >= node.high_watermark;
        let comparison = Some(if is_same { Comparison::SameRecords } else { Comparison::OtherRecords });
        let divergence = Divergence { opened: node.end.opened, is_committed: from < node.high_watermark, comparison };
        match divergence.next_step() {
            DivergedStep::Truncate => node.end.opened.may_be_committed = false,
            DivergedStep::Replace => {
                node.log.truncate(from);
                node.log.records.extend(&theirs[..shared]);
                node.sync(&self.scope);
            }
            DivergedStep::Halt => node.role = Role::Idle,
            DivergedStep::Compare | DivergedStep::FetchAgain => {}
        }
    }
}

pub(super) fn peer_end(node: &Node, offset: i64) -> PeerEnd {
    let previous = node.log.below(offset).last().filter(|_| offset <= node.log.end());
    PeerEnd {
        node: node.id,
        end: node.log.end(),
        last_epoch: node.log.last_epoch().unwrap_or(-1),
        previous_epoch: previous.map_or(-1, |record| record.epoch),
        has_records: offset < node.log.end(),
        has_gap: false,
    }
}
