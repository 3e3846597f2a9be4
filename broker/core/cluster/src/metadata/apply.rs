//! Applies the metadata image on this node: opens, assigns, reconfigures and deletes partitions.
//!
//! A single task applies images in order. [`AppliedMetadata`] exposes its progress. Creating and deleting logs takes
//! several syncs, so an image is published before its removed logs are deleted, and waits only briefly for new ones.

mod close;
mod directories;
mod losses;
mod open;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use goatq_auth::authorizer::Authorizer;
use goatq_auth::quotas::ClientQuotas;
use goatq_config::layers::Dynamic;
use goatq_config::queue::TopicQueue;
use goatq_config::schemas::SchemaValidation;
use goatq_config::{LiveConfig, TopicConfig};
use goatq_metadata::balance::takes_consumers;
use goatq_metadata::decide::directories::PlacedReplica;
use goatq_metadata::decide::log_starts::LogStart;
use goatq_metadata::decide::mirrors::reversal::Rewind;
use goatq_metadata::durability::CommitPolicy;
use goatq_metadata::entropy::Entropy;
use goatq_metadata::image::{ConfigResource, MetadataImage, PartitionImage};
use goatq_metadata::topic_name::is_hidden;
use goatq_partition::directories::{Directories, recovery_thread_count};
use goatq_partition::remote::{RemoteLog, RemoteStore};
use goatq_partition::{Assignment, CommitRule, Partition, PartitionContext, PartitionRegistry};
use goatq_runtime::clock::Clock;
use goatq_runtime::telemetry::health::{Health, Problem};
use goatq_runtime::telemetry::metrics::Metrics;
use goatq_runtime::threads::offload::Offload;
use goatq_storage::error::LogError;
use parking_lot::Mutex;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use super::applied::{AppliedMetadata, DiskWork};
use super::opening::Opener;
use super::plan::{PartitionKey, Plan, plan};
use super::reconcile::{Reconciler, Transition};
use crate::lifecycle::DetectedLoss;

/// Backoff before reopening logs that failed for lack of file descriptors or disk space.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// Dependencies for applying an image.
pub struct ApplyParts {
    /// State shared by all partitions, including the node id.
    pub context: PartitionContext,
    /// Client quotas.
    pub quotas: Arc<ClientQuotas>,
    pub authorizer: Option<Arc<Authorizer>>,
    /// The log directories.
    pub directories: Arc<Directories>,
    /// Receives replicas whose directory differs from the one in the metadata.
    pub misplaced: UnboundedSender<PlacedReplica>,
    /// Receives replicas that lost acknowledged records.
    pub losses: UnboundedSender<DetectedLoss>,
    /// Supplies topic defaults and receives dynamic broker configs.
    pub config: Arc<LiveConfig>,
    /// Open partitions.
    pub partitions: Arc<PartitionRegistry>,
    pub remote_store: Arc<RemoteStore>,
    /// Per-topic metrics.
    pub metrics: Arc<Metrics>,
    /// Receives the replicas that wait for disk space.
    pub health: Arc<Health>,
    /// Wall time for logs.
    pub clock: Arc<dyn Clock>,
    /// Runs the blocking work of opening and deleting logs.
    pub offload: Offload,
    /// Names of deleted and quarantined directories.
    pub entropy: Entropy,
}

/// The task that applies metadata images.
pub struct Applier {
    parts: Arc<Parts>,
    published: watch::Sender<Arc<MetadataImage>>,
    disk_work: watch::Sender<Option<DiskWork>>,
}

