//! FindCoordinator (key 10): finds the coordinator of a group, transaction or share partition.
//!
//! Version 4 batches keys (KIP-699). Version 6 adds share partitions (KIP-932).

use bytestring::ByteString;

use crate::wire::Message;

/// Looks up coordinators.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = FindCoordinator, versions = "0-6", flexible = "3+")]
pub struct FindCoordinatorRequest {
    /// The key to look up, before version 4.
    #[field(versions = "0-3")]
    pub key: ByteString,
    /// 0 group, 1 transaction, 2 share partition.
    #[field(versions = "1+")]
    pub key_type: i8,
    /// The keys to look up.
    #[field(versions = "4+")]
    pub coordinator_keys: Vec<ByteString>,
}

/// The coordinators. Before version 4 there is only one, in the top-level fields.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = FindCoordinator, versions = "0-6", flexible = "3+")]
pub struct FindCoordinatorResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    #[field(versions = "1+")]
    pub throttle_time_ms: i32,
    /// One result per key.
    #[field(versions = "4+")]
    pub coordinators: Vec<Coordinator>,
    /// The error code, or 0 on success.
    #[field(versions = "0-3")]
    pub error_code: i16,
    /// The error message, or null.
    #[field(versions = "1-3")]
    pub error_message: Option<ByteString>,
    /// Id of the node.
    #[field(versions = "0-3")]
    pub node_id: i32,
    /// Host name or address.
    #[field(versions = "0-3")]
    pub host: ByteString,
    /// TCP port.
    #[field(versions = "0-3")]
    pub port: i32,
}

/// One of [`FindCoordinatorResponse::coordinators`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct Coordinator {
    /// The requested key.
    pub key: ByteString,
    /// Id of the node.
    pub node_id: i32,
    /// Host name or address.
    pub host: ByteString,
    /// TCP port.
    pub port: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
}
