//! The replica placement that the planner updates while building a plan.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;

use bytestring::ByteString;

use super::safeguards::{Cause, Hold, Hosted, Need, Safeguards};
use super::{LeaderRacks, Limits, Load, PartitionLoad, PlacementStatus, Plan, Reason, ReplicaChange};

/// The cluster as it will be after the plan is executed.
pub(super) struct State<'a> {
    pub(super) load: &'a Load,
    pub(super) limits: &'a Limits,
    leader_racks: &'a LeaderRacks,
    safeguards: Option<&'a Safeguards>,
    /// If set, the safeguards stop no move, and their objections are collected here: one per broker and cause.
    pub(super) overruled: Option<Vec<Hold>>,
    /// Replicas of each partition.
    pub(super) replicas: Vec<Vec<i32>>,
    /// The partitions hosted by each broker.
    pub(super) held: BTreeMap<i32, BTreeSet<usize>>,
    /// The partitions for which each broker is the preferred leader.
    pub(super) preferred: BTreeMap<i32, BTreeSet<usize>>,
    bytes: BTreeMap<i32, u64>,
    /// The topic number of each partition.
    topics: Vec<usize>,
    held_of: BTreeMap<(i32, usize), usize>,
    preferred_of: BTreeMap<(i32, usize), usize>,
    receiving: BTreeMap<i32, usize>,
    /// The sizes of the replicas that each broker is receiving.
    incoming_bytes: BTreeMap<i32, u64>,
    /// The part of `incoming_bytes` that this plan adds.
    planned_bytes: BTreeMap<i32, u64>,
    changed: BTreeMap<usize, Reason>,
    stuck: Vec<(ByteString, i32, Reason)>,
}

impl<'a> State<'a> {
    pub(super) fn new(
        load: &'a Load,
        leader_racks: &'a LeaderRacks,
        safeguards: Option<&'a Safeguards>,
        limits: &'a Limits,
    ) -> Self {
        let mut numbers: BTreeMap<&ByteString, usize> = BTreeMap::new();
        let topics = load.partitions.iter().map(|partition| {
            let next = numbers.len();
            *numbers.entry(&partition.topic).or_insert(next)
        });
        let mut state = State {
            load,
            limits,
            leader_racks,
            safeguards,
            overruled: None,
            topics: topics.collect(),
            replicas: load.partitions.iter().map(|partition| partition.replicas.clone()).collect(),
            held: load.brokers.keys().map(|id| (*id, BTreeSet::new())).collect(),
            preferred: load.brokers.keys().map(|id| (*id, BTreeSet::new())).collect(),
            bytes: BTreeMap::new(),
            held_of: BTreeMap::new(),
            preferred_of: BTreeMap::new(),
            receiving: BTreeMap::new(),
            incoming_bytes: BTreeMap::new(),
            planned_bytes: BTreeMap::new(),
            changed: BTreeMap::new(),
            stuck: Vec::new(),
        };
        for (index, partition) in load.partitions.iter().enumerate() {
            partition.replicas.iter().for_each(|replica| state.hold(index, *replica));
            state.add_preferred(index);
            for adding in &partition.adding {
                state.receive(index, *adding);
            }
        }
        state
    }

    fn receive(&mut self, index: usize, broker: i32) {
        *self.receiving.entry(broker).or_default() += 1;
        let incoming = self.incoming_bytes.entry(broker).or_default();
        *incoming = incoming.saturating_add(self.load.partitions[index].bytes);
    }

    fn hold(&mut self, index: usize, broker: i32) {
        if self.held.entry(broker).or_default().insert(index) {
            *self.bytes.entry(broker).or_default() += self.load.partitions[index].bytes;
            *self.held_of.entry((broker, self.topics[index])).or_default() += 1;
        }
    }

    fn release(&mut self, index: usize, broker: i32) {
        if self.held.get_mut(&broker).is_some_and(|held| held.remove(&index)) {
            let bytes = self.bytes.entry(broker).or_default();
            *bytes = bytes.saturating_sub(self.load.partitions[index].bytes);
            let count = self.held_of.entry((broker, self.topics[index])).or_default();
            *count = count.saturating_sub(1);
        }
    }

    fn add_preferred(&mut self, index: usize) {
        let Some(first) = self.replicas[index].first().copied() else { return };
        self.preferred.entry(first).or_default().insert(index);
        *self.preferred_of.entry((first, self.topics[index])).or_default() += 1;
    }

