//! One segment of a log: a `.log` file of record batches and the indexes beside it.
//!
//! - [`format`]: the names of files;
//! - [`cursor`]: iterates over batches and validates them;
//! - [`jump`]: tells missing batches from a jump in offsets;
//! - [`condition`]: what is known to be intact or damaged;
//! - [`batches`]: reads batches;
//! - [`writer`]: appends batches and maintains the indexes;
//! - [`locate`]: finds the file range to send without reading every batch;
//! - [`exposed`]: keeps bytes that were handed out for `sendfile` from changing;
//! - [`unindexed`]: finds the record timestamps that batch headers omit;
//! - [`reader`]: looks up offsets and timestamps;
//! - [`reindex`]: verifies the offset index and the time index, and rebuilds them;
//! - [`txn_index`]: reads and writes the transaction index.

pub(crate) mod batches;
pub(crate) mod condition;
pub(crate) mod cursor;
pub(crate) mod exposed;
pub(crate) mod format;
pub(crate) mod index;
pub(crate) mod jump;
pub(crate) mod locate;
pub(crate) mod reader;
pub(crate) mod reindex;
mod txn_index;
pub(crate) mod unindexed;
pub(crate) mod writer;

use std::{
    io,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering},
    },
};

use parking_lot::Mutex;

use crate::cache::files::{FileCache, FileSlot};
use crate::config::LogConfig;
use crate::io::{Disk, DiskFile, is_resource_exhausted};
use condition::Condition;
use exposed::Exposed;
use format::{FileKind, FileName, Suffix};
use txn_index::TxnChecksums;
use unindexed::UnindexedTimes;

/// A summary of a segment's indexes, available once this process has verified or written them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct IndexSummary {
    /// Number of offset index entries.
    pub(crate) offset_entries: u64,
    /// Number of time index entries.
    pub(crate) time_entries: u64,
    /// The segment's maximum timestamp, or -1 if no record has one.
    pub(crate) max_timestamp: i64,
    /// Last offset of the first batch with that timestamp.
    pub(crate) max_timestamp_offset: i64,
}

impl IndexSummary {
    /// Returns whether corruption hides the maximum timestamp. The segment may then hold any timestamp.
    pub(crate) fn has_unknown_times(&self) -> bool {
        self.max_timestamp == i64::MAX && self.max_timestamp_offset < 0
    }
}

/// A log segment. Only the last one, the active segment, grows. The others are sealed, and only their file names
/// change.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) base_offset: i64,
    pub(crate) log: Arc<FileSlot>,
    pub(crate) offset_index: Arc<FileSlot>,
    pub(crate) time_index: Arc<FileSlot>,
    pub(crate) txn_index: Arc<FileSlot>,
    /// Bytes of whole batches in the `.log` file. The writer may have staged more.
    size: AtomicU64,
    /// Set only for sealed segments.
    summary: Mutex<Option<IndexSummary>>,
    /// Returns whether the segment may have a transaction index.
    has_txns: AtomicBool,
    txn_checksums: Mutex<Option<TxnChecksums>>,
    /// A reader had to do without one of the indexes.
    has_suspect_indexes: AtomicBool,
    /// The offset at which a timestamp lookup has seen the batches end.
    pub(crate) checked_end: AtomicI64,
    /// The position up to which readers have read the segment with direct I/O.
    pub(crate) direct_read_end: AtomicU64,
    /// The position up to which commits have allocated the file ahead of their writes.
    pub(crate) allocated_end: AtomicU64,
    /// The file may have zeros or allocated space after its batches.
    is_padded: AtomicBool,
    exposed: Mutex<Exposed>,
    pub(crate) condition: Mutex<Condition>,
    pub(crate) unindexed: Mutex<UnindexedTimes>,
    /// Wall time of the last append; negative until it is known.
    modified_ms: AtomicI64,
    /// The disk's time after this process last wrote to the `.log` file.
    written_ms: AtomicI64,
}

