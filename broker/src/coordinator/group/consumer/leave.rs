//! Removes consumer group members that leave or time out.

use std::time::Duration;

use bytestring::ByteString;

use super::member::{AWAY, Holding, Partitions};
use super::{Change, ConsumerGroup, without};
use crate::coordinator::group::error::GroupError;
use crate::coordinator::group::records::GroupRecord;
use crate::coordinator::group::request::{ConsumerLeave, GroupResponse, Heard, LeavingMember};
use crate::coordinator::group::shard::GroupShard;
use crate::coordinator::group::state::millis;
use crate::coordinator::group::turn::{GroupTimer, Turn};
use crate::coordinator::own::own;
use crate::coordinator::runtime::machine::CallId;

/// Delay before retrying a member removal whose write failed.
const AGAIN: Duration = Duration::from_secs(1);

impl GroupShard {
    /// Handles a leave heartbeat.
    pub(in crate::coordinator::group) fn consumer_leave(
        &mut self,
        turn: &mut Turn<'_>,
        call: CallId,
        request: &ConsumerLeave,
    ) {
        let (id, member) = (own(&request.group), own(&request.member));
        let group = self.consumers.get(&id).ok_or(GroupError::GroupNotFound);
        let left = group
            .and_then(|group| group.check_identity(&request.member, request.instance.as_ref()).map(|()| group))
            .map(|group| {
                if request.returns {
                    // The static member keeps its partitions until its session expires.
                    let mut holding = group.holding(&member);
                    // Its successor joins with epoch 0 and owns the partitions from then on.
                    holding.since.values_mut().for_each(|epoch| *epoch = 0);
                    let away = Holding { epoch: AWAY, revoking: Partitions::new(), ..holding }.dated();
                    turn.write_all(&id, vec![Change::Holding(member.clone(), Some(away))]);
                    return AWAY;
                }
                group.drop_member(turn, &id, &member, "member left the group");
                -1
            });
        let heard = left.map(|epoch| Heard { epoch, interval_ms: 0, assignment: None });
        turn.reply_committed(call, GroupResponse::ConsumerHeartbeat(heard));
    }

    /// Handles a member's session timeout.
    pub(in crate::coordinator::group) fn on_consumer_silent(
        &self,
        turn: &mut Turn<'_>,
        id: &ByteString,
        member: &ByteString,
    ) {
        if let Some(group) = self.consumers.get(id).filter(|group| group.members.contains_key(member)) {
            group.drop_member(turn, id, member, "session timeout expired");
        }
    }

    /// Handles a member's rebalance timeout.
    pub(in crate::coordinator::group) fn on_consumer_slow(
        &self,
        turn: &mut Turn<'_>,
        id: &ByteString,
        member: &ByteString,
    ) {
        let Some(group) = self.consumers.get(id) else { return };
        if group.awaited.contains(member) {
            group.drop_member(turn, id, member, "no JoinGroup or SyncGroup within the rebalance timeout");
        } else if !group.holding(member).revoking.is_empty() {
            group.drop_member(turn, id, member, "partitions not revoked within the rebalance timeout");
        }
    }
}

impl ConsumerGroup {
    /// Handles LeaveGroup, which administrators use to remove members. Static members may be identified by instance id
    /// alone.
    pub(in crate::coordinator::group) fn remove_all(
        &self,
        turn: &mut Turn<'_>,
        id: &ByteString,
        members: &[LeavingMember],
    ) -> Vec<Option<GroupError>> {
        let remove = |leaving: &LeavingMember| {
            let named = leaving.instance.as_ref().and_then(|instance| self.statics.get(instance));
            let member = named.filter(|_| leaving.member.is_empty()).unwrap_or(&leaving.member);
            self.check_identity(member, leaving.instance.as_ref()).err().or_else(|| {
                self.drop_member(turn, &own(id), &own(member), "removed by LeaveGroup");
                None
            })
        };
        members.iter().map(remove).collect()
    }

    pub(super) fn check_identity(&self, member: &ByteString, instance: Option<&ByteString>) -> Result<(), GroupError> {
        let holder = match instance {
            None => self.members.get_key_value(member).map(|(id, _)| id),
            Some(instance) => self.statics.get(instance),
        };
        match holder {
            None => Err(GroupError::UnknownMember),
            Some(holder) if holder != member => Err(GroupError::FencedInstance),
            Some(_) => Ok(()),
        }
    }

    /// Removes a member and bumps the group epoch so its partitions are reassigned. The next heartbeat refreshes the
    /// topic metadata.
    fn drop_member(&self, turn: &mut Turn<'_>, id: &ByteString, member: &ByteString, why: &str) {
        tracing::info!(group = %id, %member, why, "removing member from consumer group");
        // These timers retry the removal if the write fails.
        turn.set_timer(GroupTimer::Member(id.clone(), member.clone()), AGAIN);
        turn.set_timer(GroupTimer::Rebalance(id.clone(), member.clone()), AGAIN);
        turn.counts.rebalances += 1;
        let epoch = Change::Epoch(Some((self.epoch.saturating_add(1), self.topics_hash)));
        turn.write_all(id, without(member).into_iter().chain([epoch]).collect());
    }

    /// Starts every member's timers after a load, giving each a full session timeout.
    pub(in crate::coordinator::group) fn watch_all(&self, turn: &mut Turn<'_>, id: &ByteString) {
        for (member, about) in &self.members {
            let classic = about.classic.as_ref().map(|classic| millis(classic.session_timeout_ms));
            turn.hear_of_consumer(id, member, classic.unwrap_or(turn.rules.consumers.session_timeout));
            if !self.holding(member).revoking.is_empty() {
                turn.set_timer(GroupTimer::Rebalance(id.clone(), member.clone()), millis(about.rebalance_timeout_ms));
            }
        }
    }
}

impl Turn<'_> {
    /// Restarts a member's session timer.
    pub(super) fn hear_of_consumer(&mut self, group: &ByteString, member: &ByteString, session_timeout: Duration) {
        self.set_timer(GroupTimer::Member(group.clone(), member.clone()), session_timeout);
    }

    pub(in crate::coordinator::group) fn write_all(&mut self, group: &ByteString, changes: Vec<Change>) {
        changes.into_iter().for_each(|change| self.write(GroupRecord::Consumer { group: group.clone(), change }));
    }
}
