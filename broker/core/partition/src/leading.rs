//! The leader side of a partition: assignments, follower fetches and the ISR.

pub(crate) mod handover;
mod receipt;

use std::sync::atomic::Ordering;
use std::time::Duration;

use goatq_metadata::decide::log_starts::LogStart;
use goatq_metadata::durability::{ALL_SYNCS, CommitPolicy};
use goatq_metadata::image::PartitionImage;
use goatq_metadata::planted::Planted;
use goatq_protocol::Uuid;
use goatq_runtime::purgatory::{Signal, Watcher};
use goatq_storage::io::BriefGuard;

use crate::LeaderError;
use crate::disk::IsrSummary;
use crate::inherited_batches::InheritedBatches;
use crate::partition::{Assignment, NONE, Partition};
use crate::replication::follower::Follower;
use crate::replication::leader::{
    BrokerStatus, Effects, FollowerFetch, FollowerRefusal, FollowerState, IsrProposal, IsrResponse, Leader,
    LeaderStart, Replicas,
};
use crate::sequence_gaps::SequenceGaps;

/// How long the periodic check waits for an append to release the leader lock.
const TICK_LOCK_TIMEOUT: Duration = Duration::from_millis(50);

/// Where a follower fetches from, as opposed to what it acknowledges.
#[derive(Debug, Clone, Copy)]
pub struct FetchOrigin {
    /// Above the acknowledged offset while the follower syncs.
    pub fetch_offset: i64,
    /// The epoch in which the offset was validated, or -1 if the follower sent none.
    pub leader_epoch: i32,
    /// The follower asks for no records, because it cannot store them.
    pub declines_records: bool,
}

/// What a commit needs besides `min.insync.replicas`. Elections rely on it, so it comes from the same metadata as the
/// assignment.
#[derive(Debug, Clone, Copy)]
pub struct CommitRule {
    /// How many in-sync replicas must have synced a record.
    pub(crate) needed_syncs: usize,
    /// The smallest ISR that the durability and an unset `min.insync.replicas` allow.
    pub(crate) min_in_sync: usize,
    /// Whether the partition has eligible leader replicas.
    pub(crate) has_elr: bool,
}

impl CommitRule {
    pub fn new(policy: CommitPolicy, partition: &PartitionImage) -> Self {
        Self {
            needed_syncs: policy.needed_syncs(partition),
            min_in_sync: policy.implied_min_insync(partition.factor()),
            has_elr: !partition.elr.is_empty(),
        }
    }
}

/// An ISR change that a leader proposes to the controller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionProposal {
    /// Id of the topic.
    pub topic_id: Uuid,
    /// Index of the partition.
    pub index: i32,
    /// The proposed ISR.
    pub proposal: IsrProposal,
}

impl Partition {
    /// Applies the controller's leader and replica assignment. Ignores older epochs (invariant 3).
    pub fn assign(&self, assignment: Assignment<'_>, now: Duration) {
        self.assign_with(assignment, CommitRule { needed_syncs: ALL_SYNCS, min_in_sync: 1, has_elr: false }, now);
    }