struct Parts {
    context: PartitionContext,
    quotas: Arc<ClientQuotas>,
    authorizer: Option<Arc<Authorizer>>,
    directories: Arc<Directories>,
    misplaced: UnboundedSender<PlacedReplica>,
    losses: UnboundedSender<DetectedLoss>,
    config: Arc<LiveConfig>,
    partitions: Arc<PartitionRegistry>,
    remote_store: Arc<RemoteStore>,
    metrics: Arc<Metrics>,
    health: Arc<Health>,
    clock: Arc<dyn Clock>,
    offload: Offload,
    reconciler: Reconciler,
    /// A node that is only a controller never registers, so its image may be stale: it touches no partition log.
    is_broker: bool,
    opener: Opener,
    /// Partitions whose logs a slow disk is still opening, each with the last image that did not need it.
    opening: Mutex<BTreeMap<PartitionKey, Arc<MetadataImage>>>,
    closing: Mutex<close::Closing>,
    /// Partitions to open or update later, for lack of file descriptors, disk space or the producer state of their
    /// tiered records, or because their disk hangs.
    pending_open: Mutex<BTreeSet<PartitionKey>>,
    /// Those of them that lack room to truncate their logs, and what to report about each.
    awaiting_space: Mutex<BTreeMap<PartitionKey, String>>,
}

impl Applier {
    /// Creates an applier whose published image is empty.
    pub fn new(parts: ApplyParts) -> Self {
        let (published, _) = watch::channel(Arc::default());
        let reconciler = Reconciler {
            node_id: parts.context.node_id,
            directories: parts.directories.clone(),
            clock: parts.clock.clone(),
            entropy: Mutex::new(parts.entropy),
            planted: parts.context.planted,
            misnamed: Mutex::default(),
        };
        let parts = Parts {
            reconciler,
            is_broker: parts.config.current().quorum.is_broker,
            context: parts.context,
            quotas: parts.quotas,
            authorizer: parts.authorizer,
            directories: parts.directories,
            misplaced: parts.misplaced,
            losses: parts.losses,
            config: parts.config,
            partitions: parts.partitions,
            remote_store: parts.remote_store,
            metrics: parts.metrics,
            health: parts.health,
            clock: parts.clock,
            offload: parts.offload,
            opener: Opener::default(),
            opening: Mutex::default(),
            closing: Mutex::default(),
            pending_open: Mutex::default(),
            awaiting_space: Mutex::default(),
        };
        Self { parts: Arc::new(parts), published, disk_work: watch::Sender::new(None) }
    }

    /// Subscribes to applied images.
    pub fn applied(&self) -> AppliedMetadata {
        AppliedMetadata::new(self.published.subscribe()).with_disk_work(self.disk_work.subscribe())
    }

    /// Applies the first image and reconciles the log directories with it. Returns when all partitions are open.
    /// `local` is the image that the node loaded from its own disk.
    pub async fn start(&self, local: Arc<MetadataImage>, image: Arc<MetadataImage>) {
        if self.parts.is_broker {
            let parts = self.parts.clone();
            let first = image.clone();
            self.parts.offload.run(move || parts.reconciler.adopt(Transition { before: &local, after: &first })).await;
        }
        self.advance(image).await;
        self.parts.opener.has_started.store(true, Ordering::Relaxed);
    }

    /// Applies `images` until cancelled.
    pub async fn run(self, mut images: watch::Receiver<Arc<MetadataImage>>, cancel: CancellationToken) {
        let mut retry_at = Instant::now() + RETRY_BACKOFF;
        loop {
            let image = images.borrow_and_update().clone();
            self.advance(image).await;
            let is_opening = self.disk_work.borrow().is_some();
            let has_pending = is_opening || !self.parts.pending_open.lock().is_empty();
            if !has_pending {
                retry_at = Instant::now() + RETRY_BACKOFF;
            }
            tokio::select! {
                () = cancel.cancelled() => break,
                changed = images.changed() => if changed.is_err() { break },
                () = self.parts.opener.finished.notified(), if is_opening => self.retry_open().await,
                () = sleep_until(retry_at), if has_pending => {
                    self.retry_open().await;
                    retry_at = Instant::now() + RETRY_BACKOFF;
                }
            }
        }
        // The node closes its logs next.
        let parts = self.parts.clone();
        let finish = move || {
            parts.opener.finish_unless_stalled();
            parts.run_postponed(&mut parts.closing.lock(), Duration::MAX);
        };
        self.parts.offload.run(finish).await;
    }