impl Segment {
    /// Creates the handle for the segment at `base_offset` in `dir`, without opening any file.
    pub(crate) fn new(files: &Arc<FileCache>, dir: &Path, base_offset: i64, size: u64, suffix: Suffix) -> Segment {
        let slot = |kind| files.slot(dir.join(FileName { base_offset, kind, suffix }.to_string()));
        Segment {
            base_offset,
            log: slot(FileKind::Log),
            offset_index: slot(FileKind::OffsetIndex),
            time_index: slot(FileKind::TimeIndex),
            txn_index: slot(FileKind::TxnIndex),
            size: AtomicU64::new(size),
            summary: Mutex::new(None),
            has_txns: AtomicBool::new(false),
            txn_checksums: Mutex::new(None),
            has_suspect_indexes: AtomicBool::new(false),
            checked_end: AtomicI64::new(-1),
            direct_read_end: AtomicU64::new(0),
            allocated_end: AtomicU64::new(0),
            is_padded: AtomicBool::new(false),
            exposed: Mutex::default(),
            condition: Mutex::new(Condition::unverified(size)),
            unindexed: Mutex::default(),
            modified_ms: AtomicI64::new(-1),
            written_ms: AtomicI64::new(files.disk().now_ms().unwrap_or(i64::MAX)),
        }
    }

    /// Returns the size of the whole batches in the file.
    pub(crate) fn size(&self) -> u64 {
        self.size.load(Ordering::Acquire)
    }

    pub(crate) fn set_size(&self, size: u64) {
        self.on_written();
        self.size.store(size, Ordering::Release);
    }

    fn on_written(&self) {
        self.written_ms.store(self.log.disk().now_ms().unwrap_or(i64::MAX), Ordering::Relaxed);
    }

    /// Returns whether another program may have written to the file, and so to its pages in the cache. A sealed segment
    /// reports each write once, and distrusts its bytes. In the active one, the cause may be an append in progress.
    pub(crate) fn check_foreign_write(&self, file: &dyn DiskFile, is_sealed: bool) -> io::Result<bool> {
        let later = file.modified_ms()?.filter(|time_ms| *time_ms > self.written_ms.load(Ordering::Relaxed));
        if is_sealed && let Some(time_ms) = later {
            self.condition.lock().on_loaded_unchecked(0..self.size());
            self.written_ms.store(time_ms, Ordering::Relaxed);
        }
        Ok(later.is_some())
    }

    /// Returns the time of the last append. After a restart, that is the file's modification time, if the disk keeps
    /// one.
    pub(crate) fn modified_ms(&self) -> io::Result<Option<i64>> {
        if self.modified_ms.load(Ordering::Relaxed) < 0
            && let Some(time_ms) = self.log.get()?.modified_ms()?
        {
            self.touch(time_ms);
        }
        Ok(Some(self.modified_ms.load(Ordering::Relaxed)).filter(|time_ms| *time_ms >= 0))
    }

    /// Advances the time of the last append.
    pub(crate) fn touch(&self, time_ms: i64) {
        self.modified_ms.fetch_max(time_ms, Ordering::Relaxed);
    }

    /// Returns the latest time given to [`Self::touch`], or -1.
    pub(crate) fn touched_ms(&self) -> i64 {
        self.modified_ms.load(Ordering::Relaxed)
    }

    pub(crate) fn is_padded(&self) -> bool {
        self.is_padded.load(Ordering::Acquire)
    }

    pub(crate) fn set_padded(&self, is_padded: bool) {
        self.is_padded.store(is_padded, Ordering::Release);
    }

    /// Returns the file if it has anything to [trim](Self::trim). The caller excludes writes.
    pub(crate) fn padded_file(&self) -> io::Result<Option<Arc<dyn DiskFile>>> {
        if !self.is_padded() {
            return Ok(None);
        }
        // A missing file is damage to repair, and no reason to fail the directory.
        let file = self.log.get_or_create()?;
        self.set_padded(file.len()?.max(self.allocated_end.load(Ordering::Relaxed)) > self.size());
        Ok(self.is_padded().then_some(file))
    }

    /// Removes the zeros and the space allocated after the batches. The caller excludes writes. Blocks.
    pub(crate) fn trim(&self) -> io::Result<()> {
        if let Some(file) = self.padded_file()? {
            file.truncate(self.size())?;
            self.allocated_end.store(0, Ordering::Relaxed);
            self.set_padded(false);
            self.on_written();
        }
        Ok(())
    }

    pub(crate) fn summary(&self) -> Option<IndexSummary> {
        *self.summary.lock()
    }

    pub(crate) fn set_summary(&self, summary: Option<IndexSummary>) {
        *self.summary.lock() = summary;
    }