    fn remove_preferred(&mut self, index: usize) {
        let Some(first) = self.replicas[index].first().copied() else { return };
        self.preferred.entry(first).or_default().remove(&index);
        let count = self.preferred_of.entry((first, self.topics[index])).or_default();
        *count = count.saturating_sub(1);
    }

    pub(super) fn partition(&self, index: usize) -> &'a PartitionLoad {
        &self.load.partitions[index]
    }

    /// Returns the brokers that take part in balancing.
    pub(super) fn members(&self) -> Vec<i32> {
        let serving = self.load.brokers.iter().filter(|(_, broker)| broker.standing == PlacementStatus::Serving);
        serving.map(|(id, _)| *id).collect()
    }

    pub(super) fn standing(&self, broker: i32) -> PlacementStatus {
        self.load.status(broker)
    }

    pub(super) fn rack(&self, broker: i32) -> Option<&'a ByteString> {
        self.load.brokers.get(&broker).and_then(|broker| broker.rack.as_ref())
    }

    /// Returns whether the partition's topic prefers a rack for its leaders, and the broker is in it.
    pub(super) fn is_in_leader_rack(&self, index: usize, broker: i32) -> bool {
        let preferred = self.leader_racks.get(&self.partition(index).topic);
        preferred.is_some_and(|preferred| self.rack(broker).is_some_and(|rack| rack == preferred))
    }

    /// Returns whether the partition's first replica would leave the leader rack if `to` took the place of `from`.
    pub(super) fn leaves_leader_rack(&self, index: usize, from: i32, to: i32) -> bool {
        self.replicas[index].first() == Some(&from)
            && self.is_in_leader_rack(index, from)
            && !self.is_in_leader_rack(index, to)
    }

    pub(super) fn bytes_of(&self, broker: i32) -> u64 {
        self.bytes.get(&broker).copied().unwrap_or(0)
    }

    /// Returns how many replicas of this partition's topic the broker hosts.
    pub(super) fn held_of(&self, broker: i32, index: usize) -> usize {
        self.held_of.get(&(broker, self.topics[index])).copied().unwrap_or(0)
    }

    /// Returns how many preferred leaderships of this partition's topic the broker has.
    pub(super) fn preferred_of(&self, broker: i32, index: usize) -> usize {
        self.preferred_of.get(&(broker, self.topics[index])).copied().unwrap_or(0)
    }

    /// Returns whether the plan can take `more` further changes.
    pub(super) fn can_add_changes(&self, more: usize) -> bool {
        self.changed.len().saturating_add(more) <= self.limits.changes
    }

    /// Returns whether a partition may be changed for balance: it has a leader and is neither being reassigned nor
    /// already in the plan.
    pub(super) fn may_change(&self, index: usize) -> bool {
        let partition = self.partition(index);
        !partition.moving && partition.leader >= 0 && !self.changed.contains_key(&index)
    }

    /// Returns whether a broker is below its limit of incoming replicas.
    pub(super) fn may_receive(&self, broker: i32) -> bool {
        self.receiving.get(&broker).copied().unwrap_or(0) < self.limits.per_broker
    }

    /// Returns whether a broker is eligible to host a new replica of the partition.
    pub(super) fn can_host(&self, broker: i32, index: usize, need: Need) -> bool {
        self.standing(broker) == PlacementStatus::Serving
            && !self.replicas[index].contains(&broker)
            && (self.overruled.is_some() || self.objection(broker, index, need).is_none())
    }

    fn objection(&self, broker: i32, index: usize, need: Need) -> Option<Hold> {
        let Some(safeguards) = self.safeguards else {
            let incoming = self.incoming_bytes.get(&broker).copied().unwrap_or(0);
            let free = self.load.brokers.get(&broker)?.free_bytes?.saturating_sub(incoming);
            return (free <= self.partition(index).bytes).then_some(Hold { broker, cause: Cause::Space });
        };
        let hosted = Hosted {
            replicas: self.held.get(&broker).map_or(0, BTreeSet::len),
            bytes: self.bytes_of(broker),
            planned_bytes: self.planned_bytes.get(&broker).copied().unwrap_or(0),
        };
        safeguards.may_take(self.load, self.partition(index), broker, hosted, need).err()
    }

    pub(super) fn is_unreported(&self, broker: i32) -> bool {
        self.safeguards.is_some_and(|safeguards| !safeguards.profiles.contains_key(&broker))
    }

    /// Returns whether a broker is an in-sync replica that may become the preferred leader.
    pub(super) fn can_lead(&self, broker: i32, index: usize) -> bool {
        self.replicas[index].contains(&broker)
            && self.partition(index).in_sync.contains(&broker)
            && (self.overruled.is_some() || self.objection_to_leader(broker, index).is_none())
    }

    fn objection_to_leader(&self, broker: i32, index: usize) -> Option<Hold> {
        self.safeguards?.may_lead(self.partition(index), broker).err()
    }

    fn overrule(&mut self, objection: Option<Hold>) {
        if let (Some(holds), Some(new)) = (&mut self.overruled, objection)
            && !holds.iter().any(|it| it.broker == new.broker && discriminant(&it.cause) == discriminant(&new.cause))
        {
            holds.push(new);
        }
    }

    /// Pursues a goal unless the cluster is halfway through a change.
    pub(super) fn when_steady(&mut self, goal: fn(&mut State<'_>)) {
        let has_replicas = |broker: i32| !self.held[&broker].is_empty();
        let unfinished = self.safeguards.and_then(|safeguards| safeguards.unfinished_change(self.load, has_replicas));
        if unfinished.is_some() && self.overruled.is_none() {
            return;
        }
        let changes = self.changed.len();
        goal(self);
        if self.changed.len() > changes {
            self.overrule(unfinished);
        }
    }

    /// Returns the partition's rack count if `to` replaces `from`.
    pub(super) fn racks_after(&self, index: usize, from: i32, to: i32) -> usize {
        let after = self.replicas[index].iter().map(|replica| if *replica == from { to } else { *replica });
        after.map(|replica| self.rack(replica)).collect::<BTreeSet<_>>().len()
    }

    /// Returns the partition's current rack count.
    pub(super) fn racks_now(&self, index: usize) -> usize {
        self.replicas[index].iter().map(|replica| self.rack(*replica)).collect::<BTreeSet<_>>().len()
    }

    /// Returns whether a replica may move between the two brokers for balance.
    pub(super) fn may_move(&self, index: usize, from: i32, to: i32) -> bool {
        self.may_change(index)
            && self.can_host(to, index, Need::Automatic)
            && self.may_receive(to)
            && self.racks_after(index, from, to) >= self.racks_now(index)
            && !self.leaves_leader_rack(index, from, to)
    }

    /// Replaces replica `from` with `to`.
    pub(super) fn replace_replica(&mut self, index: usize, from: i32, to: i32, reason: Reason) {
        let Some(position) = self.replicas[index].iter().position(|replica| *replica == from) else { return };
        self.overrule(self.objection(to, index, Need::of(&reason)));
        *self.planned_bytes.entry(to).or_default() += self.load.partitions[index].bytes;
        self.remove_preferred(index);
        self.replicas[index][position] = to;
        self.add_preferred(index);
        self.release(index, from);
        self.hold(index, to);
        self.receive(index, to);
        self.changed.entry(index).or_insert(reason);
    }

    /// Makes replica `to` the preferred leader.
    pub(super) fn set_preferred_leader(&mut self, index: usize, to: i32, reason: Reason) {
        let Some(position) = self.replicas[index].iter().position(|replica| *replica == to) else { return };
        self.overrule(self.objection_to_leader(to, index));
        self.remove_preferred(index);
        self.replicas[index].swap(0, position);
        self.add_preferred(index);
        self.changed.entry(index).or_insert(reason);
    }

    pub(super) fn stuck(&mut self, index: usize, reason: Reason) {
        let partition = self.partition(index);
        self.stuck.push((partition.topic.clone(), partition.partition, reason));
    }

    pub(super) fn plan(&self) -> Plan {
        let changes = self.changed.iter().map(|(index, reason)| {
            let partition = &self.load.partitions[*index];
            ReplicaChange {
                topic: partition.topic.clone(),
                partition: partition.partition,
                from: partition.replicas.clone(),
                to: self.replicas[*index].clone(),
                reason: reason.clone(),
                bytes: partition.bytes,
            }
        });
        Plan { changes: changes.collect(), stuck: self.stuck.clone() }
    }
}
