//! ApiVersions (key 18): the APIs and features that a node supports.
//!
//! The response header is never flexible, and an unknown version gets a version 0 response with UNSUPPORTED_VERSION
//! (KIP-511). Version 3 adds the client software name and features (KIP-584). Version 5 detects clients connected to
//! the wrong node (KIP-1242).

use bytestring::ByteString;

use crate::wire::Message;

/// Requests the APIs that a listener supports. This is the first request on a connection.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = ApiVersions, versions = "0-5", flexible = "3+")]
pub struct ApiVersionsRequest {
    /// Name of the client library.
    #[field(versions = "3+")]
    pub client_software_name: ByteString,
    /// Version of the client library.
    #[field(versions = "3+")]
    pub client_software_version: ByteString,
    /// The cluster id that the client expects, or null for any (KIP-1242).
    #[field(versions = "5+")]
    pub cluster_id: Option<ByteString>,
    /// The node id that the client expects, or -1 for any (KIP-1242).
    #[field(versions = "5+", default = "-1")]
    pub node_id: i32,
}

/// The APIs and features.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = ApiVersions, versions = "0-5", flexible = "3+")]
pub struct ApiVersionsResponse {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The APIs that this listener serves.
    pub api_keys: Vec<ApiVersion>,
    /// How long the client is throttled for exceeding a quota, in ms.
    #[field(versions = "1+")]
    pub throttle_time_ms: i32,
    /// The features that this broker supports.
    #[field(versions = "3+", tag = 0)]
    pub supported_features: Vec<SupportedFeatureKey>,
    /// The epoch of the finalized features, which increases with every change; -1 if unknown.
    #[field(versions = "3+", tag = 1, default = "-1")]
    pub finalized_features_epoch: i64,
    /// The cluster's finalized features.
    #[field(versions = "3+", tag = 2)]
    pub finalized_features: Vec<FinalizedFeatureKey>,
    /// A remnant of the ZooKeeper migration; false.
    #[field(versions = "3+", tag = 3)]
    pub zk_migration_ready: bool,
}

/// One of [`ApiVersionsResponse::api_keys`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ApiVersion {
    /// Key of the API.
    pub api_key: i16,
    /// Oldest version.
    pub min_version: i16,
    /// Newest version.
    pub max_version: i16,
}

/// One of [`ApiVersionsResponse::supported_features`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct SupportedFeatureKey {
    /// Name of the feature.
    pub name: ByteString,
    /// The lowest supported level.
    pub min_version: i16,
    /// The highest supported level.
    pub max_version: i16,
}

/// One of [`ApiVersionsResponse::finalized_features`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct FinalizedFeatureKey {
    /// Name of the feature.
    pub name: ByteString,
    /// The finalized maximum level.
    pub max_version_level: i16,
    /// The finalized minimum level.
    pub min_version_level: i16,
}
