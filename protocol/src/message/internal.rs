//! Messages that belong to no API: the records of internal topics and the embedded consumer protocol.
//!
//! Each is prefixed with a two-byte version.

mod consumer_groups;
mod consumer_protocol;
mod control;
mod offsets;
mod share_groups;
mod streams_groups;
mod transactions;

pub use consumer_groups::{
    ClassicMemberMetadata, ClassicProtocol, ConsumerGroupCurrentMemberAssignmentValue,
    ConsumerGroupMemberMetadataValue, ConsumerGroupMetadataValue, ConsumerGroupTargetAssignmentMemberValue,
    ConsumerGroupTargetAssignmentMetadataValue, GroupMemberKey, GroupPartKey, StoredPartitions,
};
pub use consumer_protocol::{
    AssignedPartition, ConsumerProtocolAssignment, ConsumerProtocolSubscription, OwnedPartition,
};
pub use control::{EndTxnMarker, LeaderChangeMessage, Voter};
pub use offsets::{GroupMetadataKey, GroupMetadataValue, MemberMetadata, OffsetCommitKey, OffsetCommitValue};
pub use share_groups::{
    ForgottenTopic, ShareGroupCurrentMemberAssignmentValue, ShareGroupMemberMetadataValue, ShareGroupMetadataValue,
    ShareGroupStatePartitionMetadataValue, ShareSnapshotValue, ShareStateKey, ShareUpdateValue, SharedTopic,
};
pub use streams_groups::{
    StoredTasks, StreamsGroupCurrentMemberAssignmentValue, StreamsGroupKey, StreamsGroupMemberKey,
    StreamsGroupMemberMetadataValue, StreamsGroupMetadataValue, StreamsGroupTargetAssignmentMemberValue,
    StreamsGroupTargetAssignmentMetadataValue, StreamsGroupTopologyValue,
};
pub use transactions::{PartitionsSchema, TransactionLogKey, TransactionLogValue};

use bytes::Bytes;

use crate::wire::{DecodeError, EncodeError, Reader, Versioned, Writer};

/// Splits `bytes` into the version prefix and the remainder.
///
/// # Errors
/// Fails if there are fewer than two bytes.
pub fn split_version(bytes: Bytes) -> Result<(i16, Bytes), DecodeError> {
    let mut reader = Reader::new(bytes, false);
    let version = reader.i16()?;
    Ok((version, reader.rest()))
}

/// Encodes a message with its version prefix.
///
/// # Errors
/// See [`Versioned::to_bytes`].
pub fn encode_versioned<M: Versioned>(message: &M, version: i16) -> Result<Bytes, EncodeError> {
    let mut writer = Writer::new();
    writer.i16(version);
    writer.message(message, version)?;
    writer.into_bytes()
}

/// Decodes a version-prefixed message, such as a key or value of an internal topic.
///
/// # Errors
/// See [`Versioned::from_bytes`]. An unknown version is an error.
pub fn decode_versioned<M: Versioned>(bytes: Bytes) -> Result<(i16, M), DecodeError> {
    let (version, body) = split_version(bytes)?;
    Ok((version, M::from_bytes(body, version)?))
}

/// Decodes a version-prefixed message, treating a newer version as the latest known one. This works because newer
/// clients only append fields to subscriptions and assignments, and trailing bytes are ignored.
///
/// # Errors
/// See [`Versioned::from_bytes`].
pub fn decode_lenient<M: Versioned>(bytes: Bytes) -> Result<(i16, M), DecodeError> {
    let (version, body) = split_version(bytes)?;
    Ok((version, M::from_bytes(body, version.min(M::VERSIONS.max))?))
}
