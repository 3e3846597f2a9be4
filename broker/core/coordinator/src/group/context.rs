//! The inputs and accumulated effects of one group coordinator event.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use bytestring::ByteString;

use super::error::GroupError;
use super::records::{GroupRecord, consumer, share, streams};
use super::request::{GroupRequest, GroupResponse, JoinRefused, Joined};
use super::rules::GroupRules;
use super::state::classic::Member;
use super::state::millis;
use crate::runtime::machine::{CallId, Job, Now, Release, TimerChange};

/// Identifies a timer.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupTimer {
    /// Session timeout of a classic member or pending member.
    Session(ByteString, ByteString),
    /// End of the join phase.
    Join(ByteString),
    /// Deadline for the generation's members to send SyncGroup.
    Sync(ByteString),
    /// Retries writing an empty group's record.
    Store(ByteString),
    /// Session timeout of a consumer, share or streams group member.
    Member(ByteString, ByteString),
    /// Rebalance timeout of a consumer or streams group member.
    Rebalance(ByteString, ByteString),
    /// End of the hold on a member id after a reset.
    Hold(ByteString, ByteString),
    /// Periodic scan for expired offsets and groups.
    Expiry,
}

impl GroupTimer {
    pub(super) fn group(&self) -> Option<&ByteString> {
        match self {
            Self::Session(group, _)
            | Self::Member(group, _)
            | Self::Rebalance(group, _)
            | Self::Join(group)
            | Self::Sync(group)
            | Self::Hold(group, _)
            | Self::Store(group) => Some(group),
            Self::Expiry => None,
        }
    }
}

/// The group leader's assignment for each member.
pub(super) type Assignments = BTreeMap<ByteString, Bytes>;

/// Identifies a write whose result the shard is waiting for.
#[derive(Debug, Clone)]
pub enum Written {
    /// A new group, which is discarded if the write fails.
    Created { group: ByteString, call: CallId },
    /// The changes of a heartbeat, which the caches and the job of its group already reflect.
    Heartbeat { group: ByteString },
    /// A group that became empty.
    Emptied { group: ByteString },
    /// The leader's assignment.
    Assigned { group: ByteString, generation: i32, assignments: Assignments },
    /// A static member rejoined a stable group with a new member id.
    Replaced { group: ByteString, member: ByteString, before: Box<Replaced>, call: CallId, skips_assignment: bool },
}

impl Written {
    pub(super) fn group(&self) -> &ByteString {
        match self {
            Self::Created { group, .. }
            | Self::Heartbeat { group }
            | Self::Emptied { group }
            | Self::Assigned { group, .. }
            | Self::Replaced { group, .. } => group,
        }
    }
}

/// The static member and group leader before a replacement, kept for rollback.
#[derive(Debug, Clone)]
pub struct Replaced {
    pub(crate) member: Member,
    pub(crate) leader: Option<ByteString>,
}

/// The context of the event being handled: its time, the group limits and the effects so far.
pub(crate) struct EventContext<'a> {
    pub(crate) rules: &'a GroupRules,
    pub(crate) now: Now,
    pub(super) effects: GroupEffects,
    pub(super) counts: Counts,
}

/// The records, responses and timer changes of one event. The shard passes them to the runtime as
/// [`Effects`](crate::runtime::machine::Effects), which documents the fields.
#[derive(Default)]
pub(super) struct GroupEffects {
    pub(super) records: Vec<GroupRecord>,
    pub(super) divisible: bool,
    pub(super) written: Option<Written>,
    pub(super) replies: Vec<(CallId, GroupResponse, Release)>,
    pub(super) timers: Vec<TimerChange<GroupTimer>>,
    pub(super) job: Option<Job<GroupRequest>>,
}

/// Metric increments from one event.
#[derive(Debug, Default)]
pub(super) struct Counts {
    /// Generations that became stable.
    pub(super) rebalances: u64,
    /// Offsets committed.
    pub(super) commits: u64,
    /// Offsets expired.
    pub(super) expirations: u64,
    /// Offsets deleted by request.
    pub(super) deletions: u64,
}

impl<'a> EventContext<'a> {
    pub(crate) fn new(rules: &'a GroupRules, now: Now) -> Self {
        Self { rules, now, effects: GroupEffects::default(), counts: Counts::default() }
    }

    /// Responds to a call immediately.
    pub(super) fn reply(&mut self, call: CallId, response: GroupResponse) {
        self.effects.replies.push((call, response, Release::Now));
    }

    /// Responds to a call once this event's records are appended.
    pub(super) fn reply_appended(&mut self, call: CallId, response: GroupResponse) {
        self.effects.replies.push((call, response, Release::Appended));
    }

    /// Responds to a call once all records appended so far are committed.
    pub(super) fn reply_committed(&mut self, call: CallId, response: GroupResponse) {
        self.effects.replies.push((call, response, Release::Committed));
    }

    pub(super) fn reply_joined(&mut self, call: CallId, joined: Joined) {
        self.reply(call, GroupResponse::Join(Ok(joined)));
    }

    pub(super) fn reject_join(&mut self, call: CallId, error: GroupError, member: &ByteString) {
        self.reply(call, GroupResponse::Join(Err(JoinRefused { error, member: member.clone() })));
    }

    pub(super) fn reject_sync(&mut self, call: CallId, error: GroupError) {
        self.reply(call, GroupResponse::Sync(Err(error)));
    }

    pub(crate) fn write(&mut self, record: GroupRecord) {
        self.effects.records.push(record);
    }

    pub(super) fn write_consumer_changes(&mut self, group: &ByteString, changes: Vec<consumer::Change>) {
        changes.into_iter().for_each(|change| self.write(GroupRecord::Consumer { group: group.clone(), change }));
    }

    pub(super) fn write_share_changes(&mut self, group: &ByteString, changes: Vec<share::Change>) {
        changes.into_iter().for_each(|change| self.write(GroupRecord::Share { group: group.clone(), change }));
    }

    pub(super) fn write_streams_changes(
        &mut self,
        group: &ByteString,
        changes: impl IntoIterator<Item = streams::Change>,
    ) {
        changes.into_iter().for_each(|change| self.write(GroupRecord::Streams { group: group.clone(), change }));
    }

    pub(super) fn set_timer(&mut self, timer: GroupTimer, after: Duration) {
        self.effects.timers.push(TimerChange::Set(timer, self.now.monotonic.saturating_add(after)));
    }

    pub(super) fn cancel_timer(&mut self, timer: GroupTimer) {
        self.effects.timers.push(TimerChange::Cancel(timer));
    }

    /// Restarts a member's session timer.
    pub(super) fn keep_alive(&mut self, group: &ByteString, member: &Member) {
        let timer = GroupTimer::Session(group.clone(), member.id.clone());
        self.set_timer(timer, millis(member.session_timeout_ms));
    }

    pub(super) fn cancel_session(&mut self, group: &ByteString, member: &ByteString) {
        self.cancel_timer(GroupTimer::Session(group.clone(), member.clone()));
    }

    /// Restarts a consumer group member's session timer.
    pub(super) fn reset_consumer_session(
        &mut self,
        group: &ByteString,
        member: &ByteString,
        session_timeout: Duration,
    ) {
        self.set_timer(GroupTimer::Member(group.clone(), member.clone()), session_timeout);
    }
}
