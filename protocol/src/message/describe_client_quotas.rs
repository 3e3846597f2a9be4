//! DescribeClientQuotas (key 48): lists client quotas.

use bytestring::ByteString;

use crate::wire::Message;

/// Lists the quotas that match a filter (KIP-546).
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = DescribeClientQuotas, versions = "0-1", flexible = "1+")]
pub struct DescribeClientQuotasRequest {
    /// The components that an entity must match.
    pub components: Vec<QuotaFilter>,
    /// Whether to exclude entities that have other components.
    pub strict: bool,
}

/// One of [`DescribeClientQuotasRequest::components`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct QuotaFilter {
    /// `user`, `client-id` or `ip`.
    pub entity_type: ByteString,
    /// 0 for the name `match_name`, 1 for the default, 2 for any of the type.
    pub match_type: i8,
    /// The name to match, or null if `match_type` needs none.
    pub match_name: Option<ByteString>,
}

/// The matching quotas.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = DescribeClientQuotas, versions = "0-1", flexible = "1+")]
pub struct DescribeClientQuotasResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
    /// One for each entity; null after an error.
    pub entries: Option<Vec<DescribedQuota>>,
}

/// One of [`DescribeClientQuotasResponse::entries`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DescribedQuota {
    /// The entity that the quotas apply to.
    pub entity: Vec<QuotaEntity>,
    /// The quota values.
    pub values: Vec<QuotaValue>,
}

/// One component of a quota entity.
#[derive(Debug, Clone, PartialEq, Message)]
pub struct QuotaEntity {
    /// `user`, `client-id` or `ip`.
    pub entity_type: ByteString,
    /// The name, null for the default.
    pub entity_name: Option<ByteString>,
}

/// One of [`DescribedQuota::values`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct QuotaValue {
    /// Name of the quota.
    pub key: ByteString,
    /// The quota value.
    pub value: f64,
}
