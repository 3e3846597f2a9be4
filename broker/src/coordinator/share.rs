//! The share coordinator (KIP-932), which persists record delivery state per group and partition.
//!
//! Group coordinators and partition leaders call [`ShareCoordinator`]. It routes each request to the share partition's
//! shard: the `__share_group_state` partition that its key hashes to, on this broker or another (`remote`). A shard is
//! a pure state machine. `state` holds the logic for one share partition, `shard` dispatches events, and `records`
//! defines the log format.

pub(crate) mod error;
pub(crate) mod records;
pub(crate) mod remote;
pub(crate) mod shard;
pub(crate) mod state;
#[cfg(test)]
pub(crate) mod tests;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use goatq_controller::image::{MetadataDelta, MetadataImage};
use goatq_protocol::Uuid;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::placement::{Coordinator, Placement};
use super::runtime::shard::ShardLimits;
use super::runtime::{Runtime, RuntimeParts};
use super::txn::colleagues::Colleagues;
use crate::clock::Clock;
use crate::config::broker::ShareStateConfig;
use crate::topics::auto_create::InternalTopic;
use error::ShareStateError;
use shard::{ShareAnswer, ShareRequest, ShareShard};
use state::{ShareKey, Standing, StateChange};

/// Maximum pending calls per shard.
const MAX_CALLS: usize = 100_000;
/// Delay between attempts while a coordinator is moving or loading.
const PAUSE: Duration = Duration::from_millis(20);
/// Maximum number of attempts.
const TRIES: u32 = 100;

/// The share coordinator's dependencies.
pub(crate) struct ShareParts {
    /// `node.id`.
    pub(crate) node_id: i32,
    /// Limits and state topic settings.
    pub(crate) config: ShareStateConfig,
    /// Source of time.
    pub(crate) clock: Arc<dyn Clock>,
    /// Metadata image updates.
    pub(crate) images: watch::Receiver<Arc<MetadataImage>>,
    /// Client for requests to other brokers.
    pub(crate) colleagues: Arc<Colleagues>,
    /// Tracks the coordinator's tasks.
    pub(crate) tasks: TaskTracker,
    /// Stops the coordinator.
    pub(crate) cancel: CancellationToken,
}

/// Serves the share state partitions this node leads, and forwards requests for the others.
pub(crate) struct ShareCoordinator {
    placement: Placement,
    runtime: Runtime<ShareShard>,
    colleagues: Arc<Colleagues>,
}

impl ShareCoordinator {
    /// Creates a coordinator with no shards; [`follow`](super::placement::follow) loads them.
    pub(crate) fn new(parts: ShareParts) -> Self {
        let limits = ShardLimits {
            write_timeout: parts.config.write_timeout,
            max_calls: MAX_CALLS,
            load_bytes: parts.config.load_buffer_bytes,
        };
        let runtime = Runtime::new(RuntimeParts {
            name: "share",
            clock: parts.clock,
            limits,
            tasks: parts.tasks,
            cancel: parts.cancel,
            make: Arc::new(|_, _| ShareShard::default()),
        });
        let placement = Placement {
            node_id: parts.node_id,
            topic: InternalTopic::ShareGroupState,
            partitions: parts.config.partitions,
            images: parts.images,
        };
        Self { placement, runtime, colleagues: parts.colleagues }
    }

    /// Checks each idle shard's durable state against a replay of its log. Returns the partition, the leader epoch and
    /// whether they match.
    pub(crate) async fn audit(&self) -> Vec<(i32, i32, bool)> {
        self.runtime.audit(|live, replayed| live.durable() == replayed.durable()).await
    }

    /// Fails all pending calls and unloads all shards. Durable state remains in the log.
    pub(crate) fn shut_down(&self) {
        self.runtime.shut_down();
    }

    /// Returns the `__share_group_state` partition that owns a [key](ShareKey::text).
    pub(crate) fn partition_of(&self, key: &str) -> i32 {
        self.placement.partition_of(key)
    }

    /// Initializes a share partition at `start_offset`, or according to the group's offset reset config if that is -1.
    ///
    /// # Errors
    /// See [`ShareStateError`].
    pub(crate) async fn begin(
        &self,
        key: ShareKey,
        state_epoch: i32,
        start_offset: i64,
    ) -> Result<(), ShareStateError> {
        self.ask_whoever(&key.clone(), ShareRequest::Begin { key, state_epoch, start_offset }).await.map(drop)
    }

    /// Reads a share partition's state for its leader, fencing earlier leader epochs.
    ///
    /// # Errors
    /// See [`ShareStateError`].
    pub(crate) async fn lead(&self, key: ShareKey, leader_epoch: i32) -> Result<Standing, ShareStateError> {
        let known = self.ask_whoever(&key.clone(), ShareRequest::Lead { key, leader_epoch }).await?;
        known.map(|known| *known).ok_or(ShareStateError::Unexpected)
    }

    /// Persists a state change from the partition leader.
    ///
    /// # Errors
    /// See [`ShareStateError`].
    pub(crate) async fn write(&self, key: ShareKey, change: StateChange) -> Result<(), ShareStateError> {
        self.ask_whoever(&key.clone(), ShareRequest::Write { key, change }).await.map(drop)
    }

    /// Reads a share partition's progress, if it is initialized. Per-record states may be omitted.
    ///
    /// # Errors
    /// See [`ShareStateError`].
    pub(crate) async fn look(&self, key: ShareKey) -> ShareAnswer {
        self.ask_whoever(&key.clone(), ShareRequest::Look(key)).await
    }

    /// Deletes a share partition's state.
    ///
    /// # Errors
    /// See [`ShareStateError`].
    pub(crate) async fn forget(&self, key: ShareKey) -> Result<(), ShareStateError> {
        self.ask_whoever(&key.clone(), ShareRequest::Forget(key)).await.map(drop)
    }

    /// Handles a request on this node, without forwarding it.
    ///
    /// # Errors
    /// See [`ShareStateError`].
    pub(crate) async fn here(&self, key: &ShareKey, request: ShareRequest) -> ShareAnswer {
        if key.partition < 0 || !self.is_known(key) {
            return Err(ShareStateError::UnknownPartition);
        }
        self.ask(&key.text(), request).await?
    }

    /// Sends a request to the share partition's coordinator, retrying briefly after a leader election.
    async fn ask_whoever(&self, key: &ShareKey, request: ShareRequest) -> ShareAnswer {
        let mut tries = 0;
        loop {
            tries += 1;
            let answer = match self.placement.leader_of(self.partition_of(&key.text())) {
                None => Err(ShareStateError::NotAvailable),
                Some(leader) if leader == self.placement.node_id => self.here(key, request.clone()).await,
                Some(leader) => remote::ask(&self.colleagues, leader, request.clone()).await,
            };
            match answer {
                Err(ShareStateError::NotCoordinator | ShareStateError::Loading) if tries < TRIES => {
                    tokio::time::sleep(PAUSE).await;
                }
                answer => return answer,
            }
        }
    }

    fn is_known(&self, key: &ShareKey) -> bool {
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
        let held = self.runtime.partitions();
        let request = || ShareRequest::TopicsDeleted(deleted.clone());
        join_all(held.iter().map(|(partition, _)| self.runtime.call(*partition, request()))).await;
    }
}
