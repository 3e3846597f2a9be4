//! Heartbeat (key 12): keeps the session of a classic group member alive.

use bytestring::ByteString;

use crate::wire::Message;

/// Tells the coordinator that the member is alive.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Heartbeat, versions = "0-4", flexible = "4+")]
pub struct HeartbeatRequest {
    /// Id of the group.
    pub group_id: ByteString,
    /// Generation of the group.
    pub generation_id: i32,
    /// The member id assigned by the coordinator; empty if there is none yet.
    pub member_id: ByteString,
    /// Configured id of a static member; null for a dynamic one.
    #[field(versions = "3+")]
    pub group_instance_id: Option<ByteString>,
}

/// The result of a heartbeat, which may require the member to rejoin.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Heartbeat, versions = "0-4", flexible = "4+")]
pub struct HeartbeatResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    #[field(versions = "1+")]
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
}
