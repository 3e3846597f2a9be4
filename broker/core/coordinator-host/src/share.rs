//! [`ShareCoordinator`] serves group coordinators and partition leaders. It routes each request to the share partition's
//! shard: the `__share_group_state` partition that its key hashes to, on this broker or another (`remote`).

pub(crate) mod listing;
pub mod remote;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use goatq_cluster::inter_broker::InterBrokerClient;
use goatq_config::broker::ShareStateConfig;
use goatq_config::internal_topic::InternalTopic;
use goatq_coordinator::runtime::background::Background;
use goatq_coordinator::runtime::shard::ShardLimits;
use goatq_coordinator::runtime::{Runtime, RuntimeParts};
use goatq_coordinator::share::error::ShareStateError;
use goatq_coordinator::share::queue::QueueState;
use goatq_coordinator::share::shard::{ShareRequest, ShareShard, ShareStateResult};
use goatq_coordinator::share::state::{ShareKey, ShareProgress, StateChange};
use goatq_metadata::image::{MetadataDelta, MetadataImage};
use goatq_protocol::Uuid;
use goatq_rpc::queue_state::QueueChange;
use goatq_runtime::clock::Clock;
use goatq_runtime::resources::Pool;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::placement::{Coordinator, Placement};

/// Maximum pending calls per shard.
const MAX_CALLS: usize = 100_000;
/// Delay between attempts while a coordinator is moving or loading.
const RETRY_BACKOFF: Duration = Duration::from_millis(20);
/// Maximum number of attempts.
const MAX_ATTEMPTS: u32 = 100;

/// The share coordinator's dependencies.
pub struct ShareParts {
    /// The memory for groups, which includes their share state.
    pub memory: Pool,
    /// `node.id`.
    pub node_id: i32,
    /// Limits and state topic settings.
    pub config: ShareStateConfig,
    /// Source of time.
    pub clock: Arc<dyn Clock>,
    /// Metadata image updates.
    pub images: watch::Receiver<Arc<MetadataImage>>,
    /// Client for requests to other brokers.
    pub inter_broker: Arc<InterBrokerClient>,
    /// Tracks the coordinator's tasks.
    pub tasks: TaskTracker,
    /// Stops the coordinator.
    pub cancel: CancellationToken,
}

/// Serves the share state partitions this node leads, and forwards requests for the others.
pub struct ShareCoordinator {
    placement: Placement,
    runtime: Runtime<ShareShard>,
    inter_broker: Arc<InterBrokerClient>,
}

impl ShareCoordinator {
    /// Creates a coordinator with no shards; [`follow`](super::placement::follow) loads them.
    pub fn new(parts: ShareParts) -> Self {
        let limits = ShardLimits {
            write_timeout: parts.config.write_timeout,
            max_calls: MAX_CALLS,
            load_bytes: parts.config.load_buffer_bytes,
        };
        let runtime = Runtime::new(RuntimeParts {
            name: "share",
            background: Background::inline(),
            clock: parts.clock,
            limits,
            tasks: parts.tasks,
            cancel: parts.cancel,
            make: Arc::new(move |_, _| ShareShard::new(&parts.memory)),
        });
        let placement = Placement {
            node_id: parts.node_id,
            topic: InternalTopic::ShareGroupState,
            partitions: parts.config.partitions,
            images: parts.images,
        };
        Self { placement, runtime, inter_broker: parts.inter_broker }
    }

    /// Checks each idle shard's durable state against a replay of its log. Returns the partition, the leader epoch and
    /// whether they match.
    pub async fn audit(&self) -> Vec<(i32, i32, bool)> {
        self.runtime.audit(|live, replayed| live.durable() == replayed.durable()).await
    }

    /// Fails all pending calls and unloads all shards. Durable state remains in the log.
    pub fn shut_down(&self) {
        self.runtime.shut_down();
    }

    /// Returns the `__share_group_state` partition that owns a [key](ShareKey::text).
    pub fn partition_of(&self, key: &str) -> i32 {
        self.placement.partition_of(key)
    }

    /// Initializes a share partition at `start_offset`, or according to the group's offset reset config if that is -1.
    ///
    /// # Errors
    /// See [`ShareStateError`].
    pub async fn initialize(&self, key: ShareKey, state_epoch: i32, start_offset: i64) -> Result<(), ShareStateError> {
        self.route(&key.clone(), ShareRequest::Initialize { key, state_epoch, start_offset }).await.map(drop)
    }

