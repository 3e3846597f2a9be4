//! RemoveRaftVoter (key 81): removes a controller from the voter set (KIP-853).

use bytestring::ByteString;

use crate::Uuid;
use crate::wire::Message;

/// Removes a voter from the metadata quorum.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = RemoveRaftVoter, versions = "0", flexible = "0+")]
pub struct RemoveRaftVoterRequest {
    /// The expected cluster id, or null to skip the check.
    pub cluster_id: Option<ByteString>,
    /// Id of the node.
    pub voter_id: i32,
    /// The id of the voter's metadata log directory.
    pub voter_directory_id: Uuid,
}

/// The result of RemoveRaftVoter.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = RemoveRaftVoter, versions = "0", flexible = "0+")]
pub struct RemoveRaftVoterResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
}