    /// Like [`Self::assign`], with any commit rule.
    pub fn assign_with(&self, assignment: Assignment<'_>, rule: CommitRule, now: Duration) {
        let mut follower = self.follower.lock();
        let mut leader = self.leader.lock();
        let current_epoch = self.leader_epoch();
        if assignment.leader_epoch < current_epoch {
            return;
        }
        self.record_replicas(assignment, rule);
        let is_planted = self.context.planted.is_some_and(Planted::commits_on_one_sync);
        let needed_syncs =
            if is_planted && (1..ALL_SYNCS).contains(&rule.needed_syncs) { 1 } else { rule.needed_syncs };
        let Assignment { partition_epoch, replicas, isr, .. } = assignment;
        let replicas = Replicas { partition_epoch, replicas, isr };
        let effects = if assignment.leader_epoch == current_epoch {
            debug_assert!(
                current_epoch == NONE || assignment.leader == self.leader().0,
                "{self:?} has one leader per epoch: {assignment:?}"
            );
            self.update_leader(&mut leader, |leader| {
                leader.set_needed_syncs(needed_syncs);
                leader.on_assignment(replicas, self.needed_in_sync(), now)
            })
        } else {
            let leads = assignment.leader == self.context.node_id;
            if leader.is_some() {
                *self.deposed_at.lock() = now;
            }
            // A reader without the lock must not see this node lead in another's epoch.
            self.is_leader.fetch_and(leads, Ordering::AcqRel);
            self.leader_id.store(assignment.leader, Ordering::Release);
            self.leader_epoch.store(assignment.leader_epoch, Ordering::Release);
            self.is_leader.store(leads, Ordering::Release);
            self.has_follower_reads.store(false, Ordering::Relaxed);
            let high_watermark = self.high_watermark.reached();
            let follows = !leads && assignment.leader >= 0;
            if follows && self.context.planted.is_some_and(Planted::truncates_to_high_watermark) {
                drop(leader);
                let _ = self.log().truncate_to(high_watermark);
                leader = self.leader.lock();
            }
            let backoff = self.context.fetch_backoff;
            let new = Follower::new(assignment.leader_epoch, high_watermark, backoff);
            *follower = follows.then(|| new.after_unclean(assignment.unclean_epoch));
            let started = leads.then(|| Leader::new(self.leader_start(assignment.leader_epoch), replicas, now));
            if leads && assignment.unclean_epoch == assignment.leader_epoch {
                let end = self.log().log_end_offset();
                tracing::warn!(partition = ?self, end, "became leader in an unclean leader election; records beyond this log's end offset are lost");
            }
            let (new, effects) = started.unzip();
            *leader = new;
            if let Some(leader) = leader.as_mut() {
                leader.set_needed_syncs(needed_syncs);
            }
            self.verification_guards.lock().end_all();
            *self.sequence_gaps.lock() = SequenceGaps::default();
            *self.inherited_batches.lock() = InheritedBatches::new(self.log().log_end_offset());
            // Release all waiters of the previous epoch.
            self.log_end.restart(self.log().log_end_offset());
            self.durable.restart(self.log().durable_end());
            self.received.restart(0);
            self.overdue.store(-1, Ordering::Relaxed);
            // Wake without resetting: committed records stay committed, and a higher watermark may be published
            // concurrently.
            self.high_watermark.nudge();
            effects
        };
        self.apply_effects(leader, effects);
        if assignment.leader_epoch > current_epoch {
            self.nudge_readers();
        }
    }

    fn record_replicas(&self, Assignment { replicas, isr, adding, .. }: Assignment<'_>, rule: CommitRule) {
        self.reassigning.store(!adding.is_empty(), Ordering::Release);
        self.adding_local_replica.store(adding.contains(&self.context.node_id), Ordering::Release);
        self.replicated.store(replicas.len() > 1, Ordering::Release);
        self.has_elr.store(rule.has_elr, Ordering::Release);
        *self.isr_summary.lock() = IsrSummary {
            has_local: isr.contains(&self.context.node_id),
            in_sync: isr.len(),
            replicas: replicas.len(),
            // Release 0.6 counted the adding replicas, and an ELR that it has stored relies on that count.
            max_needed: if rule.has_elr { replicas.len() } else { replicas.len().saturating_sub(adding.len()) },
            min_needed: rule.min_in_sync,
        };
    }

    /// Carries out a deletion that this replica has missed, if it is about to lead. A follower's log may have diverged,
    /// so it waits for its leader's offset. Call before [`Self::assign`].
    pub fn adopt_log_start(&self, start: LogStart, assignment: &Assignment<'_>) {
        let LogStart { offset, leader_epoch } = start;
        if assignment.leader != self.context.node_id || assignment.leader_epoch <= self.leader_epoch() {
            return;
        }
        let _follower = self.follower.lock();
        let log = self.log();
        let is_within = log.log_start_offset() < offset && offset <= log.log_end_offset();
        if !is_within || log.epoch_at(offset - 1).is_none_or(|epoch| epoch > leader_epoch) {
            return;
        }
        self.publish(Some(offset));
        match log.advance_start_offset(offset, offset) {
            Ok(_) => {
                tracing::info!(partition = ?self, offset, "applied a DeleteRecords request that this replica missed")
            }
            Err(error) => tracing::error!(partition = ?self, offset, %error, "deleted records are readable again"),
        }
    }

    /// Returns `min.insync.replicas`, or what the [commit rule](CommitRule) needs if that is more.
    pub fn min_in_sync(&self) -> usize {
        let min_needed = self.isr_summary.lock().min_needed;
        self.config().min_insync_replicas.max(min_needed)
    }

    /// Returns [`Self::min_in_sync`], or the replication factor if that is lower.
    pub(crate) fn needed_in_sync(&self) -> usize {
        let max_needed = self.isr_summary.lock().max_needed;
        self.min_in_sync().min(max_needed)
    }

    fn leader_start(&self, epoch: i32) -> LeaderStart {
        LeaderStart {
            node: self.context.node_id,
            epoch,
            log_end: self.log().log_end_offset(),
            durable_end: self.log().durable_end(),
            high_watermark: self.high_watermark.reached(),
            min_insync: self.needed_in_sync(),
            max_lag: self.context.max_lag,
        }
    }

