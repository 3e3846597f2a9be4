//! The reset of a group's offsets by goatQ's commands and console.

use std::collections::BTreeMap;
use std::time::Duration;

use bytestring::ByteString;

use super::CommitRequest;
use crate::group::error::GroupError;

/// Offsets by topic and partition.
pub type PartitionOffsets = BTreeMap<(ByteString, i32), i64>;

/// Sets all of its offsets, or none.
#[derive(Debug, Clone)]
pub struct ResetRequest {
    /// The new offsets, without a member, a transaction or metadata.
    pub commit: CommitRequest,
    /// The offsets that the group must still have, because the new ones are shifted from them.
    pub bases: PartitionOffsets,
    /// Otherwise a group with members refuses the reset.
    pub removes_members: bool,
    /// The session timeout of the group's members that use the consumer protocol.
    pub consumer_session_timeout: Duration,
}

/// A member that a reset has removed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FormerMember {
    pub instance: Option<ByteString>,
    pub client_id: ByteString,
    pub client_host: ByteString,
    pub(in crate::group) session_timeout: Duration,
    /// With the consumer protocol: the id that it may rejoin with, and its `max.poll.interval.ms`.
    pub(in crate::group) lasting_id: Option<(ByteString, Duration)>,
}

/// What a reset has replaced.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reset {
    /// A partition that had no offset is absent.
    pub old_offsets: PartitionOffsets,
    pub removed: Vec<FormerMember>,
}

/// The reason that a reset failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ResetError {
    #[error(transparent)]
    Group(#[from] GroupError),
    #[error("its members are not consumers, but use the {0:.100} protocol; stop them first")]
    OtherProtocol(ByteString),
    #[error(
        "the offset in partition {topic}-{partition} is no longer {base}, so the shift would skip or repeat other \
         records; select only the partition that is stuck, or give the offset itself"
    )]
    BaseMoved { topic: ByteString, partition: i32, base: i64 },
}
