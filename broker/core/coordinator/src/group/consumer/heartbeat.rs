//! Handles ConsumerGroupHeartbeat from joining and existing members.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytestring::ByteString;
use goatq_metadata::image::MetadataImage;

use super::reconcile::{TargetAssignment, reconcile_member};
use super::subscription::{CachedTopics, SubscribedTopics, SubscriptionChange};
use super::target::{Snapshot, target_records};
use super::{ConsumerGroup, member_tombstones};
use crate::group::context::{EventContext, GroupTimer};
use crate::group::error::GroupError;
use crate::group::records::consumer::Change;
use crate::group::request::assigned::Targets;
use crate::group::request::{ConsumerHeartbeat, HeartbeatResult};
use crate::group::rules::ConsumerRules;
use crate::group::schedule::{Schedule, Turn, waiting_interval_ms};
use crate::group::state::consumer::{CurrentAssignment, MemberState, STATIC_LEAVE_EPOCH, Subscriber};
use crate::group::state::millis;
use crate::group::state::partitions::{Partitions, is_subset};
use crate::own::own;

/// The epoch of a new group.
const FIRST_EPOCH: i32 = 1;

/// The effects of one heartbeat.
#[derive(Debug, Default)]
pub(in crate::group) struct HeartbeatEffects {
    changes: Vec<Change>,
    /// The member's new current assignment.
    current: CurrentAssignment,
    /// Whether the assigned partitions changed.
    assignment_changed: bool,
    rebalance_timeout_ms: i32,
    /// Whether the group epoch was bumped.
    bumped: bool,
    /// Whether the member waits for its first target.
    is_waiting: bool,
    cached_topics: Option<CachedTopics>,
}

/// A member's existing state, or its initial state if it is joining.
struct ResolvedMember {
    /// The member's previous metadata, or `None` for a new member.
    before: Option<Arc<Subscriber>>,
    current: CurrentAssignment,
    target: Partitions,
    /// The static member this one replaces.
    replaces: Option<ByteString>,
}

impl HeartbeatEffects {
    /// Returns whether the heartbeat writes records.
    pub(in crate::group) fn has_changes(&self) -> bool {
        !self.changes.is_empty()
    }

    /// Writes the records, sets the member's timers and returns the response. `group` is `None` for a new group.
    pub(in crate::group) fn apply(
        self,
        cx: &mut EventContext<'_>,
        id: &ByteString,
        request: &ConsumerHeartbeat,
        group: Option<&mut ConsumerGroup>,
    ) -> HeartbeatResult {
        let member = own(&request.member);
        cx.reset_consumer_session(id, &member, request.timeouts.session_timeout);
        let rebalance = GroupTimer::Rebalance(id.clone(), member.clone());
        match self.current.state {
            MemberState::Revoking if self.assignment_changed => {
                cx.set_timer(rebalance, millis(self.rebalance_timeout_ms))
            }
            MemberState::Revoking => {}
            MemberState::Stable | MemberState::Waiting => cx.cancel_timer(rebalance),
        }
        cx.counts.rebalances += u64::from(self.bumped);
        cx.write_consumer_changes(id, self.changes);
        if let Some(group) = group {
            group.cached_topics = self.cached_topics;
        }
        let interval_ms = request.timeouts.heartbeat_interval_ms;
        HeartbeatResult {
            epoch: self.current.epoch,
            interval_ms: if self.is_waiting {
                waiting_interval_ms(request.assignment, interval_ms)
            } else {
                interval_ms
            },
            assignment: (self.assignment_changed || request.is_full()).then_some(self.current.assigned),
        }
    }
}

impl ConsumerGroup {
    /// Returns the group that the first member joins.
    pub(in crate::group) fn first() -> Self {
        Self { epoch: FIRST_EPOCH, ..Self::default() }
    }

    /// Checks that the group has capacity for the member.
    pub(in crate::group) fn admit(&self, rules: &ConsumerRules, request: &ConsumerHeartbeat) -> Result<(), GroupError> {
        let is_returning = request.instance.as_ref().is_some_and(|instance| self.static_members.contains_key(instance));
        let is_known = is_returning || self.members.contains_key(&request.member);
        let is_full = self.member_count() >= rules.max_members;
        if is_full && !is_known { Err(GroupError::GroupFull) } else { Ok(()) }
    }

