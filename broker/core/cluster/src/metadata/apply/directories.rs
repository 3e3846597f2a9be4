//! Chooses the log directory of each replica, and reports it to the controller.

use goatq_metadata::decide::directories::PlacedReplica;
use goatq_metadata::image::{MetadataImage, PartitionImage};
use goatq_partition::directories::LogLocation;
use goatq_protocol::Uuid;

use super::Parts;
use crate::metadata::plan::PartitionKey;
use crate::metadata::reconcile::Restorable;

impl Parts {
    /// Chooses a log's directory: the one that holds it (even in quarantine), else the one in the metadata, else the
    /// one with the fewest logs. Returns `None` while a directory that may hold it is offline: an empty log created
    /// elsewhere would be mistaken for the original. `counts` has the logs per directory, once a call has needed them.
    pub(super) fn choose_directory(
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

    /// Reports a replica's directory to the controller if the metadata differs.
    pub(super) fn report_directory(&self, key: &PartitionKey, assigned: &PartitionImage) {
        let location = self.directories.locations().get(&(key.topic.clone(), key.index)).copied();
        let Some(LogLocation { dir_index, newly_created: anew }) = location else { return };
        let Some(dir) = self.directories.open().get(dir_index) else { return };
        let known = assigned.directory(self.context.node_id);
        let directory = dir.directory_id();
        if !dir.health().is_poisoned() && known.is_some_and(|known| known != directory) {
            let placed = PlacedReplica { topic_id: key.id, partition: key.index, directory, anew };
            // A controller-only node has no receiver, but no replicas either.
            self.misplaced.send(placed).ok();
        }
    }
}
