//! Renames the logs of topics that were hidden or undeleted.
//!
//! Every log passes through its topic's hidden name, because a broker that was down may find that two topics have
//! swapped names. A log that cannot be renamed stays offline, and no other log opens under its old or new name: an empty
//! log must never stand in for it.

use std::collections::{BTreeMap, BTreeSet};

use bytestring::ByteString;
use goatq_metadata::image::MetadataImage;
use goatq_metadata::topic_name::hidden;
use goatq_partition::Partition;
use goatq_protocol::{PartitionId, Uuid};

use super::{LogLocation, PartitionKey, Reconciler, ReplicaName};

/// The logs whose folder has another name than their topic. They have no entry in `Directories::locations`.
#[derive(Default)]
pub struct Misnamed {
    logs: BTreeMap<PartitionId, (ByteString, LogLocation)>,
    /// The names of their folders.
    folders: BTreeSet<ReplicaName>,
    /// Those whose failure has been reported.
    failed: BTreeSet<PartitionId>,
}

impl Misnamed {
    pub(super) fn insert(&mut self, replica: PartitionId, folder: ByteString, home: LogLocation) {
        self.folders.insert((folder.clone(), replica.1));
        self.logs.insert(replica, (folder, home));
    }

    pub(super) fn contains(&self, replica: PartitionId) -> bool {
        self.logs.contains_key(&replica)
    }

    fn take(&mut self, replica: PartitionId) -> Option<(ByteString, LogLocation)> {
        let (folder, home) = self.logs.remove(&replica)?;
        self.folders.remove(&(folder.clone(), replica.1));
        Some((folder, home))
    }
}

fn current_name(image: &MetadataImage, id: Uuid) -> ByteString {
    image.topics.any_by_id(&id).map_or_else(|| hidden(id), |topic| topic.name.clone())
}

impl Reconciler {
    /// Forgets where a replica's log is. Returns its key, with the name that the folder has, and its location.
    pub(super) fn take_location(&self, key: &PartitionKey) -> Option<(PartitionKey, LogLocation)> {
        let named = || Some((key.topic.clone(), self.directories.remove_replica(&(key.topic.clone(), key.index))?));
        let (topic, home) = self.misnamed.lock().take((key.id, key.index)).or_else(named)?;
        Some((PartitionKey { topic, ..*key }, home))
    }

    /// Marks a log for [`Self::rename_queued`]. `key` has the old name, and `closed` is the partition if it was open.
    pub fn queue_rename(&self, key: &PartitionKey, closed: Option<&Partition>, image: &MetadataImage) {
        let had_log = closed.is_some() || self.misnamed.lock().contains((key.id, key.index));
        let Some((key, home)) = self.take_location(key) else { return };
        let dir = &self.directories.open()[home.dir_index];
        if !had_log && home.newly_created && dir.folder(&key.topic, key.index).is_none() {
            // The folder could not be created, as on a full disk. The log starts under its new name.
            return dir.rename_vanished((&key.topic, &current_name(image, key.id)), key.index);
        }
        if let Some(partition) = closed.filter(|partition| partition.is_replicated()) {
            dir.set_high_watermarks([(partition.log().name(), partition.durable_high_watermark())].into_iter());
        }
        self.misnamed.lock().insert((key.id, key.index), key.topic, home);
    }

    /// Returns whether a log must not be opened yet, because it or a log with its name has not been renamed.
    pub fn awaits_rename(&self, key: &PartitionKey) -> bool {
        let misnamed = self.misnamed.lock();
        misnamed.contains((key.id, key.index)) || misnamed.folders.contains(&(key.topic.clone(), key.index))
    }

    /// Gives the marked logs their topics' names. Returns the replicas for which that has failed for the first time.
    pub fn rename_queued(&self, image: &MetadataImage) -> Vec<PartitionId> {
        let misnamed = &mut *self.misnamed.lock();
        let name_of = |id| current_name(image, id);
        self.rename_each(misnamed, hidden, name_of);
        self.rename_each(misnamed, name_of, name_of);
        let reported = std::mem::replace(&mut misnamed.failed, misnamed.logs.keys().copied().collect());
        misnamed.failed.difference(&reported).copied().collect()
    }

    /// Renames each log to `next_name`, and releases those that then have their `final_name`.
    fn rename_each(
        &self,
        misnamed: &mut Misnamed,
        next_name: impl Fn(Uuid) -> ByteString,
        final_name: impl Fn(Uuid) -> ByteString,
    ) {
        let mut batches: BTreeMap<_, Vec<i32>> = BTreeMap::new();
        for (&(id, index), (folder, home)) in &misnamed.logs {
            // After a failure each log is tried by itself, so that it does not hold up the others.
            let retry = misnamed.failed.contains(&(id, index)).then_some(index);
            batches.entry((id, folder.clone(), home.dir_index, retry)).or_default().push(index);
        }
        for ((id, from, dir_index, retry), mut indexes) in batches {
            let dir = &self.directories.open()[dir_index];
            let to = next_name(id);
            // After a failure the topic may have returned to the folder's name.
            if from == to && to == final_name(id) {
                for index in
                    indexes.extract_if(.., |index| dir.log(&to, *index).is_none() && dir.folder(&to, *index).is_some())
                {
                    self.directories
                        .locations()
                        .extend(misnamed.take((id, index)).map(|(_, home)| ((to.clone(), index), home)));
                }
            }
            indexes.retain(|index| !misnamed.folders.contains(&(to.clone(), *index)));
            if indexes.is_empty() {
                continue;
            }
            indexes.iter().for_each(|&index| self.clear_name(&PartitionKey { topic: to.clone(), id, index }, dir));
            let renamed = dir.rename_logs((&from, &to), &indexes, self.clock.wall_ms(), |index| {
                match misnamed.take((id, index)) {
                    Some((_, home)) if to != final_name(id) => misnamed.insert((id, index), to.clone(), home),
                    Some((_, home)) => drop(self.directories.locations().insert((to.clone(), index), home)),
                    None => {}
                }
            });
            if let (Err(error), None) = (renamed, retry) {
                tracing::error!(dir = %dir.path().display(), %from, %to, %error,
                    "failed to rename the logs of a deleted or undeleted topic; they are offline until a retry succeeds");
            }
        }
    }

    /// Makes the replicas whose folder vanished under an earlier name report their loss. Call it at start-up.
    pub(super) fn rename_vanished(&self, image: &MetadataImage, is_found: impl Fn(&ReplicaName) -> bool) {
        for deletion in image.topics.deletions().iter() {
            let name = &deletion.current_name;
            let hidden = hidden(deletion.topic_id);
            let count = image.topics.any_by_name(name).map_or(0, |topic| topic.partition_count());
            for index in (0..count).filter(|index| !is_found(&(name.clone(), *index))) {
                let Some(assigned) = self.assignment(image, name, index) else { continue };
                for dir in self.directories.open().iter().filter(|dir| dir.folder(name, index).is_none()) {
                    // A folder whose topic id is corrupt cannot follow the rename, so it was quarantined.
                    let mut unidentified = dir.quarantined();
                    unidentified.retain(|folder| folder.topic_id.is_none() && folder.partition == index);
                    for from in deletion.former_names.iter().chain([&hidden]) {
                        dir.rename_vanished((from, name), index);
                        if unidentified.iter().any(|folder| folder.topic == **from) {
                            self.suspect_vanished(dir, name, index, assigned);
                        }
                    }
                }
            }
        }
    }
}
