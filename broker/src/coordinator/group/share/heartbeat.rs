//! Share group membership: join, heartbeat, leave and describe.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytestring::ByteString;
use goatq_controller::image::MetadataImage;
use goatq_protocol::Uuid;

use super::assignor::assign;
use super::partitions::Wanted;
use super::request::{DescribedSharer, DescribedShares, Missing, ShareGroupResponse, ShareHeard, ShareHeartbeat};
use super::{Change, Share, ShareGroup, Sharer, without};
use crate::coordinator::group::consumer::Partitions;
use crate::coordinator::group::error::GroupError;
use crate::coordinator::group::request::Heard;
use crate::coordinator::group::shard::GroupShard;
use crate::coordinator::group::turn::{GroupTimer, Turn};
use crate::coordinator::own::own;

/// Delay before retrying a member removal whose write failed.
const AGAIN: Duration = Duration::from_secs(1);

/// The effects of one heartbeat.
struct Beat {
    changes: Vec<Change>,
    share: Share,
    /// Whether the response must include the assignment.
    tells: bool,
    bumped: bool,
    missing: Missing,
    /// The metadata index and group epoch for which the group is up to date.
    looked: (i64, i32),
}

impl GroupShard {
    pub(super) fn share_heartbeat(
        &mut self,
        turn: &mut Turn<'_>,
        request: &ShareHeartbeat,
    ) -> Result<ShareGroupResponse, GroupError> {
        self.admit_sharer(request)?;
        self.learn(&request.image);
        let id = own(&request.group);
        let new = ShareGroup::default();
        let beat = self.shares.get(&id).unwrap_or(&new).beat(request, &self.metadata)?;
        turn.set_timer(GroupTimer::Member(id.clone(), own(&request.member)), request.times.session_timeout);
        turn.counts.rebalances += u64::from(beat.bumped);
        turn.write_shares(&id, beat.changes);
        if let Some(group) = self.shares.get_mut(&id) {
            group.looked = Some(beat.looked);
        }
        let heard = Heard {
            epoch: beat.share.epoch,
            interval_ms: request.times.heartbeat_interval_ms,
            assignment: beat.tells.then_some(beat.share.partitions),
        };
        Ok(ShareGroupResponse::Heard(ShareHeard { heard, missing: beat.missing }))
    }

    /// Checks that the group exists or can be created, and has capacity for the member.
    fn admit_sharer(&self, request: &ShareHeartbeat) -> Result<(), GroupError> {
        if let Some(group) = self.shares.get(&request.group) {
            let is_full = group.member_count() >= self.rules.max_sharers;
            let is_known = group.members.contains_key(&request.member);
            return if is_full && !is_known { Err(GroupError::GroupFull) } else { Ok(()) };
        }
        if request.epoch != 0 || self.has_group(&request.group) {
            return Err(GroupError::GroupNotFound);
        }
        if self.is_full() { Err(GroupError::GroupFull) } else { Ok(()) }
    }

    pub(super) fn share_leave(
        &self,
        turn: &mut Turn<'_>,
        id: &ByteString,
        member: &ByteString,
    ) -> Result<ShareGroupResponse, GroupError> {
        let group = self.shares.get(id).ok_or(GroupError::GroupNotFound)?;
        if !group.members.contains_key(member) {
            return Err(GroupError::UnknownMember);
        }
        group.drop_sharer(turn, &own(id), &own(member), "member left the group");
        let heard = Heard { epoch: -1, interval_ms: 0, assignment: None };
        Ok(ShareGroupResponse::Heard(ShareHeard { heard, missing: Missing::default() }))
    }

    /// Handles a member's session timeout.
    pub(in crate::coordinator::group) fn on_sharer_silent(
        &self,
        turn: &mut Turn<'_>,
        id: &ByteString,
        member: &ByteString,
    ) {
        if let Some(group) = self.shares.get(id).filter(|group| group.members.contains_key(member)) {
            group.drop_sharer(turn, id, member, "session timeout expired");
        }
    }

    pub(super) fn describe_shares(&self, id: &str) -> Result<ShareGroupResponse, GroupError> {
        let group = self.shares.get(id).ok_or(GroupError::GroupNotFound)?;
        let members = group.members.iter().map(|(id, about)| DescribedSharer {
            id: id.clone(),
            about: about.clone(),
            share: group.share(id),
        });
        Ok(ShareGroupResponse::Described(DescribedShares {
            state: group.state(),
            epoch: group.epoch,
            members: members.collect(),
            states: group.states.clone(),
        }))
    }
}