    /// Reads a share partition's state for its leader, fencing earlier leader epochs. With `is_queue`, the
    /// share partition gets queue state if it has none and the format level allows it.
    ///
    /// # Errors
    /// See [`ShareStateError`].
    pub async fn read_state(
        &self,
        key: &ShareKey,
        leader_epoch: i32,
        is_queue: bool,
    ) -> Result<(ShareProgress, QueueState), ShareStateError> {
        let request = ShareRequest::LoadQueue { key: key.clone(), leader_epoch, create: is_queue };
        let reply = self.route(key, request).await?;
        Ok((*reply.progress.ok_or(ShareStateError::Unexpected)?, reply.queue))
    }

    /// Reads a share partition's committed state without fencing its leader.
    ///
    /// # Errors
    /// See [`ShareStateError`].
    pub async fn peek_state(&self, key: ShareKey) -> Result<(ShareProgress, QueueState), ShareStateError> {
        let reply = self.route(&key.clone(), ShareRequest::PeekQueue(key)).await?;
        Ok((*reply.progress.ok_or(ShareStateError::Unexpected)?, reply.queue))
    }

    /// Persists a change of queue state from the partition leader.
    ///
    /// # Errors
    /// See [`ShareStateError`].
    pub async fn write_queue(
        &self,
        key: ShareKey,
        leader_epoch: i32,
        change: QueueChange,
    ) -> Result<(), ShareStateError> {
        self.route(&key.clone(), ShareRequest::WriteQueue { key, leader_epoch, change }).await.map(drop)
    }

    /// Persists a state change from the partition leader.
    ///
    /// # Errors
    /// See [`ShareStateError`].
    pub async fn write(&self, key: ShareKey, change: StateChange) -> Result<(), ShareStateError> {
        self.route(&key.clone(), ShareRequest::Write { key, change }).await.map(drop)
    }

    /// Reads a share partition's progress, if it is initialized. Per-record states may be omitted.
    ///
    /// # Errors
    /// See [`ShareStateError`].
    pub async fn read_summary(&self, key: ShareKey) -> Result<Option<Box<ShareProgress>>, ShareStateError> {
        self.route(&key.clone(), ShareRequest::ReadSummary(key)).await.map(|reply| reply.progress)
    }

    /// Deletes a share partition's state.
    ///
    /// # Errors
    /// See [`ShareStateError`].
    pub async fn delete(&self, key: ShareKey) -> Result<(), ShareStateError> {
        self.route(&key.clone(), ShareRequest::Delete(key)).await.map(drop)
    }

    /// Handles a request on this node, without forwarding it.
    ///
    /// # Errors
    /// See [`ShareStateError`].
    pub async fn call_local(&self, key: &ShareKey, request: ShareRequest) -> ShareStateResult {
        if key.partition < 0 || !self.partition_exists(key) {
            return Err(ShareStateError::UnknownPartition);
        }
        self.call_shard(&key.text(), request).await?
    }

    /// Sends a request to the share partition's coordinator, retrying briefly after a leader election.
    async fn route(&self, key: &ShareKey, request: ShareRequest) -> ShareStateResult {
        let mut tries = 0;
        loop {
            tries += 1;
            let result = match self.placement.leader_of(self.partition_of(&key.text())) {
                None => Err(ShareStateError::NotAvailable),
                Some(leader) if leader == self.placement.node_id => self.call_local(key, request.clone()).await,
                Some(leader) => {
                    let shard = remote::Shard { leader, partition: self.placement.partition_id_of(&key.text()) };
                    remote::forward(&self.inter_broker, shard, request.clone()).await
                }
            };
            match result {
                Err(ShareStateError::NotCoordinator | ShareStateError::Loading) if tries < MAX_ATTEMPTS => {
                    tokio::time::sleep(RETRY_BACKOFF).await;
                }
                result => return result,
            }
        }
    }

    fn partition_exists(&self, key: &ShareKey) -> bool {
        let image = self.placement.images.borrow().clone();
        image.topics.by_id(&key.topic).is_some_and(|topic| topic.partition(key.partition).is_some())
    }
}

impl Coordinator for ShareCoordinator {
    type Machine = ShareShard;

    fn placement(&self) -> &Placement {
        &self.placement
    }

    fn runtime(&self) -> &Runtime<ShareShard> {
        &self.runtime
    }

    /// Deletes the state of deleted topics. Any missed while a shard is loading is harmless, because topic ids are
    /// never reused.
    async fn on_metadata(&self, before: &MetadataImage, after: &MetadataImage) {
        let changes = MetadataDelta::between(before, after).topics.into_iter();
        let deleted: Vec<Uuid> = changes.filter(|change| change.after.is_none()).map(|change| change.id).collect();
        if deleted.is_empty() {
            return;
        }
        let shards = self.runtime.partitions();
        let request = || ShareRequest::TopicsDeleted(deleted.clone());
        join_all(shards.iter().map(|(partition, _)| self.runtime.call(*partition, request()))).await;
    }
}
