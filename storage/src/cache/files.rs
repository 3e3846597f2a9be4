//! A bounded cache of open files.
//!
//! A [`FileSlot`] represents one path. It opens the file on demand and keeps it open until the cache evicts it, using
//! the CLOCK (second chance) algorithm. Callers hold their own reference to the file, so eviction never closes one that
//! is unsynced or has a read in flight.

use std::{
    collections::VecDeque,
    fmt,
    io::{self, IoSlice},
    path::{Path, PathBuf},
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use parking_lot::Mutex;

use crate::io::waits::AllowedWait;
use crate::io::{Disk, DiskFile, OpenMode, is_out_of_descriptors};

/// How many files to close at once when the process runs out of file descriptors.
const EMERGENCY_EVICTIONS: usize = 16;

/// The open files of one log directory.
pub(crate) struct FileCache {
    disk: Arc<dyn Disk>,
    limit: usize,
    /// The slots with an open file, in CLOCK order. Dropped slots are removed lazily.
    clock: Mutex<VecDeque<Weak<FileSlot>>>,
    next_id: AtomicU64,
}

impl fmt::Debug for FileCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FileCache").field("limit", &self.limit).field("open", &self.clock.lock().len()).finish()
    }
}

impl FileCache {
    pub(crate) fn new(disk: Arc<dyn Disk>, limit: usize) -> Arc<FileCache> {
        Arc::new(FileCache { disk, limit: limit.max(4), clock: Mutex::default(), next_id: AtomicU64::new(0) })
    }

    pub(crate) fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// Allocates a unique content id. See [`FileSlot::content_id`].
    fn next_id(&self) -> u64 {
        self.next_id.fetch_add(1, Ordering::Relaxed)
    }

    /// Creates a slot for `path` without opening the file.
    pub(crate) fn slot(self: &Arc<Self>, path: PathBuf) -> Arc<FileSlot> {
        Arc::new(FileSlot {
            cache: self.clone(),
            content_id: AtomicU64::new(self.next_id()),
            used: AtomicBool::new(false),
            inner: Mutex::new(SlotInner { path, file: None, evicted: None, is_retired: false }),
        })
    }

    /// Closes the oldest files, even recently used ones, after running out of descriptors. Returns whether any were
    /// closed.
    fn evict_oldest(&self) -> bool {
        let mut clock = self.clock.lock();
        let mut closed = 0;
        for _ in 0..clock.len() {
            if closed == EMERGENCY_EVICTIONS {
                break;
            }
            let Some(slot) = clock.pop_front() else { break };
            match slot.upgrade() {
                Some(open) if !open.try_close() => clock.push_back(slot),
                Some(_) => closed += 1,
                None => {}
            }
        }
        closed > 0
    }

    /// Registers a newly opened file and evicts others if the limit is exceeded.
    fn admit(&self, slot: &Arc<FileSlot>) {
        let mut clock = self.clock.lock();
        if clock.len() == clock.capacity() {
            // Under a high limit, eviction would never reach the slots of deleted files.
            clock.retain(|slot| slot.strong_count() > 0);
            let live = clock.len();
            clock.reserve(live);
        }
        clock.push_back(Arc::downgrade(slot));
        // CLOCK eviction needs at most two passes: the first clears the reference bits.
        for _ in 0..2 * clock.len() {
            if clock.len() <= self.limit {
                return;
            }
            let Some(candidate) = clock.pop_front() else { return };
            let Some(slot) = candidate.upgrade() else { continue };
            if slot.used.swap(false, Ordering::Relaxed) || !slot.try_close() {
                clock.push_back(candidate);
            }
        }
    }
}

/// Returns the error for an access to a log that has been moved or deleted.
pub(crate) fn abandoned() -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, "the log has been moved or deleted")
}

struct SlotInner {
    path: PathBuf,
    file: Option<Arc<dyn DiskFile>>,
    /// The evicted handle, reused for as long as a caller still holds it. Otherwise an unsynced log would gain another
    /// descriptor each time it is evicted and appended to.
    evicted: Option<Weak<dyn DiskFile>>,
    /// The log is gone, and a topic of the same name may have a file at this path.
    is_retired: bool,
}

impl SlotInner {
    fn check_not_retired(&self) -> io::Result<()> {
        if self.is_retired {
            return Err(abandoned());
        }
        Ok(())
    }

    /// Drops both handles, because the path may now refer to a different file.
    fn clear_handles(&mut self) {
        self.file = None;
        self.evicted = None;
    }
}

/// A file that is opened on demand.
pub(crate) struct FileSlot {
    cache: Arc<FileCache>,
    content_id: AtomicU64,
    used: AtomicBool,
    inner: Mutex<SlotInner>,
}

impl fmt::Debug for FileSlot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("FileSlot").field(&self.inner.lock().path).finish()
    }
}

impl FileSlot {
    pub(crate) fn disk(&self) -> &dyn Disk {
        self.cache.disk.as_ref()
    }

    /// Returns the file, opening it for reading and writing if needed. It must exist.
    pub(crate) fn get(self: &Arc<Self>) -> io::Result<Arc<dyn DiskFile>> {
        self.open(OpenMode::Write)
    }

    /// Opens whatever has the file's name now, for reading.
    pub(crate) fn reopen(&self) -> io::Result<Arc<dyn DiskFile>> {
        self.inner.lock().check_not_retired()?;
        self.cache.disk.open(&self.path(), OpenMode::Read)
    }

