//! Closes the partitions that leave this node or change their name, and deletes or renames their logs.
//!
//! The applier goes on with leader changes while a slow disk holds such a step up:
//!
//! - A step is postponed while one of its logs is still opening, or an earlier step concerns the same topic or name.
//! - Renames keep the order of their images. They sync every log, so they run on a thread of their own. Other logs are
//!   opened and deleted between two renames.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;

use goatq_metadata::decide::directories::PlacedReplica;
use goatq_metadata::image::{LOST_DIRECTORY, MetadataImage};
use goatq_partition::Partition;
use goatq_runtime::threads::offload::Offload;

use super::Parts;
use crate::metadata::opening::DISK_TIMEOUT;
use crate::metadata::plan::PartitionKey;
use crate::metadata::reconcile::Transition;

/// The most images whose steps are postponed. Beyond that, the applier waits for the disk.
const MAX_POSTPONED: usize = 256;

/// The partitions that one image has closed.
pub(super) struct Closed {
    before: Arc<MetadataImage>,
    after: Arc<MetadataImage>,
    removed: Vec<PartitionKey>,
    /// Those of hidden or undeleted topics, under their old names.
    renamed: Vec<(PartitionKey, Option<Arc<Partition>>)>,
}

impl Closed {
    fn keys(&self) -> impl Iterator<Item = &PartitionKey> {
        self.removed.iter().chain(self.renamed.iter().map(|(key, _)| key))
    }

    fn concerns(&self, key: &PartitionKey) -> bool {
        self.keys().any(|own| own.index == key.index && (own.id == key.id || own.topic == key.topic))
    }

    fn must_follow(&self, earlier: &Self) -> bool {
        !self.renamed.is_empty() || self.keys().any(|key| earlier.concerns(key))
    }
}

/// The steps that have not ended.
#[derive(Default)]
pub(super) struct Closing {
    /// Oldest first.
    postponed: Vec<Closed>,
    /// The image before the running rename, and a channel that closes at its end.
    renaming: Option<(Arc<MetadataImage>, Receiver<()>)>,
}

impl Closing {
    /// Returns the last image that needs none of the steps.
    pub(super) fn since(&self) -> Option<&Arc<MetadataImage>> {
        self.renaming.as_ref().map(|(before, _)| before).or(self.postponed.first().map(|closed| &closed.before))
    }

    /// Returns whether a partition's log must not be opened yet.
    pub(super) fn holds_back(&self, key: &PartitionKey) -> bool {
        self.renaming.is_some() || self.postponed.iter().any(|closed| closed.concerns(key))
    }

    fn wait_for_rename(&mut self, timeout: Duration) {
        self.renaming.take_if(|(_, end)| end.recv_timeout(timeout) != Err(RecvTimeoutError::Timeout));
    }
}

impl Parts {
    /// Returns the removed partitions whose logs are in nobody's way, and are left for [`Self::remove`].
    pub(super) fn close(
        self: &Arc<Self>,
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
        let mut closing = self.closing.lock();
        closing.wait_for_rename(Duration::ZERO);
        if closing.since().is_some() {
            if closed.keys().next().is_some() {
                closing.postponed.push(closed);
            }
            return Vec::new();
        }
        if !closed.renamed.is_empty() || self.is_opening(&closed) {
            closing.postponed.push(closed);
            self.run_postponed(&mut closing, DISK_TIMEOUT);
            return Vec::new();
        }
        let is_in_the_way = |key: &PartitionKey| {
            let is_name_reused = after.topics.any_by_name(&key.topic).is_some_and(|topic| topic.id != key.id);
            is_name_reused || self.reconciler.awaits_rename(key)
        };
        let (in_the_way, others) = closed.removed.into_iter().partition(is_in_the_way);
        self.free_names(&Closed { removed: in_the_way, ..closed });
        others
    }

    /// Runs the postponed steps that no longer need to wait. Waits up to `timeout` for each rename.
    pub(super) fn run_postponed(self: &Arc<Self>, closing: &mut Closing, timeout: Duration) {
        loop {
            let is_full = closing.postponed.len() > MAX_POSTPONED;
            closing.wait_for_rename(if is_full { Duration::MAX } else { timeout });
            if closing.renaming.is_some() {
                return;
            }
            let steps = &closing.postponed;
            let must_wait = |at: usize| {
                self.is_opening(&steps[at]) || steps[..at].iter().any(|earlier| steps[at].must_follow(earlier))
            };
            let Some(next) = (0..steps.len()).find(|at| is_full || !must_wait(*at)) else { return };
            let closed = Arc::new(closing.postponed.remove(next));
            closed.keys().for_each(|key| self.opener.forget(key));
            if closed.renamed.is_empty() {
                self.remove(Transition { before: &closed.before, after: &closed.after }, &closed.removed);
                // A new log may have waited for the name.
                self.opener.finished.notify_one();
            } else if self.offload == Offload::Threads
                && let Ok(end) = self.clone().start_rename(closed.clone())
            {
                closing.renaming = Some((closed.before.clone(), end));
            } else {
                self.free_names(&closed);
            }
        }
    }

    fn start_rename(self: Arc<Self>, closed: Arc<Closed>) -> std::io::Result<Receiver<()>> {
        let (running, end) = channel();
        let finished = self.opener.finished.clone();
        let rename = move || {
            self.free_names(&closed);
            // The directories' locks must not outlive the node.
            drop(closed);
            drop(self);
            drop(running);
            finished.notify_one();
        };
        std::thread::Builder::new().name("log-rename".to_owned()).spawn(rename).map(|_| end)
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
    fn free_names(&self, Closed { before, after, removed, renamed }: &Closed) {
        self.remove(Transition { before, after }, removed);
        for (key, partition) in renamed {
            self.reconciler.queue_rename(key, partition.as_deref(), after);
        }
        for (topic_id, partition) in self.reconciler.rename_queued(after) {
            // Another replica can lead until a retry succeeds.
            self.misplaced.send(PlacedReplica { topic_id, partition, directory: LOST_DIRECTORY, anew: false }).ok();
        }
    }
}
