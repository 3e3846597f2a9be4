//! File and directory handles of the simulated disk, and their operations.

use std::{
    fmt,
    io::{self, IoSlice},
    os::fd::BorrowedFd,
    sync::Arc,
};

use bytes::Bytes;
use parking_lot::Mutex;

use super::{
    Fault, SimDisk, eio,
    node::{Change, DirNode, FileNode},
    operation::SimOp,
    sparse::CHUNK,
};
use crate::io::waits::assert_may_wait;
use crate::io::{AlignedBuffer, DiskFile, IoFuture, direct::ALIGNMENT};

/// An open file of a [`SimDisk`].
pub(super) struct SimFile {
    pub(super) disk: SimDisk,
    pub(super) node: Arc<Mutex<FileNode>>,
    pub(super) writable: bool,
}

impl fmt::Debug for SimFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimFile").field("path", &self.node.lock().path).finish()
    }
}

impl SimFile {
    fn writable(&self) -> io::Result<()> {
        // The kernel returns `EBADF` for a read-only descriptor.
        if self.writable { Ok(()) } else { Err(io::Error::from_raw_os_error(rustix::io::Errno::BADF.raw_os_error())) }
    }

    fn read_now(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut state = self.disk.state()?;
        let node = self.node.lock();
        if state.trigger_fault(&node.path, |fault| matches!(fault, Fault::FailReads(_)), false) {
            return Err(eio("simulated read error"));
        }
        node.check_readable(offset..offset.saturating_add(buffer.len() as u64))?;
        let read = node.live.read(offset, buffer);
        state.counters.reads += 1;
        state.counters.read_bytes += read as u64;
        Ok(read)
    }

    fn delayed<T: 'static>(&self, read: impl Future<Output = io::Result<T>> + Send + 'static) -> IoFuture<T> {
        self.disk.delay_read(&self.node.lock().path, Box::pin(read))
    }

    /// Completes a sync that covers the first `upto` changes.
    fn finish_sync(&self, upto: u64) -> io::Result<()> {
        let mut state = self.disk.state()?;
        let mut node = self.node.lock();
        state.counters.syncs += 1;
        let failed = state.trigger_fault(&node.path, |fault| matches!(fault, Fault::FailSync(_)), true);
        if state.acks_early(&node.path) && !failed {
            let acknowledged = std::mem::replace(&mut node.acknowledged, upto);
            node.complete_sync(acknowledged, true);
            return Ok(());
        }
        node.complete_sync(upto, !failed);
        if failed { Err(eio("simulated sync error")) } else { Ok(()) }
    }
}

impl DiskFile for SimFile {
    fn len(&self) -> io::Result<u64> {
        let _state = self.disk.state()?;
        Ok(self.node.lock().live.len())
    }

    fn write_at(&self, slices: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        self.writable()?;
        let mut state = self.disk.state()?;
        let mut data = Vec::with_capacity(slices.iter().map(|slice| slice.len()).sum());
        slices.iter().for_each(|slice| data.extend_from_slice(slice));
        let mut node = self.node.lock();
        let failed = state.trigger_fault(&node.path, |fault| matches!(fault, Fault::FailWrite(_)), true);
        let free_bytes = state.capacity.saturating_sub(state.used) + node.unused_reservation();
        let fitting = if node.linked {
            node.live.bytes_that_fit(offset, data.len() as u64, free_bytes) as usize
        } else {
            data.len()
        };
        let full = fitting < data.len();
        data.truncate(if failed { data.len() / 2 } else { fitting });
        state.counters.writes += 1;
        state.counters.written_bytes += data.len() as u64;
        node.dirty_bytes += data.len() as u64;
        let before = node.allocated();
        if !data.is_empty() {
            node.change(Change::Write { offset, data });
        }
        state.used = (state.used + node.allocated()).saturating_sub(before);
        match (failed, full) {
            (true, _) => Err(eio("simulated write error")),
            (false, true) => Err(io::Error::from_raw_os_error(rustix::io::Errno::NOSPC.raw_os_error())),
            (false, false) => Ok(()),
        }
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        assert_may_wait();
        self.read_now(buffer, offset)
    }

    fn read(&self, offset: u64, len: usize) -> IoFuture<Bytes> {
        let file = self.clone_handle();
        self.delayed(SimOp::new(
            self.disk.clone(),
            move || (),
            move |()| {
                let remaining = file.len()?.saturating_sub(offset);
                let mut buffer = vec![0; len.min(usize::try_from(remaining).unwrap_or(usize::MAX))];
                let read = file.read_now(&mut buffer, offset)?;
                buffer.truncate(read);
                Ok(Bytes::from(buffer))
            },
        ))
    }

    fn read_past_cache(
        &self,
        allocate: &dyn Fn() -> AlignedBuffer,
        offset: u64,
        len: usize,
    ) -> IoFuture<AlignedBuffer> {
        let mut buffer = allocate();
        let aligned =
            offset.is_multiple_of(ALIGNMENT as u64) && len.is_multiple_of(ALIGNMENT) && len <= buffer.capacity();
        let file = self.clone_handle();
        self.delayed(SimOp::new(
            self.disk.clone(),
            move || (),
            move |()| {
                if !aligned {
                    return Err(io::ErrorKind::InvalidInput.into());
                }
                if file.is_cached(offset, len as u64) {
                    return Err(io::ErrorKind::Unsupported.into());
                }
                let read = file.read_now(buffer.spare(len), offset)?;
                buffer.advance(read);
                Ok(buffer)
            },
        ))
    }

