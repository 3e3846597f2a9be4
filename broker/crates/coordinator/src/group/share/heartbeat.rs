//! Share group membership: join, heartbeat, leave and describe.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytestring::ByteString;
use goatq_controller::image::MetadataImage;
use goatq_protocol::Uuid;

use super::assignor::assign;
use super::partitions::SubscribedPartitions;
use super::{ShareGroup, member_tombstones};
use crate::group::context::{EventContext, GroupTimer};
use crate::group::error::GroupError;
use crate::group::records::share::Change;
use crate::group::request::HeartbeatResult;
use crate::group::request::share::{
    ShareGroupDescription, ShareGroupResponse, ShareHeartbeat, ShareHeartbeatResult, ShareMemberDescription,
    UninitializedPartitions,
};
use crate::group::state::partitions::Partitions;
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
    /// The metadata index and group epoch for which the group is up to date.
    last_refresh: (i64, i32),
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
            group.last_refresh = Some(self.last_refresh);
        }
        let result = HeartbeatResult {
            epoch: self.assignment.epoch,
            interval_ms: request.timeouts.heartbeat_interval_ms,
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

    pub(in crate::group) fn compute_heartbeat(
        &self,
        request: &ShareHeartbeat,
        image: &MetadataImage,
    ) -> Result<HeartbeatEffects, GroupError> {
        let id = own(&request.member);
        let (before, previous) = (self.members.get(&id), self.assignment(&id));
        let joins = request.epoch == 0;
        if !joins {
            before.ok_or(GroupError::UnknownMember)?;
            // The response carrying the new epoch may have been lost.
            if request.epoch != previous.epoch && request.epoch != previous.previous_epoch {
                return Err(GroupError::FencedEpoch);
            }
        }
        let updated = Arc::new(request.applied_to(before));
        let mut changes = Vec::new();
        if before != Some(&updated) {
            changes.push(Change::Member(id.clone(), Some(updated.clone())));
        }
        let mut bumped = before.is_none_or(|before| before.topics != updated.topics);
        // A member that sends the previous epoch has missed the current assignment.
        let send_assignment = joins || request.topics.is_some() || request.epoch != previous.epoch;
        let fresh = (image.changed_index, self.epoch);
        if !bumped && self.last_refresh == Some(fresh) && previous.epoch == self.epoch {
            let missing = UninitializedPartitions::default();
            return Ok(HeartbeatEffects {
                changes,
                assignment: previous,
                send_assignment,
                bumped,
                missing,
                last_refresh: fresh,
            });
        }
        let others = self.members.iter().filter(|(other, _)| **other != id);
        let members: BTreeMap<&ByteString, &Arc<ShareMember>> = others.chain([(&id, &updated)]).collect();
        let SubscribedPartitions { ready, missing, open, hash } =
            self.subscribed_partitions(&request.group, members.values().copied(), image);
        // An epoch that no member has reached, as after a member left, also covers a change of partitions.
        let partitions_changed = hash != self.partitions_hash;
        bumped |= partitions_changed && self.assignments.values().any(|assignment| assignment.epoch == self.epoch);
        let epoch = self.epoch.saturating_add(i32::from(bumped));
        if bumped || partitions_changed {
            changes.push(Change::Epoch(Some((epoch, hash))));
        }
        let assignment = if epoch == previous.epoch {
            previous.clone()
        } else {
            let partitions = assigned_to(&id, &members, (&ready, &open), image);
            ShareAssignment { epoch, previous_epoch: previous.epoch, partitions }
        };
        let send_assignment = send_assignment || assignment.partitions != previous.partitions;
        if assignment != previous {
            changes.push(Change::Assignment(id, Some(assignment.clone())));
        }
        // Refresh on every heartbeat while any partition is uninitialized.
        let last_refresh = (if missing.is_empty() { fresh.0 } else { -1 }, epoch);
        Ok(HeartbeatEffects {
            changes,
            assignment,
            send_assignment,
            bumped,
            missing: self.missing(epoch, missing),
            last_refresh,
        })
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

fn assigned_to(
    id: &ByteString,
    members: &BTreeMap<&ByteString, &Arc<ShareMember>>,
    (ready, open): (&Partitions, &BTreeSet<Uuid>),
    image: &MetadataImage,
) -> Partitions {
    let topics = |member: &ShareMember| -> BTreeSet<Uuid> {
        member.topics.iter().filter_map(|name| image.topics.id_of(name)).collect()
    };
    let own = members.get(id).map(|member| topics(member)).unwrap_or_default();
    let members = members.iter().map(|(id, member)| (*id, topics(member))).collect();
    let mut assigned = assign(&members, ready).remove(id).unwrap_or_default();
    assigned.extend(own.intersection(open).filter_map(|topic| Some((*topic, ready.get(topic)?.clone()))));
    assigned
}

impl ShareHeartbeat {
    /// Merges the heartbeat into the member's known metadata. Omitted fields are unchanged.
    fn applied_to(&self, known: Option<&Arc<ShareMember>>) -> ShareMember {
        let topics = self.topics.as_ref().map(|topics| topics.iter().map(own).collect());
        ShareMember {
            rack: self.rack.as_ref().map(own).or_else(|| known?.rack.clone()),
            client_id: own(&self.client_id),
            client_host: own(&self.client_host),
            topics: topics.or_else(|| known.map(|known| known.topics.clone())).unwrap_or_default(),
        }
    }
}
