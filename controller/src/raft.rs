//! Raft: openraft's type configuration, storage and network.
//!
//! - [`entry`]: a log entry as one record batch. [`log_store`]: the log, on [`goatq_storage::log::Log`].
//! - [`quorum_state`]: the file that stores the vote. [`snapshot`]: snapshot files.
//! - [`state_machine`]: applies entries to the image and publishes it.
//! - [`network`]: the transport interface between quorum nodes. [`wire`]: message encoding. [`pieces`]: snapshot
//!   chunks. [`admission`]: which nodes may join the quorum. [`voters`]: which may vote.
//! - `history`, `origin` and `guard`: the checks that keep wiped or restored disks from starting a second history.
//! - `interrupt`: ends a replication stream whose entries cannot be read.
//! - `salvage`: replaces a damaged metadata folder with its intact part. `missing`: the limits on a node that did so.

use std::fmt;

use bytes::Bytes;
use openraft::vote::leader_id_std::{CommittedLeaderId, LeaderId};

pub mod admission;
pub(crate) mod disk;
pub mod entry;
pub(crate) mod guard;
pub(crate) mod history;
mod interrupt;
pub mod log_store;
pub mod membership;
pub(crate) mod missing;
pub mod network;
pub mod pieces;
pub mod quorum_state;
pub(crate) mod salvage;
pub mod snapshot;
pub mod state_machine;
pub mod voters;
pub mod wire;

pub use membership::QuorumNode;

openraft::declare_raft_types!(
    /// The openraft type config of the metadata quorum. Node ids are `node.id` and terms are the log's leader epochs.
    /// As in the Raft paper, there is at most one leader per term.
    pub MetadataRaft:
        D = EntryData,
        R = Applied,
        NodeId = u64,
        Node = QuorumNode,
        Term = u64,
        LeaderId = LeaderId<u64, u64>,
        MembershipEdit = membership::JointChange,
);

/// Term and index of an entry.
pub type LogId = openraft::LogId<CommittedLeaderId<u64>>;
/// A vote for a candidate, or a committed vote for an elected leader.
pub type Vote = openraft::Vote<LeaderId<u64, u64>>;
/// One entry of the log.
pub type Entry = openraft::type_config::alias::EntryOf<MetadataRaft>;
/// The payload of an entry.
#[cfg(test)]
pub(crate) type Payload = openraft::type_config::alias::PayloadOf<MetadataRaft>;
/// Voters and learners.
pub type Membership = openraft::Membership<u64, QuorumNode>;
/// Voters and learners, with the id of the entry that set them.
pub type StoredMembership = openraft::type_config::alias::StoredMembershipOf<MetadataRaft>;
/// Snapshot metadata.
pub type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<MetadataRaft>;

/// Builds a log id from a term and an index.
pub fn log_id(term: u64, index: u64) -> LogId {
    LogId::new_term_index(term, index)
}

/// The metadata change in a log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntryData {
    /// The `changed_index` of the image that the change was decided against. The change is applied only if it still
    /// matches, because another leader may have changed the image since.
    pub(crate) based_on: i64,
    /// Encoded [`goatq_metadata::record::MetadataRecord`]s.
    pub records: Bytes,
}

impl fmt::Display for EntryData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes of records based on index {}", self.records.len(), self.based_on)
    }
}

/// The result of applying an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Applied {
    /// The records were applied to the image.
    Done,
    /// The image changed after the decision. Nothing was applied, and the command must be decided again.
    Stale,
}
