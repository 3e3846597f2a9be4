//! The replica placement that the planner updates while building a plan.

use std::collections::{BTreeMap, BTreeSet};

use bytestring::ByteString;

use super::{Limits, Load, PartitionLoad, Plan, Reason, ReplicaChange, Standing};

/// The cluster as it will be after the plan is executed.
pub(super) struct State<'a> {
    pub(super) load: &'a Load,
    pub(super) limits: &'a Limits,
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
    changed: BTreeMap<usize, Reason>,
    stuck: Vec<(ByteString, i32, Reason)>,
}

impl<'a> State<'a> {
    pub(super) fn new(load: &'a Load, limits: &'a Limits) -> Self {
        let mut numbers: BTreeMap<&ByteString, usize> = BTreeMap::new();
        let topics = load.partitions.iter().map(|partition| {
            let next = numbers.len();
            *numbers.entry(&partition.topic).or_insert(next)
        });
        let mut state = State {
            load,
            limits,
            topics: topics.collect(),
            replicas: load.partitions.iter().map(|partition| partition.replicas.clone()).collect(),
            held: load.brokers.keys().map(|id| (*id, BTreeSet::new())).collect(),
            preferred: load.brokers.keys().map(|id| (*id, BTreeSet::new())).collect(),
            bytes: BTreeMap::new(),
            held_of: BTreeMap::new(),
            preferred_of: BTreeMap::new(),
            receiving: BTreeMap::new(),
            changed: BTreeMap::new(),
            stuck: Vec::new(),
        };
        for (at, partition) in load.partitions.iter().enumerate() {
            partition.replicas.iter().for_each(|replica| state.hold(at, *replica));
            state.prefer(at);
            for adding in &partition.adding {
                *state.receiving.entry(*adding).or_default() += 1;
            }
        }
        state
    }

    fn hold(&mut self, at: usize, broker: i32) {
        if self.held.entry(broker).or_default().insert(at) {
            *self.bytes.entry(broker).or_default() += self.load.partitions[at].bytes;
            *self.held_of.entry((broker, self.topics[at])).or_default() += 1;
        }
    }

    fn release(&mut self, at: usize, broker: i32) {
        if self.held.get_mut(&broker).is_some_and(|held| held.remove(&at)) {
            let bytes = self.bytes.entry(broker).or_default();
            *bytes = bytes.saturating_sub(self.load.partitions[at].bytes);
            let of = self.held_of.entry((broker, self.topics[at])).or_default();
            *of = of.saturating_sub(1);
        }
    }

    fn prefer(&mut self, at: usize) {
        let Some(first) = self.replicas[at].first().copied() else { return };
        self.preferred.entry(first).or_default().insert(at);
        *self.preferred_of.entry((first, self.topics[at])).or_default() += 1;
    }

    fn prefer_no_more(&mut self, at: usize) {
        let Some(first) = self.replicas[at].first().copied() else { return };
        self.preferred.entry(first).or_default().remove(&at);
        let of = self.preferred_of.entry((first, self.topics[at])).or_default();
        *of = of.saturating_sub(1);
    }

