//! Opens the partitions that an image assigns to this node, and reports those that have lost records.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use goatq_config::TopicConfig;
use goatq_config::queue::TopicQueue;
use goatq_config::schemas::SchemaValidation;
use goatq_controller::decide::directories::PlacedReplica;
use goatq_controller::decide::losses::ShortReplica;
use goatq_controller::image::{LOST_DIRECTORY, MetadataImage};
use goatq_controller::topic_name::is_hidden;
use goatq_partition::directories::LogLocation;
use goatq_partition::remote::RemoteLog;
use goatq_partition::replication::log_end::{self, OpenedEnd};
use goatq_partition::replication::returning::{self, MissingRecords, Opened};
use goatq_partition::{Partition, PartitionName};
use goatq_protocol::Uuid;
use goatq_storage::commit::group_commit::NoListener;
use goatq_storage::config::Durability;
use goatq_storage::error::OpenError;
use goatq_storage::log::Log;
use goatq_storage::log_dir::{LastShutdown, LogDir, LogRequest, OpenLogError};

use super::Parts;
use crate::lifecycle::DetectedLoss;
use crate::metadata::plan::PartitionKey;
use crate::metadata::reconcile::Restorable;

impl Parts {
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

    pub(super) fn open(&self, keys: &[PartitionKey], before: &Arc<MetadataImage>, image: &MetadataImage) {
        let mut configs = BTreeMap::new();
        let mut by_dir: BTreeMap<usize, Vec<_>> = BTreeMap::new();
        let restorable = LazyCell::new(|| self.reconciler.restorable());
        let mut counts = None;
        for key in keys.iter().filter(|key| self.partitions.any_by_id(key.id, key.index).is_none()) {
            let since = self.opening.lock().remove(key).unwrap_or_else(|| before.clone());
            if self.closing.lock().holds_back(key) {
                self.opening.lock().insert(key.clone(), since);
                continue;
            }
            if self.reconciler.awaits_rename(key) {
                self.pending_open.lock().insert(key.clone());
                continue;
            }
            let config = configs.entry(&key.topic).or_insert_with(|| self.topic_config(&key.topic, image)).clone();
            match self.choose_directory(key, image, &restorable, &mut counts) {
                Some(dir_index) => by_dir.entry(dir_index).or_default().push((key, config, since)),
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
            let requests = to_open.iter().map(|(key, config, _)| (PartitionKey::clone(key), request(key, config)));
            let (dir, now_ms) = (&self.directories.open()[dir_index], self.clock.wall_ms());
            self.opener.open_logs((dir_index, dir), requests.collect(), now_ms, self.offload);
            for (key, config, since) in to_open {
                let Some(mut log) = self.opener.take(key) else {
                    if dir.health().stall().is_stalled() {
                        self.pending_open.lock().insert(key.clone());
                    } else {
                        self.opening.lock().insert(key.clone(), since);
                    }
                    continue;
                };
                // The folder has changed since the node listed it.
                if matches!(log, Err(OpenLogError::Log(OpenError::TopicIdMismatch { .. }))) {
                    self.reconciler.clear_name(key, dir);
                    let location = LogLocation { dir_index, newly_created: true };
                    self.directories.locations().insert((key.topic.clone(), key.index), location);
                    log = dir.open_log(request(key, &config), now_ms);
                }
                if let Ok(log) = &log {
                    // The config may have changed while the log was opened.
                    log.reconfigure(config.log.clone());
                    self.report_if_replaced(key, log, dir, image);
                }
                self.on_log_opened(key, config, log, dir, image);
            }
        }
    }

    /// Returns the partitions that are not open yet and are still assigned to this node.
    pub(super) fn still_pending(&self, image: &MetadataImage) -> Vec<PartitionKey> {
        let is_assigned = |key: &PartitionKey| {
            let topic = image.topics.any_by_id(&key.id).filter(|topic| topic.name == key.topic);
            let partition = topic.and_then(|topic| topic.partition(key.index));
            partition.is_some_and(|partition| partition.replicas.contains(&self.context.node_id))
        };
        let mut pending_open = self.pending_open.lock();
        pending_open.retain(is_assigned);
        let opening = self.opening.lock();
        pending_open.iter().filter(|key| !opening.contains_key(key)).chain(opening.keys()).cloned().collect()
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
}
