//! Share groups (KIP-932): members report their subscriptions in heartbeats and are assigned partitions to fetch from.
//! Several members may share a partition; its leader decides which member gets each record (`goatq_queues`).
//!
//! The share coordinator must *initialize* a partition before it is assigned. The group reports uninitialized
//! partitions (`partitions`), and the API handler initializes them and notifies the group. There is no revocation, so a
//! member moves to the latest `target` on its next heartbeat. The target depends only on the members and partitions
//! (`assignor`), so it is not stored.

mod assignor;
mod heartbeat;
mod partitions;
mod target;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytestring::ByteString;

use super::records::share::Change;
pub use super::request::share as request;
use super::state::share::{ShareAssignment, ShareMember, StatePartitions};
use super::table::{Table, Usage};
use crate::footprint::{Footprint, tree_entry};
use partitions::SubscribedPartitions;
use target::Target;

/// Kafka's name for the share group assignor.
pub const ASSIGNOR: &str = "simple";

/// A share group. Everything except the caches is durable and changes only through [`ShareGroup::replay`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShareGroup {
    /// The group epoch, bumped by every change that requires a new assignment.
    epoch: i32,
    /// Hash of the assignable partitions at that epoch.
    partitions_hash: i64,
    members: Table<Arc<ShareMember>>,
    assignments: Table<ShareAssignment>,
    states: StatePartitions,
    state_bytes: usize,
    /// The subscribed topic names.
    names: Usage,
    cached_partitions: Option<Arc<SubscribedPartitions>>,
    cached_target: Target,
}

impl Footprint for ShareGroup {
    fn footprint(&self) -> usize {
        let members = self.members.footprint() + self.assignments.footprint() + self.names.footprint();
        let cached = self.cached_partitions.as_ref().map_or(0, |it| it.bytes) + self.cached_target.members.footprint();
        tree_entry::<Self>() + members + self.state_bytes + cached
    }
}

impl ShareGroup {
    /// Applies a log record.
    pub(super) fn replay(&mut self, change: Change) {
        match change {
            Change::Epoch(value) => (self.epoch, self.partitions_hash) = value.unwrap_or_default(),
            Change::Member(id, member) => {
                let has_new_names = member.as_ref().is_some_and(|member| self.names.add(&member.topics));
                let has_unused_names = self.members.set(id, member).is_some_and(|it| self.names.subtract(&it.topics));
                if self.is_empty() {
                    self.clear_caches();
                } else if has_new_names || has_unused_names {
                    self.cached_partitions = None;
                }
            }
            Change::Assignment(id, Some(share)) => drop(self.assignments.insert(id, share)),
            Change::Assignment(id, None) => drop(self.assignments.remove(&id)),
            Change::StatePartitions(states) => {
                self.states = states.unwrap_or_default();
                self.state_bytes = self.states.footprint();
                self.cached_partitions = None;
            }
        }
    }

    /// Returns only the durable state, for comparison with a replay of the log.
    pub(crate) fn durable(&self) -> Self {
        Self { cached_partitions: None, cached_target: Target::default(), ..self.clone() }
    }

    pub(super) fn clear_caches(&mut self) {
        self.cached_partitions = None;
        self.cached_target = Target::default();
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub(super) fn member_count(&self) -> usize {
        self.members.len()
    }

    /// Returns Kafka's name for the group's state.
    pub(super) fn state(&self) -> &'static str {
        if self.is_empty() { "Empty" } else { "Stable" }
    }

    /// Returns the tombstones that delete the group, which must be empty.
    pub(super) fn tombstones(&self) -> Vec<Change> {
        let ids: BTreeSet<&ByteString> = self.members.keys().chain(self.assignments.keys()).collect();
        let parts = ids.into_iter().flat_map(member_tombstones);
        parts.chain([Change::StatePartitions(None), Change::Epoch(None)]).collect()
    }
}

/// Returns the tombstones that delete a member.
fn member_tombstones(id: &ByteString) -> [Change; 2] {
    [Change::Assignment(id.clone(), None), Change::Member(id.clone(), None)]
}
