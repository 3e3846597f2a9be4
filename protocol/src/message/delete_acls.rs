//! DeleteAcls (key 31): deletes ACLs.

use bytestring::ByteString;

use crate::wire::Message;

/// Deletes the ACLs that match any of the filters.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = DeleteAcls, versions = "1-3", flexible = "2+")]
pub struct DeleteAclsRequest {
    /// The filters.
    pub filters: Vec<DeleteAclsFilter>,
}

/// One of [`DeleteAclsRequest::filters`]. Null and 1 (any) match all.
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DeleteAclsFilter {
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

/// The ACLs that each filter deleted.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = DeleteAcls, versions = "1-3", flexible = "2+")]
pub struct DeleteAclsResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// One for each filter of the request.
    pub filter_results: Vec<DeleteAclsFilterResult>,
}

/// One of [`DeleteAclsResponse::filter_results`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DeleteAclsFilterResult {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
    /// The ACLs that matched the filter.
    pub matching_acls: Vec<DeleteAclsMatchingAcl>,
}

/// One of [`DeleteAclsFilterResult::matching_acls`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DeleteAclsMatchingAcl {
    /// The error code, or 0 if the ACL was deleted.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
    /// Kafka's resource type code.
    pub resource_type: i8,
    /// The resource name or prefix.
    pub resource_name: ByteString,
    /// 3 LITERAL, 4 PREFIXED.
    #[field(default = "3")]
    pub pattern_type: i8,
    /// The principal, as `Type:name`.
    pub principal: ByteString,
    /// The client host, or `*` for any.
    pub host: ByteString,
    /// Kafka's ACL operation code.
    pub operation: i8,
    /// 2 DENY, 3 ALLOW.
    pub permission_type: i8,
}
