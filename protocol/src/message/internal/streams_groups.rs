//! The `__consumer_offsets` records of streams groups (KIP-1071), with key versions 17 and 19 to 23.

use bytestring::ByteString;

use crate::message::streams_group_heartbeat::{Endpoint, KeyValue, Subtopology, TaskIds};
use crate::wire::Message;

/// The key of the group epoch (version 17), target assignment epoch (20) or topology (23).
#[derive(Debug, Clone, PartialEq, Eq, Message)]
#[message(versions = "17-23")]
pub struct StreamsGroupKey {
    /// Id of the group.
    pub group_id: ByteString,
}

/// The key of a member's metadata (version 19), target assignment (21) or current assignment (22).
#[derive(Debug, Clone, PartialEq, Eq, Message)]
#[message(versions = "19-22")]
pub struct StreamsGroupMemberKey {
    /// Id of the group.
    pub group_id: ByteString,
    /// Id of the member.
    pub member_id: ByteString,
}

/// The epoch of a group and the inputs of its assignment.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct StreamsGroupMetadataValue {
    /// The group epoch.
    pub epoch: i32,
    /// A hash of the metadata of the topology's topics.
    pub metadata_hash: i64,
    /// The topology epoch if all its topics exist and fit, or -1.
    #[field(tag = 0, default = "-1_i32")]
    pub validated_topology_epoch: i32,
    /// The assignor's settings.
    #[field(tag = 1)]
    pub last_assignment_configs: Option<Vec<KeyValue>>,
}

/// A member's metadata.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct StreamsGroupMemberMetadataValue {
    /// Configured id of a static member.
    pub instance_id: Option<ByteString>,
    /// Rack of the member.
    pub rack_id: Option<ByteString>,
    /// Client id of the member.
    pub client_id: ByteString,
    /// Address that the member connected from.
    pub client_host: ByteString,
    /// How long the member may take to revoke tasks, in ms.
    #[field(default = "-1")]
    pub rebalance_timeout_ms: i32,
    /// Epoch of the topology that the member runs.
    pub topology_epoch: i32,
    /// Id of the application instance, which has one member per stream thread.
    pub process_id: ByteString,
    /// Where the instance serves interactive queries.
    pub user_endpoint: Option<Endpoint>,
    /// The tags of the instance, for rack-aware assignment.
    pub client_tags: Vec<KeyValue>,
}

/// The metadata of a group's target assignment.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct StreamsGroupTargetAssignmentMetadataValue {
    /// The group epoch for which the target assignment was computed.
    pub assignment_epoch: i32,
    /// When it was computed, in ms since the Unix epoch; 0 if unknown.
    #[field(tag = 0, default = "0_i64")]
    pub assignment_timestamp: i64,
}

/// A member's target assignment.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct StreamsGroupTargetAssignmentMemberValue {
    /// The active tasks.
    pub active_tasks: Vec<TaskIds>,
    /// The standby tasks.
    pub standby_tasks: Vec<TaskIds>,
    /// The warm-up tasks.
    pub warmup_tasks: Vec<TaskIds>,
}

/// A member's current assignment.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct StreamsGroupCurrentMemberAssignmentValue {
    /// Epoch of the member.
    pub member_epoch: i32,
    /// The previous member epoch, kept in case a response was lost.
    pub previous_member_epoch: i32,
    /// 1 stable, 2 revoking tasks, 3 waiting for tasks.
    pub state: i8,
    /// The active tasks.
    pub active_tasks: Vec<StoredTasks>,
    /// The standby tasks.
    pub standby_tasks: Vec<StoredTasks>,
    /// The warm-up tasks.
    pub warmup_tasks: Vec<StoredTasks>,
    /// The active tasks that the member must revoke.
    pub active_tasks_pending_revocation: Vec<StoredTasks>,
    /// The standby tasks that the member must revoke.
    pub standby_tasks_pending_revocation: Vec<StoredTasks>,
    /// The warm-up tasks that the member must revoke.
    pub warmup_tasks_pending_revocation: Vec<StoredTasks>,
}

/// Tasks of one subtopology.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
pub struct StoredTasks {
    /// Id of the subtopology.
    pub subtopology_id: ByteString,
    /// The tasks' partitions.
    pub partitions: Vec<i32>,
    /// The member epoch at which each active task was assigned.
    #[field(tag = 0)]
    pub assignment_epochs: Option<Vec<i32>>,
}

/// The topology of a group.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct StreamsGroupTopologyValue {
    /// The version of the topology.
    pub epoch: i32,
    /// The subtopologies.
    pub subtopologies: Vec<Subtopology>,
}
