//! Checks the stored objects in the background, and keeps a list of those that no repair has mended.
//!
//! A leader checks all objects of its partition. A follower checks those that it could upload again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use goatq_metadata::record::RemoteEntry;
use goatq_objects::{Key, ObjectError, SegmentReader};
use goatq_partition::remote::{RemoteLog, is_damage};
use goatq_protocol::Uuid;
use tokio::time::sleep;

use super::{ReplicaTask, Result, TierError, Tiering};

/// The least that a request costs of `remote.log.check.bytes.per.second`, which bounds the rate of requests too.
const REQUEST_BYTES: u64 = 64 << 10;
/// Bytes read at a time.
const READ_BYTES: u64 = 4 << 20;
/// An object is corrupt if this many reads say so. Otherwise the damage happened in transit.
const READS: u32 = 3;
const FIRST_REREAD_DELAY: Duration = Duration::from_millis(50);
/// Most damaged objects that a node remembers. Each pass finds the others again.
const MAX_DAMAGED: usize = 10_000;

/// How an object is checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Check {
    /// By its size, with a quarter of the rate. This finds a lost object long before its turn to be read.
    Size,
    /// By its checksums, with the rest of the rate.
    Content,
    /// By its checksums, at once.
    Urgent,
}

/// The damaged objects by topic id, partition and object id.
pub(super) type Damaged = BTreeMap<(Uuid, i32, Uuid), (RemoteEntry, ObjectError)>;

impl Tiering {
    /// Makes pass after pass over the node's partitions.
    pub(super) async fn check_objects(self: Arc<Self>, check: Check) {
        let idle_intervals = if check == Check::Size { 10 } else { 20 };
        loop {
            sleep(self.state.task_interval.saturating_mul(idle_intervals)).await;
            let mut tasks: Vec<_> = self.state.tasks.lock().values().cloned().collect();
            self.state.damaged.lock().retain(|key, _| self.state.tasks.lock().contains_key(&(key.0, key.1)));
            // The order is random so that a node which restarts often still gets to every object.
            self.entropy.lock().shuffle(&mut tasks);
            for task in tasks.iter().filter(|_| self.config.tiering().check_rate > 0) {
                match Box::pin(self.check_partition(task, check)).await {
                    Err(TierError::NotOwner) => break,
                    Err(error) => {
                        self.store.errors.add(1);
                        tracing::warn!(partition = ?task.partition, %error, "failed to check remote objects; the next pass retries");
                        sleep(self.state.task_interval).await;
                    }
                    Ok(()) => {}
                }
            }
        }
    }

    async fn check_partition(&self, task: &ReplicaTask, check: Check) -> Result<()> {
        let Some(remote) = task.remote() else { return Ok(()) };
        let topic_id = task.partition.topic_id();
        let index = task.partition.index();
        if check == Check::Size {
            let keys = (topic_id, index, Uuid::ZERO)..(topic_id, index + 1, Uuid::ZERO);
            let mut known: Vec<_> = self.state.damaged.lock().range(keys).map(|(_, (entry, _))| *entry).collect();
            // The store could not supply these offsets, and only this replica may know that they are given up.
            for skipped in task.partition.log().skips() {
                if skipped.start >= task.partition.local_start_offset() {
                    known.extend(remote.segment_at(skipped.start).await?.filter(|entry| !known.contains(entry)));
                }
            }
            for entry in known {
                self.check_and_repair(task, &remote, &entry, check).await?;
            }
        }
        // A recoverable topic has a leader too.
        let image = self.applied.image();
        let leader = image.topics.any_by_id(&topic_id).and_then(|topic| topic.partition(index)).map(|it| it.leader);
        drop(image);
        let first = if leader == Some(self.node_id) { 0 } else { task.partition.local_start_offset() };
        let first = first.max(remote.manifest.start_offset);
        let end = remote.manifest.end_offset();
        if first >= end {
            return Ok(());
        }
        let middle = first.saturating_add_unsigned(self.random() % first.abs_diff(end));
        self.check_range(task, &remote, (middle, end), check).await?;
        self.check_range(task, &remote, (first, middle), check).await
    }

    /// Checks the segments that end above `from` and at most at `to`, and the pages that list them.
    async fn check_range(
        &self,
        task: &ReplicaTask,
        remote: &RemoteLog,
        (from, to): (i64, i64),
        check: Check,
    ) -> Result<()> {
        let mut stack: Vec<RemoteEntry> = remote.manifest.entries.iter().rev().copied().collect();
        while let Some(entry) = stack.pop() {
            let is_after = if entry.level == 0 { entry.end_offset > to } else { entry.base_offset >= to };
            if is_after || task.stop.is_cancelled() {
                break;
            }
            if entry.end_offset <= from.max(task.partition.log_start_offset()) {
                continue;
            }
            if check == Check::Size && entry.level == 0 {
                self.pace(check, 0).await;
                if self.store.bucket().await?.size(&remote.key(&entry)).await?
                    == Some(entry.object_bytes.cast_unsigned())
                {
                    continue;
                }
            }
            if self.check_and_repair(task, remote, &entry, check).await? && entry.level > 0 {
                remote.forget_page(&entry);
                stack.extend(remote.page(entry).await?.iter().rev());
            }
        }
        Ok(())
    }

