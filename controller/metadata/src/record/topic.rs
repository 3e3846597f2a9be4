//! Records about topics and partitions.

use bytestring::ByteString;
use goatq_protocol::{Uuid, wire::Message};

/// Value of [`PartitionChangeRecord::leader`] that leaves the leader and leader epoch unchanged.
pub const NO_LEADER_CHANGE: i32 = -2;

/// Creates a topic. Its partitions follow, in order.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct TopicRecord {
    /// Its name.
    pub name: ByteString,
    /// Its id.
    pub topic_id: Uuid,
}

/// Appends a partition to a topic, with its initial state in the log or its current state in a snapshot.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct PartitionRecord {
    /// The topic.
    pub topic_id: Uuid,
    /// The partition index, which must equal the topic's current partition count.
    pub partition_id: i32,
    /// Replicas in order of preference.
    pub replicas: Vec<i32>,
    /// Replicas in sync.
    pub isr: Vec<i32>,
    /// Leading replica, -1 for none.
    #[field(default = "-1")]
    pub leader: i32,
    /// Epoch of the leader.
    pub leader_epoch: i32,
    /// Epoch of the partition.
    pub partition_epoch: i32,
    /// The log directory of each replica.
    pub directories: Vec<Uuid>,
    /// Replicas that a reassignment is adding.
    #[field(tag = 0)]
    pub adding_replicas: Vec<i32>,
    /// Replicas that a reassignment is removing.
    #[field(tag = 1)]
    pub removing_replicas: Vec<i32>,
    /// Eligible leader replicas.
    #[field(tag = 2)]
    pub elr: Vec<i32>,
    /// The last member of the ISR before it became empty.
    #[field(tag = 3)]
    pub last_known_elr: Vec<i32>,
    /// The newest leader epoch that began with an unclean election, -1 for none.
    #[field(tag = 4, default = "-1")]
    pub unclean_epoch: i32,
}

/// Changes a partition and increments its partition epoch. Absent fields are unchanged.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct PartitionChangeRecord {
    /// The topic.
    pub topic_id: Uuid,
    /// The partition index.
    pub partition_id: i32,
    /// The new leader. Setting it increments the leader epoch even for the same broker; [`NO_LEADER_CHANGE`] leaves
    /// both unchanged.
    #[field(tag = 0, default = "-2")]
    pub leader: i32,
    /// Replicas in sync.
    #[field(tag = 1)]
    pub isr: Option<Vec<i32>>,
    /// All replicas. If set, `directories` is set too.
    #[field(tag = 2)]
    pub replicas: Option<Vec<i32>>,
    /// The log directory of each replica.
    #[field(tag = 3)]
    pub directories: Option<Vec<Uuid>>,
    /// Replicas that a reassignment is adding.
    #[field(tag = 4)]
    pub adding_replicas: Option<Vec<i32>>,
    /// Replicas that a reassignment is removing.
    #[field(tag = 5)]
    pub removing_replicas: Option<Vec<i32>>,
    /// Eligible leader replicas.
    #[field(tag = 6)]
    pub elr: Option<Vec<i32>>,
    /// The last member of the ISR before it became empty.
    #[field(tag = 7)]
    pub last_known_elr: Option<Vec<i32>>,
    /// Whether the election was unclean, so that the new leader may lack acknowledged records.
    #[field(tag = 8)]
    pub unclean: bool,
}

/// Deletes a topic, its partitions and its configuration.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct RemoveTopicRecord {
    /// The topic.
    pub topic_id: Uuid,
}

/// A topic deletion or replica removal that was committed before the snapshot that holds this record.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct RemovalRecord {
    /// The topic.
    pub topic_id: Uuid,
    /// The partition of the removed replica; -1 if the topic was deleted.
    #[field(default = "-1")]
    pub partition_id: i32,
    /// The broker that held the replica; -1 if the topic was deleted.
    #[field(default = "-1")]
    pub broker_id: i32,
    /// The partition epoch that the removal began; -1 if the topic was deleted.
    #[field(default = "-1")]
    pub partition_epoch: i32,
}
