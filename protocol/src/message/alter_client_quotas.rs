//! AlterClientQuotas (key 49): sets and removes client quotas.

use bytestring::ByteString;

use super::describe_client_quotas::QuotaEntity;
use crate::wire::Message;

/// Changes quotas (KIP-546).
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = AlterClientQuotas, versions = "0-1", flexible = "1+")]
pub struct AlterClientQuotasRequest {
    /// One for each entity.
    pub entries: Vec<QuotaChanges>,
    /// Whether to only validate the request, without applying it.
    pub validate_only: bool,
}

/// One of [`AlterClientQuotasRequest::entries`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct QuotaChanges {
    /// The entity that the quotas apply to.
    pub entity: Vec<QuotaEntity>,
    /// The changes.
    pub ops: Vec<QuotaChange>,
}

/// One of [`QuotaChanges::ops`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct QuotaChange {
    /// Name of the quota.
    pub key: ByteString,
    /// The quota value.
    pub value: f64,
    /// Whether to remove the quota, ignoring `value`.
    pub remove: bool,
}

/// The result for each entity.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = AlterClientQuotas, versions = "0-1", flexible = "1+")]
pub struct AlterClientQuotasResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// One for each entry of the request.
    pub entries: Vec<AlteredQuota>,
}

/// One of [`AlterClientQuotasResponse::entries`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct AlteredQuota {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
    /// The entity that this result is for.
    pub entity: Vec<QuotaEntity>,
}
