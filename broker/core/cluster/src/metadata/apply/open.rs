//! Opens the partitions that an image assigns to this node.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use goatq_config::TopicConfig;
use goatq_config::queue::TopicQueue;
use goatq_config::schemas::SchemaValidation;
use goatq_metadata::decide::directories::PlacedReplica;
use goatq_metadata::image::{LOST_DIRECTORY, MetadataImage};
use goatq_metadata::topic_name::is_hidden;
use goatq_partition::directories::LogLocation;
use goatq_partition::replication::returning::MissingRecords;
use goatq_partition::{Partition, PartitionName};
use goatq_storage::commit::group_commit::NoListener;
use goatq_storage::config::{Durability, LogConfig};
use goatq_storage::error::OpenError;
use goatq_storage::log::Log;
use goatq_storage::log_dir::{LastShutdown, LogDir, LogRequest, OpenLogError};

use super::Parts;
use crate::metadata::plan::PartitionKey;

impl Parts {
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
                config: LogConfig { durability: self.written_with(key, config, image), ..config.log.clone() },
                listener: Arc::new(NoListener),
            };
            let requests = to_open.iter().map(|(key, config, _)| (PartitionKey::clone(key), request(key, config)));
            let dir = &self.directories.open()[dir_index];
            let now_ms = self.clock.wall_ms();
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
                let page_cache = self.written_with(key, &config, image) == Durability::PageCache;
                let missing = self.check_loss(key, page_cache, &log, dir);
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
                let after_crash = dir.last_shutdown() == LastShutdown::Unclean;
                if !(after_crash && page_cache)
                    && let Some(known) = dir.high_watermark(&key.topic, key.index)
                {
                    partition.remember_committed(known, after_crash);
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
                    let topic_id = key.id;
                    let partition = key.index;
                    let lost = PlacedReplica { topic_id, partition, directory: LOST_DIRECTORY, anew: false };
                    // A controller-only node has no receiver, but no replicas either.
                    self.misplaced.send(lost).ok();
                }
            }
        }
    }
}
