//! IncrementalAlterConfigs (key 44): changes individual configs of resources.

use bytestring::ByteString;

use crate::wire::Message;

/// Changes the named configs and leaves the others unchanged (KIP-339).
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = IncrementalAlterConfigs, versions = "0-1", flexible = "1+")]
pub struct IncrementalAlterConfigsRequest {
    /// The resources.
    pub resources: Vec<AlterConfigsResource>,
    /// Whether to only validate the request, without applying it.
    pub validate_only: bool,
}

/// One of [`IncrementalAlterConfigsRequest::resources`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct AlterConfigsResource {
    /// 2 topic, 4 broker, 8 logger, 16 client metrics, 32 group.
    pub resource_type: i8,
    /// Name of the resource.
    pub resource_name: ByteString,
    /// The configs to change.
    pub configs: Vec<AlterableConfig>,
}

/// One of [`AlterConfigsResource::configs`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct AlterableConfig {
    /// Name of the config.
    pub name: ByteString,
    /// 0 set, 1 delete, 2 append, 3 subtract.
    pub config_operation: i8,
    /// The value, null for none.
    pub value: Option<ByteString>,
}

/// The result for each resource.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = IncrementalAlterConfigs, versions = "0-1", flexible = "1+")]
pub struct IncrementalAlterConfigsResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The results, one per topic or resource.
    pub responses: Vec<AlterConfigsResourceResponse>,
}

/// One of [`IncrementalAlterConfigsResponse::responses`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct AlterConfigsResourceResponse {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
    /// 2 topic, 4 broker, 8 logger, 16 client metrics, 32 group.
    pub resource_type: i8,
    /// Name of the resource.
    pub resource_name: ByteString,
}
