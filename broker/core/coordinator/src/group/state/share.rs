//! Values of share groups: a member, its assignment and the partitions that have state.

use std::collections::{BTreeMap, BTreeSet};

use bytestring::ByteString;
use goatq_protocol::Uuid;

use super::partitions::Partitions;

/// A member's metadata and subscription.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShareMember {
    pub rack: Option<ByteString>,
    pub client_id: ByteString,
    pub client_host: ByteString,
    pub topics: BTreeSet<ByteString>,
}

/// A member's current assignment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShareAssignment {
    /// The member epoch that its requests must carry.
    pub epoch: i32,
    /// The previous epoch, kept because the response carrying the new one may have been lost.
    pub(crate) previous_epoch: i32,
    pub partitions: Partitions,
}

/// Tracks which of the group's partitions have state on the share coordinator, with their topic names.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StatePartitions {
    /// Initialized partitions.
    pub initialized: BTreeMap<Uuid, (ByteString, BTreeSet<i32>)>,
    /// Topics whose state deletion was requested but not yet confirmed.
    pub deleting: BTreeMap<Uuid, ByteString>,
}

impl StatePartitions {
    /// Returns the initialized partitions, by topic.
    pub fn partitions(&self) -> impl Iterator<Item = (Uuid, &ByteString, &BTreeSet<i32>)> {
        self.initialized.iter().map(|(topic, (name, all))| (*topic, name, all))
    }
}
