//! Tracks whether a log directory accepts writes: whether it is *poisoned* (offline after a failure), whether it has
//! free space, and whether its disk responds.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::io::scheduler::{IoClass, IoScheduler, ScheduledIo};
use crate::io::{Disk, IoFuture, OpenMode, Space};

mod staged;
mod stall;
#[cfg(test)]
mod tests;

pub use staged::StagedBytes;
use staged::StagedTotal;
pub use stall::{DiskWork, Stall};

/// Name of the marker file that keeps a failed directory from being opened again.
pub const POISON_MARKER: &str = ".goatq-poisoned";

/// Disk space that client data may not use, so that fetches, deletes, offset commits and Raft keep working when the
/// disk fills up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reserve {
    /// The reserve in bytes. The smaller of the two limits applies.
    pub bytes: u64,
    /// Percent of the file system's size.
    pub percent: u8,
}

impl Default for Reserve {
    /// 1 GiB or 5 %, whichever is less.
    fn default() -> Self {
        Reserve { bytes: 1 << 30, percent: 5 }
    }
}

impl Reserve {
    /// Returns the reserve in bytes for a file system of this size.
    pub fn on(&self, space: Space) -> u64 {
        self.bytes.min(space.total / 100 * u64::from(self.percent.min(100)))
    }

    /// Returns whether there is space for client data. Once space has run out, free space must reach 125% of the
    /// reserve, so that the result does not flap with every batch.
    pub fn leaves_space(&self, space: Space, had_space: bool) -> bool {
        let reserve = self.on(space);
        space.available >= if had_space { reserve } else { reserve + reserve / 4 }
    }

    /// Returns how many bytes may be appended between checks of the free space.
    pub(crate) fn check_interval(&self, space: Space) -> u64 {
        (self.on(space) / 8).clamp(64 << 10, 16 << 20)
    }
}

/// The reason a directory no longer accepts writes.
#[derive(Debug)]
struct Failure {
    reason: String,
    /// The data on disk cannot be trusted either.
    is_permanent: bool,
}

/// The state of one log directory, shared by its logs, its group commit and the broker.
#[derive(Debug)]
pub struct DirHealth {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    reserve: Reserve,
    failure: OnceLock<Failure>,
    had_space: AtomicBool,
    is_exhausted: AtomicBool,
    last_space: Mutex<Option<Space>>,
    stall: Stall,
    scheduler: Arc<IoScheduler>,
    /// Appended bytes that still need space in the segments.
    staged: Arc<StagedTotal>,
    appended: AtomicU64,
    check_interval: AtomicU64,
    wake: Notify,
}

impl DirHealth {
    /// Creates the health state of the directory at `path`.
    pub fn new(disk: Arc<dyn Disk>, path: &Path, reserve: Reserve) -> Arc<DirHealth> {
        Arc::new(DirHealth {
            disk,
            path: path.to_owned(),
            reserve,
            failure: OnceLock::new(),
            had_space: AtomicBool::new(true),
            is_exhausted: AtomicBool::new(false),
            last_space: Mutex::new(None),
            stall: Stall::default(),
            scheduler: Arc::default(),
            staged: Arc::default(),
            appended: AtomicU64::new(0),
            // The first append checks the free space, which also sets the real interval.
            check_interval: AtomicU64::new(0),
            wake: Notify::new(),
        })
    }

    pub(crate) fn scheduler(&self) -> &Arc<IoScheduler> {
        &self.scheduler
    }

    pub(crate) fn io(&self, class: IoClass) -> ScheduledIo {
        ScheduledIo { scheduler: self.scheduler.clone(), class }
    }

    /// Returns the directory's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns whether a write or sync has failed, or a mandatory write ran out of resources. Nothing is then
    /// acknowledged until the process restarts with a repaired or replaced directory.
    pub fn is_poisoned(&self) -> bool {
        self.failure.get().is_some()
    }

    /// Returns the reason the directory is poisoned, if it is.
    pub fn poison_reason(&self) -> Option<&str> {
        self.failure.get().map(|failure| failure.reason.as_str())
    }

    /// Takes the directory offline permanently, after a failed write or sync. Only the first reason is kept. Returns
    /// immediately; the group commit loop notifies the logs and writes the marker file.
    pub fn poison(&self, reason: &str) {
        self.take_offline(Failure { reason: reason.to_owned(), is_permanent: true });
    }

    /// Takes the directory offline until the process restarts, after a mandatory operation ran out of disk space or
    /// file descriptors. The data on disk is intact, so no marker is written and the next startup uses the directory
    /// again.
    pub(crate) fn fail_until_restart(&self, reason: &str) {
        self.take_offline(Failure { reason: reason.to_owned(), is_permanent: false });
    }

    /// Takes the directory offline after a mandatory operation failed: until restart if the failure is transient,
    /// otherwise permanently.
    pub fn fail(&self, reason: &str, is_transient: bool) {
        if is_transient { self.fail_until_restart(reason) } else { self.poison(reason) }
    }

    fn take_offline(&self, failure: Failure) {
        let reason = failure.reason.clone();
        if self.failure.set(failure).is_ok() {
            tracing::error!(dir = %self.path.display(), reason, "log directory failed and is now offline; it accepts no more writes. Fix the cause and restart the \
             node");
            self.wake();
        }
    }

