//! Direct writes on the simulated disk. A crash may lose, tear or keep a write until it completes or, for a non-durable
//! write, until the file is synced.

use std::{fmt, io, sync::Arc};

use parking_lot::Mutex;

use super::{
    Fault, SimDisk, eio,
    node::{Change, FileNode},
    operation::SimOp,
};
use crate::io::{AlignedBuffer, DirectFile, DirectMode, IoFuture, direct::ALIGNMENT};

/// A file of a [`SimDisk`] opened for direct writes.
pub(super) struct SimDirect {
    pub(super) disk: SimDisk,
    pub(super) node: Arc<Mutex<FileNode>>,
}

impl fmt::Debug for SimDirect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimDirect").field("path", &self.node.lock().path).finish()
    }
}

impl SimDirect {
    fn clone_handle(&self) -> SimDirect {
        SimDirect { disk: self.disk.clone(), node: self.node.clone() }
    }

    /// Starts a write and returns its change number. From now on readers may see the data, and a crash may keep any of
    /// its sectors.
    fn begin(&self, buffer: &AlignedBuffer, offset: u64) -> io::Result<u64> {
        let aligned = offset.is_multiple_of(ALIGNMENT as u64) && buffer.len().is_multiple_of(ALIGNMENT);
        if !aligned {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        let mut state = self.disk.state()?;
        let mut node = self.node.lock();
        if state.trigger_fault(&node.path, |fault| matches!(fault, Fault::FailWrite(_)), true) {
            node.change(Change::Write { offset, data: buffer[..buffer.len() / 2].to_vec() });
            return Err(eio("simulated write error"));
        }
        let free_bytes = state.capacity.saturating_sub(state.used) + node.unused_reservation();
        if node.linked && node.live.bytes_that_fit(offset, buffer.len() as u64, free_bytes) < buffer.len() as u64 {
            return Err(io::Error::from_raw_os_error(rustix::io::Errno::NOSPC.raw_os_error()));
        }
        state.counters.written_bytes += buffer.len() as u64;
        let before = node.allocated();
        node.change(Change::Write { offset, data: buffer.to_vec() });
        state.used = (state.used + node.allocated()).saturating_sub(before);
        Ok(node.changes())
    }

    fn end(&self, number: u64, mode: DirectMode) -> io::Result<()> {
        let mut state = self.disk.state()?;
        let mut node = self.node.lock();
        state.counters.direct_writes += 1;
        if mode == DirectMode::Plain {
            return Ok(());
        }
        let failed = state.trigger_fault(&node.path, |fault| matches!(fault, Fault::FailSync(_)), true);
        if state.acks_early(&node.path) && !failed {
            node.complete_sync(number - 1, true);
            return Ok(());
        }
        node.complete_direct_write(number, !failed);
        if failed { Err(eio("simulated sync error")) } else { Ok(()) }
    }
}

impl DirectFile for SimDirect {
    fn len(&self) -> io::Result<u64> {
        let _state = self.disk.state()?;
        Ok(self.node.lock().live.len())
    }

    fn write(&self, buffer: AlignedBuffer, offset: u64, mode: DirectMode) -> IoFuture<AlignedBuffer> {
        let start = self.clone_handle();
        let end = self.clone_handle();
        let path = self.node.lock().path.clone();
        Box::pin(SimOp::write(
            self.disk.clone(),
            path,
            buffer.len() as u64,
            move || start.begin(&buffer, offset).map(|number| (number, buffer)),
            move |started: io::Result<(u64, AlignedBuffer)>| {
                let (number, buffer) = started?;
                end.end(number, mode)?;
                Ok(buffer)
            },
        ))
    }

    fn wait_until_idle(&self) -> io::Result<()> {
        // A simulated write is applied to the file as soon as it starts.
        Ok(())
    }

    fn is_direct(&self) -> bool {
        true
    }
}