    pub(super) fn partition(&self, at: usize) -> &'a PartitionLoad {
        &self.load.partitions[at]
    }

    /// Returns the brokers that take part in balancing.
    pub(super) fn members(&self) -> Vec<i32> {
        let serving = self.load.brokers.iter().filter(|(_, broker)| broker.standing == Standing::Serving);
        serving.map(|(id, _)| *id).collect()
    }

    pub(super) fn standing(&self, broker: i32) -> Standing {
        self.load.brokers.get(&broker).map_or(Standing::Lost, |broker| broker.standing)
    }

    pub(super) fn rack(&self, broker: i32) -> Option<&'a ByteString> {
        self.load.brokers.get(&broker).and_then(|broker| broker.rack.as_ref())
    }

    pub(super) fn bytes_of(&self, broker: i32) -> u64 {
        self.bytes.get(&broker).copied().unwrap_or(0)
    }

    /// Returns how many replicas of this partition's topic the broker hosts.
    pub(super) fn held_of(&self, broker: i32, at: usize) -> usize {
        self.held_of.get(&(broker, self.topics[at])).copied().unwrap_or(0)
    }

    /// Returns how many preferred leaderships of this partition's topic the broker has.
    pub(super) fn preferred_of(&self, broker: i32, at: usize) -> usize {
        self.preferred_of.get(&(broker, self.topics[at])).copied().unwrap_or(0)
    }

    /// Returns whether the plan can take `more` further changes.
    pub(super) fn has_room(&self, more: usize) -> bool {
        self.changed.len().saturating_add(more) <= self.limits.changes
    }

    /// Returns whether a partition may be changed for balance: it has a leader and is neither being reassigned nor
    /// already in the plan.
    pub(super) fn may_change(&self, at: usize) -> bool {
        let partition = self.partition(at);
        !partition.moving && partition.leader >= 0 && !self.changed.contains_key(&at)
    }

    /// Returns whether a broker is below its limit of incoming replicas.
    pub(super) fn may_receive(&self, broker: i32) -> bool {
        self.receiving.get(&broker).copied().unwrap_or(0) < self.limits.per_broker
    }

    /// Returns whether a broker is eligible to host a new replica of the partition.
    pub(super) fn can_have(&self, broker: i32, at: usize) -> bool {
        let Some(load) = self.load.brokers.get(&broker) else { return false };
        let room = load.free_bytes.is_none_or(|free| free > self.partition(at).bytes);
        load.standing == Standing::Serving && room && !self.replicas[at].contains(&broker)
    }

    /// Returns the partition's rack count if `to` replaces `from`.
    pub(super) fn racks_after(&self, at: usize, from: i32, to: i32) -> usize {
        let after = self.replicas[at].iter().map(|replica| if *replica == from { to } else { *replica });
        after.map(|replica| self.rack(replica)).collect::<BTreeSet<_>>().len()
    }

    /// Returns the partition's current rack count.
    pub(super) fn racks_now(&self, at: usize) -> usize {
        self.replicas[at].iter().map(|replica| self.rack(*replica)).collect::<BTreeSet<_>>().len()
    }

    /// Returns whether a replica may move between the two brokers for balance.
    pub(super) fn may_move(&self, at: usize, from: i32, to: i32) -> bool {
        self.may_change(at)
            && self.can_have(to, at)
            && self.may_receive(to)
            && self.racks_after(at, from, to) >= self.racks_now(at)
    }

    /// Replaces replica `from` with `to`.
    pub(super) fn exchange(&mut self, at: usize, from: i32, to: i32, reason: Reason) {
        let Some(place) = self.replicas[at].iter().position(|replica| *replica == from) else { return };
        self.prefer_no_more(at);
        self.replicas[at][place] = to;
        self.prefer(at);
        self.release(at, from);
        self.hold(at, to);
        *self.receiving.entry(to).or_default() += 1;
        self.changed.entry(at).or_insert(reason);
    }

    /// Makes replica `to` the preferred leader.
    pub(super) fn lead(&mut self, at: usize, to: i32, reason: Reason) {
        let Some(place) = self.replicas[at].iter().position(|replica| *replica == to) else { return };
        self.prefer_no_more(at);
        self.replicas[at].swap(0, place);
        self.prefer(at);
        self.changed.entry(at).or_insert(reason);
    }

    pub(super) fn stuck(&mut self, at: usize, reason: Reason) {
        let partition = self.partition(at);
        self.stuck.push((partition.topic.clone(), partition.partition, reason));
    }

    pub(super) fn into_plan(self) -> Plan {
        let changes = self.changed.iter().map(|(at, reason)| {
            let partition = &self.load.partitions[*at];
            ReplicaChange {
                topic: partition.topic.clone(),
                partition: partition.partition,
                from: partition.replicas.clone(),
                to: self.replicas[*at].clone(),
                reason: reason.clone(),
                bytes: partition.bytes,
            }
        });
        Plan { changes: changes.collect(), stuck: self.stuck }
    }
}
