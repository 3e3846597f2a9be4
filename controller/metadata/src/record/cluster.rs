//! Records about the cluster as a whole.

use bytestring::ByteString;
use goatq_protocol::wire::Message;

/// Sets the cluster id. The first record of every metadata log.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct ClusterRecord {
    /// Kafka's form of a cluster id: 22 characters of URL-safe base64.
    pub cluster_id: ByteString,
}

/// Finalizes the level of a feature.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct FeatureLevelRecord {
    /// The feature.
    pub name: ByteString,
    /// The level; 0 is equivalent to never finalized.
    pub level: i16,
}

/// Allocates a block of producer ids.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct ProducerIdsRecord {
    /// The broker that got the block; -1 in snapshots.
    #[field(default = "-1")]
    pub broker_id: i32,
    /// The epoch of that broker.
    #[field(default = "-1")]
    pub broker_epoch: i64,
    /// The first id after the block.
    pub next_producer_id: i64,
}

/// Sets the next broker epoch. In the log each registration advances it, but a snapshot has no history and must store
/// it.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct BrokerEpochRecord {
    /// The epoch of the next registration.
    pub next_broker_epoch: i64,
}

/// Raises the format level; see [`mod@crate::format`].
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct FormatLevelRecord {
    /// The new level, 2 or more.
    pub level: i16,
}
