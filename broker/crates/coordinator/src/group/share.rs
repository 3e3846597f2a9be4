//! Share groups (KIP-932): members report their subscriptions in heartbeats and are assigned partitions to fetch from.
//! Several members may share a partition; its leader decides which member gets each record (`goatq_node::share`).
//!
//! The share coordinator must *initialize* a partition before it is assigned. The group reports uninitialized
//! partitions (`partitions`), and the API handler initializes them and notifies the group. There is no revocation, so a
//! member moves to the group epoch on its next heartbeat, and the assignment depends only on the members and partitions
//! (`assignor`).

mod assignor;
mod heartbeat;
mod partitions;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytestring::ByteString;

use super::records::share::Change;
pub use super::request::share as request;
use super::state::share::{ShareAssignment, ShareMember, StatePartitions};

/// Kafka's name for the share group assignor.
pub const ASSIGNOR: &str = "simple";

/// A share group. Everything except `last_refresh` is durable and changes only through [`ShareGroup::replay`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShareGroup {
    /// The group epoch, bumped by every change that requires a new assignment.
    epoch: i32,
    /// Hash of the assignable partitions at that epoch.
    partitions_hash: i64,
    members: BTreeMap<ByteString, Arc<ShareMember>>,
    assignments: BTreeMap<ByteString, ShareAssignment>,
    states: StatePartitions,
    /// The metadata index and group epoch at which the group was last up to date. Not durable.
    last_refresh: Option<(i64, i32)>,
}

impl ShareGroup {
    /// Applies a log record.
    pub(super) fn replay(&mut self, change: Change) {
        match change {
            Change::Epoch(value) => (self.epoch, self.partitions_hash) = value.unwrap_or_default(),
            Change::Member(id, Some(member)) => drop(self.members.insert(id, member)),
            Change::Member(id, None) => drop(self.members.remove(&id)),
            Change::Assignment(id, Some(share)) => drop(self.assignments.insert(id, share)),
            Change::Assignment(id, None) => drop(self.assignments.remove(&id)),
            Change::StatePartitions(states) => {
                self.states = states.unwrap_or_default();
                self.last_refresh = None;
            }
        }
    }

    /// Returns only the durable state, for comparison with a replay of the log.
    pub fn durable(&self) -> Self {
        Self { last_refresh: None, ..self.clone() }
    }

    pub fn is_empty(&self) -> bool {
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
