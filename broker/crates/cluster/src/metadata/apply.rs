//! Applies the metadata image on this node: opens, assigns, reconfigures and deletes partitions.
//!
//! A single task applies images in order. [`Applied`](super::applied::AppliedMetadata) exposes its progress.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use goatq_auth::authorizer::Authorizer;
use goatq_auth::quotas::ClientQuotas;
use goatq_config::layers::Dynamic;
use goatq_config::queue::TopicQueue;
use goatq_config::schemas::SchemaValidation;
use goatq_config::{LiveConfig, TopicConfig};
use goatq_controller::decide::directories::PlacedReplica;
use goatq_controller::decide::log_starts::LogStart;
use goatq_controller::decide::losses::ShortReplica;
use goatq_controller::decide::mirrors::reversal::Rewind;
use goatq_controller::entropy::Entropy;
use goatq_controller::image::{ConfigResource, LOST_DIRECTORY, MetadataImage, PartitionImage};
use goatq_controller::topic_name::is_hidden;
use goatq_partition::directories::{Directories, LogLocation, recovery_thread_count};
use goatq_partition::remote::{RemoteLog, RemoteStore};
use goatq_partition::replication::log_end::{self, OpenedEnd};
use goatq_partition::replication::returning::{self, MissingRecords, Opened};
use goatq_partition::{Assignment, Partition, PartitionContext, PartitionName, PartitionRegistry};
use goatq_protocol::Uuid;
use goatq_runtime::clock::Clock;
use goatq_runtime::telemetry::health::{Health, Problem};
use goatq_runtime::telemetry::metrics::Metrics;
use goatq_runtime::threads::offload::Offload;
use goatq_storage::commit::group_commit::NoListener;
use goatq_storage::config::Durability;
use goatq_storage::error::{LogError, OpenError};
use goatq_storage::log::Log;
use goatq_storage::log_dir::{LastShutdown, LogDir, LogRequest, OpenLogError};
use parking_lot::Mutex;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use super::opening::Opener;
use super::plan::{PartitionKey, Plan, plan};
use super::reconcile::{Reconciler, Restorable, Transition};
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
    /// Partitions to open or update later, for lack of file descriptors or disk space, or because their disk hangs.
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
            pending_open: Mutex::default(),
            awaiting_space: Mutex::default(),
        };
        Self { parts: Arc::new(parts), published }
    }

    /// Subscribes to applied images.
    pub fn published(&self) -> watch::Receiver<Arc<MetadataImage>> {
        self.published.subscribe()
    }

    /// Applies the first image and reconciles the log directories with it. Returns when all partitions are open.
    /// `local` is the image that the node loaded from its own disk.
    pub async fn start(&self, local: Arc<MetadataImage>, image: Arc<MetadataImage>) {
        if self.parts.is_broker {
            let (parts, first) = (self.parts.clone(), image.clone());
            self.parts.offload.run(move || parts.reconciler.adopt(Transition { before: &local, after: &first })).await;
        }
        self.advance(image).await;
    }

    /// Applies `images` until cancelled.
    pub async fn run(self, mut images: watch::Receiver<Arc<MetadataImage>>, cancel: CancellationToken) {
        let mut retry_at = Instant::now() + RETRY_BACKOFF;
        loop {
            let image = images.borrow_and_update().clone();
            self.advance(image).await;
            let has_pending = !self.parts.pending_open.lock().is_empty();
            if !has_pending {
                retry_at = Instant::now() + RETRY_BACKOFF;
            }
            tokio::select! {
                () = cancel.cancelled() => return,
                changed = images.changed() => if changed.is_err() { return },
                () = sleep_until(retry_at), if has_pending => {
                    self.retry_open().await;
                    retry_at = Instant::now() + RETRY_BACKOFF;
                }
            }
        }
    }

    /// Retries the logs that failed to open.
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
        if steps != Plan::default() {
            let (parts, after) = (self.parts.clone(), after.clone());
            let work = move || parts.execute(steps, &before, &after);
            self.parts.offload.run(work).await;
        }
        self.published.send_replace(after);
    }
}

