//! Handles ConsumerGroupHeartbeat from joining and existing members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytestring::ByteString;
use goatq_controller::image::MetadataImage;

use super::assignor::{Assignee, Assignor};
use super::member::{CurrentAssignment, MemberState, Partitions, STATIC_LEAVE_EPOCH, Subscriber, is_subset};
use super::migration::Upgrade;
use super::reconcile::{TargetAssignment, reconcile_member};
use super::subscription::{CachedTopics, Members, SubscribedTopics};
use super::{Change, ConsumerGroup, ConsumerRules, member_tombstones};
use crate::coordinator::group::context::{EventContext, GroupTimer};
use crate::coordinator::group::error::GroupError;
use crate::coordinator::group::records::GroupRecord;
use crate::coordinator::group::request::{ConsumerHeartbeat, GroupResponse, HeartbeatResult};
use crate::coordinator::group::shard::GroupShard;
use crate::coordinator::group::state::millis;
use crate::coordinator::own::own;
use crate::coordinator::runtime::machine::CallId;

/// The epoch of a new group.
const FIRST_EPOCH: i32 = 1;

/// The effects of one heartbeat.
#[derive(Debug, Default)]
struct HeartbeatEffects {
    changes: Vec<Change>,
    /// The member's new current assignment.
    current: CurrentAssignment,
    /// Whether the assigned partitions changed.
    assignment_changed: bool,
    rebalance_timeout_ms: i32,
    /// Whether the group epoch was bumped.
    bumped: bool,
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

impl GroupShard {
    /// Handles a heartbeat from a joining or existing member.
    pub(in crate::coordinator::group) fn consumer_heartbeat(
        &mut self,
        cx: &mut EventContext<'_>,
        call: CallId,
        request: &ConsumerHeartbeat,
    ) {
        self.update_metadata(&request.image);
        match self.process_heartbeat(cx, request) {
            Ok(result) => cx.reply_committed(call, GroupResponse::ConsumerHeartbeat(Ok(result))),
            Err(error) => cx.reply(call, GroupResponse::ConsumerHeartbeat(Err(error))),
        }
    }

    /// Applies a heartbeat and returns the response to send once its records are committed.
    pub(super) fn process_heartbeat(
        &mut self,
        cx: &mut EventContext<'_>,
        request: &ConsumerHeartbeat,
    ) -> Result<HeartbeatResult, GroupError> {
        let id = own(&request.group);
        let upgraded = self.admit_consumer(request)?;
        let new = ConsumerGroup { epoch: FIRST_EPOCH, ..ConsumerGroup::default() };
        let group = upgraded.as_ref().map(|(group, _)| group).or(self.consumers.get(&id)).unwrap_or(&new);
        let effects = group.compute_heartbeat(&cx.rules.consumers, request, &self.metadata)?;
        if self.groups.get(&id).is_some_and(|classic| classic.stored.is_some()) && !effects.changes.is_empty() {
            cx.write(GroupRecord::group_tombstone(&id));
        }
        // There can be many target records, so the write may be split; missing targets are recomputed. An upgrade must
        // be atomic.
        cx.effects.divisible = upgraded.is_none();
        if let Some((group, upgrade_records)) = upgraded {
            tracing::info!(group = %id, members = group.member_count(), "upgraded classic group to the consumer protocol");
            group.start_member_timers(cx, &id);
            cx.write_consumer_changes(&id, upgrade_records);
        }
        let member = own(&request.member);
        cx.reset_consumer_session(&id, &member, request.timeouts.session_timeout);
        let rebalance = GroupTimer::Rebalance(id.clone(), member.clone());
        match effects.current.state {
            MemberState::Revoking if effects.assignment_changed => {
                cx.set_timer(rebalance, millis(effects.rebalance_timeout_ms))
            }
            MemberState::Revoking => {}
            MemberState::Stable | MemberState::Waiting => cx.cancel_timer(rebalance),
        }
        cx.counts.rebalances += u64::from(effects.bumped);
        cx.write_consumer_changes(&id, effects.changes);
        if let Some(group) = self.consumers.get_mut(&id) {
            group.cached_topics = effects.cached_topics;
        }
        Ok(HeartbeatResult {
            epoch: effects.current.epoch,
            interval_ms: request.timeouts.heartbeat_interval_ms,
            assignment: (effects.assignment_changed || request.is_full()).then_some(effects.current.assigned),
        })
    }

    /// Checks that the group exists or can be created. Returns the upgrade to apply first if it is a non-empty classic
    /// group.
    fn admit_consumer(&self, request: &ConsumerHeartbeat) -> Result<Option<Upgrade>, GroupError> {
        if let Some(group) = self.consumers.get(&request.group) {
            self.admit_member(group, request)?;
            return Ok(None);
        }
        if request.epoch != 0 || self.shares.contains_key(&request.group) || self.streams.contains_key(&request.group) {
            return Err(GroupError::GroupNotFound);
        }
        let upgraded = self.upgraded(&request.group)?;
        match &upgraded {
            Some((group, _)) => self.admit_member(group, request)?,
            None if self.is_full() => return Err(GroupError::GroupFull),
            None => {}
        }
        Ok(upgraded)
    }

