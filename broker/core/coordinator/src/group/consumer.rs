//! Consumer groups (KIP-848): members report their subscriptions and owned partitions in heartbeats, and the
//! coordinator computes the assignment.
//!
//! The *group epoch* is bumped whenever the members, their subscriptions or the subscribed topics change. From time
//! to time, `target` computes a *target assignment*. Each member converges on it independently (`reconcile`): it first
//! revokes the partitions it is losing, then receives new ones as their previous owners release them. A partition
//! therefore never has two owners, and unaffected members keep consuming. Each member's own epoch identifies stale
//! requests.
//!
//! Durable state changes only through [`ConsumerGroup::replay`]. `heartbeat` and `leave` hold the logic, and
//! `subscription` and `resolve` find the subscribed topics. `classic` handles members that use the classic protocol,
//! and `embedded` reads and writes their metadata.

mod assignor;
mod classic;
mod describe;
pub(super) mod embedded;
mod growth;
mod heartbeat;
mod leave;
mod offsets;
mod reconcile;
mod resolve;
pub(super) mod subscription;
mod target;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytestring::ByteString;
use goatq_protocol::Uuid;

use super::records::consumer::Change;
use super::state::consumer::{ConsumerState, CurrentAssignment, Subscriber};
pub use super::state::partitions::Partitions;
pub use super::state::partitions::iter_partitions;
use super::table::{Table, Usage};
use subscription::CachedTopics;

/// A consumer group. A member exists if it has a [`Subscriber`] record; after compaction, its other records may be
/// replayed in any order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConsumerGroup {
    /// The group epoch, bumped by every change that requires a new assignment.
    pub(crate) epoch: i32,
    /// When the group epoch was last written. In an empty group, that is when the last member left.
    pub(super) epoch_ms: i64,
    /// Hash of the subscribed topics' metadata at that epoch.
    topics_hash: i64,
    /// The epoch of the target assignment.
    pub(super) assignment_epoch: i32,
    members: Table<Arc<Subscriber>>,
    targets: Table<Partitions>,
    current_assignments: Table<CurrentAssignment>,
    /// The subscribed topic names.
    names: Usage,
    patterns: Usage,
    /// The number of classic protocol members, and the protocols that they support.
    classic_members: usize,
    classic_protocols: Usage,
    /// Maps static instance ids to member ids.
    static_members: BTreeMap<ByteString, ByteString>,
    /// Each partition's current owner, including owners that have yet to revoke it.
    owners: BTreeMap<(Uuid, i32), ByteString>,
    /// When the subscriptions were last resolved against the metadata. Not durable.
    cached_topics: Option<CachedTopics>,
    /// Classic protocol members that must send JoinGroup or SyncGroup before their rebalance timer fires. Not durable.
    pending_classic: BTreeSet<ByteString>,
}

impl ConsumerGroup {
    /// Applies a log record.
    pub(super) fn replay(&mut self, change: Change) {
        match change {
            Change::Epoch(value) => (self.epoch, self.topics_hash) = value.unwrap_or_default(),
            Change::AssignedEpoch(value) => self.assignment_epoch = value.unwrap_or_default(),
            Change::Member(id, Some(subscriber)) => {
                self.names.add(&subscriber.topics);
                self.patterns.add(&subscriber.pattern);
                self.classic_members += usize::from(subscriber.classic.is_some());
                self.classic_protocols.add(protocol_names(&subscriber));
                self.remove_member(&id);
                if let Some(instance) = &subscriber.instance {
                    self.static_members.insert(instance.clone(), id.clone());
                }
                self.members.insert(id, subscriber);
            }
            Change::Member(id, None) => {
                self.remove_member(&id);
                self.pending_classic.remove(&id);
                if self.members.is_empty() {
                    self.cached_topics = None;
                    // An emptied tree keeps its root, and its clone has none.
                    self.owners = self.owners.clone();
                    self.static_members.clear();
                    self.pending_classic.clear();
                } else if let Some(cached) = &mut self.cached_topics {
                    cached.remove_member(&id);
                }
            }
            Change::Target(id, Some(target)) => drop(self.targets.insert(id, target)),
            Change::Target(id, None) => drop(self.targets.remove(&id)),
            Change::CurrentAssignment(id, current_assignment) => self.set_current_assignment(id, current_assignment),
        }
    }

