//! Share group membership: join, heartbeat, leave and describe.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytestring::ByteString;
use goatq_metadata::image::MetadataImage;

use super::partitions::SubscribedPartitions;
use super::target::{Target, compute};
use super::{ShareGroup, member_tombstones};
use crate::footprint::Footprint;
use crate::group::context::{EventContext, GroupTimer};
use crate::group::error::GroupError;
use crate::group::records::share::Change;
use crate::group::request::HeartbeatResult;
use crate::group::request::assigned::Targets;
use crate::group::request::share::{
    ShareGroupDescription, ShareGroupResponse, ShareHeartbeat, ShareHeartbeatResult, ShareMemberDescription,
    UninitializedPartitions,
};
use crate::group::schedule::{Schedule, Turn, waiting_interval_ms};
use crate::group::sizes::{Growth, assignment_bytes};
use crate::group::state::share::{ShareAssignment, ShareMember};
use crate::own::own;

/// Delay before retrying a member removal whose write failed.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// The effects of one heartbeat.
pub(in crate::group) struct HeartbeatEffects {
    changes: Vec<Change>,
    assignment: ShareAssignment,
    /// Whether the response must include the assignment.
    send_assignment: bool,
    bumped: bool,
    missing: UninitializedPartitions,
    subscribed: Arc<SubscribedPartitions>,
    target: Target,
}

impl HeartbeatEffects {
    /// Writes the records, sets the member's timer and returns the response. `group` is `None` for a new group.
    pub(in crate::group) fn apply(
        self,
        cx: &mut EventContext<'_>,
        request: &ShareHeartbeat,
        group: Option<&mut ShareGroup>,
    ) -> ShareGroupResponse {
        let id = own(&request.group);
        cx.set_timer(GroupTimer::Member(id.clone(), own(&request.member)), request.timeouts.session_timeout);
        cx.counts.rebalances += u64::from(self.bumped);
        cx.write_share_changes(&id, self.changes);
        if let Some(group) = group {
            group.cached_partitions = Some(self.subscribed);
            group.cached_target = self.target;
        }
        let mut interval_ms = request.timeouts.heartbeat_interval_ms;
        if self.assignment.partitions.is_empty() && self.assignment.epoch < self.missing.epoch {
            interval_ms = waiting_interval_ms(request.assignment, interval_ms);
        }
        let result = HeartbeatResult {
            epoch: self.assignment.epoch,
            interval_ms,
            assignment: self.send_assignment.then_some(self.assignment.partitions),
        };
        ShareGroupResponse::Heartbeat(ShareHeartbeatResult { result, missing: self.missing })
    }
}

impl ShareGroup {
    /// Checks that the group has capacity for the member.
    pub(in crate::group) fn admit(&self, member: &ByteString, max_members: usize) -> Result<(), GroupError> {
        let is_full = self.member_count() >= max_members;
        if is_full && !self.members.contains_key(member) { Err(GroupError::GroupFull) } else { Ok(()) }
    }

    pub(in crate::group) fn leave(
        &self,
        cx: &mut EventContext<'_>,
        id: &ByteString,
        member: &ByteString,
    ) -> Result<ShareGroupResponse, GroupError> {
        if !self.members.contains_key(member) {
            return Err(GroupError::UnknownMember);
        }
        self.drop_member(cx, &own(id), &own(member), "member left the group");
        let result = HeartbeatResult { epoch: -1, interval_ms: 0, assignment: None };
        Ok(ShareGroupResponse::Heartbeat(ShareHeartbeatResult { result, missing: UninitializedPartitions::default() }))
    }

    /// Handles a member's session timeout.
    pub(in crate::group) fn on_session_timeout(&self, cx: &mut EventContext<'_>, id: &ByteString, member: &ByteString) {
        if self.members.contains_key(member) {
            self.drop_member(cx, id, member, "session timeout expired");
        }
    }

    pub(in crate::group) fn describe(&self) -> ShareGroupResponse {
        let members = self.members.iter().map(|(id, metadata)| ShareMemberDescription {
            id: id.clone(),
            metadata: metadata.clone(),
            assignment: self.assignment(id),
        });
        ShareGroupResponse::Described(ShareGroupDescription {
            state: self.state(),
            epoch: self.epoch,
            members: members.collect(),
            states: self.states.clone(),
        })
    }

    fn assignment(&self, id: &str) -> ShareAssignment {
        self.assignments.get(id).cloned().unwrap_or_default()
    }

    pub(in crate::group) fn heartbeat_growth(&self, request: &ShareHeartbeat) -> Growth {
        let known = self.members.get(&request.member);
        let updated = request.applied_to(known);
        if known.map_or(request.epoch != 0, |known| *known == updated) {
            return Growth::Existing(0);
        }
        let added = updated.topics.iter().filter(|name| self.names.count(name) == 0);
        Growth::of_member(
            known.map(Footprint::footprint),
            updated.footprint() + assignment_bytes(added, &request.image),
        )
    }

    /// Returns the group's partitions once the sender's metadata is `updated`.
    fn resolve(
        &self,
        request: &ShareHeartbeat,
        updated: &ShareMember,
        image: &MetadataImage,
    ) -> Arc<SubscribedPartitions> {
        let none = BTreeSet::new();
        let before = self.members.get(&request.member).map_or(&none, |member| &member.topics);
        let names_change = request.topics.is_some() && self.names.is_changed_by(before, &updated.topics);
        let cached = self.cached_partitions.clone().filter(|cached| cached.at == image.changed_index && !names_change);
        cached.unwrap_or_else(|| {
            Arc::new(self.subscribed_partitions(&request.group, self.names.with_change(before, &updated.topics), image))
        })
    }