    /// Returns whether the segment may have a transaction index.
    pub(crate) fn has_txns(&self) -> bool {
        self.has_txns.load(Ordering::Acquire)
    }

    pub(crate) fn set_has_txns(&self) {
        self.has_txns.store(true, Ordering::Release);
    }

    pub(crate) fn has_suspect_indexes(&self) -> bool {
        self.has_suspect_indexes.load(Ordering::Acquire)
    }

    pub(crate) fn set_suspect_indexes(&self, is_suspect: bool) {
        self.has_suspect_indexes.store(is_suspect, Ordering::Release);
    }

    fn slots(&self) -> [(FileKind, &Arc<FileSlot>); 4] {
        [
            (FileKind::Log, &self.log),
            (FileKind::OffsetIndex, &self.offset_index),
            (FileKind::TimeIndex, &self.time_index),
            (FileKind::TxnIndex, &self.txn_index),
        ]
    }

    /// Renames the files to `.deleted`. The `.log` file goes first, so that it never appears without its indexes.
    pub(crate) fn rename_deleted(&self, dir: &Path) -> io::Result<()> {
        for (kind, slot) in self.slots() {
            let name = FileName { base_offset: self.base_offset, kind, suffix: Suffix::Deleted };
            slot.rename(&dir.join(name.to_string()), true)?;
        }
        Ok(())
    }

    /// Renames the files of a new segment. The indexes go first and each step is durable before the next, so that the
    /// `.log` file never appears without them.
    pub(crate) fn rename_durably(&self, disk: &dyn Disk, dir: &Path, suffix: Suffix) -> io::Result<()> {
        let rename = |(kind, slot): (FileKind, &Arc<FileSlot>)| {
            let name = FileName { base_offset: self.base_offset, kind, suffix };
            slot.rename(&dir.join(name.to_string()), kind != FileKind::Log)
        };
        let [log, indexes @ ..] = self.slots();
        indexes.into_iter().try_for_each(rename)?;
        disk.sync_dir(dir)?;
        rename(log)?;
        disk.sync_dir(dir)
    }

    /// Preallocates the full segment size, if configured. Running out of space is not an error, so that a log can
    /// always be created, rolled and truncated. Appends then allocate as they go, and are rejected when the disk is
    /// full.
    pub(crate) fn reserve(&self, config: &LogConfig) -> io::Result<()> {
        if !config.preallocate {
            return Ok(());
        }
        let file = self.log.get_or_create()?;
        match file.preallocate(config.segment_limit()) {
            // Release the partial allocation, since other logs need the space.
            Err(error) if is_resource_exhausted(&error) => file.truncate(file.len()?),
            result => result,
        }
    }

    /// Syncs all of the segment's files.
    pub(crate) fn sync_now(&self) -> io::Result<()> {
        self.files()?.iter().try_for_each(|file| file.sync_now())
    }

    /// Returns all of the segment's files. A lost index is created empty, and rebuilt when a reader needs it.
    pub(crate) fn files(&self) -> io::Result<Vec<Arc<dyn DiskFile>>> {
        // A missing file is damage to repair, and no reason to fail the directory.
        let mut files =
            vec![self.log.get_or_create()?, self.offset_index.get_or_create()?, self.time_index.get_or_create()?];
        if self.has_txns() {
            files.push(self.txn_index.get_or_create()?);
        }
        Ok(files)
    }

    /// Removes the segment's files and returns their number.
    pub(crate) fn remove(&self) -> io::Result<usize> {
        let mut removed = 0;
        for (_, slot) in self.slots() {
            removed += usize::from(slot.remove()?);
        }
        Ok(removed)
    }

    /// Closes the files for good, because another log may reuse their names.
    pub(crate) fn retire(&self) {
        for (_, slot) in self.slots() {
            slot.retire();
        }
    }

    /// Closes the cached file handles.
    pub(crate) fn close(&self) {
        for (_, slot) in self.slots() {
            slot.close();
        }
    }
}

/// Returns `offset` relative to `base`, if it fits in an index entry.
pub(crate) fn relative(base: i64, offset: i64) -> Option<i32> {
    offset.checked_sub(base).and_then(|relative| i32::try_from(relative).ok()).filter(|relative| *relative >= 0)
}
