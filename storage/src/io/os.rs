//! System calls on paths and descriptors, shared by the two real disks. The disks differ only in the [`Driver`] that
//! executes blocking calls.

use std::{
    fs::{File, OpenOptions},
    io::{self, IoSlice},
    ops::Range,
    os::fd::{AsFd, BorrowedFd},
    os::unix::fs::{OpenOptionsExt, PermissionsExt},
    path::Path,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, UNIX_EPOCH},
};

use bytes::Bytes;
#[cfg(target_os = "linux")]
use rustix::fs::{Advice, FallocateFlags};
use rustix::io::Errno;

use super::waits::assert_may_wait;
use super::{
    AlignedBuffer, DirectFile, DirectMode, Disk, DiskFile, Entry, FileLock, IoFuture, OpenMode, Space,
    direct::ALIGNMENT, same_directory, syscall,
};

mod closing;
mod direct;
mod lock;
mod spare;

use closing::Closer;
pub(super) use closing::OpenFile;
pub(super) use direct::{read_direct, write_fully};
use spare::FdReserve;

#[cfg(test)]
mod tests;

/// Stands for a file system that reports a size of 0, as a tmpfs without a limit and some FUSE file systems do. The sum
/// over a cluster's directories must not overflow.
const UNLIMITED_SPACE: Space = Space { total: 1 << 50, available: 1 << 50 };

/// A read that was partly served from the page cache.
#[derive(Debug)]
pub struct PartialRead {
    /// File offset of the start of the buffer.
    pub(super) offset: u64,
    /// Sized to the requested length.
    pub(super) buffer: Vec<u8>,
    /// Number of leading bytes already read.
    pub(super) filled: usize,
}

/// A direct read.
#[derive(Debug)]
pub struct DirectRead {
    /// The data read so far, with capacity for the remainder.
    pub(super) buffer: AlignedBuffer,
    /// File offset of the start of the buffer.
    pub(super) offset: u64,
    /// Total number of bytes requested.
    pub(super) len: usize,
}

impl DirectRead {
    /// Records that `count` bytes were read and returns whether to continue. A partial block means the end of the file.
    pub(super) fn record_read(&mut self, count: usize) -> bool {
        self.buffer.advance(count);
        count > 0 && count.is_multiple_of(ALIGNMENT) && self.buffer.len() < self.len
    }
}

/// The system call that a sync uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncKind {
    /// `fdatasync`: content and length of a file.
    Data,
    /// `fsync`: for directories.
    All,
}

/// A direct write.
#[derive(Debug)]
pub struct DirectWrite {
    /// All the data to write.
    pub(super) blocks: super::Blocks,
    /// The file offset to write at.
    pub(super) offset: u64,
    /// Number of bytes already written.
    pub(super) done: usize,
    pub(super) mode: DirectMode,
    /// Notifies the file when this write ends.
    _in_flight: direct::InFlightGuard,
}

/// Executes the calls that may wait for the device. Dropping it waits for in-flight calls.
pub trait Driver: Send + Sync + std::fmt::Debug + 'static {
    /// Reads the remaining bytes. The result is short at the end of the file.
    fn read(&self, file: Arc<OpenFile>, read: PartialRead) -> IoFuture<Bytes>;

    /// Reads from a file opened for direct I/O.
    fn read_past_cache(&self, file: Arc<OpenFile>, read: DirectRead) -> IoFuture<AlignedBuffer>;

    /// Writes a whole buffer to a file opened for direct I/O.
    fn write(&self, file: Arc<OpenFile>, write: DirectWrite) -> IoFuture<AlignedBuffer>;

    /// Syncs a file or directory.
    fn sync(&self, file: Arc<OpenFile>, kind: SyncKind) -> IoFuture<()>;

    /// See [`Disk::block_on`].
    fn block_on(&self, future: Pin<&mut dyn Future<Output = ()>>) {
        super::block_on::block_on(future);
    }

    /// Waits for an operation that only this thread can complete. Returns `None` if there is none.
    fn complete_own(&self, _timeout: Duration) -> Option<io::Result<()>> {
        None
    }
}

/// A real disk: the file systems of this machine.
#[derive(Debug)]
pub struct OsDisk<D> {
    driver: Arc<D>,
    fd_reserve: FdReserve,
    closer: Arc<Closer>,
}