impl Parts {
    fn execute(&self, steps: Plan, before: &MetadataImage, image: &MetadataImage) {
        if steps.quotas {
            self.quotas.update(image);
        }
        if let Some(authorizer) = self.authorizer.as_ref().filter(|_| steps.acls) {
            authorizer.update(&image.acls);
        }
        if steps.broker_config {
            self.configure_broker(image);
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
        if !steps.remove.is_empty() || !steps.rename.is_empty() {
            self.opener.finish_abandoned();
        }
        for key in &steps.remove {
            self.partitions.remove(key.id, key.index);
        }
        self.reconciler.remove(Transition { before, after: image }, &steps.remove);
        self.rename(&steps.rename, image);
        for topic in &steps.deleted_topics {
            // The topic may have been recreated under the same name.
            if image.topics.by_name(topic).is_none() {
                self.metrics.topics.remove(topic);
            }
        }
        self.open(&steps.keep, image);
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
    }

    /// Waits until a partition can be updated. If its disk hangs, leaves the update to a retry and returns false.
    fn wait_or_defer(&self, partition: &Partition) -> bool {
        let is_unlocked = partition.wait_unlocked();
        if !is_unlocked {
            let (topic, id, index) = (partition.topic().into(), partition.topic_id(), partition.index());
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

    /// Closes the partitions of hidden or undeleted topics and renames their logs, along with any that failed before.
    fn rename(&self, keys: &[PartitionKey], image: &MetadataImage) {
        for key in keys {
            self.reconciler.queue_rename(key, self.partitions.remove(key.id, key.index).as_deref(), image);
        }
        for (topic_id, partition) in self.reconciler.rename_queued(image) {
            // Another replica can lead until a retry succeeds.
            self.misplaced.send(PlacedReplica { topic_id, partition, directory: LOST_DIRECTORY, anew: false }).ok();
        }
    }

    fn topic_config(&self, topic: &str, image: &MetadataImage) -> Arc<TopicConfig> {
        let mut config = self.config.topic(image.config(&ConfigResource::topic(topic)));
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
        self.config.apply_usable(dynamic);
        let threads = recovery_thread_count(&self.config.current(), self.offload);
        self.directories.open().iter().for_each(|dir| dir.set_recovery_threads(threads));
        tracing::info!("dynamic broker configuration changed");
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

    /// Chooses a log's directory: the one that holds it (even in quarantine), else the one in the metadata, else the
    /// one with the fewest logs. Returns `None` while a directory that may hold it is offline: an empty log created
    /// elsewhere would be mistaken for the original. `counts` has the logs per directory, once a call has needed them.
    fn choose_directory(
        &self,
        key: &PartitionKey,
        image: &MetadataImage,
        restorable: &Restorable,
        counts: &mut Option<Vec<usize>>,
    ) -> Option<usize> {
        let directories = &self.directories;
        let is_healthy =
            |dir_index: usize| directories.open().get(dir_index).is_some_and(|dir| !dir.health().is_poisoned());
        let name = (key.topic.clone(), key.index);
        if let Some(location) = directories.locations().get(&name) {
            return Some(location.dir_index).filter(|dir_index| is_healthy(*dir_index));
        }
        let partition = image.topics.any_by_id(&key.id).and_then(|topic| topic.partition(key.index));
        let assigned = partition.and_then(|partition| partition.directory(self.context.node_id)).unwrap_or(Uuid::ZERO);
        let named = directories.with_id(assigned);
        if named.is_none() && !assigned.is_zero() && !directories.failed().is_empty() {
            return None;
        }
        let restored = self.reconciler.restore(key, restorable).inspect_err(|error| {
            if self.pending_open.lock().insert(key.clone()) {
                tracing::error!(topic = %key.topic, partition = key.index, %error, "failed to restore a quarantined log");
            }
        });
        let restored = restored.ok()?;
        let counts = counts.get_or_insert_with(|| directories.log_counts());
        let requested = directories.take_requested_dir(&name);
        let dir_index = restored.or(requested).or(named).unwrap_or_else(|| directories.select_for_new_replica(counts));
        counts[dir_index] += 1;
        if restored.is_none() {
            self.reconciler.clear_name(key, &directories.open()[dir_index]);
        }
        // A restored log may be an old copy, so the controller must trust it no more than a new one.
        directories.locations().insert(name, LogLocation { dir_index, newly_created: true });
        Some(dir_index)
    }

    fn open(&self, keys: &[PartitionKey], image: &MetadataImage) {
        let mut configs = BTreeMap::new();
        let mut by_dir: BTreeMap<usize, Vec<(&PartitionKey, Arc<TopicConfig>)>> = BTreeMap::new();
        let restorable = LazyCell::new(|| self.reconciler.restorable());
        let mut counts = None;
        for key in keys.iter().filter(|key| self.partitions.any_by_id(key.id, key.index).is_none()) {
            if self.reconciler.awaits_rename(key) {
                self.pending_open.lock().insert(key.clone());
                continue;
            }
            let config = configs.entry(&key.topic).or_insert_with(|| self.topic_config(&key.topic, image)).clone();
            match self.choose_directory(key, image, &restorable, &mut counts) {
                Some(dir_index) => by_dir.entry(dir_index).or_default().push((key, config)),
                // A retry, which has been reported.
                None if self.pending_open.lock().contains(key) => {}
                None => {
                    tracing::warn!(topic = %key.topic, partition = key.index, "partition is offline: its log directory has failed");
                }
            }
        }
        for (dir_index, to_open) in by_dir {
            let request = |key: &PartitionKey, config: &TopicConfig| LogRequest {
                topic: key.topic.to_string(),
                partition: key.index,
                topic_id: Some(key.id),
                config: config.log.clone(),
                listener: Arc::new(NoListener),
            };
            let requests = to_open.iter().map(|(key, config)| request(key, config));
            let (dir, now_ms) = (&self.directories.open()[dir_index], self.clock.wall_ms());
            let Some(opened) = self.opener.open_logs((dir_index, dir), requests.collect(), now_ms, self.offload) else {
                self.pending_open.lock().extend(to_open.into_iter().map(|(key, _)| key.clone()));
                continue;
            };
            for ((key, config), mut log) in to_open.into_iter().zip(opened) {
                // The folder has changed since the node listed it.
                if matches!(log, Err(OpenLogError::Log(OpenError::TopicIdMismatch { .. }))) {
                    self.reconciler.clear_name(key, dir);
                    let location = LogLocation { dir_index, newly_created: true };
                    self.directories.locations().insert((key.topic.clone(), key.index), location);
                    log = dir.open_log(request(key, &config), now_ms);
                }
                if let Ok(log) = &log {
                    self.report_if_replaced(key, log, dir, image);
                }
                self.on_log_opened(key, config, log, dir, image);
            }
        }
    }

    /// Returns the partitions that failed to open and are still assigned to this node.
    fn still_pending(&self, image: &MetadataImage) -> Vec<PartitionKey> {
        let is_assigned = |key: &PartitionKey| {
            let topic = image.topics.any_by_id(&key.id).filter(|topic| topic.name == key.topic);
            let partition = topic.and_then(|topic| topic.partition(key.index));
            partition.is_some_and(|partition| partition.replicas.contains(&self.context.node_id))
        };
        let mut pending_open = self.pending_open.lock();
        pending_open.retain(is_assigned);
        pending_open.iter().cloned().collect()
    }

    /// Reports an empty log that replaces one in a lost directory, so that the replica stops being an eligible leader.
    ///
    /// The test uses only what is on disk, because an earlier process may have created the log and stopped before it
    /// reported it. A broker neither fetches nor checkpoints high watermarks until the controller has this report.
    fn report_if_replaced(&self, key: &PartitionKey, log: &Arc<Log>, dir: &LogDir, image: &MetadataImage) {
        let partition = image.topics.any_by_id(&key.id).and_then(|topic| topic.partition(key.index));
        let assigned = partition.and_then(|partition| partition.directory(self.context.node_id));
        let is_lost = assigned.is_some_and(|id| !id.is_zero() && self.directories.with_id(id).is_none());
        if is_lost && log.log_end_offset() == 0 && dir.high_watermark(&key.topic, key.index).is_none() {
            let replica = ShortReplica { topic_id: key.id, partition: key.index, certain: true };
            self.losses.send(DetectedLoss { replica, log: log.clone() }).ok();
            if partition.is_some_and(|partition| partition.replicas.len() == 1) {
                log.report_uncertain_end();
            }
        }
    }

    fn on_log_opened(
        &self,
        key: &PartitionKey,
        config: Arc<TopicConfig>,
        log: Result<Arc<Log>, OpenLogError>,
        dir: &LogDir,
        image: &MetadataImage,
    ) {
        match log {
            Ok(log) => {
                self.pending_open.lock().remove(key);
                let name = PartitionName { topic: Arc::from(&*key.topic), topic_id: key.id, index: key.index };
                let counts = if is_hidden(&key.topic) { Arc::default() } else { self.metrics.topics.topic(&key.topic) };
                if let Some(assigned) = image.topics.any_by_id(&key.id).and_then(|topic| topic.partition(key.index)) {
                    log.suspect_epochs_above(assigned.leader_epoch);
                }
                let lost_until = log.loss().and_then(|loss| loss.until);
                let missing = self.check_loss(key, &config, &log, dir);
                let opened_end = self.opened_end(key, missing, dir, image);
                self.keep_lost_offsets(key, &log, lost_until, image);
                let partition = Partition::new(name, self.context.clone(), log, config, counts);
                partition.set_opened_end(opened_end);
                partition.record_tombstone_retention(self.clock.wall_ms());
                if missing == Some(MissingRecords::Suspected) {
                    partition.suspect_end();
                }
                partition.set_queue_config(TopicQueue::of(image, &key.topic));
                partition.set_schema_validation(SchemaValidation::of(image, &key.topic));
                self.set_remote(&partition, image);
                if let Some(known) = dir.high_watermark(&key.topic, key.index) {
                    partition.remember_committed(known, dir.last_shutdown() == LastShutdown::Unclean);
                }
                self.partitions.insert(partition);
            }
            Err(error) if error.is_transient() && !self.pending_open.lock().insert(key.clone()) => {
                tracing::debug!(topic = %key.topic, partition = key.index, %error, "partition is still offline: failed to open its log; retrying");
            }
            Err(error) => {
                tracing::error!(topic = %key.topic, partition = key.index, %error, "partition is offline: failed to open its log");
                if !error.is_transient() {
                    // Notify the controller so that another replica can lead.
                    let (topic_id, partition) = (key.id, key.index);
                    let lost = PlacedReplica { topic_id, partition, directory: LOST_DIRECTORY, anew: false };
                    // A controller-only node has no receiver, but no replicas either.
                    self.misplaced.send(lost).ok();
                }
            }
        }
    }

    /// Checks that a log still has every record it acknowledged. If not, persists a loss marker before the log is used,
    /// and reports the loss.
    fn check_loss(
        &self,
        key: &PartitionKey,
        config: &TopicConfig,
        log: &Arc<Log>,
        dir: &LogDir,
    ) -> Option<MissingRecords> {
        let opened = Opened {
            end: log.log_end_offset(),
            committed: dir.high_watermark(&key.topic, key.index),
            loss: log.loss(),
            after_crash: dir.last_shutdown() == LastShutdown::Unclean,
            page_cache: config.log.durability == Durability::PageCache,
        };
        let missing = returning::missing_records(&opened);
        let marked = match missing {
            None => {
                self.clear_loss_marker(log);
                return None;
            }
            Some(MissingRecords::Until(until)) => log.note_loss(until),
            Some(MissingRecords::Suspected) => Ok(()),
        };
        let certain = log.loss().is_some_and(|loss| loss.until.is_some_and(|until| until > opened.end));
        tracing::error!(
            topic = %key.topic, partition = key.index, end = opened.end, loss = ?log.loss(), marker_error = ?marked.err(), certain,
            "log is corrupt: acknowledged records may be missing from its end; the replica is treated as out of \
             sync"
        );
        self.context.counts.short_logs.add(1);
        let replica = ShortReplica { topic_id: key.id, partition: key.index, certain };
        // A controller-only node has no receiver, but no replicas either.
        self.losses.send(DetectedLoss { replica, log: log.clone() }).ok();
        missing
    }

    fn opened_end(
        &self,
        key: &PartitionKey,
        missing: Option<MissingRecords>,
        dir: &LogDir,
        image: &MetadataImage,
    ) -> OpenedEnd {
        let assigned = image.topics.any_by_id(&key.id).and_then(|topic| topic.partition(key.index));
        let is_eligible = assigned.is_some_and(|assigned| log_end::is_eligible(assigned, self.context.node_id));
        OpenedEnd::new(dir.last_shutdown() == LastShutdown::Unclean, missing, is_eligible)
    }

    /// Keeps the offsets of lost records as a hole, unless a leader, a mirror or the object store will supply them.
    fn keep_lost_offsets(&self, key: &PartitionKey, log: &Log, until: Option<i64>, image: &MetadataImage) {
        let Some(until) = until else { return };
        let assigned = image.topics.any_by_id(&key.id).and_then(|topic| topic.partition(key.index));
        let is_only_copy = assigned.is_some_and(|assigned| assigned.replicas.len() == 1)
            && !image.topics.mirrors().is_read_only(key.id)
            && RemoteLog::of(&self.remote_store, image, &key.topic, (key.id, key.index)).is_none();
        if is_only_copy && let Err(error) = log.keep_lost_offsets(until, self.clock.wall_ms()) {
            tracing::error!(log = log.name(), %error, "cannot reserve the offsets of lost records; new records may get them");
        }
    }

    fn clear_loss_marker(&self, log: &Log) {
        if let Err(error) = log.forget_loss() {
            tracing::warn!(log = log.name(), %error, "failed to remove the data loss marker; the loss will be reported again at the next startup");
        }
    }

    fn assign(&self, key: &PartitionKey, image: &MetadataImage) {
        let partition = self.partitions.any_by_id(key.id, key.index).filter(|partition| self.wait_or_defer(partition));
        let topic = image.topics.any_by_id(&key.id);
        let assigned = topic.and_then(|topic| topic.partition(key.index));
        if let (Some(partition), Some(assigned)) = (partition, assigned) {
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
            if let Err(error) = partition.adopt_remote(&assignment(assigned)) {
                return self.await_space(key, &partition, "continue after its tiered records", &error);
            }
            partition.assign(assignment(assigned), self.clock.monotonic());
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

    /// Reports a replica's directory to the controller if the metadata differs.
    fn report_directory(&self, key: &PartitionKey, assigned: &PartitionImage) {
        let location = self.directories.locations().get(&(key.topic.clone(), key.index)).copied();
        let Some(LogLocation { dir_index, newly_created: anew }) = location else { return };
        let Some(dir) = self.directories.open().get(dir_index) else { return };
        let (known, directory) = (assigned.directory(self.context.node_id), dir.directory_id());
        if !dir.health().is_poisoned() && known.is_some_and(|known| known != directory) {
            let placed = PlacedReplica { topic_id: key.id, partition: key.index, directory, anew };
            // A controller-only node has no receiver, but no replicas either.
            self.misplaced.send(placed).ok();
        }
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
