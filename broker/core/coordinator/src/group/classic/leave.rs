//! LeaveGroup, sent by members themselves or by an administrator removing static members by instance id.

use super::group::Group;
use crate::group::context::EventContext;
use crate::group::error::GroupError;
use crate::group::request::LeavingMember;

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
