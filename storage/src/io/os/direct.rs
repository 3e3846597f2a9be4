//! Direct I/O with `O_DIRECT`. On file systems without it, or with sectors above 4 KiB, writes are buffered and direct
//! reads are rejected.

use std::{
    fs::File,
    io::{self, IoSlice},
    os::unix::fs::OpenOptionsExt,
    path::Path,
    sync::Arc,
    time::Duration,
};

use parking_lot::{Condvar, Mutex};
use rustix::{fs::OFlags, io::Errno};

use super::{DirectRead, DirectWrite, Driver, OpenFile, OsDisk, SyncKind, options, retry, sync_file};
use crate::io::waits::assert_may_wait;
use crate::io::{AlignedBuffer, Blocks, DirectFile, DirectMode, IoFuture, OpenMode};

/// A write that takes longer than this is considered hung.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// The flag for direct I/O. Other systems use buffered I/O.
#[cfg(target_os = "linux")]
const DIRECT: OFlags = OFlags::DIRECT;
#[cfg(not(target_os = "linux"))]
const DIRECT: OFlags = OFlags::empty();

/// Counts the in-flight writes of a file.
#[derive(Debug, Default)]
struct InFlightWrites {
    count: Mutex<usize>,
    ended: Condvar,
}

impl InFlightWrites {
    fn wait_until_none(&self) -> io::Result<()> {
        let mut count = self.count.lock();
        while *count > 0 {
            if self.ended.wait_for(&mut count, WRITE_TIMEOUT).timed_out() {
                return Err(io::Error::new(
                    io::ErrorKind::TimedOut,
                    "timed out waiting for a direct write to complete",
                ));
            }
        }
        Ok(())
    }
}

/// Counts one write as in flight until dropped. The operation owns it.
#[derive(Debug)]
pub(in crate::io) struct InFlightGuard(Arc<InFlightWrites>);

impl InFlightGuard {
    fn begin(writes: &Arc<InFlightWrites>) -> InFlightGuard {
        *writes.count.lock() += 1;
        InFlightGuard(writes.clone())
    }
}

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        *self.0.count.lock() -= 1;
        self.0.ended.notify_all();
    }
}

#[derive(Debug)]
pub(super) struct OsDirect<D> {
    file: Arc<OpenFile>,
    driver: Arc<D>,
    direct: bool,
    writes: Arc<InFlightWrites>,
}

impl<D: Driver> OsDirect<D> {
    pub(super) fn open(path: &Path, mode: OpenMode, disk: &OsDisk<D>) -> io::Result<OsDirect<D>> {
        let open = |flags: OFlags| -> io::Result<File> {
            let flags = i32::try_from(flags.bits()).map_err(io::Error::other)?;
            options(mode).custom_flags(flags).open(path)
        };
        let (file, direct) = match open(DIRECT) {
            Err(error) if error.raw_os_error() == Some(Errno::INVAL.raw_os_error()) => (open(OFlags::empty())?, false),
            Ok(file) if needs_larger_alignment(&file) => (open(OFlags::empty())?, false),
            file => (file?, !DIRECT.is_empty()),
        };
        if !file.metadata()?.is_file() {
            return Err(Errno::ISDIR.into());
        }
        let file = OpenFile::new(file, &disk.closer);
        let driver = disk.driver.clone();
        Ok(OsDirect { file, driver, direct, writes: Arc::default() })
    }
}

/// Returns whether direct I/O on a file needs more than [`ALIGNMENT`](crate::io::direct::ALIGNMENT). Linux tells since
/// 6.1, and not for every file system; [`write_fully`] handles the rest.
#[cfg(target_os = "linux")]
fn needs_larger_alignment(file: &File) -> bool {
    use rustix::fs::{AtFlags, StatxFlags, statx};
    statx(file, c"", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN)
        .is_ok_and(|stat| stat.stx_dio_offset_align.max(stat.stx_dio_mem_align) as usize > crate::io::direct::ALIGNMENT)
}

