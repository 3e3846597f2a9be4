//! DeleteShareGroupState (key 86): sent by the group coordinator to delete state from the share coordinator (KIP-932).

use bytestring::ByteString;

use super::write_share_group_state::StateResult;
use crate::Uuid;
use crate::wire::Message;

/// Deletes the state of share partitions.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = DeleteShareGroupState, versions = "0", flexible = "0+")]
pub struct DeleteShareGroupStateRequest {
    /// Id of the group.
    pub group_id: ByteString,
    /// The topics.
    pub topics: Vec<DeleteStateTopic>,
}

/// One of [`DeleteShareGroupStateRequest::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DeleteStateTopic {
    /// Id of the topic.
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<DeleteStatePartition>,
}

/// One of [`DeleteStateTopic::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DeleteStatePartition {
    /// Index of the partition.
    pub partition: i32,
}

/// The result for each partition.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = DeleteShareGroupState, versions = "0", flexible = "0+")]
pub struct DeleteShareGroupStateResponse {
    /// The topics.
    pub results: Vec<StateResult>,
}
