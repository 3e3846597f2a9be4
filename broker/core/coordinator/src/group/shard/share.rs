//! Routes requests and records to share groups.

use bytestring::ByteString;
use goatq_config::queue::registry;

use super::GroupShard;
use crate::group::context::EventContext;
use crate::group::error::GroupError;
use crate::group::records::share::Change;
use crate::group::request::GroupResponse;
use crate::group::request::share::{ShareGroupRequest, ShareGroupResponse, ShareHeartbeat};
use crate::group::share::ShareGroup;
use crate::own::own;
use crate::runtime::machine::CallId;

impl GroupShard {
    pub(super) fn on_share_request(&mut self, cx: &mut EventContext<'_>, call: CallId, request: ShareGroupRequest) {
        let result = match request {
            ShareGroupRequest::Heartbeat(request) => self.share_heartbeat(cx, &request),
            ShareGroupRequest::Leave { group: id, member } => {
                self.share_group(&id).and_then(|group| group.leave(cx, &id, &member))
            }
            ShareGroupRequest::Describe(id) => self.share_group(&id).map(ShareGroup::describe),
            ShareGroupRequest::Initialized { group: id, partitions, image } => {
                let result = self.share_group(&id).map(|group| group.mark_initialized(cx, &id, &partitions, &image));
                // The heartbeat that found these partitions is still waiting for them.
                if let Some(schedule) = self.schedules.get_mut(&id).filter(|_| !cx.effects.records.is_empty()) {
                    schedule.skip_interval();
                }
                result
            }
            ShareGroupRequest::ResetOffsets(id) => self.reset_offsets(cx, &id),
            ShareGroupRequest::ValidateRestart(id) => self.restart_epoch(&id).map(|_| ShareGroupResponse::Done),
            ShareGroupRequest::DeleteState { group: id, topics } => self
                .share_group(&id)
                .and_then(|group| group.start_state_deletion(cx, &id, topics.as_deref(), &self.metadata)),
            ShareGroupRequest::StateDeleted { group: id, topics } => {
                self.share_group(&id).map(|group| group.finish_state_deletion(cx, &id, &topics))
            }
        };
        cx.reply_committed(call, GroupResponse::Share(result));
    }

    fn share_group(&self, id: &ByteString) -> Result<&ShareGroup, GroupError> {
        self.shares.get(id).ok_or(GroupError::GroupNotFound)
    }

    fn share_heartbeat(
        &mut self,
        cx: &mut EventContext<'_>,
        request: &ShareHeartbeat,
    ) -> Result<ShareGroupResponse, GroupError> {
        self.admit_share_member(request)?;
        self.update_metadata(&request.image);
        let new = ShareGroup::default();
        self.with_schedule(cx, &request.group, |shard, cx, schedule| {
            let group = shard.shares.get(&request.group).unwrap_or(&new);
            let effects = group.compute_heartbeat(cx, schedule, request, &shard.metadata)?;
            Ok(effects.apply(cx, request, shard.shares.get_mut(&request.group)))
        })
    }

    /// Checks that the group exists or can be created, and has capacity for the member. A queue grows until the memory
    /// for groups refuses a member.
    fn admit_share_member(&self, request: &ShareHeartbeat) -> Result<(), GroupError> {
        if let Some(group) = self.shares.get(&request.group) {
            let admitted = group.admit(&request.member, self.rules.max_share_members);
            let is_exempt = admitted.is_err() && registry::is_registered(&request.image, &request.group);
            return if is_exempt { Ok(()) } else { admitted };
        }
        if request.epoch != 0 || self.has_group(&request.group) {
            return Err(GroupError::GroupNotFound);
        }
        Ok(())
    }

    /// Bumps the group epoch for an offset reset. The share coordinator discards older state when it sees the new
    /// epoch.
    fn reset_offsets(&self, cx: &mut EventContext<'_>, id: &ByteString) -> Result<ShareGroupResponse, GroupError> {
        let (epoch, hash) = self.restart_epoch(id)?;
        cx.write_share_changes(&own(id), vec![Change::Epoch(Some((epoch, hash)))]);
        Ok(ShareGroupResponse::Epoch(epoch))
    }

    /// The epoch and partition hash of a group after a restart.
    fn restart_epoch(&self, id: &ByteString) -> Result<(i32, i64), GroupError> {
        match self.shares.get(id) {
            Some(group) => group.restart_epoch(),
            None if self.has_group(id) => Err(GroupError::GroupNotFound),
            None => Ok((1, 0)),
        }
    }

    pub(super) fn replay_share(&mut self, id: &ByteString, change: Change) {
        let removes_member = matches!(change, Change::Member(_, None));
        let deletes_group = matches!(change, Change::Epoch(None));
        if let Some(group) = self.shares.get_mut(id) {
            group.replay(change);
        } else if !change.is_tombstone() {
            self.shares.entry(id.clone()).or_default().replay(change);
        }
        if deletes_group {
            self.shares.remove(id);
        }
        if removes_member {
            self.drop_unused_schedule(id);
        }
        self.charge(id);
    }
}