    /// Returns whether client data may be appended. Becomes false when free space drops below the reserve, and true
    /// again at 125% of the reserve.
    pub fn has_space(&self) -> bool {
        self.had_space.load(Ordering::Relaxed)
    }

    /// Returns whether the reserve is nearly used up as well. Becomes true when a quarter of it is left, and false
    /// again above half of it.
    pub fn is_exhausted(&self) -> bool {
        self.is_exhausted.load(Ordering::Relaxed)
    }

    /// Returns the result of the last [`DirHealth::check_space`], without a system call.
    pub fn last_space(&self) -> Option<Space> {
        *self.last_space.lock()
    }

    pub(crate) fn disk(&self) -> &dyn Disk {
        &*self.disk
    }

    /// Returns the state that tells whether the disk responds.
    pub fn stall(&self) -> &Stall {
        &self.stall
    }

    /// Returns whether `bytes` can be added without using the reserve.
    pub fn has_space_for(&self, bytes: u64) -> bool {
        self.check_space().is_ok_and(|space| space.available.saturating_sub(bytes) > self.reserve.on(space))
    }

    /// Returns the counter of staged bytes. Each log adds and subtracts its own.
    pub(crate) fn staged(&self) -> &Arc<StagedTotal> {
        &self.staged
    }

    /// Returns the space that will be left once the staged data is written, which may be more than the reserve.
    fn unclaimed_space(&self) -> io::Result<Space> {
        let space = self.disk.space(&self.path)?;
        Ok(Space { available: space.available.saturating_sub(self.staged.bytes()), ..space })
    }

    /// Returns whether twice the reserve stays free after adding `bytes`.
    pub(crate) fn can_spare(&self, bytes: u64) -> bool {
        self.unclaimed_space().is_ok_and(|space| space.available.saturating_sub(bytes) / 2 >= self.reserve.on(space))
    }

    /// Returns how many bytes must be freed for the free space to be twice the reserve.
    pub fn shortfall(&self) -> u64 {
        self.check_space().map_or(0, |space| self.reserve.on(space).saturating_mul(2).saturating_sub(space.available))
    }

    /// Records an append; call it for each one. Checks the free space every few MiB, with a system call of about a
    /// microsecond.
    pub(crate) fn appended(&self, bytes: u64) {
        self.stall.on_append();
        let appended = self.appended.fetch_add(bytes, Ordering::Relaxed) + bytes;
        if appended >= self.check_interval.load(Ordering::Relaxed) {
            // Ignore a failed check. If the disk is full, the write itself will fail.
            let _ = self.check_space();
        }
    }

    /// Checks the free space now and updates the state. Also call it about once a second, to notice space that this or
    /// another process frees while nothing is appended.
    pub fn check_space(&self) -> io::Result<Space> {
        self.appended.store(0, Ordering::Relaxed);
        let space = self.unclaimed_space()?;
        self.check_interval.store(self.reserve.check_interval(space), Ordering::Relaxed);
        *self.last_space.lock() = Some(space);
        let divisor = if self.is_exhausted() { 2 } else { 4 };
        self.is_exhausted.store(space.available <= self.reserve.on(space) / divisor, Ordering::Relaxed);
        let had_space = self.had_space.load(Ordering::Relaxed);
        let has_space = self.reserve.leaves_space(space, had_space);
        // Two checks may race. Only one of them changes the state and logs it.
        if self.had_space.compare_exchange(had_space, has_space, Ordering::Relaxed, Ordering::Relaxed).is_ok()
            && has_space != had_space
        {
            let dir = self.path.display();
            let available = space.available;
            let reserve = self.reserve.on(space);
            if has_space {
                tracing::info!(%dir, available, reserve, "free disk space is back above the reserve; accepting produce requests again");
            } else {
                tracing::warn!(%dir, available, reserve, "disk full: free space is below the reserve; rejecting produce requests until space is freed. \
                 Delete data, lower retention or grow the disk");
            }
        }
        Ok(space)
    }

    /// Writes the poison marker for the next startup if the data cannot be trusted. This is best effort, since the disk
    /// is failing.
    pub(crate) async fn write_poison_marker(&self) {
        let Some(Failure { reason, is_permanent: true }) = self.failure.get() else { return };
        let marker = self.path.join(POISON_MARKER);
        let written: io::Result<[IoFuture<()>; 2]> = (|| {
            let file = self.disk.open(&marker, OpenMode::Create)?;
            file.write_at(&[io::IoSlice::new(reason.as_bytes()), io::IoSlice::new(b"\n")], 0)?;
            Ok([file.sync(), self.disk.open_dir(&self.path)?.sync()])
        })();
        let outcome = match written {
            Ok(syncs) => futures_util::future::try_join_all(syncs).await.map(drop),
            Err(error) => Err(error),
        };
        if let Err(error) = outcome {
            tracing::error!(marker = %marker.display(), %error, "failed to write the failure marker of an offline log directory; the next startup may not detect the \
             failure. Check the disk before restarting");
        }
    }

    /// Wakes the group-commit loop.
    pub(crate) fn wake(&self) {
        self.wake.notify_one();
    }

    /// Waits for the next [`DirHealth::wake`], or returns immediately if one is pending. Supports a single waiter.
    pub(crate) async fn woken(&self) {
        self.wake.notified().await;
    }
}