    /// Releases the leader lock, then applies the state machine's effects.
    pub(crate) fn apply_effects(&self, leader: BriefGuard<'_, Option<Leader>>, effects: Option<Effects>) {
        let Some(Effects { high_watermark, proposal }) = effects else { return };
        if leader.as_ref().zip(high_watermark).is_some_and(|(leader, end)| end > leader.synced_by_all()) {
            self.context.counts.majority_commits.add(1);
        }
        // Under the lock, so that no offset of this epoch is published in the next.
        if let Some(leader) = leader.as_ref().filter(|leader| !leader.is_alone()) {
            self.received.advance(leader.received_by_all());
        }
        drop(leader);
        self.publish(high_watermark);
        if let Some(proposal) = proposal {
            let proposal = PartitionProposal { topic_id: self.name.topic_id, index: self.name.index, proposal };
            // The receiver is gone during shutdown.
            let _ = self.context.proposals.send(proposal);
        }
    }

    /// Applies an event to the leader state, and logs and counts any ISR change.
    fn update_leader(
        &self,
        leader: &mut Option<Leader>,
        event: impl FnOnce(&mut Leader) -> Effects,
    ) -> Option<Effects> {
        let leader = leader.as_mut()?;
        let before = leader.isr().to_vec();
        let effects = event(leader);
        let after = leader.isr();
        let without = |these: &[i32], those: &[i32]| these.iter().any(|id| !those.contains(id));
        let shrinks = without(&before, after);
        let expands = without(after, &before);
        self.context.counts.isr_shrinks.add(u64::from(shrinks));
        self.context.counts.isr_expands.add(u64::from(expands));
        if shrinks {
            // A follower rejoins through a fetch, and its session skips the partition until the watch fires.
            self.log_end.nudge();
        }
        if shrinks || expands {
            let change = if shrinks { "shrank" } else { "expanded" };
            tracing::info!(partition = ?self, ?before, ?after, leader_epoch = leader.epoch(), "ISR {change}");
        }
        Some(effects)
    }

    /// Returns the in-sync followers that have all records below `offset`, which consumers may fetch from (KIP-392).
    pub fn readable_followers(&self, offset: i64) -> Vec<FollowerState> {
        self.leader.lock().as_ref().map_or_else(Vec::new, |leader| leader.followers_with(offset).collect())
    }

    /// Returns whether a follower is in this leader's view of the ISR.
    pub fn is_in_sync(&self, node: i32) -> bool {
        self.leader.lock().as_ref().is_some_and(|leader| leader.isr().contains(&node))
    }

    /// Returns whether a reassignment is adding replicas.
    pub fn is_moving(&self) -> bool {
        self.reassigning.load(Ordering::Acquire)
    }

    /// Returns whether the local replica is being added by a reassignment.
    pub fn is_arriving(&self) -> bool {
        self.adding_local_replica.load(Ordering::Acquire)
    }

    /// Returns the size of this leader's view of the ISR, or 0 if this node is not the leader.
    pub fn in_sync_replicas(&self) -> usize {
        self.leader.lock().as_ref().map_or(0, Leader::in_sync)
    }

    /// Returns whether the high watermark has reached the start of this leader's epoch. Until then, more may be
    /// committed than the leader knows (KIP-207).
    pub fn knows_what_is_committed(&self) -> bool {
        // Readers get the published high watermark, which trails that of the state machine.
        self.leader.lock().as_ref().is_some_and(|leader| self.high_watermark() >= leader.epoch_start())
    }

    /// Returns the result of `lookup` if this node leads in one epoch from its start to its end. Otherwise the lookup
    /// may have seen a truncated log, or the records of another leader.
    ///
    /// # Errors
    /// See [`Self::check_leader`].
    pub async fn while_leading<T>(&self, client_epoch: i32, lookup: impl Future<Output = T>) -> Result<T, LeaderError> {
        let epoch = self.leader_epoch();
        self.check_leader(client_epoch)?;
        let found = lookup.await;
        self.check_leader(client_epoch)?;
        if self.leads_in(epoch) { Ok(found) } else { Err(LeaderError::NotLeader) }
    }

    /// Returns the high watermark while this node leads in `leader_epoch`. Later it may cover another leader's records.
    pub fn high_watermark_in(&self, leader_epoch: i32) -> Option<i64> {
        let high_watermark = self.high_watermark();
        self.leads_in(leader_epoch).then_some(high_watermark)
    }

    #[cfg(test)]
    pub(crate) fn on_follower_fetch(
        &self,
        fetch: FollowerFetch,
        status: Option<BrokerStatus>,
        now: Duration,
    ) -> Result<(), FollowerRefusal> {
        let origin = FetchOrigin { fetch_offset: fetch.offset, leader_epoch: NONE, declines_records: false };
        self.on_follower_fetch_from(origin, fetch, status, now)
    }

