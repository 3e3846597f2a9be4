//! DeleteGroups (key 42): deletes groups.
//!
//! Version 3 adds an error message per group.

use bytestring::ByteString;

use crate::wire::Message;

/// Deletes groups that have no members.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = DeleteGroups, versions = "0-3", flexible = "2+")]
pub struct DeleteGroupsRequest {
    /// Ids of the groups.
    pub groups_names: Vec<ByteString>,
}

/// The result for each group.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = DeleteGroups, versions = "0-3", flexible = "2+")]
pub struct DeleteGroupsResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The results, one per item of the request.
    pub results: Vec<DeletableGroupResult>,
}

/// One of [`DeleteGroupsResponse::results`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DeletableGroupResult {
    /// Id of the group.
    pub group_id: ByteString,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    #[field(versions = "3+")]
    pub error_message: Option<ByteString>,
}
