//! The model's controller: one partition and its brokers, driven by the real controller logic.

use goatq_metadata::decide::alter_partition::{AlterPartitionError, NewIsr, check_marked_isr};
use goatq_metadata::durability::{CommitPolicy, Durability, Marks};
use goatq_metadata::election::{Change, Reassigned, RestartState};
use goatq_metadata::image::PartitionImage;
use goatq_metadata::record::NO_LEADER_CHANGE;
use goatq_protocol::Uuid;

use super::super::leader::{IsrProposal, IsrResponse};
use super::simulation::{Disks, Ending, Fault, Scope};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Broker {
    pub(super) epoch: i64,
    pub(super) fenced: bool,
}

/// One version of the metadata, which nodes receive atomically.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Metadata {
    pub(super) leader: i32,
    pub(super) leader_epoch: i32,
    pub(super) partition_epoch: i32,
    pub(super) isr: Vec<i32>,
    pub(super) elr: Vec<i32>,
    last_known_elr: Vec<i32>,
    pub(super) replicas: Vec<i32>,
    adding: Vec<i32>,
    removing: Vec<i32>,
    pub(super) policy: CommitPolicy,
    pub(super) marks: Marks,
    pub(super) brokers: Vec<Broker>,
}

pub(super) fn index(id: i32) -> usize {
    usize::try_from(id).expect("ids of the model are small")
}

impl Metadata {
    pub(super) fn new(scope: &Scope) -> Self {
        let isr: Vec<i32> = (0..scope.majority.map_or(scope.nodes, |majority| majority.factor)).collect();
        let brokers = (0..scope.nodes).map(|id| Broker { epoch: i64::from(id), fenced: false }).collect();
        Self {
            leader: 0,
            leader_epoch: 1,
            partition_epoch: 1,
            replicas: isr.clone(),
            adding: Vec::new(),
            removing: Vec::new(),
            policy: match scope.majority.map_or(Some(Durability::Fsync), |majority| majority.durability) {
                Some(durability) => CommitPolicy::fixed(durability, scope.min_insync),
                None => CommitPolicy { durability: None, min_insync: None, allows_unclean: false },
            },
            marks: Marks::default(),
            isr,
            elr: Vec::new(),
            last_known_elr: Vec::new(),
            brokers,
        }
    }

    /// Returns the syncs that a leader waits for.
    pub(super) fn needed_syncs(&self, scope: &Scope) -> usize {
        if scope.fault == Some(Fault::OneSyncCommits) { 1 } else { self.policy.needed_syncs(&self.image()) }
    }

    /// Returns a leader's minimum ISR.
    pub(super) fn needed_in_sync(&self, scope: &Scope) -> usize {
        let mut policy = self.policy;
        if scope.fault == Some(Fault::MinInsyncIgnored) {
            policy.min_insync = Some(1);
        }
        policy.needed_in_sync(&self.image())
    }

    pub(super) fn image(&self) -> PartitionImage {
        PartitionImage {
            leader: self.leader,
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            replicas: self.replicas.clone(),
            isr: self.isr.clone(),
            elr: self.elr.clone(),
            last_known_elr: self.last_known_elr.clone(),
            unclean_epoch: -1,
            directories: Vec::new(),
            adding_replicas: self.adding.clone(),
            removing_replicas: self.removing.clone(),
        }
    }

