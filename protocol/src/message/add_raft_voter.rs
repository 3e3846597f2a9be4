//! AddRaftVoter (key 80): makes a controller a voter (KIP-853).
//!
//! Version 1 allows a response before the change is committed, for controllers that join automatically (KIP-1186).

use bytestring::ByteString;

use crate::Uuid;
use crate::wire::Message;

/// Adds a voter to the metadata quorum.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = AddRaftVoter, versions = "0-1", flexible = "0+")]
pub struct AddRaftVoterRequest {
    /// The expected cluster id, or null to skip the check.
    pub cluster_id: Option<ByteString>,
    /// The request timeout in ms.
    pub timeout_ms: i32,
    /// Id of the node.
    pub voter_id: i32,
    /// The id of the voter's metadata log directory.
    pub voter_directory_id: Uuid,
    /// The voter's controller endpoints.
    pub listeners: Vec<Listener>,
    /// Whether to respond once the change is committed, rather than once it is written.
    #[field(versions = "1+", default = "true")]
    pub ack_when_committed: bool,
}

/// The result of AddRaftVoter.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = AddRaftVoter, versions = "0-1", flexible = "0+")]
pub struct AddRaftVoterResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
}

/// One of [`AddRaftVoterRequest::listeners`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct Listener {
    /// Name of the listener.
    pub name: ByteString,
    /// Host name or address.
    pub host: ByteString,
    /// TCP port.
    pub port: u16,
}
