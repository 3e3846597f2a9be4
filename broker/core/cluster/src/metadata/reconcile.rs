//! Decides what happens to logs on disk that the metadata does not assign to this broker.
//!
//! 1. A log is deleted only if this cluster committed the deletion of its topic id, or a reassignment that removed this
//!    replica, and the node has not acted on that record before. A folder that is present although the node had already
//!    replayed the removal may have been restored from a backup.
//! 2. Every other such log is quarantined, and so is each surplus copy of an assigned log.
//! 3. A quarantined log is restored when its topic id and partition are assigned here and it is the node's only copy.
//! 4. A log follows its topic id to a new name when the topic is hidden or undeleted; see [`rename`].
//! 5. An empty log that may replace a missing one reports a loss, so that it does not lead in place of a good copy.
//!
//! All methods block.

mod rename;

use std::collections::BTreeMap;
use std::sync::Arc;

use goatq_metadata::entropy::Entropy;
use goatq_metadata::image::{MetadataImage, PartitionImage};
use goatq_metadata::planted::Planted;
use goatq_partition::directories::{Directories, LogLocation, ReplicaName};
use goatq_partition::replication::log_end::is_eligible;
use goatq_protocol::Uuid;
use goatq_runtime::clock::Clock;
use goatq_storage::log_dir::{FoundPartition, LogDir, LogFolder};
use parking_lot::Mutex;

use super::plan::PartitionKey;

const REMEDY: &str = "goatQ neither serves nor deletes a quarantined log. It may be the only copy of its records. Read \
                      it with `goatq log dump`, or see docs/operate/quarantine.md to put it back into service";
const NO_REMOVAL: &str = "it is not assigned to this broker, and no deletion or reassignment is pending for it";
const OTHER_TOPIC: &str = "the topic of this name has another topic id";
const DUPLICATE: &str = "another log directory holds the copy in use";
const NO_SOURCE: &str = "it is an unfinished copy of a log that no other log directory holds";

/// Two images: removals between them are evidence, earlier ones are not.
#[derive(Clone, Copy)]
pub struct Transition<'a> {
    pub before: &'a MetadataImage,
    pub after: &'a MetadataImage,
}

/// Complete quarantined logs by topic id and partition, each with the index of its log directory.
pub(super) type Restorable = BTreeMap<(Uuid, i32), Vec<(usize, LogFolder)>>;

/// See the module.
pub struct Reconciler {
    pub node_id: i32,
    pub directories: Arc<Directories>,
    pub clock: Arc<dyn Clock>,
    pub entropy: Mutex<Entropy>,
    pub planted: Option<Planted>,
    pub misnamed: Mutex<rename::Misnamed>,
}