    /// Returns the file, creating it if it does not exist.
    pub(crate) fn get_or_create(self: &Arc<Self>) -> io::Result<Arc<dyn DiskFile>> {
        self.open(OpenMode::Create)
    }

    fn open(self: &Arc<Self>, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        self.used.store(true, Ordering::Relaxed);
        let file = {
            let mut inner = self.inner.lock();
            if let Some(file) = &inner.file {
                return Ok(file.clone());
            }
            inner.check_not_retired()?;
            let evicted = inner.evicted.take().and_then(|evicted| evicted.upgrade());
            let open = || match self.cache.disk.open(&inner.path, mode) {
                Err(error) if is_out_of_descriptors(&error) && self.cache.evict_oldest() => {
                    self.cache.disk.open(&inner.path, mode)
                }
                opened => opened,
            };
            let file = evicted.map_or_else(open, Ok)?;
            inner.file = Some(file.clone());
            file
        };
        self.cache.admit(self);
        Ok(file)
    }

    /// Returns the cache key for the file's current content. [`FileSlot::content_changed`] replaces it.
    pub(crate) fn content_id(&self) -> u64 {
        self.content_id.load(Ordering::Acquire)
    }

    /// Invalidates all cached content of the file.
    pub(crate) fn content_changed(&self) {
        self.content_id.store(self.cache.next_id(), Ordering::Release);
    }

    /// Replaces the file atomically: writes a temporary file, syncs it and renames it over the original.
    pub(crate) async fn replace(&self, content: &[u8]) -> io::Result<()> {
        self.inner.lock().check_not_retired()?;
        let mut name = self.path().into_os_string();
        name.push(".tmp");
        let temporary = PathBuf::from(name);
        let file = self.cache.disk.open(&temporary, OpenMode::Create)?;
        AllowedWait::Rebuild.run(|| file.truncate(0))?;
        file.write_at(&[IoSlice::new(content)], 0)?;
        file.sync().await?;
        AllowedWait::Rebuild.run(|| self.replace_with(&temporary))
    }

    /// Renames another file over this one. Open handles keep the old content.
    pub(crate) fn replace_with(&self, other: &Path) -> io::Result<()> {
        let mut inner = self.inner.lock();
        inner.check_not_retired()?;
        self.cache.disk.rename(other, &inner.path)?;
        inner.clear_handles();
        self.content_changed();
        Ok(())
    }

    /// Renames the file on disk and updates the slot's path. A missing file is not an error if `may_be_missing` is set.
    pub(crate) fn rename(&self, to: &Path, may_be_missing: bool) -> io::Result<()> {
        let mut inner = self.inner.lock();
        match self.cache.disk.rename(&inner.path, to) {
            Err(error) if may_be_missing && error.kind() == io::ErrorKind::NotFound => {}
            other => other?,
        }
        inner.path = to.to_owned();
        Ok(())
    }

    /// Deletes the file and returns whether it existed.
    pub(crate) fn remove(&self) -> io::Result<bool> {
        let mut inner = self.inner.lock();
        inner.clear_handles();
        match self.cache.disk.remove_file(&inner.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            other => other.map(|()| true),
        }
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.inner.lock().path.clone()
    }

    /// Releases the slot's file handle.
    pub(crate) fn close(&self) {
        self.inner.lock().clear_handles();
    }

    /// Releases the file handle for good. The slot no longer opens or replaces the file at its path.
    pub(crate) fn retire(&self) {
        let mut inner = self.inner.lock();
        inner.clear_handles();
        inner.is_retired = true;
    }

    fn try_close(&self) -> bool {
        match self.inner.try_lock() {
            Some(mut inner) => {
                inner.evicted = inner.file.take().map(|file| Arc::downgrade(&file));
                true
            }
            None => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::sim::SimDisk;

    #[test]
    fn dropped_slots_do_not_accumulate() {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(1));
        disk.create_dir_all(Path::new("/d")).unwrap();
        let cache = FileCache::new(disk, 100_000);
        for _ in 0..100 {
            cache.slot(PathBuf::from("/d/file")).get_or_create().unwrap();
        }
        assert!(cache.clock.lock().len() < 10);
    }

    #[test]
    fn evicted_file_still_in_use_is_not_reopened() {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(1));
        disk.create_dir_all(Path::new("/d")).unwrap();
        let cache = FileCache::new(disk, 4);
        let slots: Vec<_> = (0..12).map(|i| cache.slot(PathBuf::from(format!("/d/{i}")))).collect();
        let held = slots[0].get_or_create().unwrap();
        let open_others = || slots[1..].iter().for_each(|slot| drop(slot.get_or_create().unwrap()));
        open_others();
        open_others();
        assert!(slots[0].inner.lock().file.is_none(), "the file was evicted");
        assert!(Arc::ptr_eq(&held, &slots[0].get().unwrap()));
        open_others();
        open_others();
        slots[0].remove().unwrap();
        assert!(!Arc::ptr_eq(&held, &slots[0].get_or_create().unwrap()), "the removed file is not the new one");
        drop(held);
        open_others();
        open_others();
        assert!(
            slots[0].inner.lock().evicted.as_ref().is_some_and(|lent| lent.upgrade().is_none()),
            "the file closes once its last holder drops it"
        );
    }
}
