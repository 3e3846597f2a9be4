//! JoinGroup.

use bytestring::ByteString;

use super::group::{Group, JoinPhase, apply_join};
use crate::group::context::{EventContext, GroupTimer, Replaced, Written};
use crate::group::error::GroupError;
use crate::group::request::{GroupResponse, JoinRefused, JoinRequest};
use crate::group::state::classic::{GroupState, Member};
use crate::group::state::millis;
use crate::own::own;
use crate::runtime::log::WriteError;
use crate::runtime::machine::CallId;

impl Group {
    /// Handles JoinGroup.
    pub(in crate::group) fn join(&mut self, cx: &mut EventContext<'_>, call: CallId, request: &JoinRequest) {
        if !self.has_capacity_for(cx, &request.member) {
            self.drop_member(cx, &request.member);
            cx.reject_join(call, GroupError::GroupFull, &ByteString::new());
            self.try_complete_join(cx);
        } else if !self.supports(&request.protocol_type, &request.protocols) {
            cx.reject_join(call, GroupError::InconsistentProtocol, &request.member);
        } else if request.member.is_empty() {
            self.join_new(cx, call, request);
        } else if self.pending_joins.contains_key(&request.member) {
            // Pending member ids are issued only to dynamic members.
            if request.instance.is_some() {
                cx.reject_join(call, GroupError::UnknownMember, &request.member);
            } else {
                self.add(cx, call, &request.member, request);
            }
        } else if let Err(error) = self.check_member(&request.member, request.instance.as_ref()) {
            cx.reject_join(call, error, &request.member);
        } else {
            self.rejoin(cx, call, request);
        }
    }

    /// Returns whether `group.max.size` admits the member. During a rebalance, the first members to rejoin are kept.
    fn has_capacity_for(&self, cx: &EventContext<'_>, member: &ByteString) -> bool {
        let max = cx.rules.max_members;
        let known = self.member(member);
        match self.state {
            GroupState::Empty | GroupState::Dead => true,
            GroupState::PreparingRebalance => {
                known.is_some_and(|member| member.joining.is_some()) || self.joining_count() < max
            }
            GroupState::CompletingRebalance | GroupState::Stable => known.is_some() || self.member_count() < max,
        }
    }

    fn join_new(&mut self, cx: &mut EventContext<'_>, call: CallId, request: &JoinRequest) {
        let id = own(&request.new_member);
        if let Some(instance) = &request.instance {
            match self.static_member(instance).cloned() {
                Some(old) => self.replace(cx, call, request, &old, &id),
                None => self.add(cx, call, &id, request),
            }
        } else if !request.requires_known_member_id {
            self.add(cx, call, &id, request);
        } else {
            // A client that does not rejoin with its id within the session timeout has given up, and must not block the
            // rebalance.
            self.pending_joins.insert(id.clone(), ());
            let session = GroupTimer::Session(self.id.clone(), id.clone());
            cx.set_timer(session, millis(request.session_timeout_ms));
            // Respond as soon as a new group's record is appended, without waiting for commit. A client that times out
            // would be issued another id, and the group would wait for all of them.
            let refused = JoinRefused { error: GroupError::MemberIdRequired, member: id };
            cx.reply_appended(call, GroupResponse::Join(Err(refused)));
        }
    }

    fn add(&mut self, cx: &mut EventContext<'_>, call: CallId, id: &ByteString, request: &JoinRequest) {
        if self.member_count() == 0 {
            self.protocol_type = Some(own(&request.protocol_type));
        }
        let initial = matches!(self.join_phase, JoinPhase::Initial { .. });
        if self.state == GroupState::PreparingRebalance && initial {
            self.new_member_added = true;
        }
        let mut member = Member::joining(id, request);
        member.joining = Some(call);
        let session = GroupTimer::Session(self.id.clone(), member.id.clone());
        self.insert(member);
        cx.set_timer(session, cx.rules.new_member_timeout);
        self.start_or_advance_rebalance(cx, "new member joined");
    }

    fn rejoin(&mut self, cx: &mut EventContext<'_>, call: CallId, request: &JoinRequest) {
        let id = &request.member;
        let unchanged = self.member(id).is_some_and(|member| member.has_same_protocols(&request.protocols));
        let is_leader = self.is_leader(id);
        match self.state {
            // The member missed its JoinGroup response.
            GroupState::CompletingRebalance if unchanged => {
                let joined = self.joined(id, is_leader);
                cx.reply_joined(call, joined);
            }
            // An unchanged follower gets its assignment from the next SyncGroup. A rejoining leader triggers a
            // rebalance, because it may have new partitions to assign.
            GroupState::Stable if unchanged && !is_leader => {
                let joined = self.joined(id, false);
                cx.reply_joined(call, joined);
            }
            GroupState::PreparingRebalance | GroupState::CompletingRebalance | GroupState::Stable => {
                self.park_join(cx, call, id, request);
                self.start_or_advance_rebalance(cx, "member rejoined");
            }
            GroupState::Empty | GroupState::Dead => cx.reject_join(call, GroupError::UnknownMember, id),
        }
    }