    /// Retries the logs that are not open yet.
    async fn retry_open(&self) {
        let image = self.published.borrow().clone();
        let parts = self.parts.clone();
        let work = move || {
            let keep = parts.still_pending(&image);
            // An open partition is deferred again if it is still blocked.
            parts.pending_open.lock().retain(|key| parts.partitions.any_by_id(key.id, key.index).is_none());
            let open = keep.iter().filter(|key| parts.partitions.any_by_id(key.id, key.index).is_some());
            let reconfigure = open.map(|key| key.topic.to_string()).collect();
            parts.execute(Plan { keep, reconfigure, ..Plan::default() }, &image, &image);
        };
        self.parts.offload.run(work).await;
    }

    async fn advance(&self, after: Arc<MetadataImage>) {
        let before = self.published.borrow().clone();
        if after.applied_index < before.applied_index {
            return;
        }
        let mut steps = plan(&before, &after, self.parts.context.node_id);
        if !self.parts.is_broker {
            steps.keep.clear();
        }
        let mut closed = Vec::new();
        if steps != Plan::default() {
            let parts = self.parts.clone();
            let before = before.clone();
            let after = after.clone();
            closed = self.parts.offload.run(move || parts.execute(steps, &before, &after)).await;
        }
        let background = self.parts.background_work();
        let removal =
            (!closed.is_empty()).then(|| DiskWork { since: before.applied_index, new_topics: BTreeSet::new() });
        self.disk_work.send_replace(background.clone().or(removal));
        self.published.send_replace(after.clone());
        if !closed.is_empty() {
            let parts = self.parts.clone();
            self.parts.offload.run(move || parts.remove(Transition { before: &before, after: &after }, &closed)).await;
            self.disk_work.send_replace(background);
        }
    }
}

impl Parts {
    /// Returns the closed partitions whose logs are left for [`Self::remove`].
    fn execute(
        self: &Arc<Self>,
        steps: Plan,
        before: &Arc<MetadataImage>,
        image: &Arc<MetadataImage>,
    ) -> Vec<PartitionKey> {
        if steps.quotas {
            self.quotas.update(image);
        }
        if let Some(authorizer) = self.authorizer.as_ref().filter(|_| steps.acls) {
            authorizer.update(image);
        }
        if steps.broker_config {
            self.configure_broker(image);
        }
        if steps.consumers {
            self.partitions.all().iter().for_each(|partition| self.admit_consumers(partition, image));
        }
        let mut reconfigured = self.reconfigured(steps.broker_config, &steps.reconfigure, image);
        reconfigured.retain(|(partition, _)| self.wait_or_defer(partition));
        // Apply an increase of `min.insync.replicas` before the leader and ISR changes of the same image, and a
        // decrease after them. In between, the higher value holds.
        for (partition, config) in &reconfigured {
            partition.set_queue_config(TopicQueue::of(image, partition.topic()));
            partition.set_schema_validation(SchemaValidation::of(image, partition.topic()));
            partition.raise_min_insync(config.min_insync_replicas);
        }
        let closed = self.close(steps.remove, steps.rename, before, image);
        for topic in &steps.deleted_topics {
            // The topic may have been recreated under the same name.
            if image.topics.by_name(topic).is_none() {
                self.metrics.topics.remove(topic);
            }
        }
        self.open(&steps.keep, before, image);
        for key in &steps.keep {
            self.assign(key, image);
        }
        self.report_awaiting_space();
        for (partition, config) in reconfigured {
            partition.log().reconfigure(config.log.clone());
            partition.set_config(config);
            partition.record_tombstone_retention(self.clock.wall_ms());
            self.set_remote(&partition, image);
        }
        for partition in steps.manifests.iter().filter_map(|(id, index)| self.partitions.any_by_id(*id, *index)) {
            self.set_remote(&partition, image);
        }
        // Last, so that new logs get their turn between two renames.
        self.run_postponed(&mut self.closing.lock(), Duration::ZERO);
        closed
    }

