//! Routes the requests of the classic protocol to a classic group or a consumer group.

use bytestring::ByteString;

use super::GroupShard;
use crate::group::classic::Group;
use crate::group::context::{EventContext, GroupTimer, Written};
use crate::group::error::GroupError;
use crate::group::request::{GroupResponse, HeartbeatRequest, JoinRequest, LeavingMember, SyncRequest};
use crate::runtime::log::WriteError;
use crate::runtime::machine::CallId;

impl GroupShard {
    pub(super) fn join(&mut self, cx: &mut EventContext<'_>, call: CallId, request: &JoinRequest) {
        self.update_metadata(&request.image);
        self.downgrade(cx, call, &request.group, true);
        if let Some(group) = self.groups.get_mut(&request.group) {
            group.join(cx, call, request);
            return;
        }
        if self.consumers.get(&request.group).is_some_and(|consumers| !consumers.is_empty()) {
            self.join_consumers(cx, call, request);
            return;
        }
        // The member id was issued by a group that no longer exists.
        if !request.member.is_empty() {
            cx.reject_join(call, GroupError::UnknownMember, &request.member);
            return;
        }
        let streams = self.streams.get(&request.group);
        if self.shares.contains_key(&request.group) || streams.is_some_and(|streams| !streams.is_empty()) {
            cx.reject_join(call, GroupError::InconsistentProtocol, &ByteString::new());
            return;
        }
        if let Some(consumers) = self.consumers.get(&request.group) {
            cx.write_consumer_changes(&request.group, consumers.tombstones());
        }
        if let Some(streams) = streams {
            cx.write_streams_changes(&request.group, streams.tombstones());
        }
        let mut group = Group::new(&request.group, Some(cx.now.wall_ms));
        group.join(cx, call, request);
        // As in Kafka, the group is created even if its first member is rejected, and stays empty until it expires.
        cx.write(group.first_record());
        cx.effects.written = Some(Written::Created { group: group.id.clone(), call });
        self.groups.insert(group.id.clone(), group);
    }

    /// Handles the write result for a new group, discarding the group on failure.
    pub(super) fn on_created(
        &mut self,
        cx: &mut EventContext<'_>,
        id: &ByteString,
        call: CallId,
        result: Result<(), WriteError>,
    ) {
        match result {
            // A timed-out write is already in the log, so keep the group.
            Ok(()) | Err(WriteError::TimedOut) => {}
            Err(error) => {
                cx.reject_join(call, error.into(), &ByteString::new());
                let Some(group) = self.groups.remove(id) else { return };
                cx.cancel_timer(GroupTimer::Join(id.clone()));
                cx.cancel_timer(GroupTimer::Sync(id.clone()));
                for member in group.member_ids().iter().chain(group.pending_joins.keys()) {
                    cx.cancel_session(id, member);
                }
            }
        }
    }

    pub(super) fn sync(&mut self, cx: &mut EventContext<'_>, call: CallId, request: &SyncRequest) {
        self.update_metadata(&request.image);
        self.downgrade(cx, call, &request.group, false);
        match (self.groups.get_mut(&request.group), self.consumers.get_mut(&request.group)) {
            (Some(group), _) => group.sync(cx, call, request),
            (None, Some(consumers)) => {
                let synced = consumers.classic_sync(cx, request, &self.metadata);
                cx.reply_committed(call, GroupResponse::Sync(synced));
            }
            (None, None) => cx.reject_sync(call, GroupError::UnknownMember),
        }
    }

    pub(super) fn heartbeat(&mut self, cx: &mut EventContext<'_>, call: CallId, request: &HeartbeatRequest) {
        self.update_metadata(&request.image);
        self.downgrade(cx, call, &request.group, false);
        let result = match (self.groups.get(&request.group), self.consumers.get_mut(&request.group)) {
            (Some(group), _) => group.heartbeat(cx, request),
            (None, Some(consumers)) => consumers.classic_heartbeat(cx, request),
            (None, None) => Err(GroupError::UnknownMember),
        };
        cx.reply(call, GroupResponse::Heartbeat(result));
    }

    pub(super) fn leave(
        &mut self,
        cx: &mut EventContext<'_>,
        call: CallId,
        group: &ByteString,
        members: &[LeavingMember],
    ) {
        let outcomes = match (self.groups.get_mut(group), self.consumers.get(group)) {
            (Some(group), _) => group.leave(cx, members),
            (None, Some(consumers)) => consumers.remove_all(cx, group, members),
            (None, None) => vec![Some(GroupError::UnknownMember); members.len()],
        };
        cx.reply_committed(call, GroupResponse::Leave(Ok(outcomes)));
    }
}
