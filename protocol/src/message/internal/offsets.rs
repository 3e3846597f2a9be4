//! The `__consumer_offsets` records of committed offsets and classic groups. The key's version prefix gives the record
//! type: 0 and 1 for an offset, 2 for a classic group.

use bytes::Bytes;
use bytestring::ByteString;

use crate::Uuid;
use crate::wire::Message;

/// The key of a committed offset. Both versions are equivalent; the broker writes version 1.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0-1")]
pub struct OffsetCommitKey {
    /// Id of the group.
    pub group: ByteString,
    /// Name of the topic.
    pub topic: ByteString,
    /// Index of the partition.
    pub partition: i32,
}

/// A committed offset. Without a value (a tombstone) the offset is deleted.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0-4", flexible = "4+")]
pub struct OffsetCommitValue {
    /// An offset, -1 if there is none.
    pub offset: i64,
    /// Leader epoch, -1 if unknown.
    #[field(versions = "3+", default = "-1")]
    pub leader_epoch: i32,
    /// Free text stored with the offset.
    pub metadata: ByteString,
    /// When the offset was committed, ms since the epoch.
    pub commit_timestamp: i64,
    /// When the offset expires, in ms since the epoch; -1 for no explicit expiry.
    #[field(versions = "1", default = "-1")]
    pub expire_timestamp: i64,
    /// Id of the topic, zero if unknown.
    #[field(versions = "4+", tag = 0)]
    pub topic_id: Uuid,
}

/// Key of a classic group.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "2")]
pub struct GroupMetadataKey {
    /// Id of the group.
    pub group: ByteString,
}

/// The state of a classic group after a completed rebalance.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0-4", flexible = "4+")]
pub struct GroupMetadataValue {
    /// The group's protocol type, e.g. `consumer`.
    pub protocol_type: ByteString,
    /// Generation of the group.
    pub generation: i32,
    /// The group's selected protocol, or null.
    pub protocol: Option<ByteString>,
    /// Member id of the leader; null for an empty group.
    pub leader: Option<ByteString>,
    /// When the group entered its current state, in ms since the epoch.
    #[field(versions = "2+", default = "-1")]
    pub current_state_timestamp: i64,
    /// The members of the group.
    pub members: Vec<MemberMetadata>,
}

/// One of [`GroupMetadataValue::members`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct MemberMetadata {
    /// The member id assigned by the coordinator; empty if there is none yet.
    pub member_id: ByteString,
    /// Configured id of a static member; null for a dynamic one.
    #[field(versions = "3+")]
    pub group_instance_id: Option<ByteString>,
    /// Client id of the member.
    pub client_id: ByteString,
    /// Address that the member connected from.
    pub client_host: ByteString,
    /// How long the coordinator waits for the member to rejoin, in ms.
    #[field(versions = "1+", default = "-1")]
    pub rebalance_timeout: i32,
    /// The session timeout in ms.
    pub session_timeout: i32,
    /// The protocol metadata from the member's JoinGroup request.
    pub subscription: Bytes,
    /// The member's assignment, in a protocol-specific format.
    pub assignment: Bytes,
}
