//! Consumer groups (KIP-848): members say in heartbeats what they subscribe to and what they hold, and the coordinator assigns.
//!
//! A group has an *epoch*, which grows when its members, what they subscribe to, or the topics behind that change. For each epoch `assignor`
//! decides who is to hold what, the *target*. Every member is led there by itself (`reconcile`): first it gives up what others are to have, then it
//! gets what nobody holds any more. So no partition has two holders, and who keeps its partitions never stops. Members have an epoch of
//! their own, by which a message that comes late is known.
//!
//! All of it is durable: it changes by [`ConsumerGroup::replay`] alone. `heartbeat` and `leave` are the rules, `subscription` finds the topics,
//! `records` are the formats of the log. `classic` are the rules for members that use the classic protocol, `migration` how a group gets such members.

pub(crate) mod assignor;
mod classic;
mod describe;
mod heartbeat;
mod leave;
mod member;
mod migration;
mod offsets;
mod reconcile;
pub(super) mod records;
mod subscription;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytestring::ByteString;
use goatq_protocol::Uuid;

use assignor::Assignor;
pub(crate) use member::{Classic, Holding, Partitions, Subscriber, places};
pub(crate) use records::Change;
use subscription::CachedTopics;
pub(super) use subscription::hash;

/// Limits of consumer groups, from the broker's configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ConsumerRules {
    /// `group.consumer.session.timeout.ms`: what a member has that was not heard of since its group was loaded.
    pub(crate) session_timeout: Duration,
    /// `group.consumer.max.size`.
    pub(crate) max_members: usize,
    /// `group.consumer.assignors`, at least one: the first counts where members want none.
    pub(crate) assignors: Vec<Assignor>,
    /// `group.consumer.migration.policy` lets classic groups that are in use become consumer groups.
    pub(crate) upgrades: bool,
    /// It lets them become classic groups again.
    pub(crate) downgrades: bool,
}

/// Where a consumer group is in its life.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConsumerState {
    /// No members.
    Empty,
    /// Something changed for which partitions were not assigned yet.
    Assigning,
    /// Members are on their way to what they are to hold.
    Reconciling,
    /// Every member holds what it is to hold.
    Stable,
}

impl ConsumerState {
    /// Kafka's name.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Assigning => "Assigning",
            Self::Reconciling => "Reconciling",
            Self::Stable => "Stable",
        }
    }
}

/// A consumer group. Members are those that have a [`Subscriber`]; their other parts may come in any order from a log that was compacted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct ConsumerGroup {
    /// Grows with every change that calls for another assignment.
    pub(super) epoch: i32,
    /// Of the topics subscribed to, as they were at that epoch.
    topics_hash: i64,
    /// The epoch that the targets are for.
    assigned_epoch: i32,
    members: BTreeMap<ByteString, Arc<Subscriber>>,
    targets: BTreeMap<ByteString, Partitions>,
    holdings: BTreeMap<ByteString, Holding>,
    /// Member by instance id.
    statics: BTreeMap<ByteString, ByteString>,
    /// Who holds a partition, or still has to give it up.
    holders: BTreeMap<(Uuid, i32), ByteString>,
    /// What was found in the metadata last; not durable.
    cached_topics: Option<CachedTopics>,
    /// Members of the classic protocol that have to join, or to ask for their assignment, before a timer ends; not durable.
    awaited: BTreeSet<ByteString>,
}

impl ConsumerGroup {
    /// Takes a record of the log in.
    pub(super) fn replay(&mut self, change: Change) {
        match change {
            Change::Epoch(value) => (self.epoch, self.topics_hash) = value.unwrap_or_default(),
            Change::AssignedEpoch(value) => self.assigned_epoch = value.unwrap_or_default(),
            Change::Member(id, Some(subscriber)) => {
                self.forget(&id);
                if let Some(instance) = &subscriber.instance {
                    self.statics.insert(instance.clone(), id.clone());
                }
                self.members.insert(id, subscriber);
            }
            Change::Member(id, None) => {
                self.forget(&id);
                self.awaited.remove(&id);
                if self.members.is_empty() {
                    self.cached_topics = None;
                }
            }
            Change::Target(id, Some(target)) => drop(self.targets.insert(id, target)),
            Change::Target(id, None) => drop(self.targets.remove(&id)),
            Change::Holding(id, holding) => self.hold(id, holding),
        }
    }

    fn forget(&mut self, id: &ByteString) {
        let instance = self.members.remove(id).and_then(|gone| gone.instance.clone());
        if let Some(instance) = instance.filter(|instance| self.statics.get(instance) == Some(id)) {
            self.statics.remove(&instance);
        }
    }

    fn hold(&mut self, id: ByteString, holding: Option<Holding>) {
        for place in self.holdings.remove(&id).iter().flat_map(Holding::all) {
            if self.holders.get(&place) == Some(&id) {
                self.holders.remove(&place);
            }
        }
        if let Some(holding) = holding {
            self.holders.extend(holding.all().map(|place| (place, id.clone())));
            self.holdings.insert(id, holding);
        }
    }

    /// What the log alone decides, to compare with the replay of the log.
    pub(super) fn durable(&self) -> Self {
        Self { cached_topics: None, awaited: BTreeSet::new(), ..self.clone() }
    }

    pub(super) fn state(&self) -> ConsumerState {
        let reconciled =
            |id: &ByteString| self.holdings.get(id).is_some_and(|holding| holding.is_reconciled(self.assigned_epoch));
        if self.members.is_empty() {
            ConsumerState::Empty
        } else if self.epoch > self.assigned_epoch {
            ConsumerState::Assigning
        } else if self.members.keys().all(reconciled) {
            ConsumerState::Stable
        } else {
            ConsumerState::Reconciling
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub(super) fn member_count(&self) -> usize {
        self.members.len()
    }

    pub(super) fn members(&self) -> impl Iterator<Item = (&ByteString, &Arc<Subscriber>)> {
        self.members.iter()
    }

    /// What a member holds; nothing in epoch 0 if it never got anything.
    fn holding(&self, id: &str) -> Holding {
        self.holdings.get(id).cloned().unwrap_or_default()
    }

    fn target(&self, id: &str) -> Partitions {
        self.targets.get(id).cloned().unwrap_or_default()
    }

    /// Records without which there is no such group.
    pub(super) fn end(&self) -> Vec<Change> {
        let ids: BTreeSet<&ByteString> =
            self.members.keys().chain(self.targets.keys()).chain(self.holdings.keys()).collect();
        let parts = ids.into_iter().flat_map(without);
        parts.chain([Change::AssignedEpoch(None), Change::Epoch(None)]).collect()
    }
}

/// Records without which a member is none.
fn without(id: &ByteString) -> [Change; 3] {
    [Change::Holding(id.clone(), None), Change::Target(id.clone(), None), Change::Member(id.clone(), None)]
}
