//! Loads and unloads coordinator shards as partition leadership changes in the metadata.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use goatq_config::internal_topic::InternalTopic;
use goatq_coordinator::runtime::Runtime;
use goatq_coordinator::runtime::machine::StateMachine;
use goatq_coordinator::runtime::shard::CallError;
use goatq_metadata::image::{MetadataImage, TopicImage};
use goatq_partition::PartitionRegistry;
use goatq_protocol::PartitionId;
use goatq_protocol::Uuid;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::group::GroupCoordinator;
use super::partition_log::PartitionLog;
use super::share::ShareCoordinator;
use super::txn::TxnCoordinator;

/// Retry interval for a partition that this node leads according to the metadata but has not opened yet.
const RETRY_BACKOFF: Duration = Duration::from_millis(20);
/// How long a request may wait for its shard to load.
const LOAD_TIMEOUT: Duration = Duration::from_secs(2);

/// Maps coordinator keys to internal topic partitions and their leaders.
#[derive(Debug, Clone)]
pub struct Placement {
    /// `node.id`.
    pub(crate) node_id: i32,
    /// The internal topic that stores the coordinator's state.
    pub(crate) topic: InternalTopic,
    /// The configured partition count, used until the topic exists.
    pub(crate) partitions: i32,
    /// Metadata image updates.
    pub(crate) images: watch::Receiver<Arc<MetadataImage>>,
}

impl Placement {
    fn with_topic<T>(&self, read: impl FnOnce(&TopicImage) -> T) -> Option<T> {
        self.images.borrow().topics.by_name(self.topic.name()).map(|topic| read(topic))
    }

    /// Returns the partition that owns a key, such as a group id or transactional id.
    pub(crate) fn partition_of(&self, key: &str) -> i32 {
        partition_of(key, self.with_topic(TopicImage::partition_count).unwrap_or(self.partitions))
    }

    /// Like [`Self::partition_of`], with the topic's id. Returns `None` until the topic exists.
    pub(crate) fn partition_id_of(&self, key: &str) -> Option<PartitionId> {
        self.with_topic(|topic| (topic.id, partition_of(key, topic.partition_count())))
    }

    /// Returns a partition's leader according to the metadata.
    pub(crate) fn leader_of(&self, partition: i32) -> Option<i32> {
        self.with_topic(|topic| topic.partition(partition).map(|state| state.leader))
            .flatten()
            .filter(|leader| *leader >= 0)
    }

    /// Returns the partitions that this node leads according to the metadata.
    pub(crate) fn local_partitions(&self) -> Vec<i32> {
        let count = self.with_topic(TopicImage::partition_count).unwrap_or(0);
        (0..count).filter(|partition| self.is_local(*partition)).collect()
    }

    /// Returns whether this node leads a partition according to the metadata.
    pub fn is_local(&self, partition: i32) -> bool {
        self.leader_of(partition) == Some(self.node_id)
    }
}

/// Maps a key to a partition as Kafka does: the absolute value of Java's `String.hashCode`, modulo the partition count.
pub(crate) fn partition_of(key: &str, partitions: i32) -> i32 {
    let hash = key.encode_utf16().fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
    // `i32::MIN` has no absolute value and maps to 0.
    hash.checked_abs().unwrap_or(0) % partitions.max(1)
}

/// A coordinator with shards in the partitions of an internal topic.
pub trait Coordinator: Send + Sync + 'static {
    /// The state machine each shard runs.
    type Machine: StateMachine;

    /// Returns the mapping from keys to partitions.
    fn placement(&self) -> &Placement;

    /// Returns the runtime that owns the shards.
    fn runtime(&self) -> &Runtime<Self::Machine>;

    /// Sends a request to the shard that owns `key` and waits for the response.
    fn call_shard(
        &self,
        key: &str,
        request: <Self::Machine as StateMachine>::Request,
    ) -> impl Future<Output = Result<<Self::Machine as StateMachine>::Response, CallError>> + Send {
        let partition = self.placement().partition_of(key);
        async move {
            match self.runtime().call(partition, request).await {
                // The metadata already names this node as leader, so the shard is about to load.
                Err(CallError::NotCoordinator)
                    if !self.runtime().has_shard(partition) && self.placement().is_local(partition) =>
                {
                    Err(CallError::Loading)
                }
                result => result,
            }
        }
    }

    /// Waits a bounded time until the shard of `key` is loaded or known to be on another broker. FindCoordinator can
    /// name this broker before it has learned of a new internal topic.
    fn wait_for_shard(&self, key: &str) -> impl Future<Output = ()> + Send {
        let is_pending = move || {
            let placement = self.placement();
            let partition = placement.partition_of(key);
            placement.with_topic(|_| ()).is_none()
                || (placement.is_local(partition) && !self.runtime().is_loaded(partition))
        };
        async move {
            let deadline = tokio::time::Instant::now() + LOAD_TIMEOUT;
            while is_pending() && tokio::time::Instant::now() < deadline {
                tokio::time::sleep(RETRY_BACKOFF).await;
            }
        }
    }

    /// Called when this node becomes a partition's leader and its shard starts loading.
    fn on_elected(self: &Arc<Self>, _partition: i32, _epoch: i32) {}

    /// Called when the metadata image changes.
    fn on_metadata(&self, _before: &MetadataImage, _after: &MetadataImage) -> impl Future<Output = ()> + Send {
        std::future::ready(())
    }
}