    fn remove_member(&mut self, id: &ByteString) {
        let Some(gone) = self.members.remove(id) else { return };
        self.names.subtract(&gone.topics);
        self.patterns.subtract(&gone.pattern);
        self.classic_members -= usize::from(gone.classic.is_some());
        self.classic_protocols.subtract(protocol_names(&gone));
        if let Some(instance) = gone.instance.as_ref().filter(|instance| self.static_members.get(*instance) == Some(id))
        {
            self.static_members.remove(instance);
        }
    }

    pub(super) fn has_only_classic_members(&self) -> bool {
        !self.is_empty() && self.classic_members == self.members.len()
    }

    /// Forgets what was computed for records that the log then refused.
    pub(super) fn clear_caches(&mut self) {
        self.cached_topics = None;
    }

    fn set_current_assignment(&mut self, id: ByteString, current_assignment: Option<CurrentAssignment>) {
        for partition in self.current_assignments.remove(&id).iter().flat_map(CurrentAssignment::owned) {
            if self.owners.get(&partition) == Some(&id) {
                self.owners.remove(&partition);
            }
        }
        if let Some(current_assignment) = current_assignment {
            self.owners.extend(current_assignment.owned().map(|partition| (partition, id.clone())));
            self.current_assignments.insert(id, current_assignment);
        }
    }

    /// Returns only the durable state, for comparison with a replay of the log.
    pub(crate) fn durable(&self) -> Self {
        Self { cached_topics: None, pending_classic: BTreeSet::new(), ..self.clone() }
    }

    pub(super) fn state(&self) -> ConsumerState {
        let reconciled = |id: &ByteString| {
            self.current_assignments
                .get(id)
                .is_some_and(|current_assignment| current_assignment.is_reconciled(self.assignment_epoch))
        };
        if self.members.is_empty() {
            ConsumerState::Empty
        } else if self.epoch > self.assignment_epoch {
            ConsumerState::Assigning
        } else if self.members.keys().all(reconciled) {
            ConsumerState::Stable
        } else {
            ConsumerState::Reconciling
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub(super) fn member(&self, id: &str) -> Option<&Arc<Subscriber>> {
        self.members.get(id)
    }

    pub(super) fn member_count(&self) -> usize {
        self.members.len()
    }

    pub(super) fn members(&self) -> impl Iterator<Item = (&ByteString, &Arc<Subscriber>)> {
        self.members.iter()
    }

    /// Returns a member's current assignment, or an empty one at epoch 0 if it has none.
    fn current_assignment(&self, id: &str) -> CurrentAssignment {
        self.current_assignments.get(id).cloned().unwrap_or_default()
    }

    /// Returns a member's partitions, with those that it has yet to revoke.
    pub(super) fn owned(&self, id: &str) -> Partitions {
        let mut owned = Partitions::new();
        for (topic, partition) in self.current_assignment(id).owned() {
            owned.entry(topic).or_default().insert(partition);
        }
        owned
    }

    pub(super) fn target(&self, id: &str) -> Partitions {
        self.targets.get(id).cloned().unwrap_or_default()
    }

    /// Returns the tombstones that delete the group.
    pub(super) fn tombstones(&self) -> Vec<Change> {
        let ids: BTreeSet<&ByteString> =
            self.members.keys().chain(self.targets.keys()).chain(self.current_assignments.keys()).collect();
        let parts = ids.into_iter().flat_map(member_tombstones);
        parts.chain([Change::AssignedEpoch(None), Change::Epoch(None)]).collect()
    }
}

fn protocol_names(member: &Subscriber) -> BTreeSet<&ByteString> {
    member.classic.iter().flat_map(|classic| &classic.protocols).map(|protocol| &protocol.name).collect()
}

/// Returns the tombstones that delete a member.
fn member_tombstones(id: &ByteString) -> [Change; 3] {
    [Change::CurrentAssignment(id.clone(), None), Change::Target(id.clone(), None), Change::Member(id.clone(), None)]
}