    fn background_work(&self) -> Option<DiskWork> {
        let closing = self.closing.lock();
        let opening = self.opening.lock();
        let since = opening.values().chain(closing.since()).map(|image| image.applied_index).min()?;
        let first_logs = opening.iter().filter(|(key, before)| before.topics.by_id(&key.id).is_none());
        Some(DiskWork { since, new_topics: first_logs.map(|(key, _)| key.id).collect() })
    }

    /// Waits until a partition can be updated. If its disk hangs, leaves the update to a retry and returns false.
    fn wait_or_defer(&self, partition: &Partition) -> bool {
        let is_unlocked = partition.wait_unlocked();
        if !is_unlocked {
            let topic = partition.topic().into();
            let id = partition.topic_id();
            let index = partition.index();
            self.pending_open.lock().insert(PartitionKey { topic, id, index });
        }
        is_unlocked
    }

    fn set_remote(&self, partition: &Partition, image: &MetadataImage) {
        partition.set_remote(RemoteLog::of(
            &self.remote_store,
            image,
            partition.topic(),
            (partition.topic_id(), partition.index()),
        ));
    }

    fn topic_config(&self, topic: &str, image: &MetadataImage) -> Arc<TopicConfig> {
        let mut config = self.config.topic(self.config.with_kept_letters(image, topic).as_deref());
        if is_hidden(topic) {
            // The records stay as they were at the deletion, and a purge frees their space at once.
            let log = &mut Arc::make_mut(&mut config).log;
            (log.retention_ms, log.retention_bytes, log.file_delete_delay_ms) = (-1, -1, 0);
        }
        if image.topics.id_of(topic).is_some_and(|id| image.topics.mirrors().is_read_only(id)) {
            // The log start offset follows the source's instead.
            let log = &mut Arc::make_mut(&mut config).log;
            (log.retention_ms, log.retention_bytes) = (-1, -1);
        }
        config
    }

    fn configure_broker(&self, image: &MetadataImage) {
        let set = |resource: ConfigResource| image.config(&resource).cloned().unwrap_or_default();
        let own = ConfigResource::broker(self.context.node_id);
        let dynamic = Dynamic { cluster: set(ConfigResource::all_brokers()), broker: set(own) };
        let has_changed = dynamic != *self.config.dynamic();
        self.config.apply_stored(image);
        self.config.apply_usable(dynamic);
        let threads = recovery_thread_count(&self.config.current(), self.offload);
        self.directories.open().iter().for_each(|dir| dir.set_recovery_threads(threads));
        if has_changed {
            tracing::info!("dynamic broker configuration changed");
        }
    }

    /// Returns open partitions with their new config: all partitions, or only those of `topics`.
    fn reconfigured(
        &self,
        all: bool,
        topics: &BTreeSet<String>,
        image: &MetadataImage,
    ) -> Vec<(Arc<Partition>, Arc<TopicConfig>)> {
        let partitions = if all {
            self.partitions.all()
        } else {
            topics.iter().flat_map(|topic| self.partitions_of(topic, image)).collect()
        };
        let mut configs = BTreeMap::new();
        let with_config = partitions.into_iter().map(|partition| {
            let config = configs
                .entry(partition.topic().to_owned())
                .or_insert_with(|| self.topic_config(partition.topic(), image))
                .clone();
            (partition, config)
        });
        with_config.collect()
    }

    /// Returns the open partitions of a topic.
    fn partitions_of(&self, topic: &str, image: &MetadataImage) -> Vec<Arc<Partition>> {
        let Some(partitions) = self.partitions.any_topic(topic) else { return Vec::new() };
        let count = image.topics.any_by_name(topic).map_or(0, |topic| topic.partition_count());
        (0..count).filter_map(|index| partitions.get(index).cloned()).collect()
    }

