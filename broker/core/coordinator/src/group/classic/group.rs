//! A classic group's data and invariants. The state transitions are in the sibling modules.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use bytestring::ByteString;
use goatq_protocol::message::internal::{ConsumerProtocolSubscription, split_version};
use goatq_protocol::wire::Versioned;

use crate::footprint::{Footprint, tree, tree_entry};
use crate::group::error::GroupError;
use crate::group::records::{GroupRecord, StoredGroup, StoredMember};
use crate::group::request::{JoinRequest, SyncRequest};
use crate::group::sizes::Growth;
use crate::group::state::classic::{GroupState, Member, Protocol, deep_copy_protocols};
use crate::group::state::millis;
use crate::group::table::Table;
use crate::own::own;

/// The consumer protocol type, the only one whose metadata the coordinator parses.
const CONSUMER: &str = "consumer";

/// The purpose of the group's join timer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum JoinPhase {
    /// The initial rebalance delay of a previously empty group, extendable by up to `remaining`.
    Initial { delay: Duration, remaining: Duration },
    /// Waiting for the previous generation's members to rejoin.
    Rejoin,
}

/// A classic group. Members see the live fields; `stored` mirrors the log.
#[derive(Debug, Clone)]
pub(crate) struct Group {
    pub(in crate::group) id: ByteString,
    pub(in crate::group) state: GroupState,
    /// Wall-clock time at which `state` was entered. Unknown for groups created by an offset commit or stored in an old
    /// record version.
    pub(in crate::group) since_ms: Option<i64>,
    /// Set in [`GroupState::PreparingRebalance`] after [`GroupState::Empty`].
    pub(super) join_phase: JoinPhase,
    /// Whether a member has joined since the initial delay was last extended.
    pub(super) new_member_added: bool,
    pub(in crate::group) generation: i32,
    /// `None` until the first member joins. A group used only for offset commits is a "simple" group.
    pub(in crate::group) protocol_type: Option<ByteString>,
    pub(in crate::group) protocol: Option<ByteString>,
    /// Present exactly when there are members.
    pub(in crate::group) leader: Option<ByteString>,
    members: BTreeMap<ByteString, Member>,
    /// Maps static instance ids to member ids.
    static_members: BTreeMap<ByteString, ByteString>,
    /// Member ids that have been issued but not yet used to join.
    pub(in crate::group) pending_joins: Table<()>,
    /// Members of this generation that have not sent SyncGroup yet.
    pub(super) pending_syncs: BTreeSet<ByteString>,
    /// The generation whose assignment was last written.
    pub(super) assigned: Option<i32>,
    /// The members' subscribed topics, if their metadata could be parsed.
    pub(in crate::group) topics: Option<BTreeSet<ByteString>>,
    /// Number of members with a pending JoinGroup.
    joining: usize,
    /// Number of members that support each protocol.
    support: BTreeMap<ByteString, usize>,
    /// The group's latest record in the log.
    pub(in crate::group) stored: Option<Arc<StoredGroup>>,
    /// Whether the group became empty but writing that record failed.
    pub(in crate::group) needs_store: bool,
    member_bytes: usize,
    topic_bytes: usize,
    /// The size of `stored`, which also has the members' assignments.
    stored_bytes: usize,
}

impl Footprint for Group {
    fn footprint(&self) -> usize {
        let members =
            tree::<(ByteString, Member)>(self.members.len()) + tree::<(ByteString, usize)>(self.support.len());
        let contents = self.member_bytes + self.topic_bytes + self.stored_bytes + self.protocol_type.footprint();
        tree_entry::<Self>() + members + contents + self.pending_joins.footprint()
    }
}

impl Group {
    /// Creates an empty group.
    pub(in crate::group) fn new(id: &ByteString, since_ms: Option<i64>) -> Self {
        Self {
            id: own(id),
            state: GroupState::Empty,
            since_ms,
            join_phase: JoinPhase::Rejoin,
            new_member_added: false,
            generation: 0,
            protocol_type: None,
            protocol: None,
            leader: None,
            members: BTreeMap::new(),
            static_members: BTreeMap::new(),
            pending_joins: Table::default(),
            pending_syncs: BTreeSet::new(),
            assigned: None,
            topics: None,
            joining: 0,
            support: BTreeMap::new(),
            stored: None,
            needs_store: false,
            member_bytes: 0,
            topic_bytes: 0,
            stored_bytes: 0,
        }
    }

