//! UnregisterController (key 94): unregisters a decommissioned controller.

use bytestring::ByteString;

use crate::wire::Message;

/// Removes a controller's registration.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = UnregisterController, versions = "0", flexible = "0+")]
pub struct UnregisterControllerRequest {
    /// Id of the controller.
    pub controller_id: i32,
}

/// The result of UnregisterController.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = UnregisterController, versions = "0", flexible = "0+")]
pub struct UnregisterControllerResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
}
