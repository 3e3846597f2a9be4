//! UnregisterBroker (key 64): unregisters a decommissioned broker.

use bytestring::ByteString;

use crate::wire::Message;

/// Removes a broker's registration.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = UnregisterBroker, versions = "0", flexible = "0+")]
pub struct UnregisterBrokerRequest {
    /// Id of the broker.
    pub broker_id: i32,
}

/// The result of UnregisterBroker.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = UnregisterBroker, versions = "0", flexible = "0+")]
pub struct UnregisterBrokerResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
}
