//! The classic rebalance: prepare, collect joins, form the new generation and wait for its assignment.

use std::time::Duration;

use bytes::Bytes;
use bytestring::ByteString;

use super::group::{Group, JoinPhase};
use crate::group::context::{Assignments, EventContext, GroupTimer, Written};
use crate::group::error::GroupError;
use crate::group::request::{GroupResponse, Joined, Synced};
use crate::group::state::classic::{GroupState, Member};
use crate::runtime::log::WriteError;

/// Delay before retrying a failed write of the group record.
const STORE_RETRY_BACKOFF: Duration = Duration::from_secs(1);
/// Minimum interval between checks for absent static members, whose rebalance timeout may be zero.
const MIN_STATIC_REJOIN_WAIT: Duration = Duration::from_secs(1);

impl Group {
    /// Starts a rebalance, or tries to complete the join phase of the one in progress.
    pub(super) fn start_or_advance_rebalance(&mut self, cx: &mut EventContext<'_>, reason: &str) {
        if self.state == GroupState::PreparingRebalance {
            self.try_complete_join(cx);
        } else {
            self.prepare_rebalance(cx, reason);
        }
    }

    /// Completes the join phase if all members have joined. The initial rebalance delay always runs in full.
    pub(super) fn try_complete_join(&mut self, cx: &mut EventContext<'_>) {
        let may_end = self.state == GroupState::PreparingRebalance && self.join_phase == JoinPhase::Rejoin;
        if may_end && self.all_joined() {
            self.complete_join(cx);
        }
    }

    /// Starts a rebalance, requiring all members to rejoin. An empty group first waits for more members.
    pub(in crate::group) fn prepare_rebalance(&mut self, cx: &mut EventContext<'_>, reason: &str) {
        tracing::info!(group = %self.id, generation = self.generation, state = self.state.name(), reason, "preparing to rebalance group");
        if self.state == GroupState::CompletingRebalance {
            self.withdraw_assignment(cx, GroupError::RebalanceInProgress);
        }
        self.pending_syncs.clear();
        cx.cancel_timer(GroupTimer::Sync(self.id.clone()));
        let initial = self.state == GroupState::Empty;
        self.enter(GroupState::PreparingRebalance, cx.now.wall_ms);
        debug_assert!(self.members().all(|member| member.syncing.is_none()), "no SyncGroup outlasts its generation");
        if initial {
            let delay = cx.rules.initial_rebalance_delay;
            self.schedule_initial_delay(cx, delay, self.rebalance_timeout().saturating_sub(delay));
            return;
        }
        self.join_phase = JoinPhase::Rejoin;
        if self.all_joined() {
            self.complete_join(cx);
        } else {
            cx.set_timer(GroupTimer::Join(self.id.clone()), self.rebalance_timeout());
        }
    }

    fn schedule_initial_delay(&mut self, cx: &mut EventContext<'_>, delay: Duration, remaining: Duration) {
        self.new_member_added = false;
        self.join_phase = JoinPhase::Initial { delay, remaining };
        cx.set_timer(GroupTimer::Join(self.id.clone()), delay);
    }

    /// Handles the join timer. The initial delay is extended while members keep arriving and time remains.
    pub(in crate::group) fn on_join_timer(&mut self, cx: &mut EventContext<'_>) {
        if self.state != GroupState::PreparingRebalance {
            return;
        }
        match self.join_phase {
            JoinPhase::Initial { delay, remaining } if self.new_member_added && !remaining.is_zero() => {
                let next = cx.rules.initial_rebalance_delay.min(remaining);
                self.schedule_initial_delay(cx, next, remaining.saturating_sub(delay));
            }
            JoinPhase::Initial { .. } | JoinPhase::Rejoin => self.complete_join(cx),
        }
    }

    /// Forms the next generation from the members that joined. Absent static members are retained (KIP-345).
    pub(super) fn complete_join(&mut self, cx: &mut EventContext<'_>) {
        cx.cancel_timer(GroupTimer::Join(self.id.clone()));
        let absent = |member: &&Member| member.joining.is_none() && member.instance.is_none();
        let absent: Vec<ByteString> = self.members().filter(absent).map(|member| member.id.clone()).collect();
        for id in &absent {
            self.drop_member(cx, id);
        }
        if !self.elect_leader() && self.member_count() > 0 {
            // Only static members remain and none has rejoined. Wait until one does or their sessions expire.
            self.join_phase = JoinPhase::Rejoin;
            cx.set_timer(GroupTimer::Join(self.id.clone()), self.rebalance_timeout().max(MIN_STATIC_REJOIN_WAIT));
            return;
        }
        debug_assert_eq!(self.state, GroupState::PreparingRebalance, "only a rebalance forms a generation");
        self.generation = self.generation.checked_add(1).unwrap_or(0);
        self.protocol = self.elect_protocol();
        self.update_topics();
        self.pending_syncs.clear();
        if self.member_count() == 0 {
            self.enter(GroupState::Empty, cx.now.wall_ms);
            self.store_empty(cx);
        } else {
            self.enter(GroupState::CompletingRebalance, cx.now.wall_ms);
            self.announce_generation(cx);
        }
        tracing::info!(group = %self.id, generation = self.generation, members = self.member_count(), "group formed a new generation");
    }

    /// Writes the record for an empty group. Until then the log holds the last non-empty generation, whose members
    /// would have to time out again after a reload.
    pub(in crate::group) fn store_empty(&mut self, cx: &mut EventContext<'_>) {
        if self.state == GroupState::Empty {
            self.needs_store = false;
            cx.write(self.to_record(|_| Bytes::new()));
            cx.effects.written = Some(Written::Emptied { group: self.id.clone() });
        }
    }

