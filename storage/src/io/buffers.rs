//! Reusable buffers for direct I/O. Faulting in fresh memory costs more than the I/O itself.

use std::fmt;

use parking_lot::Mutex;

use super::AlignedBuffer;

/// A pool of equally sized buffers. Callers must limit how many are in use at once.
pub(crate) struct BufferPool {
    capacity: usize,
    batch_size: usize,
    max_free: usize,
    free: Mutex<FreeList>,
}

#[derive(Default)]
struct FreeList {
    buffers: Vec<AlignedBuffer>,
    used: bool,
}

impl fmt::Debug for BufferPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BufferPool").field("free", &self.free.lock().buffers.len()).finish_non_exhaustive()
    }
}

impl BufferPool {
    /// Creates a pool of buffers of `capacity` bytes, a multiple of [`super::direct::ALIGNMENT`]. It allocates
    /// `batch_size` buffers at a time and keeps at most `max_free` unused ones.
    pub(crate) fn new(capacity: usize, batch_size: usize, max_free: usize) -> BufferPool {
        BufferPool { capacity, batch_size, max_free, free: Mutex::default() }
    }

    /// Takes an empty buffer.
    pub(crate) fn take(&self) -> AlignedBuffer {
        let mut free = self.free.lock();
        free.used = true;
        if free.buffers.is_empty() {
            free.buffers = AlignedBuffer::several(self.batch_size, self.capacity);
        }
        free.buffers.pop().unwrap_or_else(|| AlignedBuffer::new(self.capacity))
    }

    /// Returns a buffer to the pool.
    pub(crate) fn give_back(&self, mut buffer: AlignedBuffer) {
        let mut free = self.free.lock();
        if free.buffers.len() < self.max_free {
            buffer.clear();
            free.buffers.push(buffer);
        }
    }

    /// Frees the unused buffers if none has been taken since the last call.
    pub(crate) fn trim(&self) {
        let mut free = self.free.lock();
        if !std::mem::take(&mut free.used) {
            free.buffers = Vec::new();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffers_are_reused_and_freed_when_idle() {
        let pool = BufferPool::new(4096, 2, 3);
        let mut first = pool.take();
        assert!(first.push(b"content"));
        let address = first.as_ptr();
        pool.give_back(first);
        let reused = pool.take();
        assert!(reused.is_empty() && reused.as_ptr() == address);
        let others: Vec<AlignedBuffer> = (0..4).map(|_| pool.take()).collect();
        others.into_iter().for_each(|buffer| pool.give_back(buffer));
        assert_eq!(pool.free.lock().buffers.len(), 3);
        pool.trim();
        assert_eq!(pool.free.lock().buffers.len(), 3, "used since the last call");
        pool.trim();
        assert_eq!(pool.free.lock().buffers.len(), 0);
    }
}