/// Loads and unloads shards to match this node's partition leadership, until `cancel` fires or the metadata channel
/// closes.
pub(crate) async fn follow<C: Coordinator>(
    coordinator: Arc<C>,
    partitions: Arc<PartitionRegistry>,
    images: watch::Receiver<Arc<MetadataImage>>,
    cancel: CancellationToken,
) {
    LeadershipWatcher { coordinator, partitions, topic: None }.run(images, cancel).await;
}

/// Returns a [`follow`] task for each of a node's coordinators.
///
/// The shards' drivers compile in the crate that instantiates [`follow`]. They handle every offset commit and
/// transaction, so they belong in this crate, which is optimized for speed.
pub fn follow_all(
    groups: Arc<GroupCoordinator>,
    txns: Arc<TxnCoordinator>,
    share_states: Arc<ShareCoordinator>,
    partitions: &Arc<PartitionRegistry>,
    images: &watch::Receiver<Arc<MetadataImage>>,
    cancel: &CancellationToken,
) -> [BoxFuture<'static, ()>; 3] {
    [
        Box::pin(follow(groups, partitions.clone(), images.clone(), cancel.clone())),
        Box::pin(follow(txns, partitions.clone(), images.clone(), cancel.clone())),
        Box::pin(follow(share_states, partitions.clone(), images.clone(), cancel.clone())),
    ]
}

struct LeadershipWatcher<C> {
    coordinator: Arc<C>,
    partitions: Arc<PartitionRegistry>,
    /// The topic that the shards were loaded from.
    topic: Option<Uuid>,
}

impl<C: Coordinator> LeadershipWatcher<C> {
    async fn run(mut self, mut images: watch::Receiver<Arc<MetadataImage>>, cancel: CancellationToken) {
        let mut before = images.borrow_and_update().clone();
        let mut complete = self.reconcile(&before);
        loop {
            let next = tokio::select! {
                () = cancel.cancelled() => return,
                changed = images.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    images.borrow_and_update().clone()
                }
                () = tokio::time::sleep(RETRY_BACKOFF), if !complete => before.clone(),
            };
            complete = self.reconcile(&next);
            tokio::select! {
                () = cancel.cancelled() => return,
                () = self.coordinator.on_metadata(&before, &next) => {}
            }
            before = next;
        }
    }

    /// Loads and unloads shards to match `image`. Returns false if a partition is not open yet.
    fn reconcile(&mut self, image: &MetadataImage) -> bool {
        let runtime = self.coordinator.runtime();
        let placement = self.coordinator.placement();
        let topic = image.topics.by_name(placement.topic.name());
        let id = topic.map(|topic| topic.id);
        if std::mem::replace(&mut self.topic, id) != id {
            // A recreated topic restarts its leader epochs, so unload all shards.
            runtime.partitions().into_iter().for_each(|(partition, epoch)| runtime.resigned(partition, epoch));
        }
        let loaded = runtime.partitions();
        for (partition, epoch) in &loaded {
            let latest = topic.and_then(|topic| topic.partition(*partition));
            if latest.is_none_or(|latest| latest.leader != placement.node_id) {
                let epoch = latest.map_or(*epoch, |latest| latest.leader_epoch);
                runtime.resigned(*partition, epoch);
            }
        }
        let Some(topic) = topic else { return true };
        let mut complete = true;
        for (partition, image) in (0..).zip(&topic.partitions) {
            let current = loaded.iter().any(|(loaded, epoch)| *loaded == partition && *epoch >= image.leader_epoch);
            if image.leader != placement.node_id || current {
                continue;
            }
            let open = self.partitions.get_by_id(topic.id, partition);
            match open.and_then(|partition| PartitionLog::new(partition, image.leader_epoch)) {
                Some(log) => {
                    runtime.elected(partition, image.leader_epoch, Arc::new(log));
                    self.coordinator.on_elected(partition, image.leader_epoch);
                }
                None => complete = false,
            }
        }
        complete
    }
}