    fn next_turn(
        &self,
        cx: &EventContext<'_>,
        schedule: &mut Schedule,
        request: &ShareHeartbeat,
        subscribed: &SubscribedPartitions,
    ) -> Option<Turn> {
        let members = self.members.len() + usize::from(!self.members.contains_key(&request.member));
        let partitions: usize = subscribed.ready.values().map(BTreeSet::len).sum();
        schedule.start(request.assignment, cx.now.monotonic, members, partitions.max(self.names.len()))
    }

    /// Computes the effects of a heartbeat without changing the group. Starts an assignment if one is due.
    pub(in crate::group) fn compute_heartbeat(
        &self,
        cx: &mut EventContext<'_>,
        schedule: &mut Schedule,
        request: &ShareHeartbeat,
        image: &Arc<MetadataImage>,
    ) -> Result<HeartbeatEffects, GroupError> {
        let id = own(&request.member);
        let before = self.members.get(&id);
        let previous = self.assignment(&id);
        let joins = request.epoch == 0;
        if !joins {
            before.ok_or(GroupError::UnknownMember)?;
            // The response carrying the new epoch may have been lost.
            if request.epoch != previous.epoch && request.epoch != previous.previous_epoch {
                return Err(GroupError::FencedEpoch);
            }
        }
        let updated = request.applied_to(before);
        let mut changes = Vec::new();
        if before != Some(&updated) {
            changes.push(Change::Member(id.clone(), Some(updated.clone())));
        }
        let mut bumped = before.is_none_or(|before| request.topics.is_some() && before.topics != updated.topics);
        // A member that sends the previous epoch has missed the current assignment.
        let send_assignment = joins || request.topics.is_some() || request.epoch != previous.epoch;
        let subscribed = self.resolve(request, &updated, image);
        let mut target = self.cached_target.clone();
        // An epoch that still awaits its assignment, as after a member left, also covers a change of partitions.
        let partitions_changed = subscribed.hash != self.partitions_hash;
        let is_reached = || self.assignments.values().any(|assignment| assignment.epoch == self.epoch);
        bumped =
            bumped || (partitions_changed && (schedule.is_running() || target.epoch == self.epoch || is_reached()));
        let epoch = self.epoch.saturating_add(i32::from(bumped));
        if bumped || partitions_changed {
            changes.push(Change::Epoch(Some((epoch, subscribed.hash))));
        }
        if previous.epoch.max(target.epoch) < epoch
            && let Some(turn) = self.next_turn(cx, schedule, request, &subscribed)
        {
            let mut members = self.members.clone();
            members.insert(id.clone(), updated.clone());
            let subscribed = subscribed.clone();
            let image = image.clone();
            let assign = move || compute(&members, &subscribed.ready, &image);
            match turn {
                Turn::Inline => target = Target::new(epoch, assign()),
                Turn::Background => {
                    schedule.offload(cx, own(&request.group), move || Targets::Share { epoch, all: assign() })
                }
            }
        }
        // A new member waits in the epoch before its own, so that its first target changes its epoch.
        let reached = if previous.epoch == 0 { target.epoch.max(epoch - 1) } else { target.epoch };
        let mut assignment = previous.clone();
        if reached > previous.epoch {
            let partitions = target.for_member(&id, &updated, &subscribed, image);
            assignment = ShareAssignment { epoch: reached, previous_epoch: previous.epoch, partitions };
            changes.push(Change::Assignment(id, Some(assignment.clone())));
        }
        let send_assignment = send_assignment || assignment.partitions != previous.partitions;
        let missing = self.missing(epoch, subscribed.missing.clone());
        Ok(HeartbeatEffects { changes, assignment, send_assignment, bumped, missing, subscribed, target })
    }

    fn drop_member(&self, cx: &mut EventContext<'_>, id: &ByteString, member: &ByteString, reason: &str) {
        tracing::info!(group = %id, %member, reason, "removing member from share group");
        // This timer retries the removal if the write fails.
        cx.set_timer(GroupTimer::Member(id.clone(), member.clone()), RETRY_BACKOFF);
        cx.counts.rebalances += 1;
        let epoch = Change::Epoch(Some((self.epoch.saturating_add(1), self.partitions_hash)));
        cx.write_share_changes(id, member_tombstones(member).into_iter().chain([epoch]).collect());
    }

    /// Starts every member's timer after a load, giving each a full session timeout.
    pub(in crate::group) fn start_member_timers(&self, cx: &mut EventContext<'_>, id: &ByteString) {
        for member in self.members.keys() {
            cx.set_timer(GroupTimer::Member(id.clone(), member.clone()), cx.rules.share_session_timeout);
        }
    }
}

impl ShareHeartbeat {
    /// Merges the heartbeat into the member's known metadata. Omitted fields are unchanged.
    fn applied_to(&self, known: Option<&Arc<ShareMember>>) -> Arc<ShareMember> {
        if let Some(known) = known.filter(|it| it.client_id == self.client_id && it.client_host == self.client_host)
            && self.topics.is_none()
            && (self.rack.is_none() || self.rack == known.rack)
        {
            return known.clone();
        }
        let topics = self.topics.as_ref().map(|topics| topics.iter().map(own).collect());
        Arc::new(ShareMember {
            rack: self.rack.as_ref().map(own).or_else(|| known?.rack.clone()),
            client_id: own(&self.client_id),
            client_host: own(&self.client_host),
            topics: topics.or_else(|| known.map(|known| known.topics.clone())).unwrap_or_default(),
        })
    }
}