    /// Records a follower fetch whose position has been validated against the log. `status` is the follower's broker
    /// state in the metadata. The fetch offset may be above the acknowledged one.
    ///
    /// # Errors
    /// See [`FollowerRefusal`]. A node that is not the leader rejects all followers.
    pub fn on_follower_fetch_from(
        &self,
        FetchOrigin { fetch_offset, leader_epoch, declines_records }: FetchOrigin,
        fetch: FollowerFetch,
        status: Option<BrokerStatus>,
        now: Duration,
    ) -> Result<(), FollowerRefusal> {
        let mut leader = self.leader.lock();
        let state = leader.as_mut().filter(|state| leader_epoch < 0 || state.epoch() == leader_epoch);
        let state = state.ok_or(FollowerRefusal::NotAReplica)?;
        let moved = state.log_start_of(fetch.node) != Some(fetch.log_start);
        if declines_records && fetch.offset >= self.log().log_end_offset() && !self.can_store() {
            state.excuse(fetch.node);
        } else {
            state.set_declines(fetch.node, declines_records);
        }
        let effects = state.on_fetch_from(fetch_offset, fetch, self.log().log_end_offset(), status, now)?;
        self.apply_effects(leader, Some(effects));
        if moved {
            self.log_starts.nudge();
        }
        Ok(())
    }

    /// Handles a follower's report of a hung disk, log or link, unless it is meant for another leader epoch.
    pub fn on_stalled_follower(&self, node: i32, leader_epoch: i32) {
        if self.is_blocked() {
            return;
        }
        let mut leader = self.leader.lock();
        let state = leader.as_mut().filter(|state| state.epoch() == leader_epoch);
        let effects = state.map(|state| {
            if self.is_stalled() {
                state.excuse(node);
                return Effects::default();
            }
            state.on_stalled_follower(node)
        });
        self.apply_effects(leader, effects);
    }

    /// Returns the lowest log start offset among replicas on live brokers (KIP-107), or `None` if this node is not the
    /// leader.
    pub fn low_watermark(&self, is_alive: impl Fn(i32) -> bool) -> Option<i64> {
        let log_start = self.log_start_offset();
        self.leader.lock().as_ref().map(|leader| leader.low_watermark(log_start, is_alive))
    }

    /// Registers `signal` to be woken when a follower reports a new log start offset.
    pub fn watch_log_starts(&self, signal: &Signal) -> Option<Watcher> {
        self.log_starts.wait_for(i64::MAX, signal, &self.context.commits)
    }

    /// Runs the periodic check that removes lagging followers from the ISR.
    pub fn on_tick(&self, status: impl Fn(i32) -> Option<BrokerStatus>, now: Duration) {
        // An append may hang with the lock. The next tick tries again.
        let timeout = if self.is_stalled() { Duration::ZERO } else { TICK_LOCK_TIMEOUT };
        let Some(mut leader) = self.leader.try_lock_for(timeout) else { return };
        let log_end = self.log().log_end_offset();
        let effects = leader.as_mut().map(|leader| leader.on_tick(log_end, status, now));
        if let Some(proposal) = effects.as_ref().and_then(|effects| effects.proposal.as_ref())
            && proposal.isr.iter().all(|(id, _)| *id != self.context.node_id)
        {
            tracing::warn!(
                partition = ?self,
                "giving up the leadership: this disk has not synced what the followers have"
            );
        }
        self.apply_effects(leader, effects);
    }

    /// Handles the controller's response to an ISR proposal.
    pub fn on_isr_response(&self, proposal: &IsrProposal, response: IsrResponse) {
        let mut leader = self.leader.lock();
        if response != IsrResponse::Unanswered && !matches!(response, IsrResponse::Altered { .. }) {
            self.context.counts.failed_isr_updates.add(1);
        }
        let effects = self.update_leader(&mut leader, |leader| leader.on_isr_response(proposal, response));
        self.apply_effects(leader, effects);
    }

    /// Handles a change of the durable end offset after a sync or a truncation.
    pub(crate) fn on_durable(&self) {
        let mut leader = self.leader.lock();
        // Read the offset under the lock, so that a value invalidated by truncation is not published.
        let durable_end = self.log().durable_end();
        self.durable.advance(durable_end);
        let mut moved = leader.as_mut().and_then(|leader| leader.on_durable(durable_end));
        if leader.is_some() && self.context.planted.is_some_and(Planted::commits_alone) {
            moved = Some(durable_end);
        }
        self.apply_effects(leader, Some(Effects { high_watermark: moved, proposal: None }));
    }
}