impl Reconciler {
    /// Matches the folders found at start-up with the metadata. `images.before` is what the node had on its own disk.
    pub fn adopt(&self, images: Transition<'_>) {
        let dirs = self.directories.open();
        let mut copies: BTreeMap<ReplicaName, Vec<(usize, &FoundPartition, &PartitionImage)>> = BTreeMap::new();
        for (at, dir) in dirs.iter().enumerate() {
            let logs = dir.quarantined().len();
            if logs > 0 {
                tracing::warn!(dir = %dir.path().display(), logs, "found quarantined logs (*-stray). {REMEDY}");
            }
            let mut removed = Vec::new();
            for found @ FoundPartition { topic, partition, .. } in dir.found() {
                let topic_id = &dir.correct_topic_id(found, images.after.topics.id_of(topic));
                let deletion = topic_id.and_then(|id| images.after.topics.deletions().get(id));
                let current_name = deletion.map_or(topic.as_str(), |deletion| &deletion.current_name);
                let earlier_id = id_in(images.before, topic);
                let current_id = id_in(images.after, current_name);
                // A crash during creation leaves a folder without an id.
                let is_current = topic_id.or(earlier_id).is_none_or(|id| Some(id) == current_id);
                match self.assignment(images.after, current_name, *partition) {
                    Some(assigned) if is_current => {
                        let name = (current_name.into(), *partition);
                        copies.entry(name).or_default().push((at, found, assigned));
                    }
                    _ if self.may_delete(images, *topic_id, *partition) => {
                        removed.extend(self.prepare_deletion(images.after, dir, *topic_id, (topic, *partition)));
                    }
                    Some(assigned) => {
                        let displaced = *topic_id != earlier_id;
                        // The node may have stopped before it deleted a former topic's log. The checkpoints are then
                        // that log's, so a loss is only possible. An only replica keeps them, and reuses no offset.
                        let ever = Transition { before: &MetadataImage::default(), ..images };
                        let is_former = assigned.replicas.len() > 1 && self.may_delete(ever, *topic_id, *partition);
                        self.quarantine(dir, (topic, *partition), displaced && !is_former, OTHER_TOPIC);
                        if displaced {
                            self.suspect_vanished(dir, current_name, *partition, assigned);
                        }
                    }
                    // A folder without an id may belong to a renamed topic, whose next log needs the checkpoints.
                    None => self.quarantine(dir, (topic, *partition), topic_id.is_none(), NO_REMOVAL),
                }
            }
            self.delete(dir, &removed);
        }
        self.rename_vanished(images.after, |name| copies.contains_key(name));
        for dir in dirs {
            dir.retain_vanished(|topic, partition| self.may_have_lost(images, topic, partition));
        }
        self.suspect_unlisted(images.after, |name| copies.contains_key(name));
        for (name, mut copies) in copies {
            // After a move between directories the copy that has moved more often is the newer one. Otherwise the
            // metadata names the directory.
            copies.sort_by_key(|&(at, found, assigned)| {
                let is_named = assigned.directory(self.node_id) == Some(dirs[at].directory_id());
                std::cmp::Reverse((
                    dirs[at].moves(&found.topic, name.1),
                    is_named,
                    found.topic_id.is_some(),
                    name.0 == found.topic,
                ))
            });
            let Some((&(at, found, _), surplus)) = copies.split_first() else { continue };
            surplus
                .iter()
                .for_each(|(at, copy, _)| self.quarantine(&dirs[*at], (&copy.topic, name.1), false, DUPLICATE));
            let home = LogLocation { dir_index: at, newly_created: false };
            match found.topic_id.filter(|_| name.0 != found.topic) {
                Some(id) => self.misnamed.lock().insert((id, name.1), found.topic.as_str().into(), home),
                None => drop(self.directories.locations().insert(name, home)),
            }
        }
        for (at, dir) in dirs.iter().enumerate().filter(|(_, dir)| !dir.found_futures().is_empty()) {
            if let Err(error) = self.adopt_futures(images, at, dir) {
                tracing::error!(dir = %dir.path().display(), %error, "failed to resume moves between log directories");
            }
        }
    }

    /// Returns whether the checkpoints of a missing log may describe the replica that has its name now. The earlier image
    /// may be outdated, so a replica that could lead keeps them even if its topic has another id.
    fn may_have_lost(&self, images: Transition<'_>, topic: &str, partition: i32) -> bool {
        let Some(assigned) = self.assignment(images.after, topic, partition) else { return false };
        let could_lead = is_eligible(assigned, self.node_id) || assigned.isr.is_empty();
        could_lead || id_in(images.before, topic).is_none_or(|id| Some(id) == id_in(images.after, topic))
    }

    /// Applies rule 5 where the checkpoints cannot tell which logs a directory had. They may be lost. Or a log has moved
    /// to a directory that is gone, and the controller never learned of the move.
    fn suspect_unlisted(&self, image: &MetadataImage, is_found: impl Fn(&ReplicaName) -> bool) {
        let dirs = self.directories.open();
        let may_lack_dir = !self.directories.failed().is_empty() || dirs.iter().any(|dir| dir.is_new());
        for dir in dirs.iter().filter(|dir| dir.has_lost_recovery_points() || (may_lack_dir && !dir.is_new())) {
            for topic in image.topics.all() {
                for (index, assigned) in (0..).zip(&topic.partitions) {
                    let matters = dir.has_lost_recovery_points() || is_eligible(assigned, self.node_id);
                    if matters && !is_found(&(topic.name.clone(), index)) {
                        self.suspect_vanished(dir, &topic.name, index, assigned);
                    }
                }
            }
        }
    }

