//! The file system abstraction: the [`Disk`] trait and its three implementations.
//!
//! | Implementation | Asynchronous calls run | Used |
//! |---|---|---|
//! | [`uring::UringDisk`] | in io_uring rings, each driven by one thread | when the kernel allows io_uring |
//! | [`blocking::BlockingDisk`] | on a small thread pool | when it does not (most containers) |
//! | `sim::SimDisk` | in memory when polled, driven by a seed | in tests and simulation |
//!
//! The `conformance` suite runs on all three. [`default_disk`] chooses between the first two.
//!
//! Every implementation follows this contract:
//! - Writes go to the page cache and are immediately visible through every handle. A write is durable only once a
//!   [`DiskFile::sync`] that started after the write returned has returned `Ok`.
//! - A [`DirectFile`] write is visible once it has completed successfully. With [`DirectMode::Durable`] it is also
//!   durable, which implies nothing about other writes. With [`DirectMode::Plain`] it is like any other write.
//! - Creating, renaming or removing a directory entry is durable only after the directory is synced
//!   ([`Disk::sync_dir`], or [`DiskFile::sync`] on a handle from [`Disk::open_dir`]).
//! - After a failed write or sync the file's content is unknown, and later syncs guarantee nothing about it.
//! - A rename stays within one directory, is atomic and replaces its target.

use std::{
    fmt,
    future::Future,
    io::{self, IoSlice},
    ops::Range,
    os::fd::BorrowedFd,
    path::Path,
    pin::Pin,
    sync::Arc,
};

use bytes::Bytes;
use rustix::io::Errno;

pub(crate) mod arena;
pub(crate) mod block_on;
pub mod blocking;
mod blocks;
mod buffers;
#[cfg(feature = "test-support")]
pub mod conformance;
pub mod direct;
mod os;
pub mod parallel;
mod reservation;
pub(crate) mod scheduler;
#[cfg(feature = "test-support")]
pub mod sim;
mod syscall;
#[cfg(target_os = "linux")]
pub mod uring;
pub(crate) mod waits;

/// An asynchronous disk operation. It starts on the first poll, then runs to completion even if the future is dropped.
/// It owns all its buffers.
pub type IoFuture<T> = Pin<Box<dyn Future<Output = io::Result<T>> + Send + 'static>>;

pub use blocks::Blocks;
pub(crate) use buffers::BufferPool;
pub use direct::{AlignedBuffer, DirectFile, DirectMode};
pub use reservation::Reservation;
pub use scheduler::IoClass;
pub use syscall::give_huge_pages_on_request;
pub use waits::{BriefGuard, BriefMutex, NoDiskWaits};

/// The access and creation mode for [`Disk::open`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Read-only. The file must exist.
    Read,
    /// Read-write. The file must exist.
    Write,
    /// Read-write. Creates the file if it is missing; does not truncate an existing one.
    Create,
    /// Read-write. Creates the file, or fails with `AlreadyExists`.
    CreateNew,
}

/// A directory entry.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    /// The last component of the path. Names that are not UTF-8 are left out of listings.
    pub name: String,
    /// Whether it is a directory.
    pub is_dir: bool,
    /// Length of a file in bytes; 0 for a directory.
    pub len: u64,
}

/// The capacity and free space of a file system, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// Size of the file system.
    pub total: u64,
    /// Free space available to this process.
    pub available: u64,
}

/// An exclusive file lock, released on drop or process exit.
pub trait FileLock: Send + Sync + fmt::Debug {}

/// A file system. Its calls are synchronous: they run at startup, on segment rolls and in background work.
///
/// Paths are used as given. No call deliberately resolves a name outside its directory; callers build paths from
/// validated components.
pub trait Disk: Send + Sync + fmt::Debug {
    /// Opens a regular file.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>>;

    /// Reads the clock of [`DiskFile::modified_ms`], if the disk has one. The node's own clock may differ from it.
    fn now_ms(&self) -> Option<i64> {
        None
    }

    /// Takes all permissions on a file or directory from other users, if the disk has permissions. New files have none.
    fn make_private(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }

