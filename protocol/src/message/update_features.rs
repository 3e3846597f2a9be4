//! UpdateFeatures (key 57): changes finalized feature levels (KIP-584).
//!
//! Version 1 adds `validate_only`. Version 2 drops the per-feature results.

use bytestring::ByteString;

use crate::wire::Message;

/// Raises or lowers finalized features.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = UpdateFeatures, versions = "0-2", flexible = "0+")]
pub struct UpdateFeaturesRequest {
    /// The request timeout in ms.
    #[field(default = "60000")]
    pub timeout_ms: i32,
    /// The features to change.
    pub feature_updates: Vec<FeatureUpdateKey>,
    /// Whether to only validate the request, without applying it.
    #[field(versions = "1+")]
    pub validate_only: bool,
}

/// One of [`UpdateFeaturesRequest::feature_updates`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct FeatureUpdateKey {
    /// Name of the feature.
    pub feature: ByteString,
    /// The level to finalize; 0 disables the feature.
    pub max_version_level: i16,
    /// 1 upgrade only, 2 safe (lossless) downgrade, 3 unsafe (lossy) downgrade.
    #[field(versions = "1+", default = "1")]
    pub upgrade_type: i8,
    /// Whether the level may be lowered.
    #[field(versions = "0")]
    pub allow_downgrade: bool,
}

/// The result of UpdateFeatures.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = UpdateFeatures, versions = "0-2", flexible = "0+")]
pub struct UpdateFeaturesResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
    /// One result per feature, before version 2.
    #[field(versions = "0-1")]
    pub results: Vec<UpdatableFeatureResult>,
}

/// One of [`UpdateFeaturesResponse::results`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct UpdatableFeatureResult {
    /// Name of the feature.
    pub feature: ByteString,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
}
