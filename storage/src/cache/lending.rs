//! Direct I/O reads into pooled buffers, which return to the pool once their data has been sent.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::io::{AlignedBuffer, BufferPool, DiskFile, IoFuture, direct::ALIGNMENT};

/// The size of each buffer.
const ROOM: usize = 1 << 20;

/// The maximum read length, leaving space for an unaligned start and end.
pub(crate) const LONGEST: usize = ROOM - ALIGNMENT;

/// The maximum number of buffers in use. If slow clients hold them all, other reads go through the page cache.
const LENT: usize = 16;

/// The direct I/O read buffers of one log directory.
#[derive(Debug)]
pub(crate) struct Lending {
    pool: BufferPool,
    permits: Arc<Semaphore>,
}

/// A filled buffer that returns to the pool on drop.
struct Lent {
    /// Always `Some` until dropped.
    buffer: Option<AlignedBuffer>,
    lending: Arc<Lending>,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Lent {
    fn as_ref(&self) -> &[u8] {
        self.buffer.as_deref().unwrap_or_default()
    }
}

impl Drop for Lent {
    fn drop(&mut self) {
        if let Some(buffer) = self.buffer.take() {
            self.lending.pool.give_back(buffer);
        }
    }
}

impl Default for Lending {
    fn default() -> Self {
        Lending { pool: BufferPool::new(ROOM, 2, LENT), permits: Arc::new(Semaphore::new(LENT)) }
    }
}

impl Lending {
    /// Reads up to [`LONGEST`] bytes, with direct I/O if it is supported and a buffer is free. The result is short only
    /// at the end of the file.
    pub(crate) fn read(self: &Arc<Self>, file: &Arc<dyn DiskFile>, position: u64, len: usize) -> IoFuture<Bytes> {
        let Ok(permit) = self.permits.clone().try_acquire_owned() else { return file.read(position, len) };
        let (file, lending) = (file.clone(), self.clone());
        Box::pin(async move {
            let skipped = (position % ALIGNMENT as u64) as usize;
            let span = (skipped + len).next_multiple_of(ALIGNMENT);
            let read = file.read_past_cache(&|| lending.pool.take(), position - skipped as u64, span);
            match read.await {
                Ok(buffer) => {
                    let end = buffer.len().min(skipped + len);
                    Ok(Bytes::from_owner(Lent { buffer: Some(buffer), lending, _permit: permit })
                        .slice(skipped.min(end)..end))
                }
                // Fall back to a buffered read, which reports any real disk error.
                Err(_) => file.read(position, len).await,
            }
        })
    }

    /// Frees unused buffers. Called about once a second.
    pub(crate) fn trim(&self) {
        self.pool.trim();
    }
}
