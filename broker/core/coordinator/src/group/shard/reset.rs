//! Resets a group's offsets, also while it has members.
//!
//! 1. One batch removes the members, sets the offsets and starts the *holds*. A hold refuses the commits with one
//!    member id. Like a session, its timeout starts anew after a load.
//! 2. A former member learns from UNKNOWN_MEMBER_ID that it has lost its partitions. It then joins again, and fetches
//!    their offsets.
//! 3. Some clients first commit their old positions without a member id, which an empty group would accept. The empty
//!    id is therefore on hold for one session timeout, in which each client has sent a heartbeat.
//! 4. With the consumer protocol, Java rejoins with its old id in the background. Its application may still work on
//!    old records, and would commit them with the new epoch. That id is therefore on hold until it fetches offsets,
//!    which the client does only in a poll. An application that seeks instead must wait for the hold's timeout.
//! 5. An offset that is pending in an open transaction precedes the reset in the log. The later record wins, in the
//!    shard, in compaction and in a backup.

use std::time::Duration;

use bytestring::ByteString;

use super::GroupShard;
use crate::group::context::{EventContext, GroupTimer};
use crate::group::error::GroupError;
use crate::group::offsets::is_same_topic;
use crate::group::records::GroupRecord;
use crate::group::request::reset::{FormerMember, PartitionOffsets, Reset, ResetError, ResetRequest};
use crate::group::request::{CommitRequest, FetchRequest};
use crate::group::state::classic::GroupState;
use crate::group::state::consumer::Subscriber;
use crate::own::own;

const NO_MEMBER: &str = "";
/// Delay before retrying the end of a hold whose write failed.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

impl GroupShard {
    pub(super) fn reset(&mut self, cx: &mut EventContext<'_>, request: &ResetRequest) -> Result<Reset, ResetError> {
        self.check_reset(request)?;
        let old_offsets = self.current_offsets(&request.commit);
        for (key, base) in &request.bases {
            if old_offsets.get(key) != Some(base) {
                return Err(ResetError::BaseMoved { topic: key.0.clone(), partition: key.1, base: *base });
            }
        }
        let id = own(&request.commit.group);
        let removed = match (self.groups.get_mut(&id), self.consumers.get(&id)) {
            (Some(group), _) => group.remove_for_reset(cx),
            (None, Some(group)) => group.remove_for_reset(cx, &id, request.consumer_session_timeout),
            (None, None) => Vec::new(),
        };
        self.start_holds(cx, &id, &removed);
        let outcomes = self.write_offsets(cx, &request.commit);
        debug_assert!(outcomes.iter().flat_map(|(_, all)| all).all(|(_, error)| error.is_none()), "a reset is whole");
        Ok(Reset { old_offsets, removed })
    }

    fn check_reset(&self, request: &ResetRequest) -> Result<(), ResetError> {
        let id = &request.commit.group;
        if self.shares.contains_key(id) {
            return Err(GroupError::GroupNotFound.into());
        }
        if self.streams.get(id).is_some_and(|group| !group.is_empty()) {
            return Err(ResetError::OtherProtocol("streams".into()));
        }
        let classic = self.groups.get(id).filter(|group| group.state != GroupState::Empty);
        if let Some(group) = classic.filter(|group| !group.is_consumer_group()) {
            return Err(ResetError::OtherProtocol(group.protocol_type.clone().unwrap_or_default()));
        }
        let is_running = classic.is_some() || self.consumers.get(id).is_some_and(|group| !group.is_empty());
        if is_running && !request.removes_members { Err(GroupError::NonEmptyGroup.into()) } else { Ok(()) }
    }

    fn current_offsets(&self, commit: &CommitRequest) -> PartitionOffsets {
        let mut offsets = PartitionOffsets::new();
        for topic in &commit.topics {
            for new in &topic.offsets {
                if let Some(old) = self.offsets.get(&commit.group, &topic.topic, new.partition)
                    && is_same_topic(old.value.topic_id, topic.topic_id)
                {
                    offsets.insert((topic.topic.clone(), new.partition), old.value.offset);
                }
            }
        }
        offsets
    }