    /// Computes the effects of a heartbeat without changing the group. Starts an assignment if one is due.
    pub(in crate::group) fn compute_heartbeat(
        &self,
        cx: &mut EventContext<'_>,
        schedule: &mut Schedule,
        request: &ConsumerHeartbeat,
        image: &MetadataImage,
    ) -> Result<HeartbeatEffects, GroupError> {
        let found = self.resolve_member(request)?;
        let id = own(&request.member);
        let mut effects = HeartbeatEffects::default();
        effects.changes.extend(found.replaces.iter().flat_map(member_tombstones));
        let known = found.before.clone().unwrap_or_default();
        let updated = request.updated(&known);
        effects.rebalance_timeout_ms = updated.rebalance_timeout_ms;
        if found.before.is_none() || found.replaces.is_some() || updated != known {
            effects.changes.push(Change::Member(id.clone(), Some(updated.clone())));
        }
        let is_new = self.members.is_empty() && self.epoch == FIRST_EPOCH;
        let replaces = found.replaces.as_ref();
        let change = SubscriptionChange { group: self, request, replaces, before: &known, after: &updated };
        let (topics, member_changed) = self.resolve(&change, image);
        let topics_changed = topics.hash != self.topics_hash && !(is_new && topics.partitions.is_empty());
        // An epoch that still awaits its assignment, as after a member left, also covers a change of topics.
        let is_covered = !is_new && self.epoch > self.assignment_epoch && !schedule.is_running();
        // The log may have refused the assignment that took a denied topic away.
        let has_denied = found.target.keys().any(|topic| topics.is_denied(&id, topic));
        // A running assignment knows a static member under its old id.
        let is_renamed = replaces.is_some() && schedule.is_running();
        let assignor_changed = updated.assignor != known.assignor
            && self.changes_assignor(&cx.rules.consumers, replaces.unwrap_or(&id), &updated);
        let bumps = member_changed || assignor_changed || is_renamed || (!is_covered && (topics_changed || has_denied));
        let epoch = self.epoch.saturating_add(i32::from(bumps));
        effects.cached_topics = Some(CachedTopics { at: image.changed_index, is_stale: false, topics: topics.clone() });
        effects.bumped = bumps;
        if bumps || is_new || topics_changed {
            effects.changes.push(Change::Epoch(Some((epoch, topics.hash))));
        }
        let mut target = found.target;
        if found.replaces.is_some() {
            effects.changes.push(Change::Target(id.clone(), Some(target.clone())));
        }
        let mut assigned_epoch = self.assignment_epoch;
        if epoch > assigned_epoch
            && let Some(turn) = self.next_turn(cx, schedule, request, &topics)
        {
            let snapshot = Snapshot::new(self, &effects.changes, &topics, &cx.rules.consumers);
            if turn == Turn::Background {
                schedule
                    .offload(cx, own(&request.group), move || Targets::Consumer { epoch, changed: snapshot.assign() });
            } else {
                let changed = snapshot.assign();
                target = changed.iter().find(|(member, _)| *member == id).map_or(target, |(_, new)| new.clone());
                effects.changes.extend(target_records(epoch, changed));
                assigned_epoch = epoch;
            }
        }
        if epoch > assigned_epoch {
            effects.is_waiting = !self.targets.contains_key(replaces.unwrap_or(&id));
            // An outdated target may have topics that the member has left or may not describe.
            if !target.is_empty() {
                let allowed = topics.for_member(&id, &updated);
                target.retain(|topic, _| allowed.contains(topic));
            }
        }
        let subscribed = member_changed.then(|| topics.for_member(&id, &updated));
        let goal = TargetAssignment { epoch: assigned_epoch, target: &target, subscribed };
        let is_other = |owner: &ByteString| *owner != id && Some(owner) != replaces;
        let is_taken = |topic, partition| self.owners.get(&(topic, partition)).is_some_and(is_other);
        effects.current = reconcile_member(&found.current, &goal, request.owned.as_ref(), is_taken);
        if effects.current != found.current || found.replaces.is_some() {
            effects.changes.push(Change::CurrentAssignment(id, Some(effects.current.clone())));
        }
        effects.assignment_changed = effects.current.assigned != found.current.assigned;
        Ok(effects)
    }

    fn next_turn(
        &self,
        cx: &EventContext<'_>,
        schedule: &mut Schedule,
        request: &ConsumerHeartbeat,
        topics: &SubscribedTopics,
    ) -> Option<Turn> {
        let members = self.members.len() + usize::from(!self.members.contains_key(&request.member));
        let partitions: usize = topics.partitions.values().map(|count| usize::try_from(*count).unwrap_or(0)).sum();
        let turn = schedule.start(request.assignment, cx.now.monotonic, members, partitions.max(self.names.len()));
        // A member cannot wait in epoch 0, which means that it joins.
        if self.assignment_epoch == 0 { Some(Turn::Inline) } else { turn }
    }

