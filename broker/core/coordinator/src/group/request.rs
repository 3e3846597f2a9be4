//! Group coordinator requests and responses, with one version-independent type per API.

pub(super) mod assigned;
mod heartbeat;
pub mod reset;
pub mod share;
pub mod streams;

use std::sync::Arc;

use bytes::Bytes;
use bytestring::ByteString;
use goatq_config::group::assignment::AssignmentSettings;
use goatq_metadata::image::MetadataImage;
use goatq_protocol::Uuid;
use goatq_runtime::resources::Holder;

use super::error::GroupError;
use super::state::classic::GroupState;
pub use super::state::classic::Protocol;
use goatq_config::group::MemberTimes;
use goatq_storage::transaction::TxnWriter;

use super::state::consumer::{ClassicMetadata, ConsumerState, CurrentAssignment, Subscriber};
use super::state::partitions::Partitions;
pub use heartbeat::HeartbeatResult;
use reset::{Reset, ResetError, ResetRequest};
use share::{ShareGroupRequest, ShareGroupResult};
use streams::{StreamsRequest, StreamsResult};

/// JoinGroup.
#[derive(Debug, Clone)]
pub struct JoinRequest {
    pub group: ByteString,
    /// Empty for a member that has no id yet.
    pub member: ByteString,
    /// `group.instance.id` of a static member (KIP-345).
    pub instance: Option<ByteString>,
    pub client_id: ByteString,
    pub client_host: ByteString,
    pub session_timeout_ms: i32,
    pub rebalance_timeout_ms: i32,
    pub protocol_type: ByteString,
    pub protocols: Vec<Protocol>,
    /// The id to assign if the member has none.
    pub new_member: ByteString,
    /// Whether a new member must rejoin with its assigned id (KIP-394).
    pub requires_known_member_id: bool,
    /// Whether the client supports `skip_assignment` (KIP-814).
    pub supports_skip_assignment: bool,
    /// Applies if the group is a consumer group.
    pub assignment: AssignmentSettings,
    /// The current metadata image.
    pub image: Arc<MetadataImage>,
}

/// A member as listed in the group leader's JoinGroup response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinedMember {
    pub member: ByteString,
    pub instance: Option<ByteString>,
    pub metadata: Bytes,
}

/// A successful JoinGroup result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Joined {
    pub member: ByteString,
    pub generation: i32,
    pub protocol_type: Option<ByteString>,
    pub protocol: Option<ByteString>,
    pub leader: ByteString,
    pub skip_assignment: bool,
    /// The full member list for the group leader; empty for other members.
    pub members: Vec<JoinedMember>,
}

/// A failed JoinGroup result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinRefused {
    pub error: GroupError,
    /// The member id for the response. With [`GroupError::MemberIdRequired`], the id to rejoin with.
    pub member: ByteString,
}

/// SyncGroup.
#[derive(Debug, Clone)]
pub struct SyncRequest {
    pub group: ByteString,
    pub member: ByteString,
    pub instance: Option<ByteString>,
    pub generation: i32,
    /// The protocol type the member expects; not checked if absent.
    pub protocol_type: Option<ByteString>,
    /// The protocol name the member expects; not checked if absent.
    pub protocol: Option<ByteString>,
    /// The group leader's assignment for each member.
    pub assignments: Vec<(ByteString, Bytes)>,
    /// The current metadata image.
    pub image: Arc<MetadataImage>,
}

/// The member's assignment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Synced {
    pub protocol_type: Option<ByteString>,
    pub protocol: Option<ByteString>,
    pub assignment: Bytes,
}

/// Heartbeat.
#[derive(Debug, Clone)]
pub struct HeartbeatRequest {
    pub group: ByteString,
    pub member: ByteString,
    pub instance: Option<ByteString>,
    pub generation: i32,
    /// The current metadata image.
    pub image: Arc<MetadataImage>,
}

/// One member in a LeaveGroup request. If the member id is empty, the instance id identifies it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeavingMember {
    pub member: ByteString,
    pub instance: Option<ByteString>,
    /// The reason for leaving, used only for logging.
    pub reason: Option<ByteString>,
}

/// An offset to commit for one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetToCommit {
    pub partition: i32,
    pub offset: i64,
    /// -1 if unknown.
    pub leader_epoch: i32,
    pub metadata: Option<ByteString>,
}

/// Offsets to commit for one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicToCommit {
    pub topic: ByteString,
    /// All zeros if unknown.
    pub topic_id: Uuid,
    pub offsets: Vec<OffsetToCommit>,
}

/// OffsetCommit.
#[derive(Debug, Clone)]
pub struct CommitRequest {
    pub group: ByteString,
    /// Empty for a client outside the group's membership.
    pub member: ByteString,
    pub instance: Option<ByteString>,
    /// -1 for a client outside the group's membership.
    pub generation: i32,
    /// Overrides the configured offset retention, in milliseconds.
    pub retention_ms: Option<i64>,
    /// Whether the client supports GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH (OffsetCommit 9, TxnOffsetCommit 6).
    /// Older clients get ILLEGAL_GENERATION.
    pub supports_group_not_found: bool,
    /// The transactional producer, if any. Its offsets take effect when the transaction commits.
    pub transaction: Option<TxnWriter>,
    pub topics: Vec<TopicToCommit>,
}

impl CommitRequest {
    /// Creates the commit of a client outside the group's membership.
    pub fn without_member(group: ByteString, topics: Vec<TopicToCommit>) -> Self {
        Self {
            group,
            member: ByteString::new(),
            instance: None,
            generation: -1,
            retention_ms: None,
            supports_group_not_found: true,
            transaction: None,
            topics,
        }
    }
}