#[cfg(not(target_os = "linux"))]
fn needs_larger_alignment(_file: &File) -> bool {
    false
}

impl<D: Driver> DirectFile for OsDirect<D> {
    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn write(&self, buffer: AlignedBuffer, offset: u64, mode: DirectMode) -> IoFuture<AlignedBuffer> {
        self.write_blocks(buffer.into(), offset, mode)
    }

    fn write_blocks(&self, blocks: Blocks, offset: u64, mode: DirectMode) -> IoFuture<AlignedBuffer> {
        let _in_flight = InFlightGuard::begin(&self.writes);
        self.driver.write(self.file.clone(), DirectWrite { blocks, offset, done: 0, mode, _in_flight })
    }

    fn wait_until_idle(&self) -> io::Result<()> {
        assert_may_wait();
        while *self.writes.count.lock() > 0 {
            let Some(completed) = self.driver.complete_own(WRITE_TIMEOUT) else { break };
            completed?;
        }
        self.writes.wait_until_none()
    }

    fn is_direct(&self) -> bool {
        self.direct
    }
}

/// Reopens a file for direct reads if the range is cold: most of it is uncached, and none of it is dirty. The kernel
/// would write dirty pages back first, blocking appends to the file.
pub(super) fn open_cold(file: &OpenFile, offset: u64, len: usize) -> io::Result<Arc<OpenFile>> {
    let stat = file.cachestat(offset, (len as u64).max(1));
    let pages = len / rustix::param::page_size();
    let is_cold = stat.is_ok_and(|stat| stat.dirty == 0 && stat.writeback == 0 && stat.cached <= pages as u64 / 2);
    if is_cold { file.reopen(DIRECT) } else { Err(io::ErrorKind::Unsupported.into()) }
}

/// Reads the remaining bytes. Blocks.
pub(in crate::io) fn read_direct(file: &File, read: &mut DirectRead) -> io::Result<()> {
    loop {
        let at = read.offset + read.buffer.len() as u64;
        let missing = read.len - read.buffer.len();
        let count = retry(|| rustix::io::pread(file, &mut *read.buffer.spare(missing), at))?;
        if !read.record_read(count) {
            return Ok(());
        }
    }
}

/// Writes the remaining bytes, and syncs them if the write must be durable. Blocks.
pub(in crate::io) fn write_fully(file: &File, write: &mut DirectWrite) -> io::Result<()> {
    while write.done < write.blocks.len() {
        let remaining: Vec<_> = write.blocks.slices_from(write.done).map(IoSlice::new).collect();
        match write_or_buffer(file, &remaining, write.offset + write.done as u64)? {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            count => write.done += count,
        }
    }
    if write.mode == DirectMode::Durable { sync_file(file, SyncKind::Data) } else { Ok(()) }
}

/// Writes once. If the file system rejects the alignment, switches the descriptor to buffered writes for good.
fn write_or_buffer(file: &File, slices: &[IoSlice<'_>], offset: u64) -> io::Result<usize> {
    let write = || retry(|| rustix::io::pwritev(file, slices, offset));
    match write() {
        Err(error) if Errno::from_io_error(&error) == Some(Errno::INVAL) => {
            rustix::fs::fcntl_setfl(file, rustix::fs::fcntl_getfl(file)?.difference(DIRECT))?;
            write()
        }
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_that_is_smaller_than_a_sector_is_buffered() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let disk = crate::io::blocking::BlockingDisk::new(1);
        let direct = OsDirect::open(&path, OpenMode::Create, &disk).unwrap();
        assert_eq!(write_or_buffer(&direct.file, &[IoSlice::new(b"paid")], 3).unwrap(), 4);
        assert_eq!(crate::io::read_small_file(&disk, &path, 100).unwrap(), b"\0\0\0paid");
    }
}
