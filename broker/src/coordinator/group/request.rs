//! Group coordinator requests and responses, with one version-independent type per API.

mod heartbeat;
pub(crate) mod share;
pub(crate) mod streams;

use std::sync::Arc;

use bytes::Bytes;
use bytestring::ByteString;
use goatq_controller::image::MetadataImage;
use goatq_protocol::Uuid;

use super::error::GroupError;
use super::state::classic::GroupState;
pub(crate) use super::state::classic::Protocol;
use super::state::consumer::{ClassicMetadata, ConsumerState, CurrentAssignment, Subscriber};
use super::state::partitions::Partitions;
use crate::config::group::MemberTimes;
use crate::partition::TxnWriter;
pub(crate) use heartbeat::HeartbeatResult;
use share::{ShareGroupRequest, ShareGroupResult};
use streams::{StreamsRequest, StreamsResult};

/// JoinGroup.
#[derive(Debug, Clone)]
pub(crate) struct JoinRequest {
    pub(crate) group: ByteString,
    /// Empty for a member that has no id yet.
    pub(crate) member: ByteString,
    /// `group.instance.id` of a static member (KIP-345).
    pub(crate) instance: Option<ByteString>,
    pub(crate) client_id: ByteString,
    pub(crate) client_host: ByteString,
    pub(crate) session_timeout_ms: i32,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) protocol_type: ByteString,
    pub(crate) protocols: Vec<Protocol>,
    /// The id to assign if the member has none.
    pub(crate) new_member: ByteString,
    /// Whether a new member must rejoin with its assigned id (KIP-394).
    pub(crate) requires_known_member_id: bool,
    /// Whether the client supports `skip_assignment` (KIP-814).
    pub(crate) supports_skip_assignment: bool,
    /// The current metadata image.
    pub(crate) image: Arc<MetadataImage>,
}

/// A member as listed in the group leader's JoinGroup response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct JoinedMember {
    pub(crate) member: ByteString,
    pub(crate) instance: Option<ByteString>,
    pub(crate) metadata: Bytes,
}

/// A successful JoinGroup result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Joined {
    pub(crate) member: ByteString,
    pub(crate) generation: i32,
    pub(crate) protocol_type: Option<ByteString>,
    pub(crate) protocol: Option<ByteString>,
    pub(crate) leader: ByteString,
    pub(crate) skip_assignment: bool,
    /// The full member list for the group leader; empty for other members.
    pub(crate) members: Vec<JoinedMember>,
}

/// A failed JoinGroup result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct JoinRefused {
    pub(crate) error: GroupError,
    /// The member id for the response. With [`GroupError::MemberIdRequired`], the id to rejoin with.
    pub(crate) member: ByteString,
}

/// SyncGroup.
#[derive(Debug, Clone)]
pub(crate) struct SyncRequest {
    pub(crate) group: ByteString,
    pub(crate) member: ByteString,
    pub(crate) instance: Option<ByteString>,
    pub(crate) generation: i32,
    /// The protocol type the member expects; not checked if absent.
    pub(crate) protocol_type: Option<ByteString>,
    /// The protocol name the member expects; not checked if absent.
    pub(crate) protocol: Option<ByteString>,
    /// The group leader's assignment for each member.
    pub(crate) assignments: Vec<(ByteString, Bytes)>,
    /// The current metadata image.
    pub(crate) image: Arc<MetadataImage>,
}

/// The member's assignment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Synced {
    pub(crate) protocol_type: Option<ByteString>,
    pub(crate) protocol: Option<ByteString>,
    pub(crate) assignment: Bytes,
}

/// Heartbeat.
#[derive(Debug, Clone)]
pub(crate) struct HeartbeatRequest {
    pub(crate) group: ByteString,
    pub(crate) member: ByteString,
    pub(crate) instance: Option<ByteString>,
    pub(crate) generation: i32,
    /// The current metadata image.
    pub(crate) image: Arc<MetadataImage>,
}

/// One member in a LeaveGroup request. If the member id is empty, the instance id identifies it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LeavingMember {
    pub(crate) member: ByteString,
    pub(crate) instance: Option<ByteString>,
    /// The reason for leaving, used only for logging.
    pub(crate) reason: Option<ByteString>,
}

/// An offset to commit for one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct OffsetToCommit {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    /// -1 if unknown.
    pub(crate) leader_epoch: i32,
    pub(crate) metadata: Option<ByteString>,
}

