//! Values of consumer groups: a member, its assignment and the state of the group.

use std::collections::{BTreeMap, BTreeSet};

use bytestring::ByteString;
use goatq_protocol::Uuid;

use super::classic::Protocol;
use super::partitions::{Partitions, iter_partitions};

/// Epoch of a static member that has left temporarily and keeps its assignment.
pub(in crate::group) const STATIC_LEAVE_EPOCH: i32 = -2;

/// A member's metadata and subscription.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Subscriber {
    pub instance: Option<ByteString>,
    pub rack: Option<ByteString>,
    pub client_id: ByteString,
    pub client_host: ByteString,
    /// Subscribed topic names.
    pub topics: BTreeSet<ByteString>,
    /// Subscription regex, which must match the whole topic name.
    pub pattern: Option<ByteString>,
    /// How long the member may take to revoke partitions.
    pub(crate) rebalance_timeout_ms: i32,
    /// The member's preferred server-side assignor.
    pub(crate) assignor: Option<ByteString>,
    /// Set if the member uses the classic protocol.
    pub classic: Option<ClassicMetadata>,
}

/// Additional metadata for a classic protocol member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClassicMetadata {
    pub(crate) session_timeout_ms: i32,
    /// The protocols the member joined with, never empty. The coordinator selects the first.
    pub(crate) protocols: Vec<Protocol>,
}

/// A member's reconciliation state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum MemberState {
    /// The member has its full target assignment for its epoch.
    #[default]
    Stable,
    /// The member must revoke partitions (Kafka's `UNREVOKED_PARTITIONS`).
    Revoking,
    /// The member is waiting for others to release partitions (Kafka's `UNRELEASED_PARTITIONS`).
    Waiting,
}

/// A member's current assignment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CurrentAssignment {
    /// The member epoch that its requests must carry, or [`STATIC_LEAVE_EPOCH`] for a static member that left
    /// temporarily.
    pub epoch: i32,
    /// The previous epoch, kept because the response carrying the new one may have been lost.
    pub(crate) previous_epoch: i32,
    pub(crate) state: MemberState,
    /// Partitions the member may consume.
    pub(crate) assigned: Partitions,
    /// Partitions pending revocation.
    pub(crate) revoking: Partitions,
    /// The epoch at which each partition was assigned. Offset commits with an older epoch are rejected (KIP-1251).
    pub(crate) assignment_epochs: BTreeMap<(Uuid, i32), i32>,
}

impl CurrentAssignment {
    /// Returns all owned partitions, whether assigned or pending revocation.
    pub(in crate::group) fn owned(&self) -> impl Iterator<Item = (Uuid, i32)> {
        iter_partitions(&self.assigned).chain(iter_partitions(&self.revoking))
    }

    /// Stamps newly owned partitions with the current epoch, and drops the stamps of those no longer owned.
    pub(in crate::group) fn with_assignment_epochs(mut self) -> Self {
        let assignment_epochs = self
            .owned()
            .map(|partition| (partition, self.assignment_epochs.get(&partition).copied().unwrap_or(self.epoch)));
        self.assignment_epochs = assignment_epochs.collect();
        self
    }

    /// Returns all owned partitions, grouped by topic.
    pub fn partitions(&self) -> Partitions {
        let mut owned = self.assigned.clone();
        for (topic, partitions) in &self.revoking {
            owned.entry(*topic).or_default().extend(partitions);
        }
        owned
    }

    /// Returns whether the member has converged on the target assignment of the given epoch.
    pub(in crate::group) fn is_reconciled(&self, assigned_epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == assigned_epoch
    }

    /// Returns a copy moved to `epoch`.
    pub(in crate::group) fn in_epoch(&self, epoch: i32) -> Self {
        let previous_epoch = if epoch == self.epoch { self.previous_epoch } else { self.epoch };
        Self { epoch, previous_epoch, ..self.clone() }
    }
}

/// The state of a consumer group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConsumerState {
    /// No members.
    Empty,
    /// The group epoch is ahead of the target assignment.
    Assigning,
    /// Members are converging on the target assignment.
    Reconciling,
    /// Every member has reached its target assignment.
    Stable,
}

impl ConsumerState {
    /// Returns Kafka's name for the state.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Assigning => "Assigning",
            Self::Reconciling => "Reconciling",
            Self::Stable => "Stable",
        }
    }
}
