//! Streams groups (KIP-1071): the coordinator assigns the tasks of a Kafka Streams topology.
//!
//! The first member supplies the topology (`topology`), which yields tasks once its topics exist (`topics`). Each
//! change of members, topics or settings bumps the group epoch. A heartbeat then computes the target assignment
//! (`assignor`), and each member moves toward it with its own heartbeats (`reconcile`).
//!
//! Invariants, counting tasks whose revocation is not yet acknowledged:
//! 1. A task is active on at most one member.
//! 2. The members of one process hold a task at most once, because they share a state directory.

mod assignor;
mod describe;
mod endpoints;
mod growth;
mod heartbeat;
mod leave;
mod offsets;
mod reconcile;
mod target;
#[cfg(test)]
mod tests;
mod topics;
pub mod topology;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytestring::ByteString;
use goatq_protocol::message::streams_group_heartbeat::{EndpointToPartitions, TaskOffset};
use goatq_protocol::message::streams_group_topology_description_update::TopologyDescription;
use goatq_protocol::wire::Versioned;

use super::error::GroupError;
use super::records::streams::Change;
pub use super::request::streams as request;
use super::state::streams::{CurrentAssignment, GroupMetadata, MemberMetadata, TargetMetadata, Tasks, Topology};
use super::table::Table;
use crate::footprint::Footprint;
use crate::own::{own, own_bytes};
use topics::ResolvedTopology;

/// The group epoch and assignment epoch of a new group.
const FIRST_EPOCH: i32 = 1;
/// The epoch of a static member that has left temporarily.
pub const STATIC_LEAVE_EPOCH: i32 = -2;

/// The durable state of a streams group. It changes only through [`StreamsGroup::replay`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamsGroup {
    metadata: GroupMetadata,
    /// When the group epoch was last written. In an empty group, that is when the last member left.
    pub(super) epoch_ms: i64,
    topology: Arc<Topology>,
    members: Table<Arc<MemberMetadata>>,
    target_metadata: TargetMetadata,
    targets: Table<Arc<Tasks>>,
    assignments: Table<Arc<CurrentAssignment>>,
    /// Maps static instance ids to member ids.
    static_members: Table<ByteString>,
    members_with_endpoint: usize,
    topology_bytes: usize,
}

/// The state of a group that is not in the log. It lasts while the group has members on this coordinator.
#[derive(Debug, Default)]
pub(super) struct VolatileState {
    /// The end of the initial rebalance delay.
    assign_after: Duration,
    /// The member that requested the shutdown of the application.
    shutdown_requester: Option<ByteString>,
    /// The topology as resolved at a metadata index.
    resolved: Option<(i64, Arc<ResolvedTopology>)>,
    /// Cleared whenever the group changes.
    endpoints: Option<Arc<Endpoints>>,
    task_offsets: Table<ReportedOffsets>,
    description: Option<TopologyDescription>,
    description_bytes: usize,
    /// Whether the tasks were assigned as of the last heartbeat.
    has_assigned: bool,
    /// When the coordinator may next request the description from a member.
    request_description_after: Duration,
}

/// The volatile state of a shard's streams groups, by group id.
pub(super) type VolatileStates = BTreeMap<ByteString, VolatileState>;

impl VolatileState {
    /// Discards the cached endpoints after a change of the group.
    pub(super) fn clear_endpoints(&mut self) {
        self.endpoints = None;
    }
}

#[derive(Debug, Default)]
struct Endpoints {
    /// A checksum of the entries, or 0 without any. Members only echo it, and it stays valid on another coordinator.
    epoch: i32,
    entries: Vec<EndpointToPartitions>,
}

/// The changelog positions that a member last reported, including those of state that it only has on disk.
#[derive(Debug, Clone, Default)]
struct ReportedOffsets {
    restored: Vec<TaskOffset>,
    end: Vec<TaskOffset>,
}