/// Offsets to commit for one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TopicToCommit {
    pub(crate) topic: ByteString,
    /// All zeros if unknown.
    pub(crate) topic_id: Uuid,
    pub(crate) offsets: Vec<OffsetToCommit>,
}

/// OffsetCommit.
#[derive(Debug, Clone)]
pub(crate) struct CommitRequest {
    pub(crate) group: ByteString,
    /// Empty for a client outside the group's membership.
    pub(crate) member: ByteString,
    pub(crate) instance: Option<ByteString>,
    /// -1 for a client outside the group's membership.
    pub(crate) generation: i32,
    /// Overrides the configured offset retention, in milliseconds.
    pub(crate) retention_ms: Option<i64>,
    /// Whether the client supports GROUP_ID_NOT_FOUND (version 9). Older clients get ILLEGAL_GENERATION.
    pub(crate) supports_group_not_found: bool,
    /// The transactional producer, if any. Its offsets take effect when the transaction commits.
    pub(crate) transaction: Option<TxnWriter>,
    pub(crate) topics: Vec<TopicToCommit>,
}

/// One outcome per partition, by topic, in the order of the request.
pub(crate) type TopicOutcomes = Vec<(ByteString, Vec<(i32, Option<GroupError>)>)>;

/// OffsetFetch for one group.
#[derive(Debug, Clone)]
pub(crate) struct FetchRequest {
    pub(crate) group: ByteString,
    /// Topics and partitions; `None` for all that have an offset. The id is all zeros if unknown.
    pub(crate) topics: Option<Vec<(ByteString, Uuid, Vec<i32>)>>,
    /// Return an error, instead of the previous offset, while a transactional offset is pending.
    pub(crate) require_stable: bool,
    /// The requester's member id and epoch, if provided.
    pub(crate) member: Option<(ByteString, i32)>,
}

/// A committed offset. `offset` is -1 if there is none or on error.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FetchedOffset {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) leader_epoch: i32,
    pub(crate) metadata: ByteString,
    pub(crate) error: Option<GroupError>,
}

/// Committed offsets of one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FetchedTopic {
    pub(crate) topic: ByteString,
    pub(crate) topic_id: Uuid,
    pub(crate) offsets: Vec<FetchedOffset>,
}

/// A member as DescribeGroups shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DescribedMember {
    pub(crate) member: ByteString,
    pub(crate) instance: Option<ByteString>,
    pub(crate) client_id: ByteString,
    pub(crate) client_host: ByteString,
    /// Set only in the Stable state.
    pub(crate) metadata: Bytes,
    pub(crate) assignment: Bytes,
}

/// A group as DescribeGroups shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DescribedGroup {
    pub(crate) state: GroupState,
    pub(crate) protocol_type: ByteString,
    /// Set only in the Stable state.
    pub(crate) protocol: ByteString,
    pub(crate) members: Vec<DescribedMember>,
}

/// A group as ListGroups shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ListedGroup {
    pub(crate) group: ByteString,
    pub(crate) protocol_type: ByteString,
    pub(crate) state: &'static str,
    /// `classic`, `consumer` or `share`.
    pub(crate) kind: &'static str,
}

/// Selects topics by name. The default selects all.
#[derive(Clone)]
pub(crate) struct TopicFilter(Arc<dyn Fn(&str) -> bool + Send + Sync>);

impl TopicFilter {
    pub(crate) fn new(allows: impl Fn(&str) -> bool + Send + Sync + 'static) -> Self {
        Self(Arc::new(allows))
    }

    pub(super) fn allows(&self, topic: &str) -> bool {
        (self.0)(topic)
    }
}

impl Default for TopicFilter {
    fn default() -> Self {
        Self::new(|_| true)
    }
}

impl std::fmt::Debug for TopicFilter {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("TopicFilter")
    }
}

