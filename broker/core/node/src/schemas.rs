//! Runs the schema registry on a broker. Its rules are in `goatq-registry`.
//!
//! Each broker keeps a copy of the state, which it [replays](replay) from the leader of `_schemas`. It serves a read
//! after it has [caught up](follow), and passes a change to that leader, which [makes one at a time](write). The copy
//! also serves [validation at produce](validate).

mod follow;
mod memory;
mod ownership;
mod replay;
mod rights;
mod serve;
mod skip;
mod validate;
mod write;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use goatq_auth::audit::AuditLog;
use goatq_auth::authorizer::Authorizer;
use goatq_cluster::auto_create::AutoCreate;
use goatq_cluster::inter_broker::InterBrokerClient;
use goatq_cluster::metadata::applied::AppliedMetadata;
use goatq_config::schemas::TOPIC;
use goatq_metadata::image::MetadataImage;
use goatq_partition::{Partition, PartitionRegistry};
use goatq_protocol::Uuid;
use goatq_registry::{Cache, Counts};
use goatq_runtime::clock::Clock;
use goatq_runtime::resources::{Holder, Lease, Resource, Resources};
use goatq_runtime::telemetry::health::Health;
use goatq_runtime::threads::offload::{DecompressionSlots, Offload};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::working_memory::{TooLarge, WorkingMemory};

pub use self::rights::Caller;
pub use self::serve::{Call, MAX_BODY_BYTES};
pub use self::validate::ValidationError;
pub use goatq_registry::Response;

/// The most requests that parse, compare or list schemas at a time. Each has a thread, so a slow one delays no other.
const MAX_COMPUTING: usize = 16;
/// The most batches that are validated on threads at a time.
const MAX_VALIDATING: usize = 4;
/// The most changes that a broker passes to the leader at a time.
const MAX_FORWARDED: usize = 64;
/// The working memory with which a request starts. It covers ordinary schemas and records.
const FIRST_WORKING_BYTES: usize = 512 << 10;

/// What the registry needs of its node.
pub struct SchemaParts {
    pub node_id: i32,
    /// Whether `schema.registry.listener` is set.
    pub is_enabled: bool,
    pub clock: Arc<dyn Clock>,
    pub applied: AppliedMetadata,
    pub partitions: Arc<PartitionRegistry>,
    pub auto_create: AutoCreate,
    pub peers: InterBrokerClient,
    pub offload: Offload,
    pub access: Option<Arc<Authorizer>>,
    pub audit: Arc<AuditLog>,
    pub health: Arc<Health>,
    pub resources: Arc<Resources>,
}

/// A broker's part of the schema registry. It does nothing until it is enabled or used.
pub struct Schemas {
    parts: SchemaParts,
    progress: follow::Progress,
    cache: Cache,
    /// Covers the copy of the state and the cache.
    lease: Mutex<Lease>,
    /// Held by the change that the leader is making.
    turn: tokio::sync::Mutex<()>,
    ownership: Mutex<ownership::Ownership>,
    computing: Arc<DecompressionSlots>,
    validating: Arc<DecompressionSlots>,
    forwarding: Semaphore,
    pub counters: Counters,
}

#[derive(Debug, Default)]
pub struct Counters {
    /// By result: a success, the client's error, the server's error.
    pub requests: [AtomicU64; 3],
    pub refused_batches: AtomicU64,
}

/// Why a broker cannot read or write `_schemas` at present.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Unavailable(String);

impl Unavailable {
    fn new(reason: impl ToString) -> Self {
        Self(reason.to_string())
    }
}

/// Why the leader has no response to a change.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// Nothing was written.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// The change may still take effect.
    #[error("{0}")]
    Unknown(String),
}

/// The leader of `_schemas`, as the metadata names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leadership {
    pub topic_id: Uuid,
    pub epoch: i32,
}

/// One log of `_schemas`. After an unclean election, its offsets may hold other records than before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct History {
    topic_id: Uuid,
    unclean_epoch: i32,
}

#[derive(Debug, Clone, Copy)]
struct Location {
    leader: i32,
    leadership: Leadership,
    history: History,
}

/// Returns where `_schemas` is, or `None` if the registry is empty because the topic does not exist.
fn locate(image: &MetadataImage) -> Result<Option<Location>, Unavailable> {
    let Some(topic) = image.topics.by_name(TOPIC) else {
        let deleted = image.topics.deletions().formerly(&TOPIC.into());
        return match deleted.iter().any(|it| image.topics.by_id(&it.topic_id).is_some_and(|it| it.is_deleted())) {
            true => Err(Unavailable::new(format_args!(
                "{TOPIC} is deleted; run `goatq topic undelete {TOPIC}`, or purge it to start an empty registry"
            ))),
            false => Ok(None),
        };
    };
    let partition = topic.partition(0).filter(|partition| partition.leader >= 0);
    let partition = partition.ok_or_else(|| Unavailable::new(format_args!("{TOPIC} has no leader")))?;
    Ok(Some(Location {
        leader: partition.leader,
        leadership: Leadership { topic_id: topic.id, epoch: partition.leader_epoch },
        history: History { topic_id: topic.id, unclean_epoch: partition.unclean_epoch },
    }))
}

impl Schemas {
    /// The caller must also spawn [`Self::run`].
    pub fn new(parts: SchemaParts) -> Arc<Self> {
        Arc::new(Self {
            lease: Mutex::new(parts.resources.pool(Resource::Schemas).force(&Holder::default(), 0)),
            parts,
            progress: follow::Progress::default(),
            cache: Cache::default(),
            turn: tokio::sync::Mutex::default(),
            ownership: Mutex::default(),
            computing: Arc::new(DecompressionSlots(Semaphore::new(MAX_COMPUTING))),
            validating: Arc::new(DecompressionSlots(Semaphore::new(MAX_VALIDATING))),
            forwarding: Semaphore::new(MAX_FORWARDED),
            counters: Counters::default(),
        })
    }

    pub fn is_enabled(&self) -> bool {
        self.parts.is_enabled
    }

    /// Returns the size of this broker's copy.
    pub fn counts(&self) -> Counts {
        self.snapshot().map(|snapshot| snapshot.registry.counts()).unwrap_or_default()
    }

    /// Returns the partition if this broker has that leadership, and knows all that earlier leaders committed.
    fn led_partition(&self, leadership: Leadership) -> Result<Arc<Partition>, Unavailable> {
        let partition = self.parts.partitions.get_by_id(leadership.topic_id, 0);
        let partition = partition.filter(|it| it.leader_epoch() == leadership.epoch && it.knows_what_is_committed());
        let node = self.parts.node_id;
        partition.ok_or_else(|| Unavailable::new(format_args!("broker {node} is not ready to lead {TOPIC}")))
    }

    /// Runs `work` on a thread, again if it needs more memory than estimated. Returns `None` if it panics: schemas are
    /// users' input to large libraries.
    async fn on_thread<T: Send + 'static>(
        self: &Arc<Self>,
        slots: &Arc<DecompressionSlots>,
        holder: Holder,
        estimate: usize,
        work: impl Fn(&Self) -> T + Send + Sync + 'static,
    ) -> Result<Option<T>, TooLarge> {
        let schemas = self.clone();
        let guarded = move || {
            let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| work(&schemas))).ok();
            schemas.count_memory();
            result
        };
        let pool = self.parts.resources.pool(Resource::Validation).clone();
        let memory = WorkingMemory { pool, holder, slots: slots.clone(), offload: self.parts.offload };
        memory.run(FIRST_WORKING_BYTES + estimate, guarded).await
    }
}
