//! The unsafe code that passes descriptors and buffers to the kernel. The only other unsafe code is in `io/syscall.rs`.
//!
//! The safety argument is the same for every operation. An entry in the ring's `in_flight` map owns the descriptor and
//! buffer from before submission until the completion has been read. The map is private to this module, and nothing
//! touches the entry in between. Moving a `Vec` does not move its bytes.

use std::{
    collections::HashMap,
    io,
    os::fd::{AsRawFd, OwnedFd},
    sync::Arc,
    time::Duration,
};

use io_uring::{IoUring, Probe, cqueue, opcode, squeue, types};
use rustix::{
    event::PollFlags,
    io::{Errno, ReadWriteFlags},
};

use super::{MAX_IO_BYTES, Pending};
use crate::io::{
    DirectMode,
    os::{DirectRead, DirectWrite, OpenFile, PartialRead, SyncKind},
};

/// The user data of the eventfd poll. Operation IDs count up from zero.
const WAKE: u64 = u64::MAX;

/// Maximum number of kernel workers for blocking operations: syncs, and writes that wait for a lock. The default of
/// four per core is lower than the number of background syncs that free the journal, so the next journal write would
/// queue behind them.
const MAX_KERNEL_WORKERS: u32 = 64;

/// `RWF_DSYNC`: the write is durable on completion.
const DSYNC: i32 = ReadWriteFlags::DSYNC.bits() as i32;

/// An operation for the kernel. It owns everything that the kernel needs until completion.
pub(super) enum Operation {
    /// Fill the rest of the buffer.
    Read { file: Arc<OpenFile>, read: PartialRead },
    /// Fill the buffer with direct I/O.
    ReadDirect { file: Arc<OpenFile>, read: DirectRead },
    /// Write the rest of the buffer.
    Write { file: Arc<OpenFile>, write: DirectWrite },
    /// Flush a file or directory.
    Sync { file: Arc<OpenFile>, kind: SyncKind },
}

/// An io_uring and its in-flight operations. Only the thread that created it may use it.
pub(super) struct Ring {
    ring: IoUring,
    wake: Arc<OwnedFd>,
    /// A write also has the list of its slices here.
    in_flight: HashMap<u64, (Pending, Vec<libc::iovec>)>,
    next_id: u64,
    listening: bool,
    /// The poll of the eventfd reports every signal, so nothing has to reset the eventfd or to poll it again.
    is_multishot: bool,
}

impl Ring {
    /// Sets up a ring that listens for the eventfd. One that `always_listens` may never become idle.
    pub(super) fn new(entries: u32, wake: Arc<OwnedFd>, always_listens: bool) -> io::Result<Ring> {
        // Single issuer and deferred task work need Linux 6.1; without them the same code only runs somewhat slower.
        let ring = match IoUring::builder().setup_single_issuer().setup_defer_taskrun().build(entries) {
            Err(error) if error.raw_os_error() == Some(Errno::INVAL.raw_os_error()) => IoUring::new(entries)?,
            ring => ring?,
        };
        // Kernels before 5.15 keep their default limit.
        let _ = ring.submitter().register_iowq_max_workers(&mut [MAX_KERNEL_WORKERS, 0]);
        let mut probe = Probe::new();
        ring.submitter().register_probe(&mut probe)?;
        let needed = [opcode::Read::CODE, opcode::Writev::CODE, opcode::Fsync::CODE, opcode::PollAdd::CODE];
        if !needed.into_iter().all(|code| probe.is_supported(code)) {
            return Err(Errno::NOSYS.into());
        }
        // A seccomp profile may allow the setup and forbid this call.
        ring.submit()?;
        // Multishot polls are older than single issuers.
        let is_multishot = always_listens && ring.params().is_setup_single_issuer();
        let mut ring = Ring { ring, wake, in_flight: HashMap::new(), next_id: 0, listening: false, is_multishot };
        ring.listen();
        Ok(ring)
    }

    /// Arms the poll of the eventfd, unless it is still armed.
    pub(super) fn listen(&mut self) {
        if self.listening {
            return;
        }
        let flags = u32::from(PollFlags::IN.bits());
        let poll = opcode::PollAdd::new(types::Fd(self.wake.as_raw_fd()), flags).multi(self.is_multishot);
        self.push(&poll.build().user_data(WAKE));
        self.listening = true;
    }

    /// Returns whether no operation or eventfd poll is in flight.
    pub(super) fn is_idle(&self) -> bool {
        self.in_flight.is_empty() && !self.listening
    }

    /// Returns whether an operation is in flight.
    pub(super) fn has_operations(&self) -> bool {
        !self.in_flight.is_empty()
    }

    /// Returns whether [`Ring::wait`] can take a timeout.
    pub(super) fn has_timeouts(&self) -> bool {
        self.ring.params().is_feature_ext_arg()
    }

