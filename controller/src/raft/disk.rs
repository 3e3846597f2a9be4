//! Keeps a slow disk from blocking the thread that runs Raft, and lets other threads see that it is slow.

use std::{collections::BTreeSet, io, sync::Arc};

use goatq_storage::io::run_job;
use parking_lot::Mutex;

/// Runs a disk call on the blocking pool. Without `offload`, as in simulations, runs it on this thread.
pub(crate) async fn blocking<T: Send + 'static>(
    offload: bool,
    call: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    if offload { tokio::task::spawn_blocking(call).await.map_err(io::Error::other)? } else { run_job(call).await }
}

/// Numbers the unfinished writes to the metadata log. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct PendingWrites(Arc<Mutex<Numbers>>);

#[derive(Debug, Default)]
struct Numbers {
    last: u64,
    pending: BTreeSet<u64>,
}

/// A write that is pending until this is dropped.
#[derive(Debug)]
pub(super) struct PendingWrite(PendingWrites, u64);

impl PendingWrites {
    pub(super) fn begin(&self) -> PendingWrite {
        let mut numbers = self.0.lock();
        let number = numbers.last + 1;
        numbers.last = number;
        numbers.pending.insert(number);
        PendingWrite(self.clone(), number)
    }

    pub(crate) fn oldest(&self) -> Option<u64> {
        self.0.lock().pending.first().copied()
    }
}

impl Drop for PendingWrite {
    fn drop(&mut self) {
        self.0.0.lock().pending.remove(&self.1);
    }
}