    /// Computes a partition change and applies it.
    fn change(&mut self, change: impl FnOnce(Change<'_>) -> Change<'_>) {
        let image = self.image();
        let unchanged = Change::of(&image, self.policy, self.marks.clone());
        let (record, marks) = change(unchanged).completed(self.alive()).finish(Uuid::ZERO, 0);
        self.marks = marks;
        let Some(record) = record else { return };
        self.partition_epoch += 1;
        if record.leader != NO_LEADER_CHANGE {
            self.leader = record.leader;
            self.leader_epoch += 1;
        }
        self.isr = record.isr.unwrap_or_else(|| self.isr.clone());
        self.elr = record.elr.unwrap_or_else(|| self.elr.clone());
        self.last_known_elr = record.last_known_elr.unwrap_or_else(|| self.last_known_elr.clone());
        self.replicas = record.replicas.unwrap_or(image.replicas);
        self.adding = record.adding_replicas.unwrap_or(image.adding_replicas);
        self.removing = record.removing_replicas.unwrap_or(image.removing_replicas);
    }

    pub(super) fn configure(&mut self, policy: CommitPolicy, scope: &Scope) {
        let former = std::mem::replace(&mut self.policy, policy);
        let former = if scope.fault == Some(Fault::FormerSyncsForgotten) { policy } else { former };
        self.change(|change| change.changed_from(former));
    }

    pub(super) fn reassign(&mut self, target: Option<&[i32]>) {
        let image = self.image();
        let to = target.map_or_else(|| Reassigned::cancelled(&image), |target| Reassigned::to(&image, target));
        if self.isr.iter().any(|id| to.replicas.contains(id)) {
            self.change(|change| change.reassigned(to, |_| Uuid::ZERO));
        }
    }

    pub(super) fn confirm(&mut self, id: i32, broker_epoch: i64, changed_in: i32) {
        if self.brokers[index(id)].epoch == broker_epoch {
            self.change(|change| change.confirmed(id, changed_in));
        }
    }

    fn alive(&self) -> impl Fn(i32) -> bool + use<> {
        let fenced: Vec<bool> = self.brokers.iter().map(|broker| broker.fenced).collect();
        move |id| !fenced[index(id)]
    }

    pub(super) fn fence(&mut self, id: i32) {
        self.brokers[index(id)].fenced = true;
        let alive = self.alive();
        self.change(|change| change.offline(id, alive));
    }

    pub(super) fn unfence(&mut self, id: i32) {
        self.brokers[index(id)].fenced = false;
        let alive = self.alive();
        self.change(|change| change.ready(alive));
    }

    /// Registers a restarted broker.
    pub(super) fn register(&mut self, id: i32, ending: Ending, scope: &Scope) {
        let newest = self.brokers.iter().map(|broker| broker.epoch).max().unwrap_or(0);
        self.brokers[index(id)] = Broker { epoch: newest + 1, fenced: scope.disks == Disks::Damaged };
        let trusted = scope.fault == Some(Fault::LossyStaysEligible);
        let returning = if trusted { RestartState::Complete } else { scope.disks.returning() };
        match ending {
            Ending::Crash => {
                let alive = self.alive();
                let others = |other| other != id && alive(other);
                self.change(|change| change.crashed(id, returning, others).ready(&alive));
            }
            Ending::Clean => {
                if scope.fault == Some(Fault::CleanRestartClearsMark) && self.marks.is_crashed(id) {
                    self.marks = Marks::default();
                }
                self.report(id, RestartState::Complete);
            }
            Ending::LostDisk => {
                let marks = self.marks.clone();
                self.report(id, RestartState::Unknown);
                if scope.fault == Some(Fault::LostDiskCounts) {
                    self.marks = marks;
                }
            }
        }
    }

    /// Handles what a restarted broker has found on its disk.
    pub(super) fn report(&mut self, id: i32, returning: RestartState) {
        let alive = self.alive();
        let others = |other| other != id && alive(other);
        self.change(|change| change.restarted(id, returning, others).ready(&alive));
    }

    /// Handles a leader's ISR proposal.
    pub(super) fn alter(&mut self, from: i32, proposal: &IsrProposal, scope: &Scope) -> IsrResponse {
        let mut new = NewIsr {
            topic_id: Uuid::ZERO,
            partition: 0,
            leader_epoch: proposal.leader_epoch,
            partition_epoch: proposal.partition_epoch,
            isr: proposal.isr.clone(),
        };
        match scope.fault {
            Some(Fault::PartitionEpochNotChecked) if from == self.leader => {
                new.partition_epoch = self.partition_epoch;
            }
            Some(Fault::BrokerEpochNotChecked) => new.isr.iter_mut().for_each(|(_, epoch)| *epoch = -1),
            _ => {}
        }
        let epoch_of = |id: i32| self.brokers.get(index(id)).filter(|broker| !broker.fenced).map(|broker| broker.epoch);
        match check_marked_isr(&self.image(), &self.marks, from, &new, epoch_of) {
            Ok(()) => {
                let isr: Vec<i32> = new.isr.iter().map(|(id, _)| *id).collect();
                let before = self.partition_epoch;
                let alive = self.alive();
                self.change(|change| change.in_sync(isr.clone(), &alive).ready(&alive));
                self.partition_epoch = before + 1;
                if self.leader_epoch > proposal.leader_epoch {
                    return IsrResponse::Superseded;
                }
                IsrResponse::Altered { partition_epoch: self.partition_epoch, isr }
            }
            Err(AlterPartitionError::Ineligible(_)) => IsrResponse::Ineligible,
            Err(_) => IsrResponse::Superseded,
        }
    }
}
