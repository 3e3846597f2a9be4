//! Removes streams group members that leave or time out.

use std::sync::Arc;
use std::time::Duration;

use bytestring::ByteString;
use goatq_protocol::message::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};

use super::{STATIC_LEAVE_EPOCH, StreamsGroup, VolatileState, VolatileStates, member_tombstones};
use crate::group::context::{EventContext, GroupTimer};
use crate::group::error::GroupError;
use crate::group::records::streams::Change;
use crate::group::request::streams::{StreamsResponse, StreamsResult};
use crate::group::state::millis;
use crate::group::state::streams::{GroupMetadata, Tasks};
use crate::own::own;

/// Delay before retrying a member removal whose write failed.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

impl StreamsGroup {
    /// Handles a leave heartbeat.
    pub(in crate::group) fn leave(
        &self,
        cx: &mut EventContext<'_>,
        request: &StreamsGroupHeartbeatRequest,
        volatile: &mut VolatileStates,
    ) -> StreamsResult {
        let id = own(&request.group_id);
        let member_id = own(&request.member_id);
        let member_epoch = request.member_epoch;
        self.check_identity(request)?;
        volatile.entry(id.clone()).or_default().record(request);
        if member_epoch == STATIC_LEAVE_EPOCH {
            // The static member keeps its target until its session expires, but runs no task.
            let away = self.assignment(&member_id).next(member_epoch, Tasks::default(), Tasks::default());
            cx.write_streams_changes(&id, [Change::Assignment(member_id.clone(), Some(Arc::new(away)))]);
        } else {
            self.remove_member(cx, &id, &member_id, "member left the group");
        }
        let response = Box::new(StreamsGroupHeartbeatResponse { member_id, member_epoch, ..Default::default() });
        Ok(StreamsResponse::Heartbeat { response, missing_topics: Vec::new() })
    }

    /// Handles a member's session timer. It also fires after a removal or a failed join, and then frees the member's
    /// volatile state.
    pub(in crate::group) fn on_session_timeout(
        &self,
        cx: &mut EventContext<'_>,
        id: &ByteString,
        member: &ByteString,
        volatile: Option<&mut VolatileState>,
    ) {
        if self.members.contains_key(member) {
            self.remove_member(cx, id, member, "session timeout expired");
            return;
        }
        cx.cancel_timer(GroupTimer::Rebalance(id.clone(), member.clone()));
        if let Some(volatile) = volatile {
            volatile.task_offsets.remove(member);
        }
    }

    /// Removes the member unless it has acknowledged its last revocation.
    pub(in crate::group) fn on_rebalance_timeout(
        &self,
        cx: &mut EventContext<'_>,
        id: &ByteString,
        member: &ByteString,
    ) {
        if !self.assignment(member).revoking.is_empty() {
            self.remove_member(cx, id, member, "tasks not revoked within the rebalance timeout");
        }
    }

    /// Checks that the sender is a member and holds the instance id that it names.
    pub(super) fn check_identity(&self, request: &StreamsGroupHeartbeatRequest) -> Result<(), GroupError> {
        match (self.members.get(&request.member_id), &request.instance_id) {
            (Some(member), instance) if instance.is_none() || *instance == member.instance_id => Ok(()),
            (_, Some(instance)) if self.static_member(instance).is_some() => Err(GroupError::FencedInstance),
            _ => Err(GroupError::UnknownMember),
        }
    }

    fn remove_member(&self, cx: &mut EventContext<'_>, id: &ByteString, member: &ByteString, reason: &str) {
        tracing::info!(group = %id, %member, reason, "removing member from streams group");
        // These timers retry the removal if the write fails.
        cx.set_timer(GroupTimer::Member(id.clone(), member.clone()), RETRY_BACKOFF);
        cx.set_timer(GroupTimer::Rebalance(id.clone(), member.clone()), RETRY_BACKOFF);
        cx.counts.rebalances += 1;
        let metadata = GroupMetadata { epoch: self.metadata.epoch.saturating_add(1), ..self.metadata.clone() };
        cx.write_streams_changes(id, member_tombstones(member).into_iter().chain([Change::Metadata(Some(metadata))]));
    }

    /// Starts every member's timers after a load, giving each a full session timeout.
    pub(in crate::group) fn start_member_timers(&self, cx: &mut EventContext<'_>, id: &ByteString) {
        for (member, metadata) in self.members.iter() {
            cx.set_timer(GroupTimer::Member(id.clone(), member.clone()), cx.rules.streams_session_timeout);
            if !self.assignment(member).revoking.is_empty() {
                cx.set_timer(GroupTimer::Rebalance(id.clone(), member.clone()), millis(metadata.rebalance_timeout_ms));
            }
        }
    }
}
