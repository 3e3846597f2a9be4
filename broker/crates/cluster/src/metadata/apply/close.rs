//! Closes the partitions that leave this node or change their name, and deletes or renames their logs.
//!
//! A log that a slow disk is still opening can be neither deleted nor renamed. That step is then postponed, and so are
//! all later ones, because they may concern the same names. The applier goes on with leader changes meanwhile.

use std::sync::Arc;
use std::time::Duration;

use goatq_controller::decide::directories::PlacedReplica;
use goatq_controller::image::{LOST_DIRECTORY, MetadataImage};
use goatq_partition::Partition;

use super::Parts;
use crate::metadata::plan::PartitionKey;
use crate::metadata::reconcile::Transition;

/// The most images whose steps are postponed. Beyond that, the applier waits for the disk.
const MAX_POSTPONED: usize = 256;

/// The partitions that one image has closed.
pub(super) struct Closed {
    pub(super) before: Arc<MetadataImage>,
    after: Arc<MetadataImage>,
    removed: Vec<PartitionKey>,
    /// Those of hidden or undeleted topics, under their old names.
    renamed: Vec<(PartitionKey, Option<Arc<Partition>>)>,
}

impl Closed {
    fn keys(&self) -> impl Iterator<Item = &PartitionKey> {
        self.removed.iter().chain(self.renamed.iter().map(|(key, _)| key))
    }
}

impl Parts {
    /// Returns the removed partitions whose logs are in nobody's way, and are left for [`Self::remove`].
    pub(super) fn close(
        &self,
        remove: Vec<PartitionKey>,
        rename: Vec<PartitionKey>,
        before: &Arc<MetadataImage>,
        after: &Arc<MetadataImage>,
    ) -> Vec<PartitionKey> {
        let close = |key: &PartitionKey| {
            self.opening.lock().remove(key);
            self.partitions.remove(key.id, key.index)
        };
        for key in &remove {
            close(key);
        }
        let renamed = rename.iter().map(|key| (key.clone(), close(key))).collect();
        let closed = Closed { before: before.clone(), after: after.clone(), removed: remove, renamed };
        if !self.finish_postponed() || self.is_opening(&closed) {
            if closed.keys().next().is_some() {
                self.postponed.lock().push_back(closed);
            }
            return Vec::new();
        }
        let is_in_the_way = |key: &PartitionKey| {
            let is_name_reused = after.topics.any_by_name(&key.topic).is_some_and(|topic| topic.id != key.id);
            is_name_reused || self.reconciler.awaits_rename(key)
        };
        let (in_the_way, others) = closed.removed.into_iter().partition(is_in_the_way);
        self.free_names(Closed { removed: in_the_way, ..closed });
        others
    }

    /// Runs the postponed steps that no longer need to wait. Returns whether none is left.
    pub(super) fn finish_postponed(&self) -> bool {
        let mut postponed = self.postponed.lock();
        while let Some(closed) = postponed.pop_front() {
            if postponed.len() < MAX_POSTPONED && self.is_opening(&closed) {
                postponed.push_front(closed);
                return false;
            }
            self.free_names(closed);
        }
        true
    }

    /// Returns whether a postponed step concerns this partition's log, or another of its name.
    pub(super) fn is_postponed(&self, key: &PartitionKey) -> bool {
        let concerns =
            |other: &PartitionKey| other.index == key.index && (other.id == key.id || other.topic == key.topic);
        self.postponed.lock().iter().flat_map(Closed::keys).any(concerns)
    }

    /// Deletes or quarantines the logs of closed partitions.
    pub(super) fn remove(&self, images: Transition<'_>, keys: &[PartitionKey]) {
        keys.iter().for_each(|key| self.opener.forget(key));
        self.reconciler.remove(images, keys);
    }

    fn is_opening(&self, closed: &Closed) -> bool {
        closed.keys().any(|key| !self.opener.wait_for(key, Duration::ZERO))
    }

    /// Removes and renames the logs. Also retries the renames that have failed before.
    fn free_names(&self, Closed { before, after, removed, renamed }: Closed) {
        self.remove(Transition { before: &before, after: &after }, &removed);
        for (key, partition) in renamed {
            self.opener.forget(&key);
            self.reconciler.queue_rename(&key, partition.as_deref(), &after);
        }
        for (topic_id, partition) in self.reconciler.rename_queued(&after) {
            // Another replica can lead until a retry succeeds.
            self.misplaced.send(PlacedReplica { topic_id, partition, directory: LOST_DIRECTORY, anew: false }).ok();
        }
    }
}
