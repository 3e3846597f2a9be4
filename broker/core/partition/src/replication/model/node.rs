//! A model node: its log, its view of the metadata and the resulting role.

use std::time::Duration;

use goatq_metadata::durability::Durability;

use super::super::follower::{FetchPosition, FetchRejection, Follower, Halt, ReplicaLog, Step};
use super::super::leader::{
    BrokerStatus, Effects, FollowerFetch, IsrProposal, IsrResponse, Leader, LeaderStart, Replicas, has_diverged,
};
use super::super::log_end::{DivergedStep, Divergence};
use super::controller::{Broker, Metadata, index};
use super::log::{ModelLog, Record, spans};
use super::simulation::{EndState, Fault, RecoveryState, Scope};

/// The time of every event except the leader's lag check, which runs at [`LATE`].
pub(super) const NOW: Duration = Duration::from_secs(1);
pub(super) const LATE: Duration = Duration::from_secs(100);
const MAX_LAG: Duration = Duration::from_secs(10);
const NO_BACKOFF: Duration = Duration::ZERO;

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum Role {
    Idle,
    Leads(Leader),
    Follows(Follower, i32),
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) enum Response {
    Records { records: Vec<Record>, high_watermark: i64 },
    Diverging { epoch: i32, end_offset: i64 },
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Node {
    pub(super) id: i32,
    pub(super) up: bool,
    /// The metadata version that the node has applied.
    pub(super) seen: usize,
    pub(super) leader_epoch: i32,
    pub(super) broker_epoch: i64,
    brokers: Vec<Broker>,
    pub(super) log: ModelLog,
    pub(super) high_watermark: i64,
    pub(super) role: Role,
    /// The in-flight proposal.
    pub(super) sent: Option<IsrProposal>,
    /// Why the node halted the partition.
    pub(super) halted: Option<String>,
    pub(super) end: EndState,
    pub(super) recovery: RecoveryState,
}

fn broker_status(brokers: &[Broker], id: i32) -> Option<BrokerStatus> {
    let broker = brokers.get(index(id))?;
    Some(BrokerStatus { epoch: broker.epoch, may_join: !broker.fenced })
}

impl Node {
    pub(super) fn new(id: i32) -> Self {
        Self {
            id,
            up: true,
            seen: 0,
            leader_epoch: 0,
            broker_epoch: i64::from(id),
            brokers: Vec::new(),
            log: ModelLog::default(),
            high_watermark: 0,
            role: Role::Idle,
            sent: None,
            halted: None,
            end: EndState::default(),
            recovery: RecoveryState::default(),
        }
    }

    /// Applies effects and returns the proposal to send, if any.
    pub(super) fn apply_effects(&mut self, effects: Effects, scope: &Scope) -> Option<IsrProposal> {
        if let Some(high_watermark) = effects.high_watermark {
            self.high_watermark = high_watermark;
        }
        let proposal = effects.proposal?;
        self.sent = Some(proposal.clone());
        if scope.fault == Some(Fault::PendingIsrIgnored)
            && let Role::Leads(leader) = &mut self.role
        {
            let forgotten = leader.on_isr_response(&proposal, IsrResponse::Ineligible);
            self.high_watermark = forgotten.high_watermark.unwrap_or(self.high_watermark);
        }
        Some(proposal)
    }

    /// Returns the offset that the node treats as its durable end.
    fn durable_end(&self, scope: &Scope) -> i64 {
        let counts_unsynced = self.is_cached() || scope.fault == Some(Fault::LeaderCountsUnsynced);
        if counts_unsynced { self.log.end() } else { self.log.durable_end() }
    }

    fn is_cached(&self) -> bool {
        self.recovery.applied.as_ref().is_some_and(|applied| applied.policy.durability == Some(Durability::PageCache))
    }

    pub(super) fn is_removed(&self) -> bool {
        self.recovery.applied.as_ref().is_some_and(|applied| !applied.replicas.contains(&self.id))
    }

    pub(super) fn apply_metadata(&mut self, metadata: &Metadata, version: usize, scope: &Scope) -> Option<IsrProposal> {
        self.seen = version;
        self.brokers.clone_from(&metadata.brokers);
        if scope.majority.is_some() {
            self.recovery = RecoveryState::with(metadata);
        }
        if self.is_removed() {
            let recovery = self.recovery.clone();
            *self = Self { seen: version, broker_epoch: self.broker_epoch, recovery, ..Self::new(self.id) };
            return None;
        }
        let alone = [self.id];
        let blind = scope.fault == Some(Fault::HighWatermarkBeforeIsr);
        let isr = if blind { &alone[..] } else { &metadata.isr };
        let replicas = Replicas { partition_epoch: metadata.partition_epoch, replicas: &metadata.replicas, isr };
        let is_new = metadata.leader_epoch > self.leader_epoch;
        self.leader_epoch = metadata.leader_epoch;
        let effects = match &mut self.role {
            Role::Leads(leader) if !is_new => {
                leader.set_needed_syncs(metadata.needed_syncs(scope));
                leader.on_assignment(replicas, metadata.needed_in_sync(scope), NOW)
            }
            _ if !is_new => Effects::default(),
            _ if metadata.leader == self.id => self.lead(replicas, metadata, scope),
            _ => {
                self.follow(metadata, scope);
                Effects::default()
            }
        };
        self.apply_effects(effects, scope)
    }

    fn lead(&mut self, replicas: Replicas<'_>, metadata: &Metadata, scope: &Scope) -> Effects {
        let start = LeaderStart {
            node: self.id,
            epoch: self.leader_epoch,
            log_end: if scope.fault == Some(Fault::EarlierEpochCommitted) { 0 } else { self.log.end() },
            durable_end: self.durable_end(scope),
            high_watermark: self.high_watermark,
            min_insync: metadata.needed_in_sync(scope),
            max_lag: MAX_LAG,
        };
        let (mut leader, effects) = Leader::new(start, replicas, NOW);
        leader.set_needed_syncs(metadata.needed_syncs(scope));
        (self.role, self.sent) = (Role::Leads(leader), None);
        effects
    }

    fn follow(&mut self, metadata: &Metadata, scope: &Scope) {
        if scope.fault == Some(Fault::TruncationToHighWatermark) {
            self.log.truncate(self.high_watermark.min(self.log.end()));
        }
        let follower = Follower::new(metadata.leader_epoch, self.high_watermark, NO_BACKOFF);
        let follows = metadata.leader >= 0;
        self.role = if follows { Role::Follows(follower, metadata.leader) } else { Role::Idle };
        self.sent = None;
    }

    pub(super) fn append(&mut self, value: u8, scope: &Scope) {
        let Role::Leads(leader) = &self.role else { return };
        self.log.records.push(Record { epoch: leader.epoch(), value });
        self.on_appended(scope);
    }

    /// Runs after an append, marking the records durable if the disk mode needs no sync.
    fn on_appended(&mut self, scope: &Scope) {
        if scope.disks.acks_before_sync() {
            self.log.durable = self.log.records.len();
        }
        self.notify_durable(scope);
    }

    pub(super) fn sync(&mut self, scope: &Scope) {
        self.log.durable = self.log.records.len();
        self.notify_durable(scope);
    }

    fn notify_durable(&mut self, scope: &Scope) {
        let durable = self.durable_end(scope);
        if let Role::Leads(leader) = &mut self.role
            && let Some(high_watermark) = leader.on_durable(durable)
        {
            self.high_watermark = high_watermark;
        }
    }

    /// Runs the leader's lag check.
    pub(super) fn tick(&mut self, scope: &Scope) -> Option<IsrProposal> {
        let brokers = self.brokers.clone();
        let log_end = self.log.end();
        let Role::Leads(leader) = &mut self.role else { return None };
        let effects = leader.on_tick(log_end, |id| broker_status(&brokers, id), LATE);
        self.apply_effects(effects, scope)
    }

    /// Handles the controller's response to a proposal.
    pub(super) fn on_isr_response(
        &mut self,
        sent: &IsrProposal,
        response: IsrResponse,
        scope: &Scope,
    ) -> Option<IsrProposal> {
        let Role::Leads(leader) = &mut self.role else { return None };
        let effects = leader.on_isr_response(sent, response);
        self.sent = None;
        self.apply_effects(effects, scope)
    }

    /// Returns this follower's leader, its next fetch position and the offset that it acknowledges.
    pub(super) fn next_fetch(&self, scope: &Scope) -> Option<(i32, FetchPosition, i64)> {
        let Role::Follows(follower, leader) = &self.role else { return None };
        let mut log = self.log.clone();
        if self.is_cached() || scope.fault == Some(Fault::FollowerAcksUnsynced) {
            log.durable = log.records.len();
        }
        let (mut position, durable_end) = match scope.fetch_ahead {
            true => follower.fetch(&log, NOW)?,
            false => follower.next_fetch(&log, NOW).map(|position| (position, position.offset))?,
        };
        if scope.fault == Some(Fault::EpochsNotCompared) {
            position.last_epoch = -1;
        }
        Some((*leader, position, durable_end))
    }

    /// Handles a follower's fetch request.
    pub(super) fn on_fetch(
        &mut self,
        from: i32,
        broker_epoch: i64,
        (sent, durable_end): (&FetchPosition, i64),
        scope: &Scope,
    ) -> (Option<Response>, Option<IsrProposal>) {
        let broker_status = broker_status(&self.brokers, from);
        let Role::Leads(leader) = &mut self.role else { return (None, None) };
        if leader.epoch() != sent.leader_epoch {
            return (None, None);
        }
        if sent.last_epoch >= 0 {
            let Some(end) = leader.end_of_epoch(sent.last_epoch, &self.log) else { return (None, None) };
            if has_diverged(sent.offset, sent.last_epoch, end) {
                return (Some(Response::Diverging { epoch: end.0, end_offset: end.1 }), None);
            }
        }
        if sent.offset > self.log.end() {
            return (None, None);
        }
        let offset = if scope.fault == Some(Fault::FetchAheadCounted) { sent.offset } else { durable_end };
        let fetch = FollowerFetch { node: from, broker_epoch, offset, log_start: 0 };
        let Ok(effects) = leader.on_fetch_from(sent.offset, fetch, self.log.end(), broker_status, NOW) else {
            return (None, None);
        };
        let proposal = self.apply_effects(effects, scope);
        let records = self.log.from(sent.offset);
        (Some(Response::Records { records, high_watermark: self.high_watermark }), proposal)
    }

    /// Handles the leader's fetch response.
    pub(super) fn on_response(&mut self, sent: &FetchPosition, response: &Response, scope: &Scope) {
        let Role::Follows(follower, _) = &mut self.role else { return };
        let mut sent = *sent;
        if scope.fault == Some(Fault::EpochsNotCompared) {
            sent.last_epoch = self.log.last_epoch().unwrap_or(-1);
        }
        match response {
            Response::Records { records, high_watermark } => {
                let step = follower.on_records(&sent, &spans(sent.offset, records), &self.log);
                let Step::Append(range) = step else { return };
                self.log.records.extend_from_slice(&records[range]);
                self.end.opened.may_be_committed = false;
                let progress = follower.on_appended(*high_watermark, 0, &self.log);
                self.high_watermark = progress.high_watermark.unwrap_or(self.high_watermark);
                self.on_appended(scope);
            }
            Response::Diverging { epoch, end_offset } => {
                let rejection = FetchRejection::Diverging { epoch: *epoch, end_offset: *end_offset };
                let step = follower.on_rejection(&sent, rejection, &self.log, NOW);
                let divergence = Divergence {
                    opened: self.end.opened,
                    is_committed: matches!(step, Step::Stop(_)),
                    comparison: None,
                };
                if let Step::Stop(halt) = step {
                    self.halted = Some(halt.to_string());
                }
                match step {
                    Step::Truncate(offset) | Step::Stop(Halt::BelowHighWatermark { offset, .. }) => {
                        match divergence.next_step() {
                            DivergedStep::Truncate => self.log.truncate(offset),
                            _ => self.end.disputed = Some(offset),
                        }
                    }
                    Step::CutAfterUnclean { offset, .. } => self.log.truncate(offset),
                    Step::Nothing | Step::Append(_) | Step::StartOver(_) => {}
                }
            }
        }
    }

    /// Crashes the process; its log keeps the first `kept` records.
    pub(super) fn crash(&mut self, kept: usize, scope: &Scope) {
        self.up = false;
        self.end = EndState::default();
        self.recovery = RecoveryState::default();
        self.log.crash(kept);
        let known = if scope.checkpoints { self.high_watermark.min(self.log.end()) } else { 0 };
        (self.role, self.sent, self.high_watermark) = (Role::Idle, None, known);
        if scope.fault == Some(Fault::OldEpochAfterRestart) {
            (self.seen, self.leader_epoch) = (self.seen.saturating_sub(1), 0);
        }
    }

    /// Restarts the node, registered as of metadata `version`. It skips older versions.
    pub(super) fn restart(&mut self, broker_epoch: i64, version: usize, scope: &Scope) {
        (self.up, self.broker_epoch) = (true, broker_epoch);
        if scope.fault != Some(Fault::OldEpochAfterRestart) {
            (self.seen, self.leader_epoch) = (version.saturating_sub(1), 0);
        }
    }
}
