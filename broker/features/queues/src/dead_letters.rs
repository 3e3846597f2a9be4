//! Writes the dead letters of share groups (KIP-1191), at least once and with the guarantee of `acks=all`.
//!
//! The writer queues nothing: a share partition keeps its records until [`DeadLetters::write`] reports them as durable.

mod batch;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use goatq_auth::owners::{DeadLetterRoute, Denial, Owners};
use goatq_cluster::auto_create::{AutoCreate, AutoCreateError};
use goatq_cluster::inter_broker::InterBrokerClient;
use goatq_cluster::metadata::applied::AppliedMetadata;
use goatq_cluster::peers::PeerError;
use goatq_config::LiveConfig;
use goatq_config::queue::{DEAD_LETTERS_ENABLE, DeadLetterConfig, DeadLetterPolicy, GroupQueue, accepts_dead_letters};
use goatq_metadata::image::{ConfigResource, MetadataImage};
use goatq_partition::fetch::planner::Isolation;
use goatq_partition::validate::{AppendTime, ValidationMode};
use goatq_partition::{
    AppendError, ClientAppend, CommitError, Partition, PartitionReadError, PartitionRegistry, Writer,
};
use goatq_protocol::Uuid;
use goatq_rpc::queue_messages::JobExit;
use goatq_rpc::write_dead_letters::{VERSION as WRITE_DEAD_LETTERS, WriteDeadLettersRequest};
use goatq_runtime::backoff::ExponentialBackoff;
use goatq_runtime::clock::Clock;
use goatq_runtime::telemetry::metrics::queues::{Outcome, QueueOutcomes};
use goatq_runtime::threads::offload::Offload;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::read::{LogReader, STORE_WAIT, is_unreadable};
use batch::LetterBatch;

/// How long a batch may take to commit.
pub const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);
/// Batches that a node builds or writes at a time, which bounds their memory.
const MAX_WRITES: usize = 16;
const MAX_BATCH_LETTERS: usize = 2_000;
const READ_BYTES: usize = 64 << 10;
const BACKOFF: ExponentialBackoff = ExponentialBackoff::from_millis(50, 2_000);
/// A failure that no retry has renewed for this long belongs to a share partition that has left this node.
const FAILURE_TTL: Duration = Duration::from_secs(60);
const PRODUCE_VERSION: i16 = 13;

/// Why a record is dead-lettered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    Rejected,
    DeliveryLimit,
    Expired,
    /// The queue was full, and the record was its oldest.
    Overflow,
}

/// A record that a share group has given up on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DeadLetter {
    pub(crate) offset: i64,
    pub(crate) deliveries: i16,
    pub(crate) cause: Cause,
    pub(crate) exit: Option<JobExit>,
}