    /// Reads an object at the check's rate, and repairs or reports it. Returns whether the store has it whole.
    pub(super) async fn check_and_repair(
        &self,
        task: &ReplicaTask,
        remote: &RemoteLog,
        entry: &RemoteEntry,
        check: Check,
    ) -> Result<bool> {
        let key = (task.partition.topic_id(), task.partition.index(), entry.id);
        if self.find_damage(remote, entry, check).await?.is_some() {
            let _repairing = task.repairing.lock().await;
            // This may be another store, or the object may have expired or been repaired.
            self.check_store().await?;
            self.catch_up().await?;
            let Some(current) = task.remote() else { return Ok(false) };
            if !current.may_list(entry).await? {
                self.state.damaged.lock().remove(&key);
                return Ok(false);
            }
            if let Some(error) = self.find_damage(remote, entry, Check::Urgent).await?
                && !Box::pin(self.repair_or_report(task, remote, entry, error)).await?
            {
                return Ok(false);
            }
        }
        self.state.damaged.lock().remove(&key);
        remote.clear_damage(entry);
        Ok(true)
    }

    async fn repair_or_report(
        &self,
        task: &ReplicaTask,
        remote: &RemoteLog,
        entry: &RemoteEntry,
        error: ObjectError,
    ) -> Result<bool> {
        let repaired = self.repair(task, remote, entry).await;
        let partition = &task.partition;
        let base_offset = entry.base_offset;
        let end_offset = entry.end_offset;
        if !matches!(repaired, Ok(true)) {
            let (mut damaged, key) = (self.state.damaged.lock(), (partition.topic_id(), partition.index(), entry.id));
            if damaged.len() < MAX_DAMAGED && damaged.insert(key, (*entry, error.clone())).is_none() {
                self.store.count_error(&error);
                tracing::error!(?partition, base_offset, end_offset, %error, "a remote object is lost or damaged, and this node has not repaired it; restore it from a copy of the bucket unless another replica uploads it again");
            }
            return repaired;
        }
        self.store.repaired_objects.add(1);
        tracing::warn!(?partition, base_offset, end_offset, %error, "uploaded a lost or damaged remote object again");
        // This deletes the damaged object, which readers would try first.
        self.find_damage(remote, entry, Check::Urgent).await?.map_or(Ok(true), |error| Err(error.into()))
    }

    /// Returns what is wrong with a page, or with a segment and all its replacements. If a replacement is whole, deletes
    /// the objects before it.
    async fn find_damage(&self, remote: &RemoteLog, entry: &RemoteEntry, check: Check) -> Result<Option<ObjectError>> {
        let Some(damage) = self.read_repeatedly(remote, entry, None, check).await? else { return Ok(None) };
        let mut damaged = vec![remote.key(entry)];
        for key in remote.replacements(entry).await? {
            if self.read_repeatedly(remote, entry, Some(&key), check).await?.is_none() {
                self.check_store().await?;
                // An operator may have restored the segment meanwhile, with records that the replacement lacks.
                if self.read_repeatedly(remote, entry, None, Check::Urgent).await?.is_none() {
                    return Ok(None);
                }
                for key in damaged {
                    self.store.bucket().await?.delete(&key).await?;
                }
                return Ok(None);
            }
            damaged.push(key);
        }
        Ok(Some(damage))
    }

    async fn read_repeatedly(
        &self,
        remote: &RemoteLog,
        entry: &RemoteEntry,
        replacement: Option<&Key>,
        check: Check,
    ) -> Result<Option<ObjectError>> {
        let start = remote.manifest.start_offset;
        let mut reads = 0;
        loop {
            self.pace(check, 0).await;
            let result = match entry.level {
                0 => async { self.read_blocks(&remote.open_one(entry, replacement).await?, start, check).await }.await,
                _ => remote.read_page(*entry).await.map(drop),
            };
            reads += 1;
            match result {
                Ok(()) => return Ok(None),
                Err(ObjectError::Corrupt { .. }) if reads < READS => sleep(FIRST_REREAD_DELAY * (1 << reads)).await,
                Err(error) if is_damage(&error) => return Ok(Some(error)),
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Verifies the blocks from offset `start` on. The records of the others are deleted.
    async fn read_blocks(
        &self,
        reader: &SegmentReader,
        start: i64,
        check: Check,
    ) -> std::result::Result<(), ObjectError> {
        let Some(mut next) = reader.block_at_offset(start) else { return Ok(()) };
        while next < reader.blocks().len() {
            let span = reader.span(next, READ_BYTES);
            next = span.end;
            let bytes = reader.read(span).await?.len() as u64;
            self.store.checked_bytes.add(bytes);
            self.pace(check, bytes).await;
        }
        Ok(())
    }

    /// Waits as long as a request for `bytes` takes at the check's share of the rate.
    async fn pace(&self, check: Check, bytes: u64) {
        let share = match check {
            Check::Size => 0.25,
            Check::Content => 0.75,
            Check::Urgent => return,
        };
        let mut owed = bytes.max(REQUEST_BYTES) as f64;
        // In steps, so that a new rate applies at once.
        while owed > 0.0 {
            let rate = self.config.tiering().check_rate as f64 * share;
            sleep(Duration::from_secs_f64((owed / rate).min(1.0))).await;
            owed -= rate;
        }
    }
}
