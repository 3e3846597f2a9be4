//! Removes consumer group members that leave or time out, and all members for a reset.

use std::time::Duration;

use bytestring::ByteString;

use super::{ConsumerGroup, member_tombstones};
use crate::group::context::{EventContext, GroupTimer};
use crate::group::error::GroupError;
use crate::group::records::consumer::Change;
use crate::group::request::reset::FormerMember;
use crate::group::request::{ConsumerLeave, HeartbeatResult, LeavingMember};
use crate::group::state::consumer::{CurrentAssignment, STATIC_LEAVE_EPOCH};
use crate::group::state::millis;
use crate::group::state::partitions::Partitions;
use crate::own::own;

/// Delay before retrying a member removal whose write failed.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

impl ConsumerGroup {
    /// Handles a leave heartbeat.
    pub(in crate::group) fn leave(
        &self,
        cx: &mut EventContext<'_>,
        request: &ConsumerLeave,
    ) -> Result<HeartbeatResult, GroupError> {
        self.check_identity(&request.member, request.instance.as_ref())?;
        let id = own(&request.group);
        let member = own(&request.member);
        let epoch = if request.is_temporary {
            // The static member keeps its partitions until its session expires.
            let mut current = self.current_assignment(&member);
            // Its successor joins with epoch 0 and owns the partitions from then on.
            current.assignment_epochs.values_mut().for_each(|epoch| *epoch = 0);
            let away = CurrentAssignment { epoch: STATIC_LEAVE_EPOCH, revoking: Partitions::new(), ..current }
                .with_assignment_epochs();
            cx.write_consumer_changes(&id, vec![Change::CurrentAssignment(member, Some(away))]);
            STATIC_LEAVE_EPOCH
        } else {
            self.drop_member(cx, &id, &member, "member left the group");
            -1
        };
        Ok(HeartbeatResult { epoch, interval_ms: 0, assignment: None })
    }

    /// Handles a member's session timeout.
    pub(in crate::group) fn on_session_timeout(&self, cx: &mut EventContext<'_>, id: &ByteString, member: &ByteString) {
        if self.members.contains_key(member) {
            self.drop_member(cx, id, member, "session timeout expired");
        }
    }

    /// Handles a member's rebalance timeout.
    pub(in crate::group) fn on_rebalance_timeout(
        &self,
        cx: &mut EventContext<'_>,
        id: &ByteString,
        member: &ByteString,
    ) {
        if self.pending_classic.contains(member) {
            self.drop_member(cx, id, member, "no JoinGroup or SyncGroup within the rebalance timeout");
        } else if !self.current_assignment(member).revoking.is_empty() {
            self.drop_member(cx, id, member, "partitions not revoked within the rebalance timeout");
        }
    }

    /// Handles LeaveGroup, which administrators use to remove members. Static members may be identified by instance id
    /// alone.
    pub(in crate::group) fn remove_all(
        &self,
        cx: &mut EventContext<'_>,
        id: &ByteString,
        members: &[LeavingMember],
    ) -> Vec<Option<GroupError>> {
        let remove = |leaving: &LeavingMember| {
            let named = leaving.instance.as_ref().and_then(|instance| self.static_members.get(instance));
            let member = named.filter(|_| leaving.member.is_empty()).unwrap_or(&leaving.member);
            self.check_identity(member, leaving.instance.as_ref()).err().or_else(|| {
                self.drop_member(cx, &own(id), &own(member), "removed by LeaveGroup");
                None
            })
        };
        members.iter().map(remove).collect()
    }

    /// Removes every member. Their timers stay, in case the write fails.
    pub(in crate::group) fn remove_for_reset(
        &self,
        cx: &mut EventContext<'_>,
        id: &ByteString,
        session_timeout: Duration,
    ) -> Vec<FormerMember> {
        if self.is_empty() {
            return Vec::new();
        }
        tracing::info!(group = %id, members = self.member_count(), "a reset of the offsets removed all members");
        cx.counts.rebalances += 1;
        let epoch = Change::Epoch(Some((self.epoch.saturating_add(1), self.topics_hash)));
        cx.write_consumer_changes(id, self.members.keys().flat_map(member_tombstones).chain([epoch]).collect());
        let removed = self.members().map(|(member_id, member)| FormerMember {
            instance: member.instance.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            session_timeout: member.classic.as_ref().map_or(session_timeout, |it| millis(it.session_timeout_ms)),
            lasting_id: member.classic.is_none().then(|| (member_id.clone(), millis(member.rebalance_timeout_ms))),
        });
        removed.collect()
    }

    pub(super) fn check_identity(&self, member: &ByteString, instance: Option<&ByteString>) -> Result<(), GroupError> {
        let holder = match instance {
            None => self.members.contains_key(member).then_some(member),
            Some(instance) => self.static_members.get(instance),
        };
        match holder {
            None => Err(GroupError::UnknownMember),
            Some(holder) if holder != member => Err(GroupError::FencedInstance),
            Some(_) => Ok(()),
        }
    }

    /// Removes a member and bumps the group epoch so its partitions are reassigned. The next heartbeat refreshes the
    /// topic metadata.
    fn drop_member(&self, cx: &mut EventContext<'_>, id: &ByteString, member: &ByteString, reason: &str) {
        tracing::info!(group = %id, %member, reason, "removing member from consumer group");
        // These timers retry the removal if the write fails.
        cx.set_timer(GroupTimer::Member(id.clone(), member.clone()), RETRY_BACKOFF);
        cx.set_timer(GroupTimer::Rebalance(id.clone(), member.clone()), RETRY_BACKOFF);
        cx.counts.rebalances += 1;
        let epoch = Change::Epoch(Some((self.epoch.saturating_add(1), self.topics_hash)));
        cx.write_consumer_changes(id, member_tombstones(member).into_iter().chain([epoch]).collect());
    }

    /// Starts every member's timers after a load, giving each a full session timeout.
    pub(in crate::group) fn start_member_timers(&self, cx: &mut EventContext<'_>, id: &ByteString) {
        for (member, subscriber) in self.members.iter() {
            let classic = subscriber.classic.as_ref().map(|classic| millis(classic.session_timeout_ms));
            cx.reset_consumer_session(id, member, classic.unwrap_or(cx.rules.consumers.session_timeout));
            if !self.current_assignment(member).revoking.is_empty() {
                cx.set_timer(
                    GroupTimer::Rebalance(id.clone(), member.clone()),
                    millis(subscriber.rebalance_timeout_ms),
                );
            }
        }
    }
}
