//! StreamsGroupDescribe (key 89): the topology, members and tasks of streams groups (KIP-1071).
//!
//! Version 1 adds the topology description (KIP-1331) and the assignor name (KIP-1357).

use bytestring::ByteString;

use super::streams_group_heartbeat::{Endpoint, KeyValue, TaskIds, TaskOffset, TopicInfo};
use super::streams_group_topology_description_update::TopologyDescription;
use crate::wire::Message;

/// Requests the description of streams groups.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
#[message(key = StreamsGroupDescribe, versions = "0-1", flexible = "0+")]
pub struct StreamsGroupDescribeRequest {
    /// Ids of the groups.
    pub group_ids: Vec<ByteString>,
    /// Whether to return the operations that the principal may perform.
    pub include_authorized_operations: bool,
    /// Whether to return the processor graph.
    #[field(versions = "1+")]
    pub include_topology_description: bool,
}

/// The described groups.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
#[message(key = StreamsGroupDescribe, versions = "0-1", flexible = "0+")]
pub struct StreamsGroupDescribeResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// One entry per group.
    pub groups: Vec<DescribedGroup>,
}

/// One of [`StreamsGroupDescribeResponse::groups`].
#[derive(Debug, Clone, PartialEq, Eq, Message)]
pub struct DescribedGroup {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
    /// Id of the group.
    pub group_id: ByteString,
    /// `Empty`, `NotReady`, `Assigning`, `Reconciling` or `Stable`.
    pub group_state: ByteString,
    /// Epoch of the group.
    pub group_epoch: i32,
    /// The group epoch for which the target assignment was computed.
    pub assignment_epoch: i32,
    /// The topology, or null on error.
    pub topology: Option<Topology>,
    /// The members.
    pub members: Vec<Member>,
    /// A bit set of the operations that the principal may perform.
    #[field(default = "i32::MIN")]
    pub authorized_operations: i32,
    /// The processor graph, if its status is 3.
    #[field(versions = "1+")]
    pub topology_description: Option<TopologyDescription>,
    /// 0 not requested, 1 not stored, 2 error, 3 available.
    #[field(versions = "1+")]
    pub topology_description_status: i8,
    /// The task assignor, or null on error.
    #[field(versions = "1+")]
    pub assignor_name: Option<ByteString>,
}

/// The type of [`DescribedGroup::topology`].
#[derive(Debug, Clone, PartialEq, Eq, Message)]
pub struct Topology {
    /// The version of the topology.
    pub epoch: i32,
    /// The subtopologies.
    pub subtopologies: Option<Vec<Subtopology>>,
}

/// One of [`Topology::subtopologies`].
#[derive(Debug, Clone, PartialEq, Eq, Message)]
pub struct Subtopology {
    /// Id of the subtopology.
    pub subtopology_id: ByteString,
    /// The input topics.
    pub source_topics: Vec<ByteString>,
    /// The repartition topics that it writes.
    pub repartition_sink_topics: Vec<ByteString>,
    /// The changelog topics of its state stores.
    pub state_changelog_topics: Vec<TopicInfo>,
    /// The repartition topics that it reads.
    pub repartition_source_topics: Vec<TopicInfo>,
}

/// One of [`DescribedGroup::members`].
#[derive(Debug, Clone, PartialEq, Eq, Message)]
pub struct Member {
    /// Id of the member.
    pub member_id: ByteString,
    /// Epoch of the member.
    pub member_epoch: i32,
    /// Configured id of a static member.
    pub instance_id: Option<ByteString>,
    /// Rack of the member.
    pub rack_id: Option<ByteString>,
    /// Client id of the member.
    pub client_id: ByteString,
    /// Address that the member connected from.
    pub client_host: ByteString,
    /// Epoch of the topology that the member runs.
    pub topology_epoch: i32,
    /// Id of the application instance, which has one member per stream thread.
    pub process_id: ByteString,
    /// Where the instance serves interactive queries.
    pub user_endpoint: Option<Endpoint>,
    /// The tags of the instance, for rack-aware assignment.
    pub client_tags: Vec<KeyValue>,
    /// The sum of changelog offsets that the member has restored, per task.
    pub task_offsets: Vec<TaskOffset>,
    /// The sum of changelog end offsets, per task.
    pub task_end_offsets: Vec<TaskOffset>,
    /// The current assignment.
    pub assignment: Assignment,
    /// The target assignment.
    pub target_assignment: Assignment,
    /// Whether the member uses the classic protocol.
    pub is_classic: bool,
}

/// A member's tasks.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
pub struct Assignment {
    /// The active tasks.
    pub active_tasks: Vec<TaskIds>,
    /// The standby tasks.
    pub standby_tasks: Vec<TaskIds>,
    /// The warm-up tasks.
    pub warmup_tasks: Vec<TaskIds>,
}
