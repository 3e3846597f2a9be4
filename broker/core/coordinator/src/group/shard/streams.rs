//! Routes requests, timers and records to streams groups.

use bytestring::ByteString;
use goatq_protocol::message::{StreamsGroupHeartbeatRequest, StreamsGroupTopologyDescriptionUpdateRequest};

use super::GroupShard;
use crate::group::context::EventContext;
use crate::group::error::GroupError;
use crate::group::records::GroupRecord;
use crate::group::records::streams::Change;
use crate::group::request::GroupResponse;
use crate::group::request::streams::{StreamsError, StreamsHeartbeat, StreamsRequest, StreamsResponse, StreamsResult};
use crate::group::schedule::Schedule;
use crate::group::state::classic::GroupState;
use crate::group::streams::StreamsGroup;
use crate::own::own;
use crate::runtime::machine::CallId;

impl GroupShard {
    pub(super) fn on_streams_request(&mut self, cx: &mut EventContext<'_>, call: CallId, request: StreamsRequest) {
        let result = match request {
            StreamsRequest::Heartbeat(heartbeat) if heartbeat.request.member_epoch < 0 => {
                self.streams_leave(cx, &heartbeat.request)
            }
            StreamsRequest::Heartbeat(heartbeat) => {
                self.update_metadata(&heartbeat.image);
                let id = &heartbeat.request.group_id;
                self.with_schedule(cx, id, |shard, cx, schedule| shard.streams_heartbeat(cx, schedule, &heartbeat))
            }
            StreamsRequest::Describe { group, with_description, image } => {
                self.update_metadata(&image);
                self.describe_streams(&group, with_description)
            }
            StreamsRequest::UpdateDescription(request) => self.update_topology_description(&request),
        };
        match result {
            Ok(StreamsResponse::Heartbeat { .. }) => cx.reply_committed(call, GroupResponse::Streams(result)),
            _ => cx.reply(call, GroupResponse::Streams(result)),
        }
    }

    fn streams_heartbeat(
        &mut self,
        cx: &mut EventContext<'_>,
        schedule: &mut Schedule,
        heartbeat: &StreamsHeartbeat,
    ) -> StreamsResult {
        self.check_streams_group(&heartbeat.request)?;
        let id = own(&heartbeat.request.group_id);
        let (response, changes) = StreamsGroup::heartbeat(
            self.streams.get(&id),
            cx,
            heartbeat,
            &mut self.streams_volatile,
            schedule,
            &self.topics,
        )?;
        if self.groups.get(&id).is_some_and(|classic| classic.stored.is_some()) {
            cx.write(GroupRecord::group_tombstone(&id));
        }
        // Any prefix of the changes is a valid state: the group epoch precedes the change that caused it, and the
        // assignment epoch follows the targets.
        cx.effects.divisible = true;
        cx.write_streams_changes(&id, changes);
        Ok(response)
    }

    /// Checks that the group exists or can be created. It replaces an empty classic group and keeps the offsets.
    fn check_streams_group(&self, request: &StreamsGroupHeartbeatRequest) -> Result<(), StreamsError> {
        let id = &request.group_id;
        match self.groups.get(id) {
            _ if self.streams.contains_key(id) => Ok(()),
            _ if request.member_epoch != 0 => Err(GroupError::GroupNotFound.into()),
            Some(classic) if classic.state == GroupState::Empty => Ok(()),
            _ if self.has_group(id) => Err(StreamsError::OtherGroupType(id.clone())),
            _ => Ok(()),
        }
    }

    fn streams_leave(&mut self, cx: &mut EventContext<'_>, request: &StreamsGroupHeartbeatRequest) -> StreamsResult {
        let group = self.streams.get(&request.group_id).ok_or(GroupError::GroupNotFound)?;
        group.leave(cx, request, &mut self.streams_volatile)
    }

    fn describe_streams(&self, id: &ByteString, with_description: bool) -> StreamsResult {
        let group = self.streams.get(id).ok_or(GroupError::GroupNotFound)?;
        Ok(group.describe(id, with_description, self.streams_volatile.get(id), &self.metadata))
    }

    fn update_topology_description(&mut self, request: &StreamsGroupTopologyDescriptionUpdateRequest) -> StreamsResult {
        let group = self.streams.get(&request.group_id).ok_or(GroupError::GroupNotFound)?;
        group.update_topology_description(request, &mut self.streams_volatile)
    }

    /// Handles a member's session timer. If the group has no members, frees its volatile state.
    pub(super) fn on_streams_session_timeout(
        &mut self,
        cx: &mut EventContext<'_>,
        id: &ByteString,
        member: &ByteString,
    ) {
        match self.streams.get(id).filter(|group| !group.is_empty()) {
            Some(group) => group.on_session_timeout(cx, id, member, self.streams_volatile.get_mut(id)),
            None => drop(self.streams_volatile.remove(id)),
        }
    }

    pub(super) fn replay_streams(&mut self, id: &ByteString, change: Change, timestamp_ms: i64) {
        let sets_epoch = matches!(change, Change::Metadata(Some(_)));
        let removes_member = matches!(change, Change::Member(_, None));
        if let Some(volatile) = self.streams_volatile.get_mut(id) {
            volatile.clear_endpoints();
        }
        if matches!(change, Change::Metadata(None)) {
            self.streams.remove(id);
        } else if let Some(group) = self.streams.get_mut(id) {
            group.replay(change);
        } else if !change.is_tombstone() {
            // Any classic group with this id was a simple group that held only offsets.
            self.groups.remove(id);
            self.streams.entry(id.clone()).or_default().replay(change);
        }
        if sets_epoch && let Some(group) = self.streams.get_mut(id) {
            group.epoch_ms = timestamp_ms;
        }
        if removes_member {
            self.drop_unused_schedule(id);
        }
        self.charge(id);
    }
}