    fn admit_member(&self, group: &ConsumerGroup, request: &ConsumerHeartbeat) -> Result<(), GroupError> {
        let is_returning =
            request.instance.as_ref().is_some_and(|instance| group.static_members.contains_key(instance));
        let is_known = is_returning || group.members.contains_key(&request.member);
        let is_full = group.member_count() >= self.rules.consumers.max_members;
        if is_full && !is_known { Err(GroupError::GroupFull) } else { Ok(()) }
    }
}

impl ConsumerGroup {
    fn compute_heartbeat(
        &self,
        rules: &ConsumerRules,
        request: &ConsumerHeartbeat,
        image: &MetadataImage,
    ) -> Result<HeartbeatEffects, GroupError> {
        let found = self.resolve_member(request)?;
        let id = own(&request.member);
        let mut compute_heartbeat = HeartbeatEffects::default();
        compute_heartbeat.changes.extend(found.replaces.iter().flat_map(member_tombstones));
        let known = found.before.clone().unwrap_or_default();
        // A joining member sends all fields, so nothing is inherited.
        let base = if request.epoch == 0 { Arc::default() } else { known.clone() };
        let updated = Arc::new(request.applied_to(&base));
        compute_heartbeat.rebalance_timeout_ms = updated.rebalance_timeout_ms;
        if found.before.is_none() || found.replaces.is_some() || *updated != *known {
            compute_heartbeat.changes.push(Change::Member(id.clone(), Some(updated.clone())));
        }
        let members = || -> Members<'_> {
            let others = self
                .members
                .iter()
                .filter(|(member_id, _)| **member_id != id && Some(*member_id) != found.replaces.as_ref());
            others.chain([(&id, &updated)]).collect()
        };
        let is_new = self.members.is_empty() && self.epoch == FIRST_EPOCH;
        let (topics, member_changed) = self.resolve(request, (&known, &updated), members, image);
        let topics_changed = topics.hash != self.topics_hash && !(is_new && topics.partitions.is_empty());
        // An epoch that still awaits its assignment, as after a member left, also covers a change of topics.
        let bumps = member_changed
            || (topics_changed && (is_new || self.epoch <= self.assignment_epoch))
            // The log may have refused the assignment that took a denied topic away.
            || found.target.keys().any(|topic| topics.is_denied(&id, topic));
        let epoch = self.epoch.saturating_add(i32::from(bumps));
        compute_heartbeat.cached_topics = Some(CachedTopics { at: image.changed_index, epoch, topics: topics.clone() });
        compute_heartbeat.bumped = bumps;
        if bumps || is_new || topics_changed {
            compute_heartbeat.changes.push(Change::Epoch(Some((epoch, topics.hash))));
        }
        let mut target = found.target;
        if found.replaces.is_some() {
            compute_heartbeat.changes.push(Change::Target(id.clone(), Some(target.clone())));
        }
        let assigned_epoch = if epoch > self.assignment_epoch {
            let mut targets = self.assign(rules, &members(), &topics, (&id, &target));
            for (member_id, new) in &targets {
                let before = if *member_id == id { Some(&target) } else { self.targets.get(member_id) };
                if before != Some(new) || (*member_id == id && found.before.is_none()) {
                    compute_heartbeat.changes.push(Change::Target(member_id.clone(), Some(new.clone())));
                }
            }
            target = targets.remove(&id).unwrap_or_default();
            compute_heartbeat.changes.push(Change::AssignedEpoch(Some(epoch)));
            epoch
        } else {
            self.assignment_epoch
        };
        let subscribed = member_changed.then(|| topics.for_member(&id, &updated));
        let goal = TargetAssignment { epoch: assigned_epoch, target: &target, subscribed };
        let is_taken = |topic, partition| {
            let owner = self.owners.get(&(topic, partition));
            owner.is_some_and(|owner| *owner != id && Some(owner) != found.replaces.as_ref())
        };
        compute_heartbeat.current = reconcile_member(&found.current, &goal, request.owned.as_ref(), is_taken);
        if compute_heartbeat.current != found.current || found.replaces.is_some() {
            compute_heartbeat.changes.push(Change::CurrentAssignment(id, Some(compute_heartbeat.current.clone())));
        }
        compute_heartbeat.assignment_changed = compute_heartbeat.current.assigned != found.current.assigned;
        Ok(compute_heartbeat)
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

    /// Computes the target assignment. The heartbeating member may not be in the group yet.
    fn assign(
        &self,
        rules: &ConsumerRules,
        members: &Members<'_>,
        topics: &SubscribedTopics,
        (newest, previous_target): (&ByteString, &Partitions),
    ) -> BTreeMap<ByteString, Partitions> {
        let assignees = members.iter().map(|(id, member)| Assignee {
            id,
            instance: member.instance.as_ref(),
            topics: topics.for_member(id, member),
            previous: if *id == newest { previous_target.clone() } else { self.target(id) },
        });
        select_assignor(rules, members.values().copied()).assign(assignees.collect(), &topics.partitions)
    }

    /// Returns the assignor preferred by the most members.
    pub(super) fn assignor(&self, rules: &ConsumerRules) -> Assignor {
        select_assignor(rules, self.members.values())
    }
}

/// Selects the assignor preferred by the most members. Ties go to the one configured first.
fn select_assignor<'a>(rules: &ConsumerRules, members: impl Iterator<Item = &'a Arc<Subscriber>>) -> Assignor {
    let mut votes: BTreeMap<Assignor, usize> = BTreeMap::new();
    for preferred in members.filter_map(|member| member.assignor.as_deref().and_then(Assignor::from_name)) {
        *votes.entry(preferred).or_default() += 1;
    }
    let votes = |assignor: &Assignor| votes.get(assignor).copied().unwrap_or(0);
    let max_votes = rules.assignors.iter().map(votes).max().unwrap_or(0);
    rules.assignors.iter().copied().find(|assignor| votes(assignor) == max_votes).unwrap_or(Assignor::Uniform)
}

impl ConsumerHeartbeat {
    /// Returns whether this is a full heartbeat. It gets a full response, since the member may have missed one.
    fn is_full(&self) -> bool {
        let subscribes = self.topics.is_some() || self.pattern.is_some();
        self.epoch == 0 || (self.rebalance_timeout_ms.is_some() && subscribes && self.owned.is_some())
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