impl<D: Driver> OsDisk<D> {
    pub(super) fn with(driver: D) -> OsDisk<D> {
        OsDisk { driver: Arc::new(driver), fd_reserve: FdReserve::new(), closer: Arc::default() }
    }

    fn file(&self, file: File, sync: SyncKind) -> Arc<dyn DiskFile> {
        let file = OpenFile::new(file, &self.closer);
        Arc::new(OsFile { file, driver: self.driver.clone(), sync, read_ahead_disabled: AtomicBool::new(false) })
    }
}

fn options(mode: OpenMode) -> OpenOptions {
    let mut options = OpenOptions::new();
    options.read(true).write(mode != OpenMode::Read).truncate(false);
    options.create(mode == OpenMode::Create).create_new(mode == OpenMode::CreateNew).mode(0o660);
    options
}

/// Retries a system call for as long as it fails with `EINTR`.
pub(super) fn retry<T>(mut call: impl FnMut() -> rustix::io::Result<T>) -> io::Result<T> {
    loop {
        match call() {
            Err(Errno::INTR) => {}
            result => return result.map_err(io::Error::from),
        }
    }
}

impl<D: Driver> Disk for OsDisk<D> {
    fn now_ms(&self) -> Option<i64> {
        i64::try_from(UNIX_EPOCH.elapsed().ok()?.as_millis()).ok()
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.fd_reserve.open(|| options(mode).open(path))?;
        if !file.metadata()?.is_file() {
            return Err(Errno::ISDIR.into());
        }
        Ok(self.file(file, SyncKind::Data))
    }