    /// Hands the queued operations to the kernel. An error recurs in [`Ring::wait`], which reports it.
    pub(super) fn flush(&mut self) {
        if !self.ring.submission().is_empty() {
            let _ = self.ring.submit();
        }
    }

    /// Queues an operation; the next [`Ring::wait`] submits it.
    pub(super) fn submit(&mut self, mut pending: Pending) {
        let id = self.next_id;
        self.next_id = (self.next_id + 1) % WAKE;
        let mut slices = Vec::new();
        let entry = match &mut pending.operation {
            Operation::Read { file, read } => {
                let remaining = &mut read.buffer[read.filled..];
                let len = remaining.len().min(MAX_IO_BYTES) as u32;
                opcode::Read::new(types::Fd(file.as_raw_fd()), remaining.as_mut_ptr(), len)
                    .offset(read.offset + read.filled as u64)
                    .build()
            }
            Operation::ReadDirect { file, read } => {
                let at = read.offset + read.buffer.len() as u64;
                let missing = read.len - read.buffer.len();
                let remaining = read.buffer.spare(missing.min(MAX_IO_BYTES));
                opcode::Read::new(types::Fd(file.as_raw_fd()), remaining.as_mut_ptr(), remaining.len() as u32)
                    .offset(at)
                    .build()
            }
            Operation::Write { file, write } => {
                let iovec =
                    |slice: &[u8]| libc::iovec { iov_base: slice.as_ptr().cast_mut().cast(), iov_len: slice.len() };
                slices.extend(write.blocks.slices_from(write.done).map(iovec));
                opcode::Writev::new(types::Fd(file.as_raw_fd()), slices.as_ptr(), slices.len() as u32)
                    .offset(write.offset + write.done as u64)
                    .rw_flags(if write.mode == DirectMode::Durable { DSYNC } else { 0 })
                    .build()
            }
            Operation::Sync { file, kind } => {
                let flags = match kind {
                    SyncKind::Data => types::FsyncFlags::DATASYNC,
                    SyncKind::All => types::FsyncFlags::empty(),
                };
                opcode::Fsync::new(types::Fd(file.as_raw_fd())).flags(flags).build()
            }
        };
        self.in_flight.insert(id, (pending, slices));
        self.push(&entry.user_data(id));
    }

    #[expect(unsafe_code, reason = "submission entries carry raw descriptors and buffer addresses")]
    fn push(&mut self, entry: &squeue::Entry) {
        // SAFETY: the entry's descriptor and, for a read or write, its memory are owned by `self.wake` or by the
        // `self.in_flight` entry with the same user data. Both outlive the operation: an `in_flight` entry is released
        // only after its completion has been read (`wait`), and is leaked if the ring is dropped earlier. The buffer is
        // not read, written or resized meanwhile.
        while unsafe { self.ring.submission().push(entry) }.is_err() {
            self.flush();
        }
    }

    /// Submits the queued operations, waits for at least one completion and appends all finished operations to
    /// `completed`. Returns whether the eventfd was signalled, or `TimedOut`.
    pub(super) fn wait(
        &mut self,
        completed: &mut Vec<(Pending, io::Result<usize>)>,
        timeout: Option<Duration>,
    ) -> io::Result<bool> {
        let waited = match timeout.map(types::Timespec::from) {
            Some(timeout) => self.ring.submitter().submit_with_args(1, &types::SubmitArgs::new().timespec(&timeout)),
            None => self.ring.submit_and_wait(1),
        };
        match waited {
            Ok(_) => {}
            Err(error) if Errno::from_io_error(&error) == Some(Errno::TIME) => {
                return Err(io::ErrorKind::TimedOut.into());
            }
            // These are transient: a signal, low memory or unread completions. Queued entries stay queued.
            Err(error)
                if [Errno::INTR, Errno::AGAIN, Errno::BUSY]
                    .iter()
                    .any(|errno| error.raw_os_error() == Some(errno.raw_os_error())) => {}
            Err(error) => return Err(error),
        }
        let mut woken = false;
        for completion in self.ring.completion() {
            if completion.user_data() == WAKE {
                woken = true;
                self.listening = cqueue::more(completion.flags());
            } else if let Some((pending, _)) = self.in_flight.remove(&completion.user_data()) {
                let result = completion.result();
                let result = usize::try_from(result).map_err(|_| io::Error::from_raw_os_error(-result));
                completed.push((pending, result));
            }
        }
        if woken && !self.listening {
            // Reset the eventfd before the inbox is drained. It may already be zero.
            let _ = rustix::io::read(&*self.wake, &mut [0; 8]);
        }
        Ok(woken)
    }
}

impl Drop for Ring {
    /// Leaks the buffers and descriptors of in-flight operations, because the kernel may still use them. Their callers
    /// get an error.
    fn drop(&mut self) {
        for (_, (Pending { operation, reply, slot }, slices)) in self.in_flight.drain() {
            std::mem::forget((operation, slices));
            drop((reply, slot));
        }
    }
}