    /// Rebuilds a group from its record. It is Stable if it has members, and Empty otherwise.
    pub(in crate::group) fn from_stored(id: &ByteString, stored: &Arc<StoredGroup>) -> Self {
        let mut group = Self::new(id, stored.since_ms);
        group.generation = stored.generation;
        for member in &stored.members {
            group.protocol_type = stored.protocol_type.clone();
            group.insert(Member {
                id: member.id.clone(),
                instance: member.instance.clone(),
                client_id: member.client_id.clone(),
                client_host: member.client_host.clone(),
                rebalance_timeout_ms: member.rebalance_timeout_ms,
                session_timeout_ms: member.session_timeout_ms,
                protocols: vec![Protocol {
                    name: stored.protocol.clone().unwrap_or_default(),
                    metadata: member.subscription.clone(),
                }],
                assignment: member.assignment.clone(),
                joining: None,
                syncing: None,
                is_new: false,
            });
            group.state = GroupState::Stable;
        }
        group.protocol_type = stored.protocol_type.clone();
        group.protocol = stored.protocol.clone();
        if group.leader.is_some() && stored.leader.as_ref().is_some_and(|id| group.members.contains_key(id)) {
            group.leader = stored.leader.clone();
        }
        group.update_topics();
        group.set_stored(stored.clone());
        group
    }

    pub(in crate::group) fn set_stored(&mut self, stored: Arc<StoredGroup>) {
        self.stored_bytes = stored.footprint();
        self.stored = Some(stored);
    }

    pub(in crate::group) fn update_topics(&mut self) {
        self.topics = self.read_topics();
        self.topic_bytes = self.topics.footprint();
    }

    pub(in crate::group) fn join_growth(&self, request: &JoinRequest) -> Growth {
        let replaced = request.instance.as_ref().and_then(|instance| self.static_member(instance));
        let known = self.member(replaced.unwrap_or(&request.member)).map(|member| member.protocols.footprint());
        let pending = self.pending_joins.contains_key(&request.member).then_some(0);
        Growth::of_member(known.or(pending), request.protocols.footprint())
    }

    pub(in crate::group) fn sync_growth(&self, request: &SyncRequest) -> Growth {
        Growth::Existing(request.assignments.footprint().saturating_sub(self.stored_bytes))
    }

    /// Enters a state.
    pub(in crate::group) fn enter(&mut self, state: GroupState, wall_ms: i64) {
        self.state = state;
        self.since_ms = Some(wall_ms);
    }

