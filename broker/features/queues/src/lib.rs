//! Share groups on partition leaders (KIP-932): members fetch from the same partitions, and each record is delivered to
//! one member at a time.
//!
//! - [`partition`]: the pure state machine for record acquisition and acknowledgement.
//! - [`goatq_coordinator::share::runs`]: a map from offset ranges to values.
//! - [`session`]: share sessions, also pure.
//! - [`loaded`]: a loaded share partition, persisted through the share coordinator.
//! - [`scheduler`] and [`queue`]: what takes the place of `partition` and `loaded` for a group or topic with queue
//!   settings. [`load`] chooses between the two.
//! - [`setup`], `retention` and `snapshots`: what starts a queue, keeps its jobs, and copies its state.
//! - `survey` and `changes`: what keeps queues loaded, and tells them of changes to the metadata.
//! - `start_offsets`: how a plain share group follows a mirror's source.
//!
//! The other parts of queues:
//!
//! | Part | Where |
//! |---|---|
//! | Membership; durable state | `goatq_coordinator::group::share`; `goatq_coordinator::share` |
//! | Settings, headers and filters | `goatq_config::queue` |
//! | Checks at produce, and deduplication | `queue` in `goatq-partition` |
//! | Requests | `share_fetch`, `share_acknowledge` and `queue_*` in `goatq-api`; `goatq-sqs` |
//! | Commands | `queue` in `goatq-cli`; `queue_setup`, `worker` and `redrive` in `goatq-admin` |

