//! [`GroupCoordinator`] routes each request to the group's shard: the `__consumer_offsets` partition that the group id
//! hashes to. It supplies the clock, the random ids and the metadata that the shards need.

mod pattern;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use bytestring::ByteString;
use futures_util::TryFutureExt;
use futures_util::future::{join_all, try_join};
use goatq_config::broker::{GroupConfig, OffsetsConfig};
use goatq_config::internal_topic::InternalTopic;
use goatq_coordinator::group::error::GroupError;
use goatq_coordinator::group::request::reset::{Reset, ResetError, ResetRequest};
use goatq_coordinator::group::request::share::{ShareGroupRequest, ShareGroupResult};
use goatq_coordinator::group::request::streams::{StreamsRequest, StreamsResult};
use goatq_coordinator::group::request::{
    CommitRequest, ConsumerHeartbeat, ConsumerLeave, DescribedConsumers, DescribedGroup, FetchRequest, FetchedTopic,
    GroupRequest, GroupResponse, HeartbeatRequest, HeartbeatResult, JoinRefused, JoinRequest, Joined, LeavingMember,
    ListFilter, ListedGroup, SyncRequest, Synced, TopicOutcomes,
};
use goatq_coordinator::group::rules::{Assignor, ConsumerRules, GroupRules};
use goatq_coordinator::group::shard::GroupShard;
use goatq_coordinator::runtime::background::Background;
use goatq_coordinator::runtime::shard::{CallError, ShardLimits};
use goatq_coordinator::runtime::{Runtime, RuntimeParts};
use goatq_metadata::image::{DeletionsImage, MetadataDelta, MetadataImage};
use goatq_protocol::Uuid;
use goatq_runtime::clock::Clock;
use goatq_runtime::resources::{Holder, Pool};
use goatq_runtime::telemetry::metrics::coordinator::GroupMetrics;
use goatq_runtime::telemetry::metrics::lag::{GroupSnapshot, GroupSource};
use goatq_storage::transaction::TxnEnd;
use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::StdRng;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::placement::{Coordinator, Placement};

/// How long a new member's first JoinGroup may wait, as in Kafka.
const NEW_MEMBER_TIMEOUT: Duration = Duration::from_mins(5);
/// Maximum pending calls per shard. Most are members waiting in a rebalance.
const MAX_CALLS: usize = 1_000_000;

/// The group coordinator's dependencies.
pub struct GroupParts {
    /// `node.id`.
    pub node_id: i32,
    /// Group limits.
    pub groups: GroupConfig,
    /// `group.streams.session.timeout.ms`.
    pub streams_session_timeout: Duration,
    /// Offset storage settings.
    pub offsets: OffsetsConfig,
    /// The memory for groups and offsets.
    pub memory: Pool,
    /// Computes large assignments and checks regular expressions.
    pub background: Background,
    /// Source of time.
    pub clock: Arc<dyn Clock>,
    /// Group metrics.
    pub metrics: Arc<GroupMetrics>,
    /// Metadata image updates.
    pub images: watch::Receiver<Arc<MetadataImage>>,
    /// Source of member ids.
    pub rng: StdRng,
    /// Tracks the coordinator's tasks.
    pub tasks: TaskTracker,
    /// Stops the coordinator.
    pub cancel: CancellationToken,
}

/// Coordinates the groups whose `__consumer_offsets` partition this node leads.
pub struct GroupCoordinator {
    rules: Arc<GroupRules>,
    placement: Placement,
    rng: Mutex<StdRng>,
    runtime: Runtime<GroupShard>,
    background: Background,
    /// The deletions that each shard's offsets are known to reflect.
    followed: Mutex<BTreeMap<i32, DeletionsImage>>,
}

impl GroupCoordinator {
    /// Creates a coordinator with no shards; [`follow`](super::placement::follow) loads them.
    pub fn new(parts: GroupParts) -> Self {
        let rules = Arc::new(rules(&parts.groups, &parts.offsets, parts.streams_session_timeout));
        let for_shards = rules.clone();
        let metrics = parts.metrics;
        let runtime = Runtime::new(RuntimeParts {
            name: "group",
            background: parts.background.clone(),
            clock: parts.clock,
            limits: ShardLimits {
                write_timeout: parts.offsets.commit_timeout,
                max_calls: MAX_CALLS,
                load_bytes: parts.offsets.load_buffer_bytes,
            },
            tasks: parts.tasks,
            cancel: parts.cancel,
            make: Arc::new(move |_, _| GroupShard::new(for_shards.clone(), metrics.clone(), parts.memory.clone())),
        });
        let placement = Placement {
            node_id: parts.node_id,
            topic: InternalTopic::ConsumerOffsets,
            partitions: parts.offsets.partitions,
            images: parts.images,
        };
        Self {
            rules,
            placement,
            rng: Mutex::new(parts.rng),
            runtime,
            background: parts.background,
            followed: Mutex::default(),
        }
    }

