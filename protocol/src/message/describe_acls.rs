//! DescribeAcls (key 29): lists ACLs.

use bytestring::ByteString;

use crate::wire::Message;

/// Lists the ACLs that match a filter. Null and 1 (ANY) match everything.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = DescribeAcls, versions = "1-3", flexible = "2+")]
pub struct DescribeAclsRequest {
    /// Kafka's resource type code.
    pub resource_type_filter: i8,
    /// Name of the resource.
    pub resource_name_filter: Option<ByteString>,
    /// 1 ANY, 2 MATCH (every pattern that matches the name), 3 LITERAL, 4 PREFIXED.
    #[field(default = "3")]
    pub pattern_type_filter: i8,
    /// The principal to match.
    pub principal_filter: Option<ByteString>,
    /// The host to match.
    pub host_filter: Option<ByteString>,
    /// Kafka's ACL operation code.
    pub operation: i8,
    /// 2 DENY, 3 ALLOW.
    pub permission_type: i8,
}

/// The matching ACLs.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = DescribeAcls, versions = "1-3", flexible = "2+")]
pub struct DescribeAclsResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
    /// One entry per resource pattern.
    pub resources: Vec<DescribeAclsResource>,
}

/// One of [`DescribeAclsResponse::resources`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DescribeAclsResource {
    /// Kafka's resource type code.
    pub resource_type: i8,
    /// The resource name or prefix.
    pub resource_name: ByteString,
    /// 3 LITERAL, 4 PREFIXED.
    #[field(default = "3")]
    pub pattern_type: i8,
    /// The ACLs.
    pub acls: Vec<AclDescription>,
}

/// One of [`DescribeAclsResource::acls`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct AclDescription {
    /// The principal, as `Type:name`.
    pub principal: ByteString,
    /// The client host, or `*` for any.
    pub host: ByteString,
    /// Kafka's ACL operation code.
    pub operation: i8,
    /// 2 DENY, 3 ALLOW.
    pub permission_type: i8,
}
