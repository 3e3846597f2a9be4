//! CreateAcls (key 30): creates ACLs that allow or deny operations.

use bytestring::ByteString;

use crate::wire::Message;

/// Creates ACLs.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = CreateAcls, versions = "1-3", flexible = "2+")]
pub struct CreateAclsRequest {
    /// The ACLs.
    pub creations: Vec<AclCreation>,
}

/// One of [`CreateAclsRequest::creations`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct AclCreation {
    /// Kafka's resource type code.
    pub resource_type: i8,
    /// The resource name or prefix.
    pub resource_name: ByteString,
    /// 3 LITERAL, 4 PREFIXED.
    #[field(default = "3")]
    pub resource_pattern_type: i8,
    /// The principal, as `Type:name`.
    pub principal: ByteString,
    /// The client host, or `*` for any.
    pub host: ByteString,
    /// Kafka's ACL operation code.
    pub operation: i8,
    /// 2 DENY, 3 ALLOW.
    pub permission_type: i8,
}

/// The result for each ACL.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = CreateAcls, versions = "1-3", flexible = "2+")]
pub struct CreateAclsResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// One result per ACL in the request.
    pub results: Vec<AclCreationResult>,
}

/// One of [`CreateAclsResponse::results`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct AclCreationResult {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
}