    /// Checks each idle shard's durable state against a replay of its log. Returns the partition, the leader epoch and
    /// whether they match.
    pub async fn audit(&self) -> Vec<(i32, i32, bool)> {
        self.runtime
            .audit(|live, replayed| live.durable_after_compaction() == replayed.durable_after_compaction())
            .await
    }

    /// Fails all pending calls and unloads all groups. Durable state remains in the log.
    pub fn shut_down(&self) {
        self.runtime.shut_down();
    }

    /// Returns the `__consumer_offsets` partition that owns a group.
    pub fn partition_of(&self, group: &str) -> i32 {
        self.placement.partition_of(group)
    }

    /// Writes a transaction marker to a `__consumer_offsets` partition, applying or discarding the transaction's
    /// offsets.
    ///
    /// # Errors
    /// See [`CallError`].
    pub(crate) async fn end_transaction(&self, partition: i32, end: &TxnEnd, time_ms: i64) -> Result<(), CallError> {
        self.runtime.end_transaction(partition, end, time_ms).await
    }

    /// Handles JoinGroup, generating an id for a new member. Waits until the join phase completes.
    pub async fn join(&self, holder: Holder, mut request: JoinRequest) -> Result<Joined, JoinRefused> {
        let refused = |error| JoinRefused { error, member: request.member.clone() };
        if request.group.is_empty() {
            return Err(refused(GroupError::InvalidGroupId));
        }
        let allowed = self.rules.min_session_timeout_ms..=self.rules.max_session_timeout_ms;
        if !allowed.contains(&request.session_timeout_ms) {
            return Err(refused(GroupError::InvalidSessionTimeout));
        }
        if request.member.is_empty() {
            let prefix = request.instance.as_ref().unwrap_or(&request.client_id);
            request.new_member = format!("{prefix}-{}", self.new_uuid()).into();
        }
        let group = request.group.clone();
        let member = request.member.clone();
        match self.call(&group, GroupRequest::Join(request).charged_to(holder)).await {
            Ok(GroupResponse::Join(result)) => result,
            Ok(_) => Err(JoinRefused { error: GroupError::Unexpected, member }),
            Err(error) => Err(JoinRefused { error, member }),
        }
    }

    /// Handles SyncGroup. Waits until the group leader's assignment is committed to the log.
    pub async fn sync(&self, holder: Holder, request: SyncRequest) -> Result<Synced, GroupError> {
        let group = require_group_id(&request.group)?;
        match self.call(&group, GroupRequest::Sync(request).charged_to(holder)).await {
            Ok(GroupResponse::Sync(result)) => result,
            Ok(_) => Err(GroupError::Unexpected),
            Err(error) => Err(error),
        }
    }