    /// Parks the member's JoinGroup, failing any earlier pending one, which the client has abandoned.
    fn park_join(&mut self, cx: &mut EventContext<'_>, call: CallId, id: &ByteString, request: &JoinRequest) {
        let before = self.member(id).and_then(|member| member.joining);
        self.update(id, |member| {
            apply_join(member, &request.protocols, request.rebalance_timeout_ms, request.session_timeout_ms);
            member.joining = Some(call);
        });
        if let Some(before) = before {
            cx.reject_join(before, GroupError::RebalanceInProgress, id);
        }
    }

    /// Handles a static member that rejoins without its member id: the new id replaces the old one, which is fenced. A
    /// stable group does not rebalance unless the selected protocol changes (KIP-345).
    fn replace(
        &mut self,
        cx: &mut EventContext<'_>,
        call: CallId,
        request: &JoinRequest,
        old: &ByteString,
        new: &ByteString,
    ) {
        let Some(mut member) = self.member(old).cloned() else { return };
        self.fence(cx, old);
        member.joining = None;
        member.syncing = None;
        let before = Box::new(Replaced { member, leader: self.leader.clone() });
        self.rename(old, new);
        self.update(new, |member| member.is_new = false);
        self.park_join(cx, call, new, request);
        if let Some(member) = self.member(new) {
            cx.keep_alive(&self.id, member);
        }
        match self.state {
            GroupState::Stable if self.elect_protocol() == self.protocol => {
                cx.write(self.to_record(|member| member.assignment.clone()));
                let group = self.id.clone();
                let member = new.clone();
                let skips_assignment = request.supports_skip_assignment;
                cx.effects.written = Some(Written::Replaced { group, member, before, call, skips_assignment });
            }
            // The group leader may already be assigning partitions to the old id.
            GroupState::Stable | GroupState::CompletingRebalance => {
                self.prepare_rebalance(cx, "static member rejoined");
            }
            GroupState::PreparingRebalance | GroupState::Empty | GroupState::Dead => self.try_complete_join(cx),
        }
    }

    /// Fails the pending calls of a replaced static member.
    fn fence(&mut self, cx: &mut EventContext<'_>, old: &ByteString) {
        cx.cancel_session(&self.id, old);
        let joining = self.member(old).and_then(|member| member.joining);
        if let Some(call) = joining {
            cx.reject_join(call, GroupError::FencedInstance, old);
        }
        self.update(old, |member| member.joining = None);
        if let Some(call) = self.member_mut(old).and_then(|member| member.syncing.take()) {
            cx.reject_sync(call, GroupError::FencedInstance);
        }
    }

    /// Handles the write result of a static member replacement.
    pub(in crate::group) fn on_replaced(
        &mut self,
        cx: &mut EventContext<'_>,
        new: &ByteString,
        before: &Replaced,
        (call, skips_assignment): (CallId, bool),
        result: Result<(), WriteError>,
    ) {
        let is_pending = self.member(new).is_some_and(|member| member.joining == Some(call));
        if !is_pending || self.state != GroupState::Stable {
            // A rebalance started in the meantime and is responsible for the response.
            return;
        }
        self.update(new, |member| member.joining = None);
        if let Err(error) = result {
            if error != WriteError::TimedOut {
                self.restore(cx, new, before);
            }
            cx.reject_join(call, error.into(), &ByteString::new());
            return;
        }
        let is_leader = self.is_leader(new);
        let mut joined = self.joined(new, is_leader && skips_assignment);
        if skips_assignment {
            joined.skip_assignment = is_leader;
        } else if is_leader {
            // An old client would recompute the assignment if named leader. As a follower, it just syncs its previous
            // one.
            joined.leader = before.leader.clone().unwrap_or_default();
        }
        cx.reply_joined(call, joined);
    }

    /// Rolls back a replacement whose write failed.
    fn restore(&mut self, cx: &mut EventContext<'_>, new: &ByteString, before: &Replaced) {
        cx.cancel_session(&self.id, new);
        self.remove(new);
        self.insert(before.member.clone());
        self.leader = before.leader.clone();
        cx.keep_alive(&self.id, &before.member);
    }
}
