//! Checks and repairs the metadata files of a running node.
//!
//! The node has its vote and all applied metadata in memory, so it needs no other node. It rewrites the quorum state,
//! takes a snapshot, and purges the log up to the end of the damaged segments.

use std::{io, ops::Range, path::PathBuf, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use goatq_metadata::backoff::ExponentialBackoff;
use goatq_storage::{io::OpenMode, log::Log};
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::{Controller, MetadataStorage};
use crate::raft::{disk::blocking, log_store, quorum_state::StateSlots, salvage, snapshot::SnapshotStore};

/// How long one attempt waits for Raft.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Pause after an attempt. It doubles up to the maximum while attempts fail.
const BACKOFF: ExponentialBackoff = ExponentialBackoff::from_millis(250, 60_000);
/// How often the node checks whether the operator has removed the damaged files.
const LIST_INTERVAL: Duration = Duration::from_secs(5);
/// The findings that are kept for the next [`Controller::verify_storage`].
const MAX_FINDINGS: usize = 64;

pub(super) struct Repairs {
    state: StateSlots,
    snapshots: Arc<tokio::sync::Mutex<SnapshotStore>>,
    /// The files that are set aside but not repaired yet. Held during an attempt.
    damaged: tokio::sync::Mutex<Vec<PathBuf>>,
    pub(super) status: Mutex<RepairStatus>,
}

impl Repairs {
    pub(super) fn new(
        state: StateSlots,
        snapshots: Arc<tokio::sync::Mutex<SnapshotStore>>,
        status: RepairStatus,
    ) -> Self {
        Self { state, snapshots, damaged: Default::default(), status: Mutex::new(status) }
    }
}

pub(super) struct RepairStatus {
    /// The damage that this node needs the other voters for.
    pub(super) restoring: Option<String>,
    pub(super) unreported: Vec<String>,
    pub(super) set_aside: Vec<PathBuf>,
    /// Why the last attempt failed.
    pub(super) failure: Option<String>,
}

impl Controller {
    /// Reads this node's metadata files and repairs them. Returns the damage found since the last call, including at
    /// start-up, and the reason if a repair failed. A failed repair is retried in the background.
    pub async fn verify_storage(&self) -> Vec<String> {
        self.repair().await;
        let mut status = self.running.repairs.status.lock();
        let findings: Vec<_> =
            std::mem::take(&mut status.unreported).into_iter().chain(status.failure.clone()).collect();
        if !findings.is_empty() {
            self.running.guard.log.request_repair();
        }
        findings
    }

    pub(super) fn storage_problems(&self) -> Vec<String> {
        let id = self.running.raft.node_id();
        let status = self.running.repairs.status.lock();
        let restoring = status.restoring.as_ref().map(|cause| {
            format!(
                "node {id} is restoring its metadata log from the other voters, because {cause}. Start all of them. If \
                 they elect no leader, see \"Damaged metadata\" in docs/operate/recovery.md"
            )
        });
        let failure = status.failure.as_ref().map(|failure| format!("node {id} {failure}. Check its disk"));
        let repaired = status.set_aside.last().filter(|_| restoring.is_none() && failure.is_none()).map(|folder| {
            let folder = folder.display();
            format!(
                "node {id} has repaired its metadata log. Check its disk, then delete the damaged files in {folder}"
            )
        });
        [restoring, failure, repaired].into_iter().flatten().collect()
    }

    /// Repairs the files whenever a reader meets damage.
    pub(super) async fn repair_on_request(self) {
        let running = &self.running;
        let status = &self.running.repairs.status;
        loop {
            let requested = running.guard.log.repair_requested();
            if status.lock().set_aside.is_empty() {
                requested.await;
            } else if timeout(LIST_INTERVAL, requested).await.is_err() {
                self.list_set_aside().await;
                continue;
            }
            let mut backoff = BACKOFF;
            while !self.repair().await {
                sleep(backoff.next_delay()).await;
            }
            sleep(BACKOFF.initial).await;
        }
    }

    /// Runs a call that blocks on the metadata disk.
    pub(super) async fn on_disk<T: Send + 'static>(
        &self,
        call: impl FnOnce(&MetadataStorage) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let storage = self.running.storage.clone();
        blocking(storage.offload, move || call(&storage)).await
    }

    async fn list_set_aside(&self) {
        if let Ok(folders) = self.on_disk(salvage::set_aside_folders).await {
            self.running.repairs.status.lock().set_aside = folders;
        }
    }

    /// Makes one attempt, and returns whether the files are intact afterwards.
    fn repair(&self) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let mut damaged = self.running.repairs.damaged.lock().await;
            if *self.running.stop.borrow() {
                return true;
            }
            let failure = self.try_repair(&mut damaged).await.err().map(|error| {
                let dir = log_store::directory(&self.running.storage);
                tracing::error!(dir = %dir.display(), %error, "cannot check or repair the metadata log; retrying");
                format!("cannot check or repair {}: {error}", damaged.first().unwrap_or(&dir).display())
            });
            let is_intact = failure.is_none();
            self.running.repairs.status.lock().failure = failure;
            if !damaged.is_empty() && is_intact {
                tracing::info!(files = ?*damaged, "repaired the metadata log from memory");
                damaged.clear();
                self.list_set_aside().await;
            }
            is_intact
        })
    }

    async fn try_repair(&self, damaged: &mut Vec<PathBuf>) -> io::Result<()> {
        let running = &self.running;
        let repairs = &self.running.repairs;
        self.on_disk(|storage| log_store::create(storage, &log_store::directory(storage))).await?;
        let state = repairs.state.clone();
        if let Some(file) = self.on_disk(move |storage| state.damaged(&*storage.disk)).await? {
            self.set_aside(vec![file], damaged).await;
            let state = repairs.state.clone();
            self.on_disk(move |storage| state.rewrite(&*storage.disk)).await?;
        }
        let deadline = Instant::now() + ATTEMPT_TIMEOUT;
        let snapshots = repairs.snapshots.lock().await.on_disk(SnapshotStore::damaged).await?;
        if !snapshots.is_empty() {
            self.set_aside(snapshots, damaged).await;
            self.take_snapshot(deadline).await?;
            repairs.snapshots.lock().await.on_disk(SnapshotStore::remove_damaged).await?;
        }
        let log = running.log.clone();
        let unreadable = running.guard.log.retry_failed_read().await;
        let segments = self.on_disk(move |storage| seal_damaged_segments(storage, &log, unreadable)).await?;
        let Some(end) = segments.iter().map(|(_, offsets)| offsets.end).max() else { return Ok(()) };
        self.set_aside(segments.into_iter().map(|(file, _)| file).collect(), damaged).await;
        // An entry may stay uncommitted for long. The snapshot saves the others meanwhile.
        let applied =
            until(deadline, "its last entries are not committed", || self.image().applied_index >= end - 1).await;
        let deadline = Instant::now() + ATTEMPT_TIMEOUT;
        self.take_snapshot(deadline).await.and(applied)?;
        let last = (end - 1).unsigned_abs();
        let has_snapshot = || running.raft.metrics().borrow_watched().snapshot.is_some_and(|it| it.index >= last);
        until(deadline, "no snapshot covers it", has_snapshot).await?;
        running.raft.trigger().purge_log(last).await.map_err(io::Error::other)?;
        let is_purged = || running.guard.log.purged().is_some_and(|it| it.index >= last);
        until(deadline, "its entries are still being replicated", is_purged).await?;
        running.guard.log.retry_failed_read().await;
        Ok(())
    }

    /// Reports and copies the files that are not `known` yet.
    async fn set_aside(&self, mut files: Vec<PathBuf>, known: &mut Vec<PathBuf>) {
        files.retain(|file| !known.contains(file));
        if files.is_empty() {
            return;
        }
        tracing::error!(?files, "metadata files are damaged or missing; repairing them. Check the disk");
        known.extend(files.iter().cloned());
        {
            let unreported = &mut self.running.repairs.status.lock().unreported;
            unreported.extend(files.iter().map(|file| format!("{} is damaged or missing", file.display())));
            unreported.truncate(MAX_FINDINGS);
        }
        if let Err(error) = self.on_disk(move |storage| salvage::copy_aside(storage, &files)).await {
            tracing::warn!(%error, "cannot keep a copy of the damaged metadata files; repairing them without one");
        }
    }

    async fn take_snapshot(&self, deadline: Instant) -> io::Result<()> {
        let snapshots = &self.running.repairs.snapshots;
        let before = snapshots.lock().await.saves;
        self.running.raft.trigger().snapshot().await.map_err(io::Error::other)?;
        until(deadline, "no snapshot was written", || snapshots.try_lock().is_ok_and(|it| it.saves > before)).await
    }
}

