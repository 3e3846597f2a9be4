//! Handles ConsumerGroupHeartbeat from joining and existing members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytestring::ByteString;
use goatq_controller::image::MetadataImage;

use super::assignor::{Assignee, Assignor};
use super::member::{AWAY, Holding, MemberState, Partitions, Subscriber, is_part};
use super::migration::Upgrade;
use super::reconcile::{Goal, step};
use super::subscription::{CachedTopics, Members, Topics};
use super::{Change, ConsumerGroup, ConsumerRules, without};
use crate::coordinator::group::error::GroupError;
use crate::coordinator::group::records::GroupRecord;
use crate::coordinator::group::request::{ConsumerHeartbeat, GroupResponse, Heard};
use crate::coordinator::group::shard::GroupShard;
use crate::coordinator::group::state::millis;
use crate::coordinator::group::turn::{GroupTimer, Turn};
use crate::coordinator::own::own;
use crate::coordinator::runtime::machine::CallId;

/// The epoch of a new group.
const FIRST_EPOCH: i32 = 1;

/// The effects of one heartbeat.
#[derive(Debug, Default)]
struct Beat {
    changes: Vec<Change>,
    /// The member's new current assignment.
    holding: Holding,
    /// Whether the assigned partitions changed.
    tells: bool,
    rebalance_timeout_ms: i32,
    /// Whether the group epoch was bumped.
    bumped: bool,
    cached_topics: Option<CachedTopics>,
}

/// A member's existing state, or its initial state if it is joining.
struct Found {
    /// The member's previous metadata, or `None` for a new member.
    before: Option<Arc<Subscriber>>,
    holding: Holding,
    target: Partitions,
    /// The static member this one replaces.
    replaces: Option<ByteString>,
}

impl GroupShard {
    /// Handles a heartbeat from a joining or existing member.
    pub(in crate::coordinator::group) fn consumer_heartbeat(
        &mut self,
        turn: &mut Turn<'_>,
        call: CallId,
        request: &ConsumerHeartbeat,
    ) {
        self.learn(&request.image);
        match self.hear(turn, request) {
            Ok(heard) => turn.reply_committed(call, GroupResponse::ConsumerHeartbeat(Ok(heard))),
            Err(error) => turn.reply(call, GroupResponse::ConsumerHeartbeat(Err(error))),
        }
    }

    /// Applies a heartbeat and returns the response to send once its records are committed.
    pub(super) fn hear(&mut self, turn: &mut Turn<'_>, request: &ConsumerHeartbeat) -> Result<Heard, GroupError> {
        let id = own(&request.group);
        let upgraded = self.admit_consumer(request)?;
        let new = ConsumerGroup { epoch: FIRST_EPOCH, ..ConsumerGroup::default() };
        let group = upgraded.as_ref().map(|(group, _)| group).or(self.consumers.get(&id)).unwrap_or(&new);
        let beat = group.beat(&turn.rules.consumers, request, &self.metadata)?;
        if self.groups.get(&id).is_some_and(|classic| classic.stored.is_some()) && !beat.changes.is_empty() {
            turn.write(GroupRecord::no_group(&id));
        }
        // There can be many target records, so the write may be split; missing targets are recomputed. An upgrade must
        // be atomic.
        turn.out.divisible = upgraded.is_none();
        if let Some((group, beginning)) = upgraded {
            tracing::info!(group = %id, members = group.member_count(), "upgraded classic group to the consumer protocol");
            group.watch_all(turn, &id);
            turn.write_all(&id, beginning);
        }
        let member = own(&request.member);
        turn.hear_of_consumer(&id, &member, request.times.session_timeout);
        let rebalance = GroupTimer::Rebalance(id.clone(), member.clone());
        match beat.holding.state {
            MemberState::Revoking if beat.tells => turn.set_timer(rebalance, millis(beat.rebalance_timeout_ms)),
            MemberState::Revoking => {}
            MemberState::Stable | MemberState::Waiting => turn.cancel_timer(rebalance),
        }
        turn.counts.rebalances += u64::from(beat.bumped);
        turn.write_all(&id, beat.changes);
        if let Some(group) = self.consumers.get_mut(&id) {
            group.cached_topics = beat.cached_topics;
        }
        Ok(Heard {
            epoch: beat.holding.epoch,
            interval_ms: request.times.heartbeat_interval_ms,
            assignment: (beat.tells || request.is_full()).then_some(beat.holding.assigned),
        })
    }