/// ConsumerGroupHeartbeat from a joining or existing member. Absent fields are unchanged.
#[derive(Debug, Clone)]
pub(crate) struct ConsumerHeartbeat {
    pub(crate) group: ByteString,
    pub(crate) member: ByteString,
    /// 0 to join.
    pub(crate) epoch: i32,
    pub(crate) instance: Option<ByteString>,
    pub(crate) rack: Option<ByteString>,
    pub(crate) client_id: ByteString,
    pub(crate) client_host: ByteString,
    pub(crate) rebalance_timeout_ms: Option<i32>,
    pub(crate) topics: Option<Vec<ByteString>>,
    /// An already validated regex. An empty one clears the regex subscription.
    pub(crate) pattern: Option<ByteString>,
    /// The topics that the member may describe. Its regular expression matches no others.
    pub(crate) describable: TopicFilter,
    /// The name of a supported assignor.
    pub(crate) assignor: Option<ByteString>,
    /// Set if this heartbeat was translated from a JoinGroup.
    pub(crate) classic: Option<ClassicMetadata>,
    /// The partitions the member reports owning.
    pub(crate) owned: Option<Partitions>,
    /// The group's session timeout and heartbeat interval.
    pub(crate) timeouts: MemberTimes,
    /// The current metadata image.
    pub(crate) image: Arc<MetadataImage>,
}

/// ConsumerGroupHeartbeat from a leaving member.
#[derive(Debug, Clone)]
pub(crate) struct ConsumerLeave {
    pub(crate) group: ByteString,
    pub(crate) member: ByteString,
    pub(crate) instance: Option<ByteString>,
    /// Whether this is a static member leaving temporarily.
    pub(crate) is_temporary: bool,
}

/// A member as ConsumerGroupDescribe shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DescribedConsumer {
    pub(crate) id: ByteString,
    pub(crate) subscriber: Arc<Subscriber>,
    pub(crate) current: CurrentAssignment,
    pub(crate) target: Partitions,
}

/// A group as ConsumerGroupDescribe shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DescribedConsumers {
    pub(crate) state: ConsumerState,
    pub(crate) epoch: i32,
    pub(crate) assignment_epoch: i32,
    pub(crate) assignor: &'static str,
    pub(crate) members: Vec<DescribedConsumer>,
}

/// The ListGroups filter. An empty list matches everything, and names are case-insensitive.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ListFilter {
    pub(crate) states: Vec<ByteString>,
    pub(crate) types: Vec<ByteString>,
}

/// A request to one shard of the group coordinator.
#[derive(Debug, Clone)]
pub(crate) enum GroupRequest {
    Join(JoinRequest),
    Sync(SyncRequest),
    Heartbeat(HeartbeatRequest),
    ConsumerHeartbeat(ConsumerHeartbeat),
    ConsumerLeave(ConsumerLeave),
    DescribeConsumers(ByteString),
    Share(ShareGroupRequest),
    Streams(StreamsRequest),
    Leave {
        group: ByteString,
        members: Vec<LeavingMember>,
    },
    Commit(CommitRequest),
    Fetch(FetchRequest),
    /// Handles OffsetDelete for the given partitions.
    DeleteOffsets {
        group: ByteString,
        topics: Vec<(ByteString, Vec<i32>)>,
    },
    /// DeleteGroups; all of them belong to the shard.
    DeleteGroups(Vec<ByteString>),
    Describe(ByteString),
    List(ListFilter),
    /// Deletes the offsets of these deleted topics, given by name and id.
    TopicsDeleted(Vec<(ByteString, Uuid)>),
    /// Moves the offsets of hidden and undeleted topics to the names in this image.
    FollowRenames(Arc<MetadataImage>),
}

/// The response to the [`GroupRequest`] variant of the same name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum GroupResponse {
    Join(Result<Joined, JoinRefused>),
    Sync(Result<Synced, GroupError>),
    Heartbeat(Result<(), GroupError>),
    /// Also the response to [`GroupRequest::ConsumerLeave`].
    ConsumerHeartbeat(Result<HeartbeatResult, GroupError>),
    DescribeConsumers(Result<DescribedConsumers, GroupError>),
    Share(ShareGroupResult),
    Streams(StreamsResult),
    /// One outcome per member of the request.
    Leave(Result<Vec<Option<GroupError>>, GroupError>),
    Commit(Result<TopicOutcomes, GroupError>),
    Fetch(Result<Vec<FetchedTopic>, GroupError>),
    DeleteOffsets(Result<TopicOutcomes, GroupError>),
    /// One outcome per group of the request.
    DeleteGroups(Vec<Option<GroupError>>),
    Describe(Result<DescribedGroup, GroupError>),
    List(Vec<ListedGroup>),
    TopicsDeleted,
    /// Unless complete, the request must be repeated after a transaction has ended.
    RenamesFollowed {
        is_complete: bool,
    },
}