    /// Opens a regular file for direct writes. Returns `Unsupported` if the disk has no direct I/O.
    fn open_direct(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DirectFile>> {
        let _ = mode;
        let text = format!("{}: this disk does not support direct I/O", path.display());
        Err(io::Error::new(io::ErrorKind::Unsupported, text))
    }

    /// Opens a directory so that [`DiskFile::sync`] can sync its entries along with the files of a group commit. Every
    /// other call on the handle fails.
    fn open_dir(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;

    /// Renames a file or directory within its parent, replacing any file with the new name. Returns `InvalidInput` if
    /// the target is in another directory. Open handles stay valid. Not durable until the directory is synced.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Moves a file to another directory on the same file system, replacing any file with the new name. Open handles
    /// stay valid. Until both directories are synced, a crash may leave the file under either name, both or neither.
    fn move_file(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file; open handles keep working. Not durable before the directory is synced.
    fn remove_file(&self, path: &Path) -> io::Result<()>;

    /// Creates a directory and any missing parents. Not durable until the parents are synced.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;

    /// Removes a directory recursively. Not atomic, and not durable until the parent is synced.
    fn remove_dir_all(&self, path: &Path) -> io::Result<()>;

    /// Lists a directory, sorted by name.
    fn list(&self, dir: &Path) -> io::Result<Vec<Entry>>;

    /// Returns whether a file or directory exists at `path`.
    fn exists(&self, path: &Path) -> io::Result<bool>;

    /// Makes the entries of a directory durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Returns the capacity and free space of the file system that holds `path`.
    fn space(&self, path: &Path) -> io::Result<Space>;

    /// Locks a file exclusively, creating it if it is missing. Returns `WouldBlock` if this or another process already
    /// holds the lock.
    fn lock_file(&self, path: &Path) -> io::Result<Box<dyn FileLock>>;

    /// Runs a long-lived future on this thread. A disk may let the thread drive the operations that the future starts,
    /// so no other thread may wait for one of those while it holds a lock that the future needs.
    fn block_on(&self, future: Pin<&mut dyn Future<Output = ()>>) {
        block_on::block_on(future);
    }

    /// Returns whether operations in flight can complete while the calling thread blocks. In a simulation they cannot.
    fn completes_in_background(&self) -> bool {
        true
    }
}

/// Returns an ID that is unique to this handle while it is alive. Two handles on the same file have different IDs.
pub(crate) fn handle_id(file: &Arc<dyn DiskFile>) -> usize {
    Arc::as_ptr(file).cast::<()>().addr()
}

/// An open file. All calls take positions; there is no cursor, and handles are used from many threads at once.
pub trait DiskFile: Send + Sync + fmt::Debug {
    /// Returns the current length in bytes.
    fn len(&self) -> io::Result<u64>;

    /// Writes all slices consecutively at `offset`, into the page cache. After an error any part may have been written,
    /// so the caller must truncate the file to a known length before using it again.
    fn write_at(&self, slices: &[IoSlice<'_>], offset: u64) -> io::Result<()>;

    /// Reads until the buffer is full or the file ends, and returns the number of bytes read. May block on the disk, so
    /// it is meant for recovery and background work.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;

    /// Reads up to `len` bytes without blocking the caller: immediately if they are cached, otherwise through the
    /// driver. The result is short only at the end of the file, and the allocation never exceeds the file's size.
    fn read(&self, offset: u64, len: usize) -> IoFuture<Bytes>;

    /// Appends up to `len` contiguous bytes from the page cache to `buffer` and returns their number. Never waits for
    /// the device. The remaining bytes may be uncached or past the end of the file.
    fn read_cached(&self, buffer: &mut Vec<u8>, offset: u64, len: usize) -> io::Result<usize> {
        let _ = (buffer, offset, len);
        Ok(0)
    }

    /// Returns whether a range is entirely within the file and in the page cache, so that reading or sending it does
    /// not block. Returns false if that cannot be determined. Under memory pressure the pages may be evicted at any
    /// moment.
    fn is_cached(&self, offset: u64, len: u64) -> bool {
        let _ = (offset, len);
        false
    }

    /// Like [`DiskFile::is_cached`], but takes a sample where the system cannot tell.
    fn seems_cached(&self, offset: u64, len: u64) -> bool {
        self.is_cached(offset, len)
    }

    /// Returns false if a range is known to have no dirty pages.
    fn may_be_dirty(&self, _offset: u64, _len: u64) -> bool {
        true
    }

    /// Reads up to `len` bytes with direct I/O, without blocking the caller. This is by far the cheapest way to read
    /// data that no other reader will need. `allocate` supplies a large enough buffer, and is called only if the read
    /// is possible. `offset` and `len` must be multiples of [`direct::ALIGNMENT`]. The result is short only at the end
    /// of the file.
    ///
    /// Returns `Unsupported` if direct I/O is unavailable, if most of the range is cached, or if part of it is dirty,
    /// since writers would have to wait for the writeback. After any error the caller can fall back to a buffered read.
    fn read_past_cache(
        &self,
        allocate: &dyn Fn() -> AlignedBuffer,
        offset: u64,
        len: usize,
    ) -> IoFuture<AlignedBuffer> {
        let _ = (allocate, offset, len);
        Box::pin(std::future::ready(Err(io::ErrorKind::Unsupported.into())))
    }

    /// Disables kernel read-ahead on this handle for good, because the caller does its own. This is only a hint.
    fn no_read_ahead(&self) {}

    /// Writes back the dirty pages of a range and waits for them. This makes nothing durable, but
    /// shortens the next sync. Treat an error like a failed sync. Blocks.
    fn write_back(&self, part: Range<u64>) -> io::Result<()> {
        let _ = part;
        Ok(())
    }

    /// Makes the file length and all data written before the first poll durable (`fdatasync`; `fsync` for a directory).
    fn sync(&self) -> IoFuture<()>;

    /// Performs a blocking [`DiskFile::sync`].
    fn sync_now(&self) -> io::Result<()>;

    /// Sets the length, discarding data past it or extending the file with zeros.
    fn truncate(&self, len: u64) -> io::Result<()>;

    /// Allocates space for the first `len` bytes without changing the length. Does nothing if the file system lacks
    /// support.
    fn preallocate(&self, len: u64) -> io::Result<()>;

    /// Like [`Self::preallocate`], for a file that already has its space below `part`.
    fn preallocate_part(&self, part: std::ops::Range<u64>) -> io::Result<()> {
        self.preallocate(part.end)
    }

    /// Returns the modification time in milliseconds since 1970, or `None` if the disk keeps none.
    fn modified_ms(&self) -> io::Result<Option<i64>> {
        Ok(None)
    }

    /// Sets the modification time, if the disk keeps one.
    fn set_modified_ms(&self, time_ms: i64) -> io::Result<()> {
        let _ = time_ms;
        Ok(())
    }

    /// Returns the file descriptor, if there is one, for calls such as sendfile.
    fn as_fd(&self) -> Option<BorrowedFd<'_>>;

    /// Returns whether the length is 0.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
}

/// The most threads of the default [`blocking::BlockingDisk`]. Each operation in flight takes one.
const BLOCKING_THREADS: usize = 64;

/// Returns how many copies of a shared thread or lock suit this many cores: one for every four, and at most eight.
pub fn lanes(cores: usize) -> usize {
    (cores / 4).clamp(1, 8)
}

#[cfg(target_os = "linux")]
fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Runs blocking work on this thread: at once, unless a simulation delays it.
pub async fn run_job<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    #[cfg(feature = "test-support")]
    return sim::delays::run_job(work).await;
    #[cfg(not(feature = "test-support"))]
    work()
}

/// Returns the best disk available: io_uring or, if that is denied (as in most container runtimes), a thread pool. Logs
/// a warning when it falls back.
#[cfg(target_os = "linux")]
pub fn default_disk() -> Arc<dyn Disk> {
    match uring::UringDisk::open() {
        Ok(disk) => Arc::new(disk),
        Err(error) => {
            tracing::warn!(
                %error,
                "io_uring is not available; syncs and cold reads run on threads instead. To allow it, give the container a \
                 seccomp profile with io_uring_setup, io_uring_enter and io_uring_register, and set kernel.io_uring_disabled=0"
            );
            Arc::new(blocking::BlockingDisk::new(BLOCKING_THREADS))
        }
    }
}

/// Returns the thread-pool disk: only Linux has io_uring.
#[cfg(not(target_os = "linux"))]
pub(crate) fn default_disk() -> Arc<dyn Disk> {
    Arc::new(blocking::BlockingDisk::new(BLOCKING_THREADS))
}

/// Returns whether an error was caused by the process's or the system's open file limit. That is not a disk failure:
/// nothing was opened and no data is lost.
pub(crate) fn is_out_of_descriptors(error: &io::Error) -> bool {
    [Errno::MFILE, Errno::NFILE].iter().any(|errno| error.raw_os_error() == Some(errno.raw_os_error()))
}

/// Returns whether an error was caused by a full disk or quota.
pub(crate) fn is_out_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Returns whether an error was caused by a lack of disk space or file descriptors. The operation can be retried, and
/// no existing data is lost.
pub fn is_resource_exhausted(error: &io::Error) -> bool {
    is_out_of_space(error) || is_out_of_descriptors(error)
}

/// Ignores a lack of disk space or file descriptors.
pub(crate) fn unless_exhausted(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if is_resource_exhausted(&error) { Ok(()) } else { Err(error) })
}

/// Returns whether a file is missing or unreadable.
pub(crate) fn is_lost(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::NotFound || is_unreadable(error)
}

/// Returns whether a read failed because of a bad sector, or a checksum of the device or file system.
pub(crate) fn is_unreadable(error: &io::Error) -> bool {
    const EUCLEAN: i32 = 117;
    let known = [Errno::IO, Errno::BADMSG, Errno::ILSEQ, Errno::NODATA].map(Errno::raw_os_error);
    error.raw_os_error().is_some_and(|code| code == EUCLEAN || known.contains(&code))
}

/// Reads a small file whole. Returns `FileTooLarge` if it exceeds `limit` bytes.
pub fn read_small_file(disk: &dyn Disk, path: &Path, limit: usize) -> io::Result<Vec<u8>> {
    let file = disk.open(path, OpenMode::Read)?;
    let len = file.len()?;
    let len = usize::try_from(len).ok().filter(|len| *len <= limit).ok_or_else(|| {
        io::Error::new(
            io::ErrorKind::FileTooLarge,
            format!("{} is {len} bytes long; the limit is {limit}", path.display()),
        )
    })?;
    let mut content = vec![0; len];
    let read = file.read_at(&mut content, 0)?;
    content.truncate(read);
    Ok(content)
}

/// Reads a small file that the caller can do without. Returns `None` if it is missing, too long or unreadable.
pub(crate) fn read_optional_file(disk: &dyn Disk, path: &Path, limit: usize) -> io::Result<Option<Vec<u8>>> {
    match read_small_file(disk, path, limit) {
        Ok(content) => Ok(Some(content)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        // Neither says anything about the content.
        Err(error) if is_resource_exhausted(&error) || error.kind() == io::ErrorKind::PermissionDenied => Err(error),
        Err(error) => {
            tracing::warn!(path = %path.display(), %error, "cannot read a file; treating it as missing");
            Ok(None)
        }
    }
}

/// Replaces a small file atomically, so that a crash leaves either the old or the new content. Writes and syncs
/// `<name>.tmp` (as Kafka does), renames it over the file and syncs the directory. Blocks.
pub fn replace_file(disk: &dyn Disk, path: &Path, content: &[u8]) -> io::Result<()> {
    let (dir, temporary) = temp_path_for(path)?;
    let file = disk.open(&temporary, OpenMode::Create)?;
    file.truncate(0)?;
    file.write_at(&[IoSlice::new(content)], 0)?;
    file.sync_now()?;
    disk.rename(&temporary, path)?;
    disk.sync_dir(dir)
}

/// Creates a directory and any missing parents, durably.
pub(crate) fn create_dir_durably(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    let mut missing = Vec::new();
    let mut next = Some(path);
    while let Some(dir) = next.filter(|dir| !dir.as_os_str().is_empty()) {
        if disk.exists(dir)? {
            break;
        }
        missing.push(dir);
        next = dir.parent();
    }
    disk.create_dir_all(path)?;
    for dir in missing.into_iter().rev() {
        let parent = dir.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        disk.sync_dir(parent)?;
    }
    Ok(())
}

/// Returns the error for an operation started after its disk was dropped.
fn closed() -> io::Error {
    io::Error::new(io::ErrorKind::NotConnected, "disk I/O driver has shut down")
}

/// Rejects a rename across directories. It would require syncing both, and no caller needs one.
fn same_directory(from: &Path, to: &Path) -> io::Result<()> {
    if from.parent() == to.parent() {
        return Ok(());
    }
    let text = format!("{} and {} are not in the same directory", from.display(), to.display());
    Err(io::Error::new(io::ErrorKind::InvalidInput, text))
}

/// Returns the parent directory of `path` and the temporary path used to replace it.
fn temp_path_for(path: &Path) -> io::Result<(&Path, std::path::PathBuf)> {
    let invalid = || io::Error::new(io::ErrorKind::InvalidInput, format!("{} is not a file path", path.display()));
    let dir = path.parent().ok_or_else(invalid)?;
    let mut name = path.file_name().ok_or_else(invalid)?.to_owned();
    name.push(".tmp");
    Ok((dir, dir.join(name)))
}