async fn until(deadline: Instant, failure: &str, condition: impl Fn() -> bool) -> io::Result<()> {
    while !condition() {
        if Instant::now() >= deadline {
            return Err(io::Error::new(io::ErrorKind::TimedOut, failure));
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Reads the whole log, and returns the files and offsets of its damaged segments, which take no more appends. Blocks.
fn seal_damaged_segments(
    storage: &MetadataStorage,
    log: &Arc<Log>,
    unreadable: Option<i64>,
) -> io::Result<Vec<(PathBuf, Range<i64>)>> {
    log.verify_files()?;
    let mut offset = log.log_start_offset();
    let end = log.log_end_offset();
    while offset < end {
        let verified = log.verify(offset, u64::MAX, &mut |_| {}).map_err(io::Error::other)?;
        offset = if verified.is_at_end { end } else { verified.next_offset.max(offset + 1) };
    }
    let mut segments = log.inspect(0).map_err(io::Error::other)?;
    if let Some(offset) = unreadable.filter(|_| segments.is_empty()) {
        segments.extend(log.seal_for_repair(offset, 0).map_err(io::Error::other)?);
    }
    let with_file = |offsets: Range<i64>| {
        let file = log_store::directory(storage).join(salvage::segment_name(offsets.start.unsigned_abs()));
        // The purge renames the file, so it must exist.
        storage.disk.open(&file, OpenMode::Create)?;
        Ok((file, offsets))
    };
    segments.into_iter().map(with_file).collect()
}