    /// Applies rule 5 to a replica that belongs in this directory. A partition's only replica leads in any case.
    fn suspect_vanished(&self, dir: &LogDir, topic: &str, partition: i32, assigned: &PartitionImage) {
        let belongs_here = assigned.directory(self.node_id).is_some_and(|id| id.is_zero() || id == dir.directory_id());
        if belongs_here && assigned.replicas.len() > 1 {
            dir.suspect_vanished(topic, partition);
        }
    }

    /// Resumes each move whose source log is still here. The mover replaces the incomplete copy.
    fn adopt_futures(&self, images: Transition<'_>, to: usize, dir: &LogDir) -> std::io::Result<()> {
        for future in dir.future_folders()? {
            let name: ReplicaName = (future.topic.as_str().into(), future.partition);
            let has_source = self.directories.locations().get(&name).is_some_and(|home| home.dir_index != to);
            let is_current = future.topic_id.is_none_or(|id| images.after.topics.id_of(&future.topic) == Some(id));
            if has_source && is_current {
                self.directories.resume_move(name, to);
            } else if self.may_delete(images, future.topic_id, future.partition)
                || future.topic_id.is_some_and(|id| self.misnamed.lock().contains((id, future.partition)))
            {
                dir.disk().remove_dir_all(&future.path)?;
            } else {
                self.quarantine_folder(dir, &future, false, NO_SOURCE);
            }
        }
        Ok(())
    }

    /// Deletes or quarantines the logs of partitions that are no longer assigned to this broker.
    pub fn remove(&self, images: Transition<'_>, keys: &[PartitionKey]) {
        let mut removed: BTreeMap<usize, Vec<(&str, i32)>> = BTreeMap::new();
        let located: Vec<_> = keys.iter().filter_map(|key| self.take_location(key)).collect();
        for (key, home) in &located {
            let dir = &self.directories.open()[home.dir_index];
            // A folder that never opened may belong to another topic.
            let topic_id = match dir.log(&key.topic, key.index) {
                Some(_) => Some(key.id),
                None => dir.folder(&key.topic, key.index).map_or(Some(key.id), |folder| folder.topic_id),
            };
            match self.may_delete(images, topic_id, key.index) {
                true => {
                    let log = self.prepare_deletion(images.after, dir, topic_id, (&key.topic, key.index));
                    removed.entry(home.dir_index).or_default().extend(log);
                }
                false => self.quarantine(dir, (&key.topic, key.index), false, NO_REMOVAL),
            }
        }
        for (at, logs) in removed {
            self.delete(&self.directories.open()[at], &logs);
        }
    }

    /// Lists the candidates for [`Self::restore`].
    pub fn restorable(&self) -> Restorable {
        let mut restorable = Restorable::new();
        for (at, dir) in self.directories.open().iter().enumerate().filter(|(_, dir)| !dir.health().is_poisoned()) {
            for folder in dir.quarantined().into_iter().filter(|folder| !folder.is_future) {
                if let Some(topic_id) = folder.topic_id {
                    restorable.entry((topic_id, folder.partition)).or_default().push((at, folder));
                }
            }
        }
        restorable
    }

    /// Restores the quarantined log of a partition that has no log here, and returns the index of its directory.
    ///
    /// # Errors
    /// There is such a log, but the disk refused to restore it. No empty log may take its place.
    pub(super) fn restore(&self, key: &PartitionKey, restorable: &Restorable) -> std::io::Result<Option<usize>> {
        let Some(copies) = restorable.get(&(key.id, key.index)) else { return Ok(None) };
        let topic = &*key.topic;
        let partition = key.index;
        let dirs = self.directories.open();
        let [(at, folder)] = &copies[..] else {
            tracing::warn!(
                topic,
                partition,
                "several quarantined logs match the partition; none is restored. {REMEDY}"
            );
            return Ok(None);
        };
        self.clear_name(key, &dirs[*at]);
        if dirs[*at].folder(topic, partition).is_none() {
            let committed = dirs.iter().filter_map(|dir| dir.high_watermark(topic, partition)).max();
            dirs[*at].restore(folder, topic, committed)?;
            tracing::warn!(topic, partition, from = %folder.path.display(), "restored a log from quarantine");
        }
        Ok(Some(*at))
    }