    pub(in crate::group) fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.values()
    }

    pub(in crate::group) fn member_count(&self) -> usize {
        self.members.len()
    }

    pub(in crate::group) fn joining_count(&self) -> usize {
        self.joining
    }

    pub(in crate::group) fn member(&self, id: &str) -> Option<&Member> {
        self.members.get(id)
    }

    /// Returns a member for modification. Change `joining` and `protocols` only through [`Self::update`], which
    /// maintains their counts.
    pub(in crate::group) fn member_mut(&mut self, id: &str) -> Option<&mut Member> {
        self.members.get_mut(id)
    }

    pub(in crate::group) fn member_ids(&self) -> Vec<ByteString> {
        self.members.keys().cloned().collect()
    }

    pub(crate) fn is_leader(&self, member: &str) -> bool {
        self.leader.as_ref().is_some_and(|leader| *leader == *member)
    }

    /// Returns the member id for a static instance id.
    pub(super) fn static_member(&self, instance: &str) -> Option<&ByteString> {
        self.static_members.get(instance)
    }

    pub(in crate::group) fn is_consumer_group(&self) -> bool {
        self.protocol_type.as_ref().is_some_and(|kind| *kind == *CONSUMER)
    }

    /// Returns whether all members, including pending ones, have joined.
    pub(super) fn all_joined(&self) -> bool {
        self.joining == self.members.len() && self.pending_joins.is_empty()
    }

    /// Adds a member whose id and instance id must both be new. The first member becomes leader and determines the
    /// protocol type.
    pub(in crate::group) fn insert(&mut self, member: Member) {
        if let Some(instance) = &member.instance {
            self.static_members.insert(instance.clone(), member.id.clone());
        }
        if self.leader.is_none() {
            self.leader = Some(member.id.clone());
        }
        self.update_counts(&member, true);
        self.pending_joins.remove(&member.id);
        self.members.insert(member.id.clone(), member);
    }

    /// Removes a member or pending member. If it was the leader, another member takes over.
    pub(crate) fn remove(&mut self, id: &str) -> Option<Member> {
        self.pending_joins.remove(id);
        self.pending_syncs.remove(id);
        let member = self.members.remove(id)?;
        self.update_counts(&member, false);
        if let Some(instance) = &member.instance {
            self.static_members.remove(instance);
        }
        if self.is_leader(id) {
            self.leader = self.members.keys().next().cloned();
        }
        if self.members.is_empty() {
            // An emptied tree keeps its root until it is cleared, and an empty group stays for days.
            self.members.clear();
            self.static_members.clear();
            self.support.clear();
            self.pending_syncs.clear();
        }
        Some(member)
    }

    /// Modifies a member and updates the join and protocol counts. The caller must respond to any pending JoinGroup it
    /// replaces.
    pub(super) fn update(&mut self, id: &str, change: impl FnOnce(&mut Member)) {
        if let Some(mut member) = self.members.remove(id) {
            self.update_counts(&member, false);
            change(&mut member);
            self.update_counts(&member, true);
            self.members.insert(member.id.clone(), member);
        }
    }

    /// Changes a static member's id, keeping all its other state.
    pub(super) fn rename(&mut self, old: &ByteString, new: &ByteString) {
        let Some(mut member) = self.members.remove(old) else { return };
        member.id = own(new);
        if let Some(instance) = &member.instance {
            self.static_members.insert(instance.clone(), member.id.clone());
        }
        if self.is_leader(old) {
            self.leader = Some(member.id.clone());
        }
        if self.pending_syncs.remove(old) {
            self.pending_syncs.insert(member.id.clone());
        }
        self.members.insert(member.id.clone(), member);
    }

    fn update_counts(&mut self, member: &Member, present: bool) {
        let step = |count: usize| {
            if present { count.saturating_add(1) } else { count.saturating_sub(1) }
        };
        // The member id repeats the instance id or the client id.
        let ids = 2 * (member.instance.footprint() + member.client_id.footprint());
        let bytes = ids + member.client_host.footprint() + member.protocols.footprint();
        self.member_bytes = if present { self.member_bytes + bytes } else { self.member_bytes - bytes };
        if member.joining.is_some() {
            self.joining = step(self.joining);
        }
        for offer in &member.protocols {
            let count = step(self.support.get(&offer.name).copied().unwrap_or(0));
            if count == 0 {
                self.support.remove(&offer.name);
            } else {
                self.support.insert(offer.name.clone(), count);
            }
        }
    }

    /// Returns whether these protocols are compatible with the existing members.
    pub(super) fn supports(&self, protocol_type: &str, protocols: &[Protocol]) -> bool {
        if self.state == GroupState::Empty {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }
        self.protocol_type.as_ref().is_some_and(|kind| *kind == *protocol_type)
            && protocols.iter().any(|offer| self.support_of(&offer.name) == self.members.len())
    }

    fn support_of(&self, protocol: &ByteString) -> usize {
        self.support.get(protocol).copied().unwrap_or(0)
    }

    /// Selects the next generation's protocol. Each member votes for its first choice that all members support. The
    /// most votes win, and the leader's preference breaks ties.
    pub(in crate::group) fn elect_protocol(&self) -> Option<ByteString> {
        let member_total = self.members.len();
        let mut votes: BTreeMap<&ByteString, usize> = BTreeMap::new();
        for member in self.members.values() {
            if let Some(choice) = member.protocols.iter().find(|offer| self.support_of(&offer.name) == member_total) {
                *votes.entry(&choice.name).or_default() += 1;
            }
        }
        let max_votes = votes.values().max().copied()?;
        let leader = self.leader.as_ref().and_then(|id| self.members.get(id));
        let by_leader = leader.into_iter().flat_map(|member| &member.protocols).map(|offer| &offer.name);
        by_leader.chain(votes.keys().copied()).find(|name| votes.get(name) == Some(&max_votes)).cloned()
    }

    /// Selects a leader from the members that have joined, preferring the current one. Returns false if none has
    /// joined.
    pub(super) fn elect_leader(&mut self) -> bool {
        let Some(leader) = self.leader.as_ref().and_then(|id| self.members.get(id)) else { return false };
        if leader.joining.is_some() {
            return true;
        }
        let next = self.members.values().find(|member| member.joining.is_some()).map(|member| member.id.clone());
        if let Some(next) = next {
            self.leader = Some(next);
            return true;
        }
        false
    }

    /// Validates a request's member id and instance id.
    pub(super) fn check_member(&self, member: &str, instance: Option<&ByteString>) -> Result<(), GroupError> {
        if let Some(instance) = instance {
            match self.static_members.get(instance) {
                None => return Err(GroupError::UnknownMember),
                Some(holder) if *holder != *member => return Err(GroupError::FencedInstance),
                Some(_) => {}
            }
        }
        if self.members.contains_key(member) { Ok(()) } else { Err(GroupError::UnknownMember) }
    }

    /// Returns the maximum of the members' rebalance timeouts.
    pub(super) fn rebalance_timeout(&self) -> Duration {
        millis(self.members.values().map(|member| member.rebalance_timeout_ms).max().unwrap_or(0))
    }

    /// Returns whether a topic's offsets are in use. If a consumer group's subscriptions cannot be parsed, all topics
    /// count as in use.
    pub(in crate::group) fn is_subscribed(&self, topic: &str) -> bool {
        self.topics.as_ref().map_or(self.is_consumer_group(), |topics| topics.contains(topic))
    }

    /// Parses the members' subscribed topics for the current protocol.
    fn read_topics(&self) -> Option<BTreeSet<ByteString>> {
        if !self.is_consumer_group() {
            return None;
        }
        if self.members.is_empty() {
            return Some(BTreeSet::new());
        }
        self.protocol.as_ref()?;
        let mut topics = BTreeSet::new();
        let mut previous = Vec::new();
        for member in self.members.values() {
            let metadata = member.metadata(self.protocol.as_ref());
            // Every subscription version starts with the topic list, so decode it as version 0.
            let (_, body) = split_version(metadata).ok()?;
            let subscription = ConsumerProtocolSubscription::from_bytes(body, 0).ok()?;
            if subscription.topics != previous {
                topics.extend(subscription.topics.iter().map(own));
                previous = subscription.topics;
            }
        }
        Some(topics)
    }

    /// Builds the record for the current generation.
    pub(in crate::group) fn to_record(&self, assignment: impl Fn(&Member) -> Bytes) -> GroupRecord {
        GroupRecord::Group { group: self.id.clone(), value: Some(Arc::new(self.to_stored(assignment))) }
    }

    /// Builds the record for a newly created, empty group.
    pub(in crate::group) fn first_record(&self) -> GroupRecord {
        let value = StoredGroup {
            protocol_type: None,
            generation: 0,
            protocol: None,
            leader: None,
            since_ms: self.since_ms,
            members: Vec::new(),
        };
        GroupRecord::Group { group: self.id.clone(), value: Some(Arc::new(value)) }
    }

    /// Converts the group to its stored form, with the given assignments.
    pub(in crate::group) fn to_stored(&self, assignment: impl Fn(&Member) -> Bytes) -> StoredGroup {
        let members = self.members.values().map(|member| StoredMember {
            id: member.id.clone(),
            instance: member.instance.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            session_timeout_ms: member.session_timeout_ms,
            subscription: member.metadata(self.protocol.as_ref()),
            assignment: assignment(member),
        });
        StoredGroup {
            protocol_type: self.protocol_type.clone(),
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            since_ms: self.since_ms,
            members: members.collect(),
        }
    }
}

/// Updates a member's protocols and timeouts from a JoinGroup.
pub(super) fn apply_join(
    member: &mut Member,
    protocols: &[Protocol],
    rebalance_timeout_ms: i32,
    session_timeout_ms: i32,
) {
    member.protocols = deep_copy_protocols(protocols);
    member.rebalance_timeout_ms = rebalance_timeout_ms;
    member.session_timeout_ms = session_timeout_ms;
}