    fn open_direct(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DirectFile>> {
        let opened = self.fd_reserve.open(|| direct::OsDirect::open(path, mode, self))?;
        Ok(Arc::new(opened))
    }

    fn open_dir(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let dir = self.fd_reserve.open(|| OpenOptions::new().read(true).open(path))?;
        if !dir.metadata()?.is_dir() {
            return Err(Errno::NOTDIR.into());
        }
        Ok(self.file(dir, SyncKind::All))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        assert_may_wait();
        same_directory(from, to)?;
        Ok(rustix::fs::rename(from, to)?)
    }

    fn move_file(&self, from: &Path, to: &Path) -> io::Result<()> {
        assert_may_wait();
        Ok(rustix::fs::rename(from, to)?)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        assert_may_wait();
        Ok(rustix::fs::unlink(path)?)
    }

    fn make_private(&self, path: &Path) -> io::Result<()> {
        let mode = path.metadata()?.permissions().mode();
        let private = mode & !0o007;
        if mode == private { Ok(()) } else { std::fs::set_permissions(path, PermissionsExt::from_mode(private)) }
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        assert_may_wait();
        std::fs::create_dir_all(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        assert_may_wait();
        self.fd_reserve.open(|| std::fs::remove_dir_all(path))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<Entry>> {
        assert_may_wait();
        let mut entries = Vec::new();
        for entry in self.fd_reserve.open(|| std::fs::read_dir(dir))? {
            let entry = entry?;
            let Ok(name) = entry.file_name().into_string() else { continue };
            // The listing usually includes the file type, which saves a `stat`.
            if entry.file_type()?.is_dir() {
                entries.push(Entry { name, is_dir: true, len: 0 });
                continue;
            }
            // Background deletion may remove an entry between the listing and the `stat`.
            let metadata = match entry.metadata() {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                metadata => metadata?,
            };
            let is_dir = metadata.is_dir();
            entries.push(Entry { name, is_dir, len: if is_dir { 0 } else { metadata.len() } });
        }
        entries.sort();
        Ok(entries)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        path.try_exists().or_else(|error| match error.kind() {
            io::ErrorKind::NotADirectory => Ok(false),
            _ => Err(error),
        })
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.open_dir(dir)?.sync_now()
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        let stat = rustix::fs::statvfs(path)?;
        if stat.f_blocks == 0 {
            return Ok(UNLIMITED_SPACE);
        }
        let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
        Ok(Space { total: bytes(stat.f_blocks), available: bytes(stat.f_bavail) })
    }

    fn lock_file(&self, path: &Path) -> io::Result<Box<dyn FileLock>> {
        let open = || self.fd_reserve.open(|| options(OpenMode::Create).open(path));
        Ok(Box::new(lock::OsLock::take(path, open)?))
    }

    fn block_on(&self, future: Pin<&mut dyn Future<Output = ()>>) {
        self.driver.block_on(future);
    }
}

#[derive(Debug)]
struct OsFile<D> {
    file: Arc<OpenFile>,
    driver: Arc<D>,
    sync: SyncKind,
    /// Kernel read-ahead has been disabled.
    read_ahead_disabled: AtomicBool,
}

/// The maximum number of bytes that one Linux read or write call transfers, rounded down.
pub(super) const MAX_IO_BYTES: usize = 1 << 30;

pub(super) fn read_fully(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    let mut done = 0;
    while done < buffer.len() {
        let end = buffer.len().min(done + MAX_IO_BYTES);
        match retry(|| rustix::io::pread(file, &mut buffer[done..end], offset + done as u64))? {
            0 => break,
            count => done += count,
        }
    }
    Ok(done)
}

#[cfg(target_os = "linux")]
pub(super) fn sync_file(file: &File, kind: SyncKind) -> io::Result<()> {
    // Never retry a sync, whatever the error; the group commit documentation explains why.
    let synced = match kind {
        SyncKind::Data => rustix::fs::fdatasync(file),
        SyncKind::All => rustix::fs::fsync(file),
    };
    Ok(synced?)
}

/// On macOS `fsync` leaves data in the drive's cache; the standard library uses `F_FULLFSYNC` there.
#[cfg(not(target_os = "linux"))]
pub(super) fn sync_file(file: &File, kind: SyncKind) -> io::Result<()> {
    match kind {
        SyncKind::Data => file.sync_data(),
        SyncKind::All => file.sync_all(),
    }
}

impl<D: Driver> DiskFile for OsFile<D> {
    fn len(&self) -> io::Result<u64> {
        match self.sync {
            SyncKind::Data => Ok(self.file.metadata()?.len()),
            SyncKind::All => Err(Errno::ISDIR.into()),
        }
    }

    fn write_at(&self, slices: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        let mut offset = offset;
        let mut index = 0;
        let mut skip = 0;
        while let Some(first) = slices.get(index) {
            if skip == first.len() {
                (index, skip) = (index + 1, 0);
                continue;
            }
            // The kernel accepts at most 1,024 slices per call. Finish a partially written slice first.
            let written = if skip == 0 {
                let end = slices.len().min(index + 1024);
                retry(|| rustix::io::pwritev(self.file.as_fd(), &slices[index..end], offset))?
            } else {
                retry(|| rustix::io::pwrite(self.file.as_fd(), &first[skip..], offset))?
            };
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            offset += written as u64;
            skip += written;
            while let Some(slice) = slices.get(index).filter(|slice| skip >= slice.len()) {
                skip -= slice.len();
                index += 1;
            }
        }
        Ok(())
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        assert_may_wait();
        read_fully(&self.file, buffer, offset)
    }

    fn read(&self, offset: u64, len: usize) -> IoFuture<Bytes> {
        let file = self.file.clone();
        let driver = self.driver.clone();
        let sync = self.sync;
        let this = OsFile { file, driver, sync, read_ahead_disabled: AtomicBool::new(true) };
        Box::pin(async move {
            let remaining = this.len()?.saturating_sub(offset);
            let len = len.min(usize::try_from(remaining).unwrap_or(usize::MAX));
            let mut buffer = Vec::new();
            let filled = this.read_cached(&mut buffer, offset, len)?;
            if filled == len {
                return Ok(Bytes::from(buffer));
            }
            buffer.resize(len, 0);
            this.driver.read(this.file.clone(), PartialRead { offset, buffer, filled }).await
        })
    }

    fn read_past_cache(
        &self,
        allocate: &dyn Fn() -> AlignedBuffer,
        offset: u64,
        len: usize,
    ) -> IoFuture<AlignedBuffer> {
        match direct::open_cold(&self.file, offset, len) {
            Ok(file) => self.driver.read_past_cache(file, DirectRead { buffer: allocate(), offset, len }),
            Err(error) => Box::pin(std::future::ready(Err(error))),
        }
    }

    fn read_cached(&self, buffer: &mut Vec<u8>, offset: u64, len: usize) -> io::Result<usize> {
        let mut done = 0;
        while done < len {
            match syscall::append_cached(
                self.file.as_fd(),
                buffer,
                offset + done as u64,
                (len - done).min(MAX_IO_BYTES),
            ) {
                Ok(0) => break,
                Ok(count) => done += count,
                Err(error) => match Errno::from_io_error(&error) {
                    Some(Errno::AGAIN | Errno::OPNOTSUPP) => break,
                    Some(Errno::INTR) => {}
                    _ => return Err(error),
                },
            }
        }
        Ok(done)
    }

    fn is_cached(&self, offset: u64, len: u64) -> bool {
        let Some(last) = offset.checked_add(len).and_then(|end| end.checked_sub(1)).filter(|_| len > 0) else {
            return len == 0;
        };
        let page = rustix::param::page_size() as u64;
        let pages = last / page - offset / page + 1;
        if !self.file.cachestat(offset, len).is_ok_and(|stat| stat.cached >= pages) {
            return false;
        }
        // The count includes pages that are still being read. They arrive in order, so probing the last one is enough.
        let mut probe = Vec::with_capacity(1);
        self.read_cached(&mut probe, last, 1).is_ok_and(|read| read == 1)
    }

    fn seems_cached(&self, offset: u64, len: u64) -> bool {
        match self.file.cachestat(offset, 1) {
            Ok(_) => self.is_cached(offset, len),
            // A lookup may just have read both ends.
            Err(_) => self.read_cached(&mut Vec::new(), offset + len / 2, 1).is_ok_and(|read| read == 1),
        }
    }

    fn may_be_dirty(&self, offset: u64, len: u64) -> bool {
        !self.file.cachestat(offset, len).is_ok_and(|stat| stat.dirty == 0)
    }

    fn no_read_ahead(&self) {
        if !self.read_ahead_disabled.swap(true, Ordering::Relaxed) {
            // This is only a hint, and the file system may not support it.
            #[cfg(target_os = "linux")]
            let _ = rustix::fs::fadvise(self.file.as_fd(), 0, None, Advice::Random);
        }
    }

    fn write_back(&self, part: Range<u64>) -> io::Result<()> {
        assert_may_wait();
        if part.is_empty() {
            return Ok(());
        }
        let written = syscall::write_back(self.file.as_fd(), part.start, part.end - part.start);
        match written.as_ref().map_err(Errno::from_io_error) {
            // The kernel or container does not offer this call, so leave all the work to the sync.
            Err(Some(Errno::NOSYS | Errno::PERM | Errno::INVAL)) => Ok(()),
            _ => written,
        }
    }

    fn sync(&self) -> IoFuture<()> {
        self.driver.sync(self.file.clone(), self.sync)
    }

    fn sync_now(&self) -> io::Result<()> {
        assert_may_wait();
        sync_file(&self.file, self.sync)
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        assert_may_wait();
        retry(|| rustix::fs::ftruncate(self.file.as_fd(), len))
    }

    #[cfg(target_os = "linux")]
    fn preallocate(&self, len: u64) -> io::Result<()> {
        self.preallocate_part(0..len)
    }

    #[cfg(target_os = "linux")]
    fn preallocate_part(&self, part: std::ops::Range<u64>) -> io::Result<()> {
        assert_may_wait();
        if part.is_empty() {
            return Ok(());
        }
        let len = part.end - part.start;
        match retry(|| rustix::fs::fallocate(self.file.as_fd(), FallocateFlags::KEEP_SIZE, part.start, len)) {
            Err(error) if error.raw_os_error() == Some(Errno::OPNOTSUPP.raw_os_error()) => Ok(()),
            result => result,
        }
    }

    /// Reserves nothing: `posix_fallocate` would change the length of the file.
    #[cfg(not(target_os = "linux"))]
    fn preallocate(&self, _len: u64) -> io::Result<()> {
        Ok(())
    }

    fn modified_ms(&self) -> io::Result<Option<i64>> {
        let since_1970 = self.file.metadata()?.modified()?.duration_since(UNIX_EPOCH).ok();
        Ok(since_1970.and_then(|time| i64::try_from(time.as_millis()).ok()))
    }

    fn set_modified_ms(&self, time_ms: i64) -> io::Result<()> {
        self.file.set_modified(UNIX_EPOCH + Duration::from_millis(u64::try_from(time_ms).unwrap_or(0)))
    }

    fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        Some(self.file.as_fd())
    }
}