    fn read_cached(&self, buffer: &mut Vec<u8>, offset: u64, len: usize) -> io::Result<usize> {
        if !self.disk.state()?.draw_cached() || !self.node.lock().may_be_cached(self.disk.incarnation) {
            return Ok(0);
        }
        let remaining = usize::try_from(self.len()?.saturating_sub(offset)).unwrap_or(usize::MAX);
        let before = buffer.len();
        buffer.resize(before + len.min(remaining), 0);
        let read = self.read_now(&mut buffer[before..], offset)?;
        buffer.truncate(before + read);
        Ok(read)
    }

    fn is_cached(&self, _offset: u64, _len: u64) -> bool {
        self.disk.state().is_ok_and(|mut state| state.draw_cached())
            && self.node.lock().may_be_cached(self.disk.incarnation)
    }

    fn sync(&self) -> IoFuture<()> {
        let start = self.clone_handle();
        let end = self.clone_handle();
        let path = self.node.lock().path.clone();
        let bytes = std::mem::take(&mut self.node.lock().dirty_bytes);
        Box::pin(SimOp::write(
            self.disk.clone(),
            path,
            bytes,
            move || start.node.lock().changes(),
            move |upto| end.finish_sync(upto),
        ))
    }

    fn sync_now(&self) -> io::Result<()> {
        assert_may_wait();
        self.node.lock().dirty_bytes = 0;
        let upto = self.node.lock().changes();
        self.finish_sync(upto)
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        assert_may_wait();
        self.writable()?;
        let mut state = self.disk.state()?;
        let mut node = self.node.lock();
        let before = node.allocated();
        node.change(Change::SetLen(len));
        state.used = (state.used + node.allocated()).saturating_sub(before);
        Ok(())
    }

    fn preallocate(&self, len: u64) -> io::Result<()> {
        assert_may_wait();
        self.writable()?;
        let mut state = self.disk.state()?;
        let mut node = self.node.lock();
        let more = (len.div_ceil(CHUNK) * CHUNK).saturating_sub(node.allocated());
        if node.linked && state.used + more > state.capacity {
            return Err(io::Error::from_raw_os_error(rustix::io::Errno::NOSPC.raw_os_error()));
        }
        let before = node.allocated();
        node.reserve(len);
        state.used = (state.used + node.allocated()).saturating_sub(before);
        Ok(())
    }

    fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }
}

impl SimFile {
    fn clone_handle(&self) -> SimFile {
        SimFile { disk: self.disk.clone(), node: self.node.clone(), writable: self.writable }
    }
}

/// An open directory of a [`SimDisk`].
pub(super) struct SimDir {
    pub(super) disk: SimDisk,
    pub(super) path: std::path::PathBuf,
    pub(super) node: Arc<Mutex<DirNode>>,
}

impl fmt::Debug for SimDir {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimDir").field("path", &self.path).finish()
    }
}

/// Returns `EISDIR`, as the kernel does for a read of a directory.
fn is_dir<T>() -> io::Result<T> {
    Err(io::Error::from_raw_os_error(rustix::io::Errno::ISDIR.raw_os_error()))
}

impl SimDir {
    fn finish_sync(&self, upto: u64) -> io::Result<()> {
        let mut state = self.disk.state()?;
        state.counters.dir_syncs += 1;
        let failed = state.trigger_fault(&self.path, |fault| matches!(fault, Fault::FailSync(_)), true);
        self.node.lock().complete_sync(upto, !failed);
        if failed { Err(eio("simulated sync error")) } else { Ok(()) }
    }
}

impl DiskFile for SimDir {
    fn len(&self) -> io::Result<u64> {
        is_dir()
    }
    fn write_at(&self, _slices: &[IoSlice<'_>], _offset: u64) -> io::Result<()> {
        is_dir()
    }
    fn read_at(&self, _buffer: &mut [u8], _offset: u64) -> io::Result<usize> {
        is_dir()
    }
    fn read(&self, _offset: u64, _len: usize) -> IoFuture<Bytes> {
        Box::pin(std::future::ready(is_dir()))
    }
    fn sync(&self) -> IoFuture<()> {
        let node = self.node.clone();
        let dir = self.clone_handle();
        Box::pin(SimOp::new(self.disk.clone(), move || node.lock().changes(), move |upto| dir.finish_sync(upto)))
    }
    fn sync_now(&self) -> io::Result<()> {
        assert_may_wait();
        let upto = self.node.lock().changes();
        self.finish_sync(upto)
    }
    fn truncate(&self, _len: u64) -> io::Result<()> {
        is_dir()
    }
    fn preallocate(&self, _len: u64) -> io::Result<()> {
        is_dir()
    }
    fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }
}

impl SimDir {
    fn clone_handle(&self) -> SimDir {
        SimDir { disk: self.disk.clone(), path: self.path.clone(), node: self.node.clone() }
    }
}