mod changes;
pub mod dead_letters;
mod load;
pub mod loaded;
mod memory;
pub mod partition;
pub mod queue;
mod read;
mod retention;
mod reversal;
pub mod scheduler;
pub mod session;
pub mod setup;
mod snapshots;
mod start_offsets;
pub(crate) mod stats;
mod survey;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bytestring::ByteString;
use goatq_config::LiveConfig;
use goatq_coordinator::runtime::machine::Now;
use goatq_coordinator::share::state::ShareKey;
use goatq_metadata::image::MetadataImage;
use goatq_metadata::planted::Planted;
use goatq_protocol::Uuid;
use goatq_runtime::clock::Clock;
use goatq_runtime::resources::{Pool, Resource, Resources};
use goatq_runtime::telemetry::metrics::queues::QueueOutcomes;
use goatq_runtime::telemetry::metrics::shares::ShareMetrics;
use goatq_runtime::threads::offload::{DecompressionSlots, Offload};
use goatq_storage::io::Disk;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use tokio::sync::{OnceCell, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use dead_letters::DeadLetters;
use goatq_coordinator_host::share::ShareCoordinator;
pub use load::{LoadError, Loaded};
use queue::Queue;
use scheduler::Holder;
use session::{FIRST, SessionError, Sessions, ShareSessionRequest};
use setup::QueueSetup;
pub use start_offsets::SourceStart;

/// The dependencies of [`Shares`].
pub struct SharesParts {
    pub coordinator: Arc<ShareCoordinator>,
    pub config: Arc<LiveConfig>,
    pub images: watch::Receiver<Arc<MetadataImage>>,
    pub clock: Arc<dyn Clock>,
    pub disk: Arc<dyn Disk>,
    pub offload: Offload,
    pub rng: StdRng,
    pub tasks: TaskTracker,
    pub cancel: CancellationToken,
    pub metrics: Arc<ShareMetrics>,
    pub dead_letters: DeadLetters,
    pub setup: QueueSetup,
    pub planted: Option<Planted>,
    pub resources: Arc<Resources>,
}

/// Manages the share partitions and share sessions of this node.
pub struct Shares {
    coordinator: Arc<ShareCoordinator>,
    config: Arc<LiveConfig>,
    images: watch::Receiver<Arc<MetadataImage>>,
    /// Locked while a queue creates its index file.
    index_disk: Mutex<Arc<dyn Disk>>,
    offload: Offload,
    decompression: DecompressionSlots,
    resources: Arc<Resources>,
    rng: Mutex<StdRng>,
    planted: Option<Planted>,
    clock: Arc<dyn Clock>,
    tasks: TaskTracker,
    cancel: CancellationToken,
    pub metrics: Arc<ShareMetrics>,
    pub outcomes: Arc<QueueOutcomes>,
    pub dead_letters: DeadLetters,
    pub setup: QueueSetup,
    /// Share partitions that are loaded or loading. Bounded by the number that the share coordinator knows.
    partitions: Mutex<BTreeMap<ShareKey, Arc<OnceCell<Loaded>>>>,
    sessions: Mutex<Sessions>,
    /// Since when the topics of the queues that this broker coordinates are missing.
    missing_topics: Mutex<BTreeMap<String, Duration>>,
    /// Whether the node has begun to stop. Its queues then grant no locks.
    is_stopping: AtomicBool,
}

impl Shares {
    pub fn new(parts: SharesParts) -> Self {
        Self {
            sessions: Mutex::new(Sessions::new(
                parts.config.current().groups.shares.max_sessions,
                parts.resources.pool(Resource::Queues).clone(),
            )),
            resources: parts.resources,
            coordinator: parts.coordinator,
            config: parts.config,
            images: parts.images,
            index_disk: Mutex::new(parts.disk),
            offload: parts.offload,
            decompression: DecompressionSlots::default(),
            rng: Mutex::new(parts.rng),
            planted: parts.planted,
            clock: parts.clock,
            tasks: parts.tasks,
            cancel: parts.cancel,
            metrics: parts.metrics,
            outcomes: parts.dead_letters.outcomes.clone(),
            dead_letters: parts.dead_letters,
            setup: parts.setup,
            partitions: Mutex::default(),
            missing_topics: Mutex::default(),
            is_stopping: AtomicBool::new(false),
        }
    }

    fn pool(&self) -> &Pool {
        self.resources.pool(Resource::Queues)
    }

    fn now(&self) -> Now {
        Now {
            monotonic: self.clock.monotonic(),
            wall_ms: self.clock.wall_ms(),
            expiry_delay_ms: self.clock.deletion_delay_ms(),
        }
    }

    /// Returns a share partition if it is already loaded.
    pub fn get(&self, key: &ShareKey) -> Option<Loaded> {
        self.partitions.lock().get(key)?.get().cloned()
    }

    /// Evicts a queue that has stopped, unless its entry has since been replaced.
    fn evict_queue(&self, key: &ShareKey, stopped: &Arc<Queue>) {
        let mut all = self.partitions.lock();
        if matches!(all.get(key).and_then(|cell| cell.get()), Some(Loaded::Queue(queue)) if Arc::ptr_eq(queue, stopped))
        {
            all.remove(key);
        }
    }

    /// Applies a ShareFetch request to its session and returns the partitions to fetch.
    pub fn open(&self, request: ShareSessionRequest<'_>) -> Result<Vec<(Uuid, i32)>, SessionError> {
        let ShareSessionRequest { group, member, epoch, .. } = request;
        let may_shrink = epoch == FIRST || !request.forgotten.is_empty();
        let partitions = self.sessions.lock().open(request)?;
        for key in if may_shrink { self.keys_of(group) } else { Vec::new() } {
            let Some(Loaded::Queue(queue)) = self.get(&key) else { continue };
            if epoch == FIRST {
                queue.on_new_session();
            }
            if !partitions.contains(&(key.topic, key.partition)) {
                queue.call(|scheduler, _| scheduler.deactivate(Holder::of(member)));
            }
        }
        Ok(partitions)
    }

    /// Returns whether a member still waits for the fetch that it sent on a connection.
    pub fn is_waiting(&self, group: &ByteString, member: &ByteString, connection: u64) -> bool {
        self.sessions.lock().fetches_on(group, member, connection)
    }

    /// Returns whether this node has loaded a queue of the group.
    pub fn has_queue(&self, group: &ByteString) -> bool {
        let first = ShareKey { group: group.clone(), topic: Uuid::ZERO, partition: i32::MIN };
        let all = self.partitions.lock();
        let mut own = all.range(first..).take_while(|(key, _)| key.group == *group);
        own.any(|(_, cell)| matches!(cell.get(), Some(Loaded::Queue(_))))
    }

    /// Advances the session for a ShareAcknowledge request.
    pub fn touch(&self, group: &ByteString, member: &ByteString, epoch: i32) -> Result<(), SessionError> {
        self.sessions.lock().touch(group, member, epoch)
    }

    /// Closes a member's session and releases its acquired records.
    pub fn end(self: &Arc<Self>, group: &ByteString, member: &ByteString) {
        // The locks of a queue outlive their session.
        if self.sessions.lock().end(group, member) || self.has_queue(group) {
            self.release(group, member, true);
        }
    }

    /// Closes the sessions of a disconnected client and releases their records.
    fn on_disconnect(self: &Arc<Self>, connection: u64) {
        let ended = self.sessions.lock().on_disconnect(connection);
        ended.into_iter().for_each(|(group, member)| self.release(&group, &member, false));
    }

    fn keys_of(&self, group: &ByteString) -> Vec<ShareKey> {
        let first = ShareKey { group: group.clone(), topic: Uuid::ZERO, partition: i32::MIN };
        let all = self.partitions.lock();
        all.range(first..).map(|(key, _)| key).take_while(|key| key.group == *group).cloned().collect()
    }

    /// `is_closed` is false if the member only lost its connection.
    fn release(self: &Arc<Self>, group: &ByteString, member: &ByteString, is_closed: bool) {
        for key in self.keys_of(group) {
            match self.get(&key) {
                Some(Loaded::Plain(plain)) => plain.release(self, member),
                Some(Loaded::Queue(queue)) => queue.call(|scheduler, now| match is_closed {
                    true => scheduler.on_close(Holder::of(member), now),
                    false => scheduler.deactivate(Holder::of(member)),
                }),
                None => {}
            }
        }
        self.sessions.lock().on_released(group, member);
        self.keys_of(group).iter().for_each(|key| self.evict_if_unused(key));
    }

    /// Drops a share partition whose group has no session on this node. It stays while a state write is in flight: the
    /// next member would otherwise load the delivery counts from before that write. A queue stays loaded, because
    /// records expire without members and its index is costly to rebuild.
    fn evict_if_unused(&self, key: &ShareKey) {
        let sessions = self.sessions.lock();
        if sessions.has_members(&key.group) {
            return;
        }
        let mut all = self.partitions.lock();
        let is_unused = |cell: &Arc<OnceCell<Loaded>>| match cell.get() {
            Some(loaded) => loaded.plain().is_some_and(|plain| !plain.is_saving()),
            // Another reference means that a load is in progress.
            None => Arc::strong_count(cell) == 1,
        };
        if all.get(key).is_some_and(is_unused) {
            all.remove(key);
        }
    }
}

/// Attached to a share consumer's connection; closes its sessions on drop.
pub struct SessionGuard {
    pub shares: Arc<Shares>,
    pub connection: u64,
}

impl Drop for SessionGuard {
    fn drop(&mut self) {
        self.shares.on_disconnect(self.connection);
    }
}