/// One outcome per partition, by topic, in the order of the request.
pub type TopicOutcomes = Vec<(ByteString, Vec<(i32, Option<GroupError>)>)>;

/// OffsetFetch for one group.
#[derive(Debug, Clone)]
pub struct FetchRequest {
    pub group: ByteString,
    /// Topics and partitions; `None` for all that have an offset. The id is all zeros if unknown.
    pub topics: Option<Vec<(ByteString, Uuid, Vec<i32>)>>,
    /// Return an error, instead of the previous offset, while a transactional offset is pending.
    pub require_stable: bool,
    /// The requester's member id and epoch, if provided.
    pub member: Option<(ByteString, i32)>,
    /// The client id and host, unless the broker itself asks.
    pub client: Option<(ByteString, ByteString)>,
}

/// A committed offset. `offset` is -1 if there is none or on error.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchedOffset {
    pub partition: i32,
    pub offset: i64,
    pub leader_epoch: i32,
    pub metadata: ByteString,
    /// The time of the commit, if there is an offset.
    pub commit_ms: Option<i64>,
    pub error: Option<GroupError>,
}

/// Committed offsets of one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchedTopic {
    pub topic: ByteString,
    pub topic_id: Uuid,
    pub offsets: Vec<FetchedOffset>,
}

/// A member as DescribeGroups shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedMember {
    pub member: ByteString,
    pub instance: Option<ByteString>,
    pub client_id: ByteString,
    pub client_host: ByteString,
    /// Set only in the Stable state.
    pub metadata: Bytes,
    pub assignment: Bytes,
}

/// A group as DescribeGroups shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedGroup {
    pub state: GroupState,
    pub protocol_type: ByteString,
    /// Set only in the Stable state.
    pub protocol: ByteString,
    pub members: Vec<DescribedMember>,
}

/// A group as ListGroups shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedGroup {
    pub group: ByteString,
    pub protocol_type: ByteString,
    pub state: &'static str,
    /// `classic`, `consumer` or `share`.
    pub kind: &'static str,
}

/// Selects topics by name. The default selects all.
#[derive(Clone)]
pub struct TopicFilter(Arc<dyn Fn(&str) -> bool + Send + Sync>);

impl TopicFilter {
    pub fn new(allows: impl Fn(&str) -> bool + Send + Sync + 'static) -> Self {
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
pub struct ConsumerHeartbeat {
    pub group: ByteString,
    pub member: ByteString,
    /// 0 to join.
    pub epoch: i32,
    pub instance: Option<ByteString>,
    pub rack: Option<ByteString>,
    pub client_id: ByteString,
    pub client_host: ByteString,
    pub rebalance_timeout_ms: Option<i32>,
    pub topics: Option<Vec<ByteString>>,
    /// An already validated regex. An empty one clears the regex subscription.
    pub pattern: Option<ByteString>,
    /// The topics that the member may describe. Its regular expression matches no others.
    pub describable: TopicFilter,
    /// The name of a supported assignor.
    pub assignor: Option<ByteString>,
    /// Set if this heartbeat was translated from a JoinGroup.
    pub classic: Option<ClassicMetadata>,
    /// The partitions the member reports owning.
    pub owned: Option<Partitions>,
    /// The group's session timeout and heartbeat interval.
    pub timeouts: MemberTimes,
    pub assignment: AssignmentSettings,
    /// The current metadata image.
    pub image: Arc<MetadataImage>,
}

/// ConsumerGroupHeartbeat from a leaving member.
#[derive(Debug, Clone)]
pub struct ConsumerLeave {
    pub group: ByteString,
    pub member: ByteString,
    pub instance: Option<ByteString>,
    /// Whether this is a static member leaving temporarily.
    pub is_temporary: bool,
}

/// A member as ConsumerGroupDescribe shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedConsumer {
    pub id: ByteString,
    pub subscriber: Arc<Subscriber>,
    pub current: CurrentAssignment,
    pub target: Partitions,
}

/// A group as ConsumerGroupDescribe shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedConsumers {
    pub state: ConsumerState,
    pub epoch: i32,
    pub assignment_epoch: i32,
    pub assignor: &'static str,
    pub members: Vec<DescribedConsumer>,
}

/// The ListGroups filter. An empty list matches everything, and names are case-insensitive.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ListFilter {
    pub states: Vec<ByteString>,
    pub types: Vec<ByteString>,
}

/// A request to one shard of the group coordinator.
#[derive(Debug, Clone)]
pub enum GroupRequest {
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
    Reset(ResetRequest),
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
    /// A request that is refused if its client has no room for what it adds.
    Charged(Holder, Box<GroupRequest>),
    /// Deletes some groups that have neither members nor offsets, to free memory.
    Evict,
    Assigned(assigned::Assigned),
}

impl GroupRequest {
    pub fn charged_to(self, holder: Holder) -> Self {
        Self::Charged(holder, Box::new(self))
    }
}

/// The response to the [`GroupRequest`] variant of the same name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GroupResponse {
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
    Reset(Result<Reset, ResetError>),
    Fetch(Result<Vec<FetchedTopic>, GroupError>),
    DeleteOffsets(Result<TopicOutcomes, GroupError>),
    /// One outcome per group of the request.
    DeleteGroups(Vec<Option<GroupError>>),
    Describe(Result<DescribedGroup, GroupError>),
    List(Vec<ListedGroup>),
    TopicsDeleted,
    /// Refuses [`GroupRequest::Charged`].
    MemoryExhausted,
    Evicted,
    /// Unless complete, the request must be repeated after a transaction has ended.
    RenamesFollowed {
        is_complete: bool,
    },
}