/// Why dead letters were not written.
#[derive(Debug, thiserror::Error)]
pub enum DeadLetterError {
    #[error("the dead-letter topic does not exist; create it with {DEAD_LETTERS_ENABLE}=true")]
    Missing,
    #[error("the dead-letter topic needs {DEAD_LETTERS_ENABLE}=true")]
    NotEnabled,
    #[error("the dead-letter topic's name must start with {0:?} (errors.deadletterqueue.topic.name.prefix)")]
    Prefix(String),
    #[error("the dead-letter topic is the queue's own topic, so its records would loop; choose another")]
    Loop,
    #[error("the dead-letter topic is read-only; promote it in its mirror, or finish its restore")]
    ReadOnly,
    #[error(transparent)]
    Denied(#[from] Denial),
    #[error("cannot create the dead-letter topic: {0}")]
    Create(#[from] AutoCreateError),
    #[error("cannot read the records: {0}")]
    Read(#[from] PartitionReadError),
    #[error(transparent)]
    Build(#[from] goatq_protocol::record::BuildError),
    #[error("the dead-letter partition has no leader")]
    NoLeader,
    #[error("cannot reach the leader of the dead-letter partition: {0}")]
    Unreachable(#[from] PeerError),
    #[error("{0}")]
    Remote(String),
    #[error("the dead-letter partition refused the records: {0}")]
    Append(#[from] AppendError),
    #[error("the dead-letter partition did not commit the records: {0}")]
    Commit(#[from] CommitError),
    #[error("the replicas of the dead-letter partition did not acknowledge the records in time")]
    Timeout,
}

/// The consecutive failures of one share partition.
#[derive(Default)]
struct Failure {
    count: u32,
    at: Duration,
    message: String,
    /// Whether a right was missing, which can be checked again without a write.
    is_denial: bool,
}

/// The dependencies of [`DeadLetters`].
pub struct DeadLetterParts {
    pub node_id: i32,
    pub config: Arc<LiveConfig>,
    pub clock: Arc<dyn Clock>,
    pub applied: AppliedMetadata,
    pub partitions: Arc<PartitionRegistry>,
    pub auto_create: AutoCreate,
    pub peers: InterBrokerClient,
    pub offload: Offload,
    pub owners: Owners,
}

/// The dead-letter writer of a node.
pub struct DeadLetters {
    parts: DeadLetterParts,
    pub(crate) outcomes: Arc<QueueOutcomes>,
    writes: Semaphore,
    /// By group, topic and partition.
    failures: Mutex<BTreeMap<(String, Uuid, i32), Failure>>,
}

impl DeadLetters {
    pub fn new(parts: DeadLetterParts) -> Self {
        Self { parts, outcomes: Arc::default(), writes: Semaphore::new(MAX_WRITES), failures: Mutex::default() }
    }

    /// Writes one batch of `letters`, whose offsets ascend. Returns how many leading letters the group may archive: 0
    /// if it has no dead-letter topic, or, after a backoff, if the write failed. Cancel-safe.
    ///
    /// # Errors
    /// The record of the first letter cannot be read.
    pub(crate) async fn write(
        &self,
        group: &str,
        source: &Arc<Partition>,
        letters: &[DeadLetter],
    ) -> Result<usize, PartitionReadError> {
        let image = self.parts.applied.image();
        let config = GroupQueue::of(&image, group).dead_letters;
        let Some(config) = config.filter(|_| !letters.is_empty()) else { return Ok(0) };
        let key = (group.to_owned(), source.topic_id(), source.index());
        let allowed = self.authorize(&image, group, source.topic());
        drop(image);
        let is_denial = allowed.is_err();
        let written = match allowed {
            Ok(()) => Box::pin(self.try_write(group, &config, source, letters)).await,
            Err(denial) => Err(denial.into()),
        };
        let error = match written {
            Ok(written) => {
                self.failures.lock().remove(&key);
                self.outcomes.count(group, source.topic(), Outcome::DeadLettered, written as u64);
                return Ok(written);
            }
            Err(DeadLetterError::Read(error)) if is_unreadable(&error) => return Err(error),
            Err(error) => error.to_string(),
        };
        let backoff = {
            let (mut failures, now) = (self.failures.lock(), self.parts.clock.monotonic());
            failures.retain(|_, failure| now < failure.at + FAILURE_TTL);
            let failure = failures.entry(key).or_default();
            if failure.message != error {
                tracing::warn!(group, partition = ?source, dead_letter_topic = config.topic, error,
                    "failed to write dead letters; the records stay in the queue and the broker retries");
            }
            *failure = Failure { count: failure.count.saturating_add(1), at: now, message: error, is_denial };
            BACKOFF.delay_after(failure.count - 1)
        };
        tokio::time::sleep(backoff).await;
        Ok(0)
    }

    /// Returns why a share partition cannot write to `topic`: a wrong config, a missing right, or its last failure.
    pub(crate) fn problem(&self, group: &str, source: &Partition, topic: &str) -> Option<String> {
        let image = self.parts.applied.image();
        let checked =
            self.check_topic(&image, topic, source).and_then(|()| Ok(self.authorize(&image, group, source.topic())?));
        checked.err().map(|error| error.to_string()).or_else(|| {
            let failures = self.failures.lock();
            let failure =
                failures.get(&(group.to_owned(), source.topic_id(), source.index())).filter(|it| !it.is_denial)?;
            (self.parts.clock.monotonic() < failure.at + FAILURE_TTL).then(|| failure.message.clone())
        })
    }

    /// Checks that the ACLs let the group's dead letters go from `source` to its dead-letter topic, if it has one.
    pub fn authorize(&self, image: &MetadataImage, group: &str, source: &str) -> Result<(), Denial> {
        self.authorize_by(&self.parts.owners, image, group, source)
    }

    /// Like [`Self::authorize`], under other ACLs.
    pub fn authorize_by(
        &self,
        owners: &Owners,
        image: &MetadataImage,
        group: &str,
        source: &str,
    ) -> Result<(), Denial> {
        let Some(config) = GroupQueue::of(image, group).dead_letters else { return Ok(()) };
        let creates = image.topics.by_name(&config.topic).is_none()
            && self.parts.config.with_layers(DeadLetterPolicy::build).auto_create;
        let route = DeadLetterRoute { group, source, target: &config.topic, copies: config.copy_record, creates };
        owners.check_dead_letters(image, route)
    }

    fn check_topic(&self, image: &MetadataImage, topic: &str, source: &Partition) -> Result<(), DeadLetterError> {
        let policy = self.parts.config.with_layers(DeadLetterPolicy::build);
        match image.topics.by_name(topic) {
            None if !policy.auto_create => Err(DeadLetterError::Missing),
            _ if !policy.allows_name(image, topic) => Err(DeadLetterError::Prefix(policy.name_prefix)),
            _ if topic == source.topic() => Err(DeadLetterError::Loop),
            Some(_) if !accepts_dead_letters(image, topic) => Err(DeadLetterError::NotEnabled),
            Some(found) if image.topics.mirrors().is_read_only(found.id) && !source.is_mirrored() => {
                Err(DeadLetterError::ReadOnly)
            }
            _ => Ok(()),
        }
    }

    async fn try_write(
        &self,
        group: &str,
        config: &DeadLetterConfig,
        source: &Arc<Partition>,
        letters: &[DeadLetter],
    ) -> Result<usize, DeadLetterError> {
        let parts = &self.parts;
        let image = parts.applied.image();
        self.check_topic(&image, &config.topic, source)?;
        if image.topics.by_name(&config.topic).is_none() {
            let configs = [(DEAD_LETTERS_ENABLE, "true"), ("message.timestamp.type", "CreateTime")];
            let is_bound = parts.owners.is_bound_by_guardrails(&image, group);
            parts.auto_create.topic_with(&config.topic, &configs, is_bound).await?;
        }
        let _permit = self.writes.acquire().await;
        let image = parts.applied.image();
        let topic = image.topics.by_name(&config.topic).ok_or(DeadLetterError::Missing)?;
        let partition = source.index() % topic.partition_count().max(1);
        let target =
            topic.partition(partition).filter(|target| target.has_leader()).ok_or(DeadLetterError::NoLeader)?;
        let limits = parts.config.topic(image.config(&ConfigResource::topic(&*config.topic)));
        let max_bytes = limits.max_message_bytes.min(usize::try_from(limits.log.segment_bytes).unwrap_or(usize::MAX));
        let letters = &letters[..letters.len().min(MAX_BATCH_LETTERS)];
        let batch = LetterBatch::new(group, source, letters, max_bytes, parts.clock.wall_ms());
        let (written, batch) = if config.copy_record { self.copy(source, batch).await? } else { batch }.finish()?;
        let request = WriteDeadLettersRequest { topic_id: topic.id, partition, batch };
        if target.leader == parts.node_id {
            return self.append(request).await.map(|()| written);
        }
        let error = parts.peers.send(target.leader, &request, WRITE_DEAD_LETTERS).await?.error;
        if error.is_empty() { Ok(written) } else { Err(DeadLetterError::Remote(error.to_string())) }
    }

    /// Fills the batch with copies of the records, up to one that cannot be read.
    async fn copy(&self, source: &Partition, mut batch: LetterBatch) -> Result<LetterBatch, DeadLetterError> {
        let reader = LogReader {
            partition: source,
            leader_epoch: source.leader_epoch(),
            isolation: Isolation::HighWatermark,
            store_wait: STORE_WAIT,
        };
        while let Some(offset) = batch.next_offset() {
            let read = match reader.read(offset, READ_BYTES).await {
                Err(PartitionReadError::OutOfRange { start, .. }) if offset < start => {
                    batch.add_missing(start)?;
                    continue;
                }
                Err(_) if !batch.is_empty() => {
                    batch.close();
                    continue;
                }
                read => read?,
            };
            let add = move || {
                batch.add_copies(&read.to_bytes())?;
                batch.add_missing(read.next_offset()).map(|()| batch)
            };
            batch = self.parts.offload.run(add).await?;
        }
        Ok(batch)
    }

    /// Appends a batch to a dead-letter partition that this node leads, and waits until it is committed.
    pub async fn append(&self, request: WriteDeadLettersRequest) -> Result<(), DeadLetterError> {
        let parts = &self.parts;
        let target = parts.partitions.get_by_id(request.topic_id, request.partition).ok_or(AppendError::NotLeader)?;
        if target.topic().starts_with("__") || !accepts_dead_letters(&parts.applied.image(), target.topic()) {
            return Err(DeadLetterError::NotEnabled);
        }
        let options = ClientAppend {
            version: PRODUCE_VERSION,
            all_in_sync: true,
            admission: None,
            pace: ValidationMode::Thorough,
        };
        let permit = target.permit(Writer::Copier).await?;
        let now_ms = parts.clock.wall_ms();
        let appended = parts
            .offload
            .run(move || permit.append(Some(request.batch.into()), options, AppendTime::at(now_ms), None, |_| true))
            .await?;
        let committed = target.wait_committed(appended.last_offset, appended.leader_epoch);
        Ok(tokio::time::timeout(COMMIT_TIMEOUT, committed).await.map_err(|_| DeadLetterError::Timeout)??)
    }
}
