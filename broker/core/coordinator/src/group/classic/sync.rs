//! SyncGroup.

use bytestring::ByteString;

use super::group::Group;
use crate::group::context::{Assignments, EventContext, GroupTimer, Written};
use crate::group::error::GroupError;
use crate::group::request::{GroupResponse, SyncRequest, Synced};
use crate::group::state::classic::GroupState;
use crate::own::{own, own_bytes};
use crate::runtime::log::WriteError;
use crate::runtime::machine::CallId;

impl Group {
    /// Handles SyncGroup.
    pub(in crate::group) fn sync(&mut self, cx: &mut EventContext<'_>, call: CallId, request: &SyncRequest) {
        if let Err(error) = self.check_sync(request) {
            cx.reject_sync(call, error);
            return;
        }
        match self.state {
            GroupState::Empty | GroupState::Dead => cx.reject_sync(call, GroupError::UnknownMember),
            GroupState::PreparingRebalance => cx.reject_sync(call, GroupError::RebalanceInProgress),
            GroupState::CompletingRebalance => {
                self.mark_synced(cx, &request.member);
                let before = self.member_mut(&request.member).and_then(|member| member.syncing.replace(call));
                if let Some(before) = before {
                    cx.reject_sync(before, GroupError::RebalanceInProgress);
                }
                // Write the assignment only once per generation, even if the leader retries.
                if self.is_leader(&request.member) && self.assigned != Some(self.generation) {
                    self.store_assignment(cx, request);
                }
            }
            GroupState::Stable => {
                self.mark_synced(cx, &request.member);
                let assignment = self.member(&request.member).map(|member| member.assignment.clone());
                let synced = Synced {
                    protocol_type: self.protocol_type.clone(),
                    protocol: self.protocol.clone(),
                    assignment: assignment.unwrap_or_default(),
                };
                cx.reply(call, GroupResponse::Sync(Ok(synced)));
            }
        }
    }

    fn check_sync(&self, request: &SyncRequest) -> Result<(), GroupError> {
        self.check_member(&request.member, request.instance.as_ref())?;
        if request.generation != self.generation {
            return Err(GroupError::IllegalGeneration);
        }
        let differ = |requested: &Option<ByteString>, ours: &Option<ByteString>| match (requested, ours) {
            (Some(requested), Some(ours)) => requested != ours,
            _ => false,
        };
        if differ(&request.protocol_type, &self.protocol_type) || differ(&request.protocol, &self.protocol) {
            return Err(GroupError::InconsistentProtocol);
        }
        Ok(())
    }

    fn mark_synced(&mut self, cx: &mut EventContext<'_>, member: &ByteString) {
        self.pending_syncs.remove(member);
        if self.pending_syncs.is_empty() {
            cx.cancel_timer(GroupTimer::Sync(self.id.clone()));
        }
    }

    /// Writes the leader's assignment, which members receive once it is committed. Omitted members get an empty
    /// assignment.
    fn store_assignment(&mut self, cx: &mut EventContext<'_>, request: &SyncRequest) {
        self.assigned = Some(self.generation);
        let mut assignments = Assignments::new();
        for (member, assignment) in &request.assignments {
            if self.member(member).is_some() {
                assignments.insert(own(member), own_bytes(assignment));
            }
        }
        cx.write(self.to_record(|member| assignments.get(&member.id).cloned().unwrap_or_default()));
        cx.effects.written =
            Some(Written::Assigned { group: self.id.clone(), generation: self.generation, assignments });
    }

    /// Handles the assignment's write result. Does nothing if another rebalance has started.
    pub(in crate::group) fn on_assigned(
        &mut self,
        cx: &mut EventContext<'_>,
        generation: i32,
        assignments: &Assignments,
        result: Result<(), WriteError>,
    ) {
        if self.state != GroupState::CompletingRebalance || self.generation != generation {
            return;
        }
        match result {
            Ok(()) => self.assign(cx, assignments),
            Err(error) => {
                self.withdraw_assignment(cx, error.into());
                self.prepare_rebalance(cx, "the assignment could not be stored");
            }
        }
    }
}