    /// Quarantines another topic's folder that was copied in, under the name of a new log, while the node was running.
    pub(super) fn clear_name(&self, key: &PartitionKey, dir: &LogDir) {
        if let Some(folder) = dir.folder(&key.topic, key.index).filter(|folder| folder.topic_id != Some(key.id)) {
            self.quarantine_folder(dir, &folder, true, OTHER_TOPIC);
        }
    }

    fn assignment<'a>(&self, image: &'a MetadataImage, topic: &str, partition: i32) -> Option<&'a PartitionImage> {
        image
            .topics
            .any_by_name(topic)?
            .partition(partition)
            .filter(|partition| partition.replicas.contains(&self.node_id))
    }

    fn may_delete(&self, Transition { before, after }: Transition<'_>, topic_id: Option<Uuid>, partition: i32) -> bool {
        let is_removed = |id: Uuid| {
            let assigned = after.topics.any_by_id(&id).and_then(|topic| self.assignment(after, &topic.name, partition));
            assigned.is_none()
                && after.topics.removals().removed_since(before.topics.removals(), id, partition, self.node_id)
        };
        topic_id.is_some_and(is_removed) || self.planted.is_some_and(Planted::deletes_unknown_logs)
    }

    /// Keeps the set-aside records of a topic that lives on elsewhere. Returns the log, unless that fails.
    fn prepare_deletion<'a>(
        &self,
        image: &MetadataImage,
        dir: &LogDir,
        topic_id: Option<Uuid>,
        (topic, partition): (&'a str, i32),
    ) -> Option<(&'a str, i32)> {
        let has_moved = topic_id.is_some_and(|id| image.topics.any_by_id(&id).is_some());
        if has_moved && let Err(error) = dir.keep_set_aside(topic, partition, || self.entropy.lock().uuid()) {
            tracing::error!(topic, partition, %error, "cannot keep the set-aside records of a reassigned replica; leaving its whole log for the next start to quarantine");
            return None;
        }
        Some((topic, partition))
    }

    fn delete(&self, dir: &LogDir, logs: &[(&str, i32)]) {
        if logs.is_empty() {
            return;
        }
        let path = dir.path().display();
        tracing::info!(dir = %path, logs = logs.len(), "deleting logs of deleted topics or reassigned replicas");
        let mut entropy = self.entropy.lock();
        if let Err(error) = dir.delete_logs(logs, self.clock.wall_ms(), || entropy.uuid()) {
            tracing::error!(dir = %path, %error, "deleting logs failed");
        }
    }

    fn quarantine(&self, dir: &LogDir, (topic, partition): (&str, i32), displaced: bool, reason: &str) {
        if let Some(folder) = dir.folder(topic, partition) {
            self.quarantine_folder(dir, &folder, displaced, reason);
        }
    }

    fn quarantine_folder(&self, dir: &LogDir, folder: &LogFolder, displaced: bool, reason: &str) {
        let from = folder.path.display();
        let unique = self.entropy.lock().uuid();
        match dir.quarantine(folder, displaced, unique, self.clock.wall_ms()) {
            Ok(to) => tracing::warn!(%from, to = %to.display(), reason, "quarantined a log. {REMEDY}"),
            Err(error) => tracing::error!(%from, reason, %error, "failed to quarantine a log; the next start retries"),
        }
    }
}

fn id_in(image: &MetadataImage, name: &str) -> Option<Uuid> {
    image.topics.any_by_name(name).map(|topic| topic.id)
}
