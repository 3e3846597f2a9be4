//! Records about brokers.

use bytestring::ByteString;
use goatq_protocol::{Uuid, wire::Message};

/// Registers a broker. A second registration of the same id replaces the first.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct RegisterBrokerRecord {
    /// `node.id`.
    pub broker_id: i32,
    /// The random id that the broker generated at startup.
    pub incarnation_id: Uuid,
    /// The broker epoch, greater than all earlier ones.
    pub broker_epoch: i64,
    /// The advertised endpoints.
    pub endpoints: Vec<EndpointPart>,
    /// Feature levels that it supports.
    pub features: Vec<FeaturePart>,
    /// `broker.rack`.
    pub rack: Option<ByteString>,
    /// Whether it starts fenced.
    #[field(default = "true")]
    pub fenced: bool,
    /// Whether the broker is in controlled shutdown. Set only in snapshots.
    pub in_controlled_shutdown: bool,
    /// Ids of the online log directories.
    pub log_dirs: Vec<Uuid>,
    /// Directories that accept no new replicas. Set only in snapshots, because a broker reports them after registering.
    #[field(tag = 0)]
    pub cordoned_dirs: Vec<Uuid>,
}

/// One endpoint of a broker.
#[derive(Debug, Clone, PartialEq, Message)]
pub struct EndpointPart {
    /// Name of the listener.
    pub listener: ByteString,
    /// Advertised host.
    pub host: ByteString,
    /// Advertised port.
    pub port: u16,
    /// Kafka's security protocol id.
    pub security_protocol: i16,
}

/// Levels of one feature that a broker supports.
#[derive(Debug, Clone, PartialEq, Message)]
pub struct FeaturePart {
    /// The feature.
    pub name: ByteString,
    /// Lowest level.
    pub min: i16,
    /// Highest level.
    pub max: i16,
}

/// Updates a registration. Null fields are unchanged.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct BrokerChangeRecord {
    /// The broker.
    pub broker_id: i32,
    /// The epoch of the registration that is changed.
    pub broker_epoch: i64,
    /// -1 unfences the broker, 1 fences it, and 0 means no change.
    #[field(tag = 0, default = "0")]
    pub fenced: i8,
    /// 1 starts a controlled shutdown, and 0 means no change.
    #[field(tag = 1, default = "0")]
    pub in_controlled_shutdown: i8,
    /// The online log directories, if changed.
    #[field(tag = 2)]
    pub log_dirs: Option<Vec<Uuid>>,
    /// The cordoned log directories, if changed.
    #[field(tag = 3)]
    pub cordoned_dirs: Option<Vec<Uuid>>,
}

/// Unregisters a broker.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct UnregisterBrokerRecord {
    /// The broker.
    pub broker_id: i32,
    /// The broker epoch.
    pub broker_epoch: i64,
}