impl ShareGroup {
    fn share(&self, id: &str) -> Share {
        self.shares.get(id).cloned().unwrap_or_default()
    }

    fn beat(&self, request: &ShareHeartbeat, image: &MetadataImage) -> Result<Beat, GroupError> {
        let id = own(&request.member);
        let (before, had) = (self.members.get(&id), self.share(&id));
        let joins = request.epoch == 0;
        if !joins {
            before.ok_or(GroupError::UnknownMember)?;
            // The response carrying the new epoch may have been lost.
            if request.epoch != had.epoch && request.epoch != had.previous_epoch {
                return Err(GroupError::FencedEpoch);
            }
        }
        let now = Arc::new(request.applied_to(before));
        let mut changes = Vec::new();
        if before != Some(&now) {
            changes.push(Change::Member(id.clone(), Some(now.clone())));
        }
        let mut bumped = before.is_none_or(|before| before.topics != now.topics);
        // A member that sends the previous epoch has missed the current assignment.
        let tells = joins || request.topics.is_some() || request.epoch != had.epoch;
        let fresh = (image.changed_index, self.epoch);
        if !bumped && self.looked == Some(fresh) && had.epoch == self.epoch {
            let missing = Missing::default();
            return Ok(Beat { changes, share: had, tells, bumped, missing, looked: fresh });
        }
        let others = self.members.iter().filter(|(other, _)| **other != id);
        let members: BTreeMap<&ByteString, &Arc<Sharer>> = others.chain([(&id, &now)]).collect();
        let Wanted { ready, missing, hash } = self.wanted(members.values().copied(), image);
        // An epoch that no member has reached, as after a member left, also covers a change of partitions.
        let partitions_changed = hash != self.partitions_hash;
        bumped |= partitions_changed && self.shares.values().any(|share| share.epoch == self.epoch);
        let epoch = self.epoch.saturating_add(i32::from(bumped));
        if bumped || partitions_changed {
            changes.push(Change::Epoch(Some((epoch, hash))));
        }
        let share = if epoch == had.epoch {
            had.clone()
        } else {
            let partitions = assigned_to(&id, &members, &ready, image);
            Share { epoch, previous_epoch: had.epoch, partitions }
        };
        let tells = tells || share.partitions != had.partitions;
        if share != had {
            changes.push(Change::Share(id, Some(share.clone())));
        }
        // Refresh on every heartbeat while any partition is uninitialized.
        let looked = (if missing.is_empty() { fresh.0 } else { -1 }, epoch);
        Ok(Beat { changes, share, tells, bumped, missing: self.missing(epoch, missing), looked })
    }

    fn drop_sharer(&self, turn: &mut Turn<'_>, id: &ByteString, member: &ByteString, why: &str) {
        tracing::info!(group = %id, %member, why, "removing member from share group");
        // This timer retries the removal if the write fails.
        turn.set_timer(GroupTimer::Member(id.clone(), member.clone()), AGAIN);
        turn.counts.rebalances += 1;
        let epoch = Change::Epoch(Some((self.epoch.saturating_add(1), self.partitions_hash)));
        turn.write_shares(id, without(member).into_iter().chain([epoch]).collect());
    }

    /// Starts every member's timer after a load, giving each a full session timeout.
    pub(in crate::coordinator::group) fn watch_all(&self, turn: &mut Turn<'_>, id: &ByteString) {
        for member in self.members.keys() {
            turn.set_timer(GroupTimer::Member(id.clone(), member.clone()), turn.rules.sharer_session_timeout);
        }
    }
}

fn assigned_to(
    id: &ByteString,
    members: &BTreeMap<&ByteString, &Arc<Sharer>>,
    ready: &Partitions,
    image: &MetadataImage,
) -> Partitions {
    let topics = |sharer: &Sharer| -> BTreeSet<Uuid> {
        sharer.topics.iter().filter_map(|name| image.topics.id_of(name)).collect()
    };
    let members = members.iter().map(|(id, sharer)| (*id, topics(sharer))).collect();
    assign(&members, ready).remove(id).unwrap_or_default()
}

impl ShareHeartbeat {
    /// Merges the heartbeat into the member's known metadata. Omitted fields are unchanged.
    fn applied_to(&self, known: Option<&Arc<Sharer>>) -> Sharer {
        let topics = self.topics.as_ref().map(|topics| topics.iter().map(own).collect());
        Sharer {
            rack: self.rack.as_ref().map(own).or_else(|| known?.rack.clone()),
            client_id: own(&self.client_id),
            client_host: own(&self.client_host),
            topics: topics.or_else(|| known.map(|known| known.topics.clone())).unwrap_or_default(),
        }
    }
}
