//! Judges whether a log that has just been opened has lost records, and reports the loss.

use std::sync::Arc;

use goatq_config::TopicConfig;
use goatq_metadata::decide::losses::ShortReplica;
use goatq_metadata::durability::Marks;
use goatq_metadata::image::MetadataImage;
use goatq_partition::remote::RemoteLog;
use goatq_partition::replication::log_end::{self, OpenedEnd};
use goatq_partition::replication::returning::{self, MissingRecords, Opened};
use goatq_storage::config::Durability;
use goatq_storage::log::Log;
use goatq_storage::log_dir::{LastShutdown, LogDir};

use super::Parts;
use crate::lifecycle::DetectedLoss;
use crate::metadata::plan::PartitionKey;

impl Parts {
    /// Reports an empty log that replaces one in a lost directory, so that the replica stops being an eligible leader.
    ///
    /// The test uses only what is on disk, because an earlier process may have created the log and stopped before it
    /// reported it. A broker neither fetches nor checkpoints high watermarks until the controller has this report.
    pub(super) fn report_if_replaced(&self, key: &PartitionKey, log: &Arc<Log>, dir: &LogDir, image: &MetadataImage) {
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

    /// Returns the durability of a log's last records. The topic may have left `page-cache` while this node was down.
    pub(super) fn written_with(&self, key: &PartitionKey, config: &TopicConfig, image: &MetadataImage) -> Durability {
        match Marks::of(image, (key.id, key.index)).former_syncs(self.context.node_id) {
            Some(0) => Durability::PageCache,
            _ => config.log.durability,
        }
    }

    /// Checks that a log still has every record it acknowledged. If not, persists a loss marker before the log is used,
    /// and reports the loss.
    pub(super) fn check_loss(
        &self,
        key: &PartitionKey,
        page_cache: bool,
        log: &Arc<Log>,
        dir: &LogDir,
    ) -> Option<MissingRecords> {
        let opened = Opened {
            end: log.log_end_offset(),
            committed: dir.high_watermark(&key.topic, key.index),
            loss: log.loss(),
            after_crash: dir.last_shutdown() == LastShutdown::Unclean,
            page_cache,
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

    pub(super) fn opened_end(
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
    pub(super) fn keep_lost_offsets(&self, key: &PartitionKey, log: &Log, until: Option<i64>, image: &MetadataImage) {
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
