//! LeaveGroup, sent by members themselves or by an administrator removing static members by instance id. Also
//! the removal of all members by a reset.

use super::group::Group;
use crate::group::context::EventContext;
use crate::group::error::GroupError;
use crate::group::request::LeavingMember;
use crate::group::request::reset::FormerMember;
use crate::group::state::classic::{GroupState, Member};
use crate::group::state::millis;

impl Group {
    /// Handles LeaveGroup, returning one result per member.
    pub(in crate::group) fn leave(
        &mut self,
        cx: &mut EventContext<'_>,
        members: &[LeavingMember],
    ) -> Vec<Option<GroupError>> {
        let outcomes: Vec<_> = members.iter().map(|leaving| self.leave_one(cx, leaving).err()).collect();
        if outcomes.iter().any(Option::is_none) {
            self.after_removal(cx, "members left");
        }
        outcomes
    }

    /// Removes every member, and writes the record of the empty group.
    pub(in crate::group) fn remove_for_reset(&mut self, cx: &mut EventContext<'_>) -> Vec<FormerMember> {
        if self.state == GroupState::Empty {
            return Vec::new();
        }
        let former = |member: &Member| FormerMember {
            instance: member.instance.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            session_timeout: millis(member.session_timeout_ms),
            lasting_id: None,
        };
        let removed = self.members().map(former).collect();
        let mut ids = self.member_ids();
        ids.extend(self.pending_joins.keys().cloned());
        for id in &ids {
            self.drop_member(cx, id);
        }
        if self.state == GroupState::PreparingRebalance {
            self.complete_join(cx);
        } else {
            self.prepare_rebalance(cx, "a reset of the offsets removed all members");
        }
        debug_assert_eq!(self.state, GroupState::Empty, "a reset leaves no member");
        removed
    }

    fn leave_one(&mut self, cx: &mut EventContext<'_>, leaving: &LeavingMember) -> Result<(), GroupError> {
        let id = if leaving.member.is_empty() {
            let instance = leaving.instance.as_ref().ok_or(GroupError::UnknownMember)?;
            self.static_member(instance).ok_or(GroupError::UnknownMember)?.clone()
        } else if self.pending_joins.contains_key(&leaving.member) {
            leaving.member.clone()
        } else {
            self.check_member(&leaving.member, leaving.instance.as_ref())?;
            leaving.member.clone()
        };
        let reason = leaving.reason.as_deref().unwrap_or("not given");
        tracing::info!(group = %self.id, member = %id, reason, "member left the group");
        self.drop_member(cx, &id);
        Ok(())
    }
}
