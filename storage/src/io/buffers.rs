//! Reusable buffers for direct I/O. Faulting in fresh memory costs more than the I/O itself.

use std::fmt;

use parking_lot::Mutex;

use super::AlignedBuffer;

/// A pool of equally sized buffers. Callers must limit how many are in use at once.
pub(crate) struct BufferPool {
    room: usize,
    together: usize,
    most: usize,
    free: Mutex<Free>,
}

#[derive(Default)]
struct Free {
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
    pub(crate) fn new(room: usize, together: usize, most: usize) -> BufferPool {
        BufferPool { room, together, most, free: Mutex::default() }
    }

    /// Takes an empty buffer.
    pub(crate) fn take(&self) -> AlignedBuffer {
        let mut free = self.free.lock();
        free.used = true;
        if free.buffers.is_empty() {
            free.buffers = AlignedBuffer::several(self.together, self.room);
        }
        free.buffers.pop().unwrap_or_else(|| AlignedBuffer::new(self.room))
    }

    /// Returns a buffer to the pool.
    pub(crate) fn give_back(&self, mut buffer: AlignedBuffer) {
        let mut free = self.free.lock();
        if free.buffers.len() < self.most {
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
    fn buffers_are_used_again_until_nobody_wants_them() {
        let pool = BufferPool::new(4096, 2, 3);
        let mut first = pool.take();
        assert!(first.push(b"content"));
        let place = first.as_ptr();
        pool.give_back(first);
        let again = pool.take();
        assert!(again.is_empty() && again.as_ptr() == place);
        let others: Vec<AlignedBuffer> = (0..4).map(|_| pool.take()).collect();
        others.into_iter().for_each(|buffer| pool.give_back(buffer));
        assert_eq!(pool.free.lock().buffers.len(), 3);
        pool.trim();
        assert_eq!(pool.free.lock().buffers.len(), 3, "used since the last call");
        pool.trim();
        assert_eq!(pool.free.lock().buffers.len(), 0);
    }
}