    fn start_holds(&self, cx: &mut EventContext<'_>, id: &ByteString, removed: &[FormerMember]) {
        let nobody =
            removed.iter().map(|member| member.session_timeout).max().map(|longest| (NO_MEMBER.into(), longest));
        let members = removed.iter().filter_map(|member| {
            let (member_id, poll_interval) = member.lasting_id.clone()?;
            Some((member_id, poll_interval.saturating_add(member.session_timeout)))
        });
        for (member, timeout) in nobody.into_iter().chain(members) {
            // The members of an earlier reset may have had longer sessions.
            let timeout = timeout.max(self.hold(id, &member).unwrap_or_default());
            cx.set_timer(GroupTimer::Hold(id.clone(), member.clone()), timeout);
            cx.write(GroupRecord::Hold { group: id.clone(), member, timeout: Some(timeout) });
        }
    }

    fn hold(&self, id: &str, member: &str) -> Option<Duration> {
        self.holds.get(id)?.get(member).copied()
    }

    pub(super) fn is_commit_held(&self, request: &CommitRequest) -> bool {
        self.hold(&request.group, &request.member).is_some()
            || (request.generation < 0 && self.hold(&request.group, NO_MEMBER).is_some())
    }

    /// Ends the hold of a member that has rejoined and fetched offsets. Returns whether it had one.
    pub(super) fn end_hold_of_fetcher(&self, cx: &mut EventContext<'_>, request: &FetchRequest) -> bool {
        let Some((id, holds)) = self.holds.get_key_value(&request.group) else { return false };
        let Some(group) = self.consumers.get(id) else { return false };
        let fetchers: Vec<&ByteString> = match (&request.member, &request.client) {
            (Some((member, _)), _) => holds.contains_key(member).then_some(member).into_iter().collect(),
            // librdkafka sends no member id. Tools ask for all topics.
            (None, Some((client_id, host))) if request.topics.is_some() => {
                let is_client = |it: &Subscriber| it.client_id == *client_id && it.client_host == *host;
                holds.keys().filter(|member| group.member(member).is_some_and(|it| is_client(it))).collect()
            }
            (None, _) => Vec::new(),
        };
        for member in &fetchers {
            end_hold(cx, id, &own(member));
        }
        !fetchers.is_empty()
    }

    pub(super) fn on_hold_timer(&self, cx: &mut EventContext<'_>, id: &ByteString, member: &ByteString) {
        if self.hold(id, member).is_some() {
            end_hold(cx, id, member);
        }
    }

    /// Iterates over the group id, the member id and the timeout of each hold.
    pub(super) fn all_holds(&self) -> impl Iterator<Item = (&ByteString, &ByteString, Duration)> {
        self.holds.iter().flat_map(|(id, holds)| holds.iter().map(move |(member, timeout)| (id, member, *timeout)))
    }

    pub(super) fn start_hold_timers(&self, cx: &mut EventContext<'_>) {
        for (id, member, timeout) in self.all_holds() {
            cx.set_timer(GroupTimer::Hold(id.clone(), member.clone()), timeout);
        }
    }

    pub(super) fn replay_hold(&mut self, id: &ByteString, member: ByteString, timeout: Option<Duration>) {
        let holds = self.holds.entry(id.clone()).or_default();
        holds.set(member, timeout);
        if holds.is_empty() {
            self.holds.remove(id);
        }
        self.charge(id);
    }

    /// For one session timeout after a reset, replaces the errors that are fatal for a former member. Its instance id
    /// may have joined again, and a classic member that was quicker may have changed the type of the group.
    pub(super) fn for_former_member(&self, id: &ByteString, error: GroupError) -> GroupError {
        let is_fatal = matches!(error, GroupError::FencedInstance | GroupError::GroupNotFound);
        if is_fatal && self.hold(id, NO_MEMBER).is_some() { GroupError::UnknownMember } else { error }
    }
}

fn end_hold(cx: &mut EventContext<'_>, id: &ByteString, member: &ByteString) {
    cx.write(GroupRecord::Hold { group: id.clone(), member: member.clone(), timeout: None });
    cx.set_timer(GroupTimer::Hold(id.clone(), member.clone()), RETRY_BACKOFF);
}
