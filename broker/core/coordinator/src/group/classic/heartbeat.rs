//! Classic group heartbeats and session expiry.

use bytestring::ByteString;

use super::group::Group;
use crate::group::context::EventContext;
use crate::group::error::GroupError;
use crate::group::request::HeartbeatRequest;
use crate::group::state::classic::GroupState;

impl Group {
    /// Handles Heartbeat. During the join phase it returns REBALANCE_IN_PROGRESS, but still renews the session.
    pub(in crate::group) fn heartbeat(
        &self,
        cx: &mut EventContext<'_>,
        request: &HeartbeatRequest,
    ) -> Result<(), GroupError> {
        self.check_member(&request.member, request.instance.as_ref())?;
        if request.generation != self.generation {
            return Err(GroupError::IllegalGeneration);
        }
        let member = self.member(&request.member).ok_or(GroupError::UnknownMember)?;
        match self.state {
            GroupState::Empty | GroupState::Dead => Err(GroupError::UnknownMember),
            GroupState::PreparingRebalance => {
                cx.keep_alive(&self.id, member);
                Err(GroupError::RebalanceInProgress)
            }
            GroupState::CompletingRebalance | GroupState::Stable => {
                cx.keep_alive(&self.id, member);
                Ok(())
            }
        }
    }

    /// Handles the session timeout of a member, or of a pending member that never joined.
    pub(in crate::group) fn on_session_timer(&mut self, cx: &mut EventContext<'_>, id: &ByteString) {
        if self.pending_joins.remove(id).is_some() {
            self.try_complete_join(cx);
            return;
        }
        let Some(member) = self.member(id) else { return };
        if member.is_kept_alive() {
            return;
        }
        tracing::info!(group = %self.id, member = %id, "session timeout expired; removing member from group");
        self.drop_member(cx, id);
        self.after_removal(cx, "member session timed out");
    }

    /// Starts or advances a rebalance to redistribute the partitions of removed members.
    pub(super) fn after_removal(&mut self, cx: &mut EventContext<'_>, reason: &str) {
        match self.state {
            GroupState::CompletingRebalance | GroupState::Stable => self.prepare_rebalance(cx, reason),
            GroupState::PreparingRebalance => self.try_complete_join(cx),
            GroupState::Empty | GroupState::Dead => {}
        }
    }
}