    /// Checks that the group exists or can be created. Returns the upgrade to apply first if it is a non-empty classic
    /// group.
    fn admit_consumer(&self, request: &ConsumerHeartbeat) -> Result<Option<Upgrade>, GroupError> {
        if let Some(group) = self.consumers.get(&request.group) {
            self.admit_member(group, request)?;
            return Ok(None);
        }
        if request.epoch != 0 || self.shares.contains_key(&request.group) {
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
        let returns = request.instance.as_ref().is_some_and(|instance| group.statics.contains_key(instance));
        let is_known = returns || group.members.contains_key(&request.member);
        let is_full = group.member_count() >= self.rules.consumers.max_members;
        if is_full && !is_known { Err(GroupError::GroupFull) } else { Ok(()) }
    }
}

impl ConsumerGroup {
    fn beat(
        &self,
        rules: &ConsumerRules,
        request: &ConsumerHeartbeat,
        image: &MetadataImage,
    ) -> Result<Beat, GroupError> {
        let found = self.find(request)?;
        let id = own(&request.member);
        let mut beat = Beat::default();
        beat.changes.extend(found.replaces.iter().flat_map(without));
        let known = found.before.clone().unwrap_or_default();
        // A joining member sends all fields, so nothing is inherited.
        let base = if request.epoch == 0 { Arc::default() } else { known.clone() };
        let now = Arc::new(request.applied_to(&base));
        beat.rebalance_timeout_ms = now.rebalance_timeout_ms;
        if found.before.is_none() || found.replaces.is_some() || *now != *known {
            beat.changes.push(Change::Member(id.clone(), Some(now.clone())));
        }
        let members = || -> Members<'_> {
            let others = self.members.iter().filter(|(of, _)| **of != id && Some(*of) != found.replaces.as_ref());
            others.chain([(&id, &now)]).collect()
        };
        let is_new = self.members.is_empty() && self.epoch == FIRST_EPOCH;
        let (topics, member_changed) = self.resolve(request, (&known, &now), members, image);
        let topics_changed = topics.hash != self.topics_hash && !(is_new && topics.partitions.is_empty());
        // An epoch that still awaits its assignment, as after a member left, also covers a change of topics.
        let bumps = member_changed
            || (topics_changed && (is_new || self.epoch <= self.assigned_epoch))
            // The log may have refused the assignment that took a denied topic away.
            || found.target.keys().any(|topic| topics.is_denied(&id, topic));
        let epoch = self.epoch.saturating_add(i32::from(bumps));
        beat.cached_topics = Some(CachedTopics { at: image.changed_index, epoch, topics: topics.clone() });
        beat.bumped = bumps;
        if bumps || is_new || topics_changed {
            beat.changes.push(Change::Epoch(Some((epoch, topics.hash))));
        }
        let mut target = found.target;
        if found.replaces.is_some() {
            beat.changes.push(Change::Target(id.clone(), Some(target.clone())));
        }
        let assigned_epoch = if epoch > self.assigned_epoch {
            let mut targets = self.assign(rules, &members(), &topics, (&id, &target));
            for (of, new) in &targets {
                let before = if *of == id { Some(&target) } else { self.targets.get(of) };
                if before != Some(new) || (*of == id && found.before.is_none()) {
                    beat.changes.push(Change::Target(of.clone(), Some(new.clone())));
                }
            }
            target = targets.remove(&id).unwrap_or_default();
            beat.changes.push(Change::AssignedEpoch(Some(epoch)));
            epoch
        } else {
            self.assigned_epoch
        };
        let subscribed = member_changed.then(|| topics.of(&id, &now));
        let goal = Goal { epoch: assigned_epoch, target: &target, subscribed };
        let is_taken = |topic, partition| {
            let holder = self.holders.get(&(topic, partition));
            holder.is_some_and(|holder| *holder != id && Some(holder) != found.replaces.as_ref())
        };
        beat.holding = step(&found.holding, &goal, request.held.as_ref(), is_taken);
        if beat.holding != found.holding || found.replaces.is_some() {
            beat.changes.push(Change::Holding(id, Some(beat.holding.clone())));
        }
        beat.tells = beat.holding.assigned != found.holding.assigned;
        Ok(beat)
    }