impl Default for StreamsGroup {
    fn default() -> Self {
        Self {
            metadata: GroupMetadata { epoch: FIRST_EPOCH, ..GroupMetadata::default() },
            epoch_ms: 0,
            topology: Arc::default(),
            members: Table::default(),
            target_metadata: TargetMetadata { assignment_epoch: FIRST_EPOCH, assignment_timestamp: 0 },
            targets: Table::default(),
            assignments: Table::default(),
            static_members: Table::default(),
            members_with_endpoint: 0,
            topology_bytes: 0,
        }
    }
}

impl StreamsGroup {
    /// Applies a log record.
    pub(super) fn replay(&mut self, change: Change) {
        match change {
            Change::Metadata(value) => self.metadata = value.unwrap_or_else(|| Self::default().metadata),
            Change::Topology(value) => {
                self.topology = value.unwrap_or_default();
                self.topology_bytes = self.topology.subtopologies.footprint();
            }
            Change::TargetMetadata(value) => {
                self.target_metadata = value.unwrap_or_else(|| Self::default().target_metadata);
            }
            Change::Member(id, value) => self.set_member(id, value),
            Change::Target(id, value) => drop(self.targets.set(id, value)),
            Change::Assignment(id, value) => drop(self.assignments.set(id, value)),
        }
    }

    fn set_member(&mut self, id: ByteString, member: Option<Arc<MemberMetadata>>) {
        if let Some(before) = self.members.set(id.clone(), member.clone()) {
            self.members_with_endpoint -= usize::from(before.user_endpoint.is_some());
            if let Some(instance) = before.instance_id.as_ref().filter(|it| self.static_member(it) == Some(&id)) {
                self.static_members.remove(instance);
            }
        }
        let Some(member) = member else { return };
        self.members_with_endpoint += usize::from(member.user_endpoint.is_some());
        if let Some(instance) = &member.instance_id {
            self.static_members.insert(own(instance), id);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns whether no member runs. A static member stays in the group after it has left.
    fn have_all_left(&self) -> bool {
        self.members.keys().all(|id| self.assignment(id).epoch == STATIC_LEAVE_EPOCH)
    }

    pub(super) fn member_count(&self) -> usize {
        self.members.len()
    }

    /// Returns Kafka's name for the group's state.
    pub(super) fn state(&self) -> &'static str {
        let assignment_epoch = self.target_metadata.assignment_epoch;
        if self.is_empty() {
            "Empty"
        } else if self.metadata.validated_topology_epoch != self.topology.epoch {
            "NotReady"
        } else if self.metadata.epoch > assignment_epoch {
            "Assigning"
        } else if self.members.keys().all(|id| self.assignment(id).is_reconciled_to(assignment_epoch)) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    /// Returns the tombstones that delete the group, which must be empty.
    pub(super) fn tombstones(&self) -> Vec<Change> {
        let ids: BTreeSet<&ByteString> = self.targets.keys().chain(self.assignments.keys()).collect();
        let parts = ids.into_iter().flat_map(member_tombstones);
        parts.chain([Change::TargetMetadata(None), Change::Topology(None), Change::Metadata(None)]).collect()
    }

    fn assignment(&self, member: &str) -> Arc<CurrentAssignment> {
        self.assignments.get(member).cloned().unwrap_or_default()
    }

    fn target(&self, member: &str) -> Arc<Tasks> {
        self.targets.get(member).cloned().unwrap_or_default()
    }

    /// Returns the id of the member with this instance id.
    fn static_member(&self, instance: &ByteString) -> Option<&ByteString> {
        self.static_members.get(instance)
    }
}

/// Returns the tombstones that delete a member.
fn member_tombstones(id: &ByteString) -> [Change; 3] {
    [Change::Assignment(id.clone(), None), Change::Target(id.clone(), None), Change::Member(id.clone(), None)]
}

/// Copies a message into its own allocation, so that it does not keep a request buffer alive.
fn deep_copy_message<M: Versioned>(message: &M) -> Result<M, GroupError> {
    let bytes = message.to_bytes(0).map_err(|_| GroupError::Unexpected)?;
    M::from_bytes(own_bytes(&bytes), 0).map_err(|_| GroupError::Unexpected)
}