    /// Resolves the requesting member, validating its instance id and epoch.
    fn resolve_member(&self, request: &ConsumerHeartbeat) -> Result<ResolvedMember, GroupError> {
        let joins = request.epoch == 0;
        let known = self.members.get(&request.member);
        let owner = request.instance.as_ref().and_then(|instance| self.static_members.get(instance));
        if request.instance.is_some() && owner.is_none() && !joins {
            return Err(GroupError::UnknownMember);
        }
        if let Some(other) = owner.filter(|owner| **owner != request.member) {
            let current = self.current_assignment(other);
            if !joins {
                return Err(GroupError::FencedInstance);
            }
            // Static members on the classic protocol never announce that they are leaving.
            let announces_leave = |member: &Arc<Subscriber>| member.classic.is_none() && request.classic.is_none();
            if current.epoch != STATIC_LEAVE_EPOCH && self.members.get(other).is_some_and(announces_leave) {
                return Err(GroupError::UnreleasedInstance);
            }
            // A returning static member takes over its previous assignment.
            let current = CurrentAssignment { epoch: 0, previous_epoch: 0, state: MemberState::Stable, ..current };
            let before = self.members.get(other).cloned();
            return Ok(ResolvedMember { before, current, target: self.target(other), replaces: Some(other.clone()) });
        }
        let target = self.target(&request.member);
        if joins {
            // A known member keeps its epochs. Its request says that it owns nothing, so it has nothing to revoke.
            let mut current = self.current_assignment(&request.member);
            if current.epoch == STATIC_LEAVE_EPOCH {
                current = CurrentAssignment { epoch: 0, previous_epoch: 0, ..current };
            }
            return Ok(ResolvedMember { before: known.cloned(), current, target, replaces: None });
        }
        let before = Some(known.ok_or(GroupError::UnknownMember)?.clone());
        let current = self.current_assignment(&request.member);
        // The response carrying the new epoch may have been lost.
        let missed_response = request.epoch == current.previous_epoch
            && request.owned.as_ref().is_some_and(|owned| is_subset(owned, &current.assigned));
        if request.epoch != current.epoch && !missed_response {
            return Err(GroupError::FencedEpoch);
        }
        Ok(ResolvedMember { before, current, target, replaces: None })
    }
}

impl ConsumerHeartbeat {
    /// Returns whether this is a full heartbeat. It gets a full response, since the member may have missed one.
    fn is_full(&self) -> bool {
        let subscribes = self.topics.is_some() || self.pattern.is_some();
        self.epoch == 0 || (self.rebalance_timeout_ms.is_some() && subscribes && self.owned.is_some())
    }

    /// Returns the member's metadata after this heartbeat. A usual heartbeat copies nothing.
    pub(super) fn updated(&self, known: &Arc<Subscriber>) -> Arc<Subscriber> {
        // A joining member sends all fields, so nothing is inherited.
        if self.epoch == 0 {
            return Arc::new(self.applied_to(&Subscriber::default()));
        }
        let keeps = |sent: &Option<ByteString>, known: &Option<ByteString>| sent.is_none() || sent == known;
        let is_unchanged = self.topics.is_none()
            && keeps(&self.pattern, &known.pattern)
            && keeps(&self.instance, &known.instance)
            && keeps(&self.rack, &known.rack)
            && keeps(&self.assignor, &known.assignor)
            && self.rebalance_timeout_ms.is_none_or(|timeout| timeout == known.rebalance_timeout_ms)
            && self.client_id == known.client_id
            && self.client_host == known.client_host
            && self.classic == known.classic;
        if is_unchanged { known.clone() } else { Arc::new(self.applied_to(known)) }
    }

    /// Merges the heartbeat into the member's known metadata. Omitted fields are unchanged.
    fn applied_to(&self, known: &Subscriber) -> Subscriber {
        let or = |sent: &Option<ByteString>, known: &Option<ByteString>| sent.as_ref().map(own).or(known.clone());
        let topics = self.topics.as_ref().map(|topics| topics.iter().map(own).collect::<BTreeSet<_>>());
        let pattern = match &self.pattern {
            // An empty regex clears the regex subscription.
            Some(pattern) => Some(own(pattern)).filter(|pattern| !pattern.is_empty()),
            None => known.pattern.clone(),
        };
        Subscriber {
            instance: or(&self.instance, &known.instance),
            rack: or(&self.rack, &known.rack),
            client_id: own(&self.client_id),
            client_host: own(&self.client_host),
            topics: topics.unwrap_or_else(|| known.topics.clone()),
            pattern,
            rebalance_timeout_ms: self.rebalance_timeout_ms.unwrap_or(known.rebalance_timeout_ms),
            assignor: or(&self.assignor, &known.assignor),
            classic: self.classic.clone(),
        }
    }
}
