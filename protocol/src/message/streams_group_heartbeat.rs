//! StreamsGroupHeartbeat (key 88): membership in a streams group (KIP-1071).
//!
//! In version 1 the coordinator can request a topology description (KIP-1331) and report missing client tags.

use bytestring::ByteString;

use crate::wire::Message;

/// A member's heartbeat. Optional fields that are null or -1 are unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
#[message(key = StreamsGroupHeartbeat, versions = "0-1", flexible = "0+")]
pub struct StreamsGroupHeartbeatRequest {
    /// Id of the group.
    pub group_id: ByteString,
    /// Id of the member.
    pub member_id: ByteString,
    /// The member epoch: 0 to join, -1 to leave, -2 for a static member to leave temporarily.
    pub member_epoch: i32,
    /// The epoch of the endpoint information that the member has.
    pub endpoint_information_epoch: i32,
    /// Configured id of a static member.
    pub instance_id: Option<ByteString>,
    /// Rack of the member.
    pub rack_id: Option<ByteString>,
    /// How long the member may take to revoke tasks, in ms.
    #[field(default = "-1")]
    pub rebalance_timeout_ms: i32,
    /// The application's topology; only when joining.
    pub topology: Option<Topology>,
    /// The active tasks that the member owns.
    pub active_tasks: Option<Vec<TaskIds>>,
    /// The standby tasks that the member owns.
    pub standby_tasks: Option<Vec<TaskIds>>,
    /// The warm-up tasks that the member owns.
    pub warmup_tasks: Option<Vec<TaskIds>>,
    /// Id of the application instance, which has one member per stream thread.
    pub process_id: Option<ByteString>,
    /// Where the instance serves interactive queries.
    pub user_endpoint: Option<Endpoint>,
    /// The tags of the instance, for rack-aware assignment.
    pub client_tags: Option<Vec<KeyValue>>,
    /// The sum of changelog offsets that the member has restored, per task.
    pub task_offsets: Option<Vec<TaskOffset>>,
    /// The sum of changelog end offsets, per task.
    pub task_end_offsets: Option<Vec<TaskOffset>>,
    /// Whether all members should shut down.
    pub shutdown_application: bool,
}

/// The topics that an application reads and writes.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
pub struct Topology {
    /// The version of the topology.
    pub epoch: i32,
    /// The subtopologies.
    pub subtopologies: Vec<Subtopology>,
}

/// A part of a topology that runs as one task per input partition.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
pub struct Subtopology {
    /// Id of the subtopology.
    pub subtopology_id: ByteString,
    /// The input topics.
    pub source_topics: Vec<ByteString>,
    /// Regular expressions for further input topics.
    pub source_topic_regex: Vec<ByteString>,
    /// The changelog topics of its state stores.
    pub state_changelog_topics: Vec<TopicInfo>,
    /// The repartition topics that it writes.
    pub repartition_sink_topics: Vec<ByteString>,
    /// The repartition topics that it reads.
    pub repartition_source_topics: Vec<TopicInfo>,
    /// Sets of topics that must have the same partition count.
    pub copartition_groups: Vec<CopartitionGroup>,
}

/// Topics that must have the same partition count.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
pub struct CopartitionGroup {
    /// Indexes into [`Subtopology::source_topics`].
    pub source_topics: Vec<i16>,
    /// Indexes into [`Subtopology::source_topic_regex`].
    pub source_topic_regex: Vec<i16>,
    /// Indexes into [`Subtopology::repartition_source_topics`].
    pub repartition_source_topics: Vec<i16>,
}

/// A repartition or changelog topic.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
pub struct TopicInfo {
    /// Name of the topic.
    pub name: ByteString,
    /// The partition count, or 0 to derive it from the topology.
    pub partitions: i32,
    /// The replication factor, or 0 for the broker's default.
    pub replication_factor: i16,
    /// The topic's configs.
    pub topic_configs: Vec<KeyValue>,
}

/// A config or tag.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
pub struct KeyValue {
    /// The key.
    pub key: ByteString,
    /// The value.
    pub value: ByteString,
}

/// An instance's `application.server`.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
pub struct Endpoint {
    /// The host.
    pub host: ByteString,
    /// The port.
    pub port: u16,
}

/// A changelog position of one task.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
pub struct TaskOffset {
    /// Id of the subtopology.
    pub subtopology_id: ByteString,
    /// The task's partition.
    pub partition: i32,
    /// The sum of the offsets of the task's changelogs.
    pub offset: i64,
}

/// Tasks of one subtopology.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
pub struct TaskIds {
    /// Id of the subtopology.
    pub subtopology_id: ByteString,
    /// The tasks' partitions.
    pub partitions: Vec<i32>,
}

/// The member's epoch and tasks.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
#[message(key = StreamsGroupHeartbeat, versions = "0-1", flexible = "0+")]
pub struct StreamsGroupHeartbeatResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
    /// Id of the member.
    pub member_id: ByteString,
    /// Epoch of the member.
    pub member_epoch: i32,
    /// Time until the next heartbeat, in ms.
    pub heartbeat_interval_ms: i32,
    /// Unused; replaced by `acceptable_recovery_lag`.
    #[field(versions = "0")]
    pub acceptable_recovery_lag_legacy: i32,
    /// How often the member reports task offsets, in ms.
    pub task_offset_interval_ms: i32,
    /// The lag at which a warm-up task counts as caught up, or -1.
    #[field(versions = "1+", default = "-1")]
    pub acceptable_recovery_lag: i64,
    /// Conditions that the member should know of.
    #[field(default = "Some(Vec::new())")]
    pub status: Option<Vec<Status>>,
    /// The active tasks of the member, or null if unchanged.
    pub active_tasks: Option<Vec<TaskIds>>,
    /// The standby tasks of the member, or null if unchanged.
    pub standby_tasks: Option<Vec<TaskIds>>,
    /// The warm-up tasks of the member, or null if unchanged.
    pub warmup_tasks: Option<Vec<TaskIds>>,
    /// Whether the member should send StreamsGroupTopologyDescriptionUpdate.
    #[field(versions = "1+")]
    pub topology_description_required: bool,
    /// The epoch of the group's endpoint information.
    pub endpoint_information_epoch: i32,
    /// One entry per member with an endpoint, or null if unchanged.
    pub partitions_by_user_endpoint: Option<Vec<EndpointToPartitions>>,
}

/// A condition of the group or member.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
pub struct Status {
    /// 0 stale topology, 1 missing source topics, 2 incorrectly partitioned topics, 3 missing internal topics,
    /// 4 shutdown requested, 5 assignment delayed, 6 missing client tags.
    pub status_code: i8,
    /// The condition in words.
    pub status_detail: ByteString,
}

/// The input partitions of one member's tasks, for interactive queries.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
pub struct EndpointToPartitions {
    /// The member's endpoint.
    pub user_endpoint: Endpoint,
    /// The partitions of its active tasks.
    pub active_partitions: Vec<TopicPartition>,
    /// The partitions of its standby and warm-up tasks.
    pub standby_partitions: Vec<TopicPartition>,
}

/// Partitions of one topic.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
pub struct TopicPartition {
    /// Name of the topic.
    pub topic: ByteString,
    /// Indexes of the partitions.
    pub partitions: Vec<i32>,
}
