//! The features and feature levels that this build supports.
//!
//! A finalized level is a cluster-wide guarantee, so only implemented levels are advertised: a client that sees
//! `group.version` 1 will use the new group protocol.

use std::collections::BTreeMap;

use bytestring::ByteString;

use crate::format::{FORMAT_FEATURE, LATEST_FORMAT_LEVEL, MIN_FORMAT_LEVEL};

/// The metadata format and inter-broker protocol version.
pub const METADATA_VERSION: &str = "metadata.version";
/// The kind of quorum: 1 has voters with directory ids that change at run time (KIP-853).
pub const KRAFT_VERSION: &str = "kraft.version";
/// Transactions: 2 bumps the epoch with each one (KIP-890).
pub(crate) const TRANSACTION_VERSION: &str = "transaction.version";
/// Groups: 1 has the consumer group protocol (KIP-848).
pub const GROUP_VERSION: &str = "group.version";
/// Eligible leader replicas (KIP-966).
pub const ELIGIBLE_LEADER_REPLICAS_VERSION: &str = "eligible.leader.replicas.version";
/// Share groups: 1 has them (KIP-932), 2 has the dead-letter queue (KIP-1191).
pub const SHARE_VERSION: &str = "share.version";
/// Streams groups (KIP-1071).
pub const STREAMS_VERSION: &str = "streams.version";

/// The newest metadata version, "4.4-IV2".
pub(crate) const METADATA_VERSION_LATEST: i16 = 33;
/// The metadata version of a new cluster, "4.3-IV0": the newest that the tools of Kafka 4.3 can name.
const METADATA_VERSION_INITIAL: i16 = 30;
/// The oldest metadata version, "3.3-IV3".
pub(crate) const METADATA_VERSION_MIN: i16 = 7;

/// Levels of one feature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FeatureRange {
    /// Lowest level that can be finalized.
    pub min: i16,
    /// Highest level that can be finalized.
    pub max: i16,
    /// Level that a new cluster starts with.
    pub initial: i16,
}

/// All features that can be finalized.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SupportedFeatures {
    ranges: BTreeMap<ByteString, FeatureRange>,
}

impl SupportedFeatures {
    /// Creates a set with exactly these features.
    pub(crate) fn new(ranges: impl IntoIterator<Item = (&'static str, FeatureRange)>) -> Self {
        SupportedFeatures {
            ranges: ranges.into_iter().map(|(name, range)| (ByteString::from_static(name), range)).collect(),
        }
    }

    /// Returns the features that this build implements.
    pub fn current() -> Self {
        Self::new([
            (
                METADATA_VERSION,
                FeatureRange {
                    min: METADATA_VERSION_MIN,
                    max: METADATA_VERSION_LATEST,
                    initial: METADATA_VERSION_INITIAL,
                },
            ),
            (KRAFT_VERSION, FeatureRange { min: 0, max: 1, initial: 1 }),
            (TRANSACTION_VERSION, FeatureRange { min: 0, max: 2, initial: 2 }),
            (GROUP_VERSION, FeatureRange { min: 0, max: 1, initial: 1 }),
            // Level 1 has dead-letter queues too.
            (SHARE_VERSION, FeatureRange { min: 0, max: 2, initial: 1 }),
            // Enabled together with the format level that has its records.
            (STREAMS_VERSION, FeatureRange { min: 0, max: 1, initial: 0 }),
            // The level of a new cluster depends on all its nodes; the leader sets it when it forms the cluster.
            (FORMAT_FEATURE, FeatureRange { min: MIN_FORMAT_LEVEL, max: LATEST_FORMAT_LEVEL, initial: 0 }),
        ])
    }

    /// Returns a feature's supported levels, or `None` if it is unsupported.
    pub(crate) fn get(&self, name: &str) -> Option<FeatureRange> {
        self.ranges.get(name).copied()
    }

    /// Iterates over the supported features in name order.
    pub fn iter(&self) -> impl Iterator<Item = (&ByteString, FeatureRange)> + '_ {
        self.ranges.iter().map(|(name, range)| (name, *range))
    }
}
