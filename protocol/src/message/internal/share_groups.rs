//! The records of share groups (KIP-932). Membership is stored in `__consumer_offsets`, using the consumer group key
//! types in versions 10 to 15. The delivery state of each share partition is stored in `__share_group_state`.

use bytestring::ByteString;

use super::StoredPartitions;
use crate::Uuid;
use crate::message::write_share_group_state::StateBatch;
use crate::wire::Message;

/// The epoch of a group.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct ShareGroupMetadataValue {
    /// The group epoch, which increases whenever members or their subscribed topics change.
    pub epoch: i32,
    /// A hash of the subscribed topics' metadata at this epoch.
    pub metadata_hash: i64,
}

/// A member and its subscription.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct ShareGroupMemberMetadataValue {
    /// Rack of the member.
    pub rack_id: Option<ByteString>,
    /// Client id of the member.
    pub client_id: ByteString,
    /// Address that the member connected from.
    pub client_host: ByteString,
    /// Topics subscribed to.
    pub subscribed_topic_names: Vec<ByteString>,
}

/// A member's current assignment.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct ShareGroupCurrentMemberAssignmentValue {
    /// Epoch of the member.
    pub member_epoch: i32,
    /// The previous member epoch, kept in case a response was lost.
    pub previous_member_epoch: i32,
    /// The code of the member's state. Always 0, because share groups have no revocation step.
    pub state: i8,
    /// The partitions.
    pub assigned_partitions: Vec<StoredPartitions>,
}

/// Tracks which of a group's partitions have state on the share coordinator.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct ShareGroupStatePartitionMetadataValue {
    /// Partitions whose initialization has been requested.
    pub initializing_topics: Vec<SharedTopic>,
    /// Partitions that are initialized.
    pub initialized_topics: Vec<SharedTopic>,
    /// Topics whose state is being deleted.
    pub deleting_topics: Vec<ForgottenTopic>,
}

/// Partitions of a topic.
#[derive(Debug, Clone, PartialEq, Message)]
pub struct SharedTopic {
    /// Id of the topic.
    pub topic_id: Uuid,
    /// Name of the topic.
    pub topic_name: ByteString,
    /// Indexes of the partitions.
    pub partitions: Vec<i32>,
}

/// A topic whose share state is being deleted.
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ForgottenTopic {
    /// Id of the topic.
    pub topic_id: Uuid,
    /// Name of the topic.
    pub topic_name: ByteString,
}

/// The key of a share partition's snapshot (version 0) or update (version 1).
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0-1")]
pub struct ShareStateKey {
    /// Id of the group.
    pub group_id: ByteString,
    /// Id of the topic.
    pub topic_id: Uuid,
    /// Index of the partition.
    pub partition: i32,
}

/// A full snapshot of a share partition's state.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct ShareSnapshotValue {
    /// Increases with each snapshot.
    pub snapshot_epoch: i32,
    /// The state epoch, which increases when the group's offsets are reset.
    pub state_epoch: i32,
    /// The epoch of the last leader that read or wrote the state.
    pub leader_epoch: i32,
    /// The share partition's start offset, or -1 if nothing has been written yet.
    pub start_offset: i64,
    /// When the first snapshot was written, ms since the epoch.
    pub create_timestamp: i64,
    /// When this snapshot was written, in ms since the epoch.
    pub write_timestamp: i64,
    /// The delivery states of records from `start_offset` onwards.
    pub state_batches: Vec<StateBatch>,
    /// The number of records from `start_offset` onwards whose delivery is complete, or -1 if unknown.
    #[field(tag = 0, default = "-1")]
    pub delivery_complete_count: i32,
}

/// An incremental update to the last snapshot. Kafka writes these; goatQ only reads them.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct ShareUpdateValue {
    /// The epoch of the snapshot that this updates.
    pub snapshot_epoch: i32,
    /// The epoch of the last leader that read or wrote the state, or -1 if unchanged.
    pub leader_epoch: i32,
    /// The share partition's start offset, or -1 if unchanged.
    pub start_offset: i64,
    /// The records whose state changed.
    pub state_batches: Vec<StateBatch>,
    /// The number of records from `start_offset` onwards whose delivery is complete, or -1 if unknown.
    #[field(tag = 0, default = "-1")]
    pub delivery_complete_count: i32,
}
