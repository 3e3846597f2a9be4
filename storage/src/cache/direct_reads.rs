//! Direct I/O reads into pooled buffers, which return to the pool once their data has been sent.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::io::{AlignedBuffer, BufferPool, DiskFile, IoFuture, direct::ALIGNMENT};

/// The size of each buffer.
pub(super) const BUFFER_BYTES: usize = 1 << 20;

/// The maximum read length, leaving space for an unaligned start and end.
pub(crate) const MAX_READ_BYTES: usize = BUFFER_BYTES - ALIGNMENT;

/// The direct I/O read buffers of one log directory.
#[derive(Debug)]
pub(crate) struct DirectReads {
    pool: BufferPool,
    permits: Arc<Semaphore>,
}

/// A filled buffer that returns to the pool on drop.
struct PooledBuffer {
    /// Always `Some` until dropped.
    buffer: Option<AlignedBuffer>,
    owner: Arc<DirectReads>,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for PooledBuffer {
    fn as_ref(&self) -> &[u8] {
        self.buffer.as_deref().unwrap_or_default()
    }
}

impl Drop for PooledBuffer {
    fn drop(&mut self) {
        if let Some(buffer) = self.buffer.take() {
            self.owner.pool.give_back(buffer);
        }
    }
}

impl DirectReads {
    /// Allows this many buffers in use. If slow clients hold them all, other reads go through the page cache.
    pub(super) fn new(buffers: usize) -> Self {
        DirectReads { pool: BufferPool::new(BUFFER_BYTES, 2, buffers), permits: Arc::new(Semaphore::new(buffers)) }
    }

    /// Reads up to [`MAX_READ_BYTES`] bytes, with direct I/O if it is supported and a buffer is free. The result is
    /// short only at the end of the file.
    pub(crate) fn read(self: &Arc<Self>, file: &Arc<dyn DiskFile>, position: u64, len: usize) -> IoFuture<Bytes> {
        let file = file.clone();
        let owner = self.clone();
        Box::pin(async move {
            let Ok(permit) = owner.permits.clone().try_acquire_owned() else { return file.read(position, len).await };
            let skipped = (position % ALIGNMENT as u64) as usize;
            let span = (skipped + len).next_multiple_of(ALIGNMENT);
            let read = file.read_past_cache(&|| owner.pool.take(), position - skipped as u64, span);
            match read.await {
                Ok(buffer) => {
                    let end = buffer.len().min(skipped + len);
                    Ok(Bytes::from_owner(PooledBuffer { buffer: Some(buffer), owner, _permit: permit })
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