    /// Takes no lock, so that a replica whose disk hangs also sends its consumers back.
    fn admit_consumers(&self, partition: &Partition, image: &MetadataImage) {
        let node_id = self.context.node_id;
        let assigned = image.topics.any_by_id(&partition.topic_id()).and_then(|it| it.partition(partition.index()));
        let is_in_sync = assigned.is_some_and(|assigned| assigned.isr.contains(&node_id));
        partition.set_takes_consumers(is_in_sync && takes_consumers(image, node_id));
    }

    fn assign(&self, key: &PartitionKey, image: &MetadataImage) {
        let Some(partition) = self.partitions.any_by_id(key.id, key.index) else { return };
        self.admit_consumers(&partition, image);
        if !self.wait_or_defer(&partition) {
            return;
        }
        let topic = image.topics.any_by_id(&key.id);
        let assigned = topic.and_then(|topic| topic.partition(key.index));
        if let Some(assigned) = assigned {
            // A log that opens late may have been elected before the controller has its loss report.
            let is_elected = assigned.leader == self.context.node_id && !partition.is_leader();
            if is_elected && assigned.replicas.len() > 1 && partition.log().loss().is_some() {
                self.pending_open.lock().insert(key.clone());
                return;
            }
            if is_elected || assigned.replicas.len() == 1 {
                partition.report_suspect_end();
            }
            let is_mirrored = image.topics.mirrors().is_read_only(key.id);
            // The replicas that know what an unclean election has lost may never return. A mirror copies it again.
            if is_elected && assigned.unclean_epoch == assigned.leader_epoch && !is_mirrored {
                partition.log().report_uncertain_end();
            }
            partition.set_mirrored(is_mirrored || partition.is_mirrored());
            self.set_remote(&partition, image);
            if assigned.unclean_epoch >= 0
                && let Some(rewind) = Rewind::of(image, key.id, key.index)
                && let Err(error) = partition.rewind(rewind)
            {
                return self.await_space(key, &partition, "set aside its diverged records", &error);
            }
            if let Some(start) = LogStart::of(image, key.id, key.index) {
                partition.adopt_log_start(start, &assignment(assigned));
            }
            match partition.adopt_remote(&assignment(assigned)) {
                Ok(true) => {}
                Ok(false) => {
                    self.pending_open.lock().insert(key.clone());
                    return;
                }
                Err(error) => return self.await_space(key, &partition, "continue after its tiered records", &error),
            }
            let rule = CommitRule::new(CommitPolicy::of(image, partition.topic()), assigned);
            partition.assign_with(assignment(assigned), rule, self.clock.monotonic());
            partition.on_applied(assigned);
            partition.set_mirrored(is_mirrored);
            self.report_directory(key, assigned);
        }
    }

    /// Leaves a partition's assignment to a retry.
    fn await_space(&self, key: &PartitionKey, partition: &Partition, work: &str, error: &LogError) {
        let log = partition.log();
        let dir = log.health().path().display();
        self.pending_open.lock().insert(key.clone());
        self.awaiting_space
            .lock()
            .insert(key.clone(), format!("{} waits for space in {dir} to {work} ({error})", log.name()));
    }

    fn report_awaiting_space(&self) {
        let mut awaiting = self.awaiting_space.lock();
        awaiting.retain(|key, _| self.pending_open.lock().contains(key));
        let problem = awaiting.values().next().map(|first| {
            Problem::degraded(format!(
                "{} replica(s) are offline; {first}. Free space, and they resume",
                awaiting.len()
            ))
        });
        self.health.set_problems("space for replicas", Vec::from_iter(problem));
    }
}

fn assignment(image: &PartitionImage) -> Assignment<'_> {
    Assignment {
        leader: image.leader,
        leader_epoch: image.leader_epoch,
        partition_epoch: image.partition_epoch,
        replicas: &image.replicas,
        isr: &image.isr,
        adding: &image.adding_replicas,
        unclean_epoch: image.unclean_epoch,
    }
}