    /// Handles the write result for an empty group, retrying on failure. A timed-out write is already in the log.
    pub(in crate::group) fn on_emptied(&mut self, cx: &mut EventContext<'_>, result: Result<(), WriteError>) {
        if let Err(error) = result
            && error != WriteError::TimedOut
        {
            self.needs_store = true;
            cx.set_timer(GroupTimer::Store(self.id.clone()), STORE_RETRY_BACKOFF);
        }
    }

    fn announce_generation(&mut self, cx: &mut EventContext<'_>) {
        let group = self.id.clone();
        for id in self.member_ids() {
            self.finish_join(cx, &id);
            if let Some(member) = self.member_mut(&id) {
                member.is_new = false;
                cx.keep_alive(&group, member);
            }
            self.pending_syncs.insert(id);
        }
        debug_assert_eq!(self.joining_count(), 0, "a new generation responds to every JoinGroup");
        debug_assert!(self.members().any(|member| self.is_leader(&member.id)), "a generation has a leader");
        cx.set_timer(GroupTimer::Sync(self.id.clone()), self.rebalance_timeout());
    }

    /// Responds to a member's pending JoinGroup with the current generation.
    fn finish_join(&mut self, cx: &mut EventContext<'_>, id: &ByteString) {
        let Some(call) = self.member(id).and_then(|member| member.joining) else { return };
        let joined = self.joined(id, self.is_leader(id));
        cx.reply_joined(call, joined);
        self.update(id, |member| member.joining = None);
    }

    /// Builds a member's JoinGroup result, with the member list if `include_members` is set.
    pub(super) fn joined(&self, member: &ByteString, include_members: bool) -> Joined {
        let members = if include_members {
            self.members().map(|entry| entry.as_joined(self.protocol.as_ref())).collect()
        } else {
            Vec::new()
        };
        Joined {
            member: member.clone(),
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader: self.leader.clone().unwrap_or_default(),
            skip_assignment: false,
            members,
        }
    }

    /// Distributes the assignments and marks the group stable.
    pub(super) fn assign(&mut self, cx: &mut EventContext<'_>, assignments: &Assignments) {
        debug_assert_eq!(self.assigned, Some(self.generation), "members get only a stored assignment");
        let group = self.id.clone();
        let protocol_type = self.protocol_type.clone();
        let protocol = self.protocol.clone();
        for id in self.member_ids() {
            let Some(member) = self.member_mut(&id) else { continue };
            member.assignment = assignments.get(&id).cloned().unwrap_or_default();
            if let Some(call) = member.syncing.take() {
                let assignment = member.assignment.clone();
                let synced = Synced { protocol_type: protocol_type.clone(), protocol: protocol.clone(), assignment };
                cx.reply(call, GroupResponse::Sync(Ok(synced)));
                // Restart the session timer, which may have fired and been ignored while the call was pending.
                cx.keep_alive(&group, member);
            }
        }
        self.enter(GroupState::Stable, cx.now.wall_ms);
        cx.counts.rebalances = cx.counts.rebalances.saturating_add(1);
    }

    /// Clears this generation's assignments and fails pending SyncGroup calls with `error`.
    pub(super) fn withdraw_assignment(&mut self, cx: &mut EventContext<'_>, error: GroupError) {
        let group = self.id.clone();
        for id in self.member_ids() {
            let Some(member) = self.member_mut(&id) else { continue };
            member.assignment = Bytes::new();
            if let Some(call) = member.syncing.take() {
                cx.reject_sync(call, error);
                cx.keep_alive(&group, member);
            }
        }
    }

    /// Tells the members that wait in a JoinGroup or SyncGroup to join again.
    pub(in crate::group) fn release_waiting(&mut self, cx: &mut EventContext<'_>) {
        let group = self.id.clone();
        for id in self.member_ids() {
            self.update(&id, |member| {
                if let Some(call) = member.joining.take() {
                    cx.reject_join(call, GroupError::RebalanceInProgress, &id);
                    cx.keep_alive(&group, member);
                }
                if let Some(call) = member.syncing.take() {
                    cx.reject_sync(call, GroupError::RebalanceInProgress);
                    cx.keep_alive(&group, member);
                }
            });
        }
    }

    /// Removes the members that did not send SyncGroup in time.
    pub(in crate::group) fn on_sync_timer(&mut self, cx: &mut EventContext<'_>) {
        let waiting = matches!(self.state, GroupState::CompletingRebalance | GroupState::Stable);
        if !waiting || self.pending_syncs.is_empty() {
            return;
        }
        for id in std::mem::take(&mut self.pending_syncs) {
            self.drop_member(cx, &id);
        }
        self.prepare_rebalance(cx, "members did not send SyncGroup within the rebalance timeout");
    }

    /// Removes a member and its session timer. Its pending calls fail with UNKNOWN_MEMBER_ID.
    pub(super) fn drop_member(&mut self, cx: &mut EventContext<'_>, id: &ByteString) {
        cx.cancel_session(&self.id, id);
        let Some(member) = self.remove(id) else { return };
        if let Some(call) = member.joining {
            cx.reject_join(call, GroupError::UnknownMember, &ByteString::new());
        }
        if let Some(call) = member.syncing {
            cx.reject_sync(call, GroupError::UnknownMember);
        }
    }
}