    /// Handles Heartbeat. While the shard is loading, every heartbeat succeeds.
    pub async fn heartbeat(&self, request: HeartbeatRequest) -> Result<(), GroupError> {
        let group = require_group_id(&request.group)?;
        match self.call(&group, GroupRequest::Heartbeat(request)).await {
            Ok(GroupResponse::Heartbeat(result)) => result,
            Ok(_) => Err(GroupError::Unexpected),
            Err(GroupError::Loading) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Handles ConsumerGroupHeartbeat from a joining or existing member.
    pub async fn consumer_heartbeat(
        &self,
        holder: Holder,
        request: ConsumerHeartbeat,
    ) -> Result<HeartbeatResult, GroupError> {
        if let Some(assignor) = &request.assignor {
            let known = Assignor::from_name(assignor).filter(|known| self.rules.consumers.assignors.contains(known));
            known.ok_or(GroupError::UnsupportedAssignor)?;
        }
        let group = request.group.clone();
        match self.call(&group, GroupRequest::ConsumerHeartbeat(request).charged_to(holder)).await? {
            GroupResponse::ConsumerHeartbeat(result) => result,
            _ => Err(GroupError::Unexpected),
        }
    }

    /// Handles ConsumerGroupHeartbeat from a leaving member.
    pub async fn consumer_leave(&self, request: ConsumerLeave) -> Result<HeartbeatResult, GroupError> {
        let group = request.group.clone();
        match self.call(&group, GroupRequest::ConsumerLeave(request)).await? {
            GroupResponse::ConsumerHeartbeat(result) => result,
            _ => Err(GroupError::Unexpected),
        }
    }

    /// Handles ConsumerGroupDescribe for one group.
    pub async fn describe_consumers(&self, group: &ByteString) -> Result<DescribedConsumers, GroupError> {
        let group = require_group_id(group)?;
        match self.call(&group, GroupRequest::DescribeConsumers(group.clone())).await? {
            GroupResponse::DescribeConsumers(result) => result,
            _ => Err(GroupError::Unexpected),
        }
    }

    /// Checks that a subscription regex is valid and cheap to match against all topics, since the group re-evaluates it
    /// whenever the topics change.
    pub async fn check_pattern(&self, text: ByteString, clock: Arc<dyn Clock>) -> Result<(), GroupError> {
        let image = self.placement.images.borrow().clone();
        self.background.run(move || pattern::check(&text, &image, &*clock)).await.map_err(GroupError::InvalidPattern)
    }

    /// Routes a share group request to the group's shard.
    pub async fn share(&self, group: &ByteString, request: ShareGroupRequest) -> ShareGroupResult {
        self.share_for(Holder::default(), group, request).await
    }

    /// Like [`Self::share`], and charges what the request adds to a client.
    pub async fn share_for(&self, holder: Holder, group: &ByteString, request: ShareGroupRequest) -> ShareGroupResult {
        let group = require_group_id(group)?;
        match self.call(&group, GroupRequest::Share(request).charged_to(holder)).await? {
            GroupResponse::Share(result) => result,
            _ => Err(GroupError::Unexpected),
        }
    }

    /// Routes a streams group request to the group's shard.
    pub async fn streams(&self, holder: Holder, group: &ByteString, request: StreamsRequest) -> StreamsResult {
        match self.call(&require_group_id(group)?, GroupRequest::Streams(request).charged_to(holder)).await? {
            GroupResponse::Streams(result) => result,
            _ => Err(GroupError::Unexpected.into()),
        }
    }

    /// Generates an id for a member that did not supply one.
    pub fn new_member_id(&self) -> ByteString {
        self.new_uuid().into()
    }

    /// Generates a client instance id (KIP-714) from the same seeded source as member ids.
    pub fn new_client_instance_id(&self) -> Uuid {
        Uuid::from_random(self.rng.lock().random())
    }

    /// Handles LeaveGroup, returning one result per member.
    pub async fn leave(
        &self,
        group: ByteString,
        members: Vec<LeavingMember>,
    ) -> Result<Vec<Option<GroupError>>, GroupError> {
        let group = require_group_id(&group)?;
        match self.call(&group, GroupRequest::Leave { group: group.clone(), members }).await? {
            GroupResponse::Leave(result) => result,
            _ => Err(GroupError::Unexpected),
        }
    }

    /// Handles OffsetCommit. An empty group id is allowed for backward compatibility.
    pub async fn commit(&self, holder: Holder, request: CommitRequest) -> Result<TopicOutcomes, GroupError> {
        let group = request.group.clone();
        // Both reach the shard in the first poll and in this order, so a later commit cannot overtake this one.
        let renames = self.follow_renames(self.partition_of(&group)).err_into();
        let commit = self.call(&group, GroupRequest::Commit(request).charged_to(holder));
        let ((), response) = try_join(renames, commit).await?;
        match response {
            GroupResponse::Commit(result) => result,
            _ => Err(GroupError::Unexpected),
        }
    }

    /// Resets a group's offsets. As for a commit, an empty group id is allowed.
    pub async fn reset(&self, holder: Holder, request: ResetRequest) -> Result<Reset, ResetError> {
        let group = request.commit.group.clone();
        self.follow_renames(self.partition_of(&group)).await.map_err(GroupError::from)?;
        match self.call(&group, GroupRequest::Reset(request).charged_to(holder)).await? {
            GroupResponse::Reset(result) => result,
            _ => Err(GroupError::Unexpected.into()),
        }
    }

    /// Handles OffsetFetch for one group. An empty group id is allowed for backward compatibility.
    pub async fn fetch(&self, request: FetchRequest) -> Result<Vec<FetchedTopic>, GroupError> {
        let group = request.group.clone();
        match self.call(&group, GroupRequest::Fetch(request)).await {
            Ok(GroupResponse::Fetch(result)) => result,
            Ok(_) => Err(GroupError::Unexpected),
            // Old consumers do not retry OffsetFetch on COORDINATOR_NOT_AVAILABLE. NOT_COORDINATOR makes them
            // rediscover the coordinator.
            Err(GroupError::NotAvailable) => Err(GroupError::NotCoordinator),
            Err(error) => Err(error),
        }
    }

    /// Handles OffsetDelete for the given partitions.
    pub async fn delete_offsets(
        &self,
        group: ByteString,
        topics: Vec<(ByteString, Vec<i32>)>,
    ) -> Result<TopicOutcomes, GroupError> {
        let group = require_group_id(&group)?;
        match self.call(&group, GroupRequest::DeleteOffsets { group: group.clone(), topics }).await? {
            GroupResponse::DeleteOffsets(result) => result,
            _ => Err(GroupError::Unexpected),
        }
    }

    /// Handles DeleteGroups, returning one result per group in request order.
    pub async fn delete_groups(&self, groups: Vec<ByteString>) -> Vec<Option<GroupError>> {
        let mut shards: BTreeMap<i32, Vec<usize>> = BTreeMap::new();
        for (index, group) in groups.iter().enumerate() {
            shards.entry(self.partition_of(group)).or_default().push(index);
        }
        let calls = shards.into_iter().map(async |(partition, indexes)| {
            let names = indexes.iter().map(|index| groups[*index].clone()).collect();
            let outcomes = match self.runtime.call(partition, GroupRequest::DeleteGroups(names)).await {
                Ok(GroupResponse::DeleteGroups(outcomes)) => outcomes,
                Ok(_) => vec![Some(GroupError::Unexpected); indexes.len()],
                Err(error) => vec![Some(error.into()); indexes.len()],
            };
            indexes.into_iter().zip(outcomes).collect::<Vec<_>>()
        });
        let mut all: Vec<_> = join_all(calls).await.into_iter().flatten().collect();
        all.sort_unstable_by_key(|(index, _)| *index);
        all.into_iter().map(|(_, outcome)| outcome).collect()
    }

    /// Handles DescribeGroups for one group. An empty group id is allowed for backward compatibility.
    pub async fn describe(&self, group: &ByteString) -> Result<DescribedGroup, GroupError> {
        match self.call(group, GroupRequest::Describe(group.clone())).await? {
            GroupResponse::Describe(result) => result,
            _ => Err(GroupError::Unexpected),
        }
    }

    /// Handles ListGroups across this node's shards.
    pub async fn list(&self, filter: ListFilter) -> Result<Vec<ListedGroup>, GroupError> {
        if !self.placement.local_partitions().into_iter().all(|partition| self.runtime.has_shard(partition)) {
            return Err(GroupError::Loading);
        }
        let mut listed = Vec::new();
        for result in self.runtime.call_all(|| GroupRequest::List(filter.clone())).await {
            match result.map_err(GroupError::from) {
                Ok(GroupResponse::List(groups)) => listed.extend(groups),
                Ok(_) => return Err(GroupError::Unexpected),
                // The shard moved to another broker during the listing.
                Err(GroupError::NotCoordinator) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(listed)
    }

    async fn call(&self, group: &str, request: GroupRequest) -> Result<GroupResponse, GroupError> {
        if matches!(request, GroupRequest::Fetch(_) | GroupRequest::DeleteOffsets { .. }) {
            self.follow_renames(self.partition_of(group)).await?;
        }
        match self.call_shard(group, request).await? {
            // Consumers retry this error for every request, also for SyncGroup.
            GroupResponse::MemoryExhausted if self.evict().await => Err(GroupError::NotAvailable),
            GroupResponse::MemoryExhausted => Err(GroupError::MemoryExhausted),
            response => Ok(response),
        }
    }

    /// Frees the memory of unused groups, so that the retry of a refused request finds room. Returns whether there
    /// were any.
    async fn evict(&self) -> bool {
        let mut found = false;
        self.runtime.inspect(|shard| {
            found = shard.has_evictable_groups();
            if found { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        if found {
            // If a shard fails, the next refusal tries again.
            self.runtime.call_all(|| GroupRequest::Evict).await;
        }
        found
    }

    /// Brings a shard's offsets up to date with the topics that have been hidden or undeleted.
    async fn follow_renames(&self, partition: i32) -> Result<(), CallError> {
        let image = self.placement.images.borrow().clone();
        let deletions = image.topics.deletions();
        if !self.followed.lock().entry(partition).or_default().differs(deletions) {
            return Ok(());
        }
        let response = self.runtime.call(partition, GroupRequest::FollowRenames(image.clone())).await?;
        if matches!(response, GroupResponse::RenamesFollowed { is_complete: true }) {
            self.followed.lock().insert(partition, deletions.clone());
        }
        Ok(())
    }

    fn new_uuid(&self) -> String {
        let bits: u128 = self.rng.lock().random();
        uuid_text(bits)
    }
}

impl Coordinator for GroupCoordinator {
    type Machine = GroupShard;

    fn placement(&self) -> &Placement {
        &self.placement
    }

    fn runtime(&self) -> &Runtime<GroupShard> {
        &self.runtime
    }

    fn on_elected(self: &Arc<Self>, partition: i32, _epoch: i32) {
        self.followed.lock().remove(&partition);
    }

    /// Deletes the offsets of deleted topics. Any missed because a shard is loading or a write fails are left to
    /// expire.
    async fn on_metadata(&self, before: &MetadataImage, after: &MetadataImage) {
        if before.topics.deletions().differs(after.topics.deletions()) {
            // After a failure, the shard's next request for offsets tries again.
            join_all(self.runtime.partitions().into_iter().map(|(partition, _)| self.follow_renames(partition))).await;
        }
        let changes = MetadataDelta::between(before, after).topics.into_iter();
        let deleted: Vec<(ByteString, Uuid)> =
            changes.filter(|change| change.after.is_none()).map(|change| (change.name, change.id)).collect();
        if deleted.is_empty() {
            return;
        }
        let shards = self.runtime.partitions();
        let calls = shards
            .iter()
            .map(|(partition, _)| self.runtime.call(*partition, GroupRequest::TopicsDeleted(deleted.clone())));
        for (result, (partition, _)) in join_all(calls).await.into_iter().zip(&shards) {
            if let Err(error) = result {
                tracing::warn!(partition, %error, "failed to delete the committed offsets of deleted topics; they remain until they expire");
            }
        }
    }
}

impl GroupCoordinator {
    /// Returns the groups that `keep` selects, ordered by id. The others are copied for only one shard at a time.
    pub fn groups_where(&self, mut keep: impl FnMut(&GroupSnapshot) -> bool) -> Vec<GroupSnapshot> {
        let mut all = Vec::new();
        self.runtime.inspect(|shard| {
            all.extend(shard.snapshot(usize::MAX).into_iter().filter(&mut keep));
            ControlFlow::Continue(())
        });
        all.sort_unstable_by(|one, other| one.group.cmp(&other.group));
        all
    }

    /// Counts the classic groups by state.
    pub fn classic_group_counts(&self) -> BTreeMap<&'static str, usize> {
        let mut counts = BTreeMap::new();
        for state in ["Empty", "PreparingRebalance", "CompletingRebalance", "Stable", "Dead"] {
            counts.insert(state, 0);
        }
        self.runtime.inspect(|shard| {
            shard.classic_states().for_each(|state| *counts.entry(state).or_insert(0) += 1);
            ControlFlow::Continue(())
        });
        counts
    }
}

impl GroupSource for GroupCoordinator {
    fn groups(&self, max_groups: usize) -> Vec<GroupSnapshot> {
        let mut left = 0..max_groups;
        self.groups_where(|_| left.next().is_some())
    }
}

fn require_group_id(group: &ByteString) -> Result<ByteString, GroupError> {
    if group.is_empty() { Err(GroupError::InvalidGroupId) } else { Ok(group.clone()) }
}

fn rules(groups: &GroupConfig, offsets: &OffsetsConfig, streams_session_timeout: Duration) -> GroupRules {
    let ms = |duration: Duration| i64::try_from(duration.as_millis()).unwrap_or(i64::MAX);
    let ms32 = |duration: Duration| i32::try_from(duration.as_millis()).unwrap_or(i32::MAX);
    GroupRules {
        min_session_timeout_ms: ms32(groups.min_session_timeout),
        max_session_timeout_ms: ms32(groups.max_session_timeout),
        initial_rebalance_delay: groups.initial_rebalance_delay,
        max_members: groups.max_size,
        new_member_timeout: NEW_MEMBER_TIMEOUT,
        max_offset_metadata: offsets.metadata_max_bytes,
        offsets_retention_ms: ms(offsets.retention),
        expiry_interval: offsets.retention_check_interval,
        consumers: ConsumerRules {
            session_timeout: groups.consumers.session_timeout,
            max_members: groups.consumers.max_size,
            assignors: groups.consumers.assignors.iter().filter_map(|name| Assignor::from_name(name)).collect(),
            upgrades: groups.consumers.upgrades,
            downgrades: groups.consumers.downgrades,
        },
        max_share_members: groups.shares.max_sharers,
        share_session_timeout: groups.shares.session_timeout,
        streams_session_timeout,
    }
}

/// Formats random bits as a version 4 UUID.
fn uuid_text(bits: u128) -> String {
    let bits = bits & !(0xf << 76) & !(0x3 << 62) | (0x4 << 76) | (0x2 << 62);
    let hex = format!("{bits:032x}");
    format!("{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..])
}