    /// Resolves the requesting member, validating its instance id and epoch.
    fn find(&self, request: &ConsumerHeartbeat) -> Result<Found, GroupError> {
        let joins = request.epoch == 0;
        let known = self.members.get(&request.member);
        let holder = request.instance.as_ref().and_then(|instance| self.statics.get(instance));
        if request.instance.is_some() && holder.is_none() && !joins {
            return Err(GroupError::UnknownMember);
        }
        if let Some(other) = holder.filter(|holder| **holder != request.member) {
            let holding = self.holding(other);
            if !joins {
                return Err(GroupError::FencedInstance);
            }
            // Static members on the classic protocol never announce that they are leaving.
            let says_so = |member: &Arc<Subscriber>| member.classic.is_none() && request.classic.is_none();
            if holding.epoch != AWAY && self.members.get(other).is_some_and(says_so) {
                return Err(GroupError::UnreleasedInstance);
            }
            // A returning static member takes over its previous assignment.
            let holding = Holding { epoch: 0, previous_epoch: 0, state: MemberState::Stable, ..holding };
            let before = self.members.get(other).cloned();
            return Ok(Found { before, holding, target: self.target(other), replaces: Some(other.clone()) });
        }
        let target = self.target(&request.member);
        if joins {
            // A known member keeps its epochs. Its request says that it owns nothing, so it has nothing to revoke.
            let mut holding = self.holding(&request.member);
            if holding.epoch == AWAY {
                holding = Holding { epoch: 0, previous_epoch: 0, ..holding };
            }
            return Ok(Found { before: known.cloned(), holding, target, replaces: None });
        }
        let before = Some(known.ok_or(GroupError::UnknownMember)?.clone());
        let holding = self.holding(&request.member);
        // The response carrying the new epoch may have been lost.
        let lags = request.epoch == holding.previous_epoch
            && request.held.as_ref().is_some_and(|held| is_part(held, &holding.assigned));
        if request.epoch != holding.epoch && !lags {
            return Err(GroupError::FencedEpoch);
        }
        Ok(Found { before, holding, target, replaces: None })
    }

    /// Computes the target assignment. The heartbeating member may not be in the group yet.
    fn assign(
        &self,
        rules: &ConsumerRules,
        members: &Members<'_>,
        topics: &Topics,
        (newest, had): (&ByteString, &Partitions),
    ) -> BTreeMap<ByteString, Partitions> {
        let assignees = members.iter().map(|(id, member)| Assignee {
            id,
            instance: member.instance.as_ref(),
            topics: topics.of(id, member),
            before: if *id == newest { had.clone() } else { self.target(id) },
        });
        elect(rules, members.values().copied()).assign(assignees.collect(), &topics.partitions)
    }

    /// Returns the assignor preferred by the most members.
    pub(super) fn assignor(&self, rules: &ConsumerRules) -> Assignor {
        elect(rules, self.members.values())
    }
}

/// Selects the assignor preferred by the most members. Ties go to the one configured first.
fn elect<'a>(rules: &ConsumerRules, members: impl Iterator<Item = &'a Arc<Subscriber>>) -> Assignor {
    let mut votes: BTreeMap<Assignor, usize> = BTreeMap::new();
    for wanted in members.filter_map(|member| member.assignor.as_deref().and_then(Assignor::named)) {
        *votes.entry(wanted).or_default() += 1;
    }
    let votes = |assignor: &Assignor| votes.get(assignor).copied().unwrap_or(0);
    let most = rules.assignors.iter().map(votes).max().unwrap_or(0);
    rules.assignors.iter().copied().find(|assignor| votes(assignor) == most).unwrap_or(Assignor::Uniform)
}

impl ConsumerHeartbeat {
    /// Returns whether this is a full heartbeat. It gets a full response, since the member may have missed one.
    fn is_full(&self) -> bool {
        let subscribes = self.topics.is_some() || self.pattern.is_some();
        self.epoch == 0 || (self.rebalance_timeout_ms.is_some() && subscribes && self.held.is_some())
    }

    /// Merges the heartbeat into the member's known metadata. Omitted fields are unchanged.
    fn applied_to(&self, known: &Subscriber) -> Subscriber {
        let or = |said: &Option<ByteString>, known: &Option<ByteString>| said.as_ref().map(own).or(known.clone());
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
