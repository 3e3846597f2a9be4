//! Values of share groups: a member, its assignment and the partitions that have state.

use std::collections::{BTreeMap, BTreeSet};

use bytestring::ByteString;
use goatq_protocol::Uuid;

use super::partitions::Partitions;

/// A member's metadata and subscription.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ShareMember {
    pub(crate) rack: Option<ByteString>,
    pub(crate) client_id: ByteString,
    pub(crate) client_host: ByteString,
    pub(crate) topics: BTreeSet<ByteString>,
}

/// A member's current assignment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ShareAssignment {
    /// The member epoch that its requests must carry.
    pub(crate) epoch: i32,
    /// The previous epoch, kept because the response carrying the new one may have been lost.
    pub(crate) previous_epoch: i32,
    pub(crate) partitions: Partitions,
}

/// Tracks which of the group's partitions have state on the share coordinator, with their topic names.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct StatePartitions {
    /// Initialized partitions.
    pub(crate) initialized: BTreeMap<Uuid, (ByteString, BTreeSet<i32>)>,
    /// Topics whose state deletion was requested but not yet confirmed.
    pub(crate) deleting: BTreeMap<Uuid, ByteString>,
}

impl StatePartitions {
    /// Returns the initialized partitions, by topic.
    pub(crate) fn partitions(&self) -> impl Iterator<Item = (Uuid, &ByteString, &BTreeSet<i32>)> {
        self.initialized.iter().map(|(topic, (name, all))| (*topic, name, all))
    }
}
