//! InitializeShareGroupState (key 83): sent by the group coordinator to initialize or reset state on the share
//! coordinator (KIP-932).

use bytestring::ByteString;

use super::write_share_group_state::StateResult;
use crate::Uuid;
use crate::wire::Message;

/// Initializes the state of share partitions.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = InitializeShareGroupState, versions = "0", flexible = "0+")]
pub struct InitializeShareGroupStateRequest {
    /// Id of the group.
    pub group_id: ByteString,
    /// The topics.
    pub topics: Vec<InitializeStateTopic>,
}

/// One of [`InitializeShareGroupStateRequest::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct InitializeStateTopic {
    /// Id of the topic.
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<InitializeStatePartition>,
}

/// One of [`InitializeStateTopic::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct InitializeStatePartition {
    /// Index of the partition.
    pub partition: i32,
    /// The state epoch. State from lower epochs is discarded.
    pub state_epoch: i32,
    /// The start offset, or -1 to use the group's offset reset config.
    pub start_offset: i64,
}

/// The result for each partition.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = InitializeShareGroupState, versions = "0", flexible = "0+")]
pub struct InitializeShareGroupStateResponse {
    /// The topics.
    pub results: Vec<StateResult>,
}
