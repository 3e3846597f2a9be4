//! Direct I/O: reads and writes that bypass the page cache.

use std::{
    alloc::{Layout, handle_alloc_error},
    fmt, io,
    ops::Deref,
};

use super::{Blocks, IoFuture, syscall::Pages};

/// Required alignment of the file offset, length and memory address in direct I/O. Disks with larger sectors get
/// buffered writes.
pub const ALIGNMENT: usize = 4096;

/// The durability of a completed direct write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirectMode {
    /// The data is durable, and so is the new length if the file grew.
    Durable,
    /// The data is durable after the next [`super::DiskFile::sync`] of the file.
    Plain,
}

/// A file for direct writes only; to read it, open it with [`super::Disk::open`].
pub trait DirectFile: Send + Sync + fmt::Debug {
    /// Returns the current length in bytes.
    fn len(&self) -> io::Result<u64>;

    /// Returns whether the length is 0.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Writes the whole buffer at `offset`, a multiple of [`ALIGNMENT`], and returns the buffer. Concurrent writes must
    /// not overlap unless their bytes are identical. After an error the content of the range is unknown.
    fn write(&self, buffer: AlignedBuffer, offset: u64, mode: DirectMode) -> IoFuture<AlignedBuffer>;

    /// Like [`Self::write`], for blocks of which only some are in the buffer. By default it copies the others.
    fn write_blocks(&self, blocks: Blocks, offset: u64, mode: DirectMode) -> IoFuture<AlignedBuffer> {
        if blocks.shared.is_empty() {
            return self.write(blocks.buffer, offset, mode);
        }
        let mut whole = AlignedBuffer::new(blocks.len());
        let fits = blocks.slices_from(0).all(|slice| whole.push(slice));
        debug_assert!(fits, "the buffer has this capacity");
        let written = self.write(whole, offset, mode);
        Box::pin(async move { written.await.map(|_| blocks.buffer) })
    }

    /// Waits for all in-flight writes on this handle, including those whose futures were dropped. Call it before
    /// writing different data to their range. Blocks, and times out after 30 seconds.
    fn wait_until_idle(&self) -> io::Result<()>;

    /// Returns whether writes bypass the page cache. They are buffered if the file system rejects direct I/O.
    fn is_direct(&self) -> bool;
}

/// A fixed-capacity buffer for direct I/O, aligned to [`ALIGNMENT`] and filled from the front.
pub struct AlignedBuffer {
    memory: Pages,
    len: usize,
}

impl fmt::Debug for AlignedBuffer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AlignedBuffer").field("len", &self.len).field("capacity", &self.capacity()).finish()
    }
}

impl AlignedBuffer {
    /// Creates an empty buffer with a capacity of at least `bytes`. Large buffers use huge pages if available. Like any
    /// allocation, it aborts the process when out of memory.
    pub fn new(bytes: usize) -> AlignedBuffer {
        let memory = Pages::new(bytes.next_multiple_of(ALIGNMENT));
        let memory = memory.unwrap_or_else(|_| handle_alloc_error(Layout::new::<Pages>()));
        AlignedBuffer { memory, len: 0 }
    }

    /// Creates `count` buffers in one allocation, each with a capacity of `bytes`, a multiple of [`ALIGNMENT`].
    pub(crate) fn several(count: usize, bytes: usize) -> Vec<AlignedBuffer> {
        let mut whole = AlignedBuffer::new(count * bytes).memory;
        (0..count).map(|_| AlignedBuffer { memory: whole.split_to(bytes), len: 0 }).collect()
    }

    /// Returns the capacity in bytes.
    pub(crate) fn capacity(&self) -> usize {
        self.memory.len()
    }

    /// Empties the buffer.
    pub(crate) fn clear(&mut self) {
        self.len = 0;
    }

    /// Appends bytes. Returns false, appending nothing, if they do not fit.
    #[must_use]
    pub fn push(&mut self, bytes: &[u8]) -> bool {
        let fits = bytes.len() <= self.capacity() - self.len;
        if fits {
            self.memory[self.len..self.len + bytes.len()].copy_from_slice(bytes);
            self.len += bytes.len();
        }
        fits
    }

    /// Returns up to `bytes` of the spare capacity. Writing to it does not change the length.
    pub(super) fn spare(&mut self, bytes: usize) -> &mut [u8] {
        let end = self.capacity().min(self.len + bytes);
        &mut self.memory[self.len..end]
    }

    /// Extends the content by `bytes` of the spare capacity.
    pub(super) fn advance(&mut self, bytes: usize) {
        self.len = self.capacity().min(self.len + bytes);
    }

    /// Overwrites existing bytes. Panics if the range is outside the content.
    pub(crate) fn replace(&mut self, at: usize, bytes: &[u8]) {
        self.memory[..self.len][at..at + bytes.len()].copy_from_slice(bytes);
    }

    /// Adds zeros up to the next multiple of [`ALIGNMENT`].
    pub(crate) fn pad(&mut self) {
        let padded = self.len.next_multiple_of(ALIGNMENT).min(self.capacity());
        self.memory[self.len..padded].fill(0);
        self.len = padded;
    }
}

impl Deref for AlignedBuffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.memory[..self.len]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffer_is_aligned_and_bounded() {
        for bytes in [0, 1, 4096, 10_000] {
            let mut buffer = AlignedBuffer::new(bytes);
            assert!(buffer.capacity() >= bytes && buffer.as_ptr().addr().is_multiple_of(ALIGNMENT));
            assert!(!buffer.push(&vec![1; buffer.capacity() + 1]) && buffer.is_empty());
        }
        let mut buffer = AlignedBuffer::new(5000);
        assert!(buffer.push(&[1; 4097]));
        buffer.replace(4096, &[2]);
        buffer.pad();
        assert_eq!((buffer.len(), buffer[4096], buffer[4097]), (8192, 2, 0));
        buffer.clear();
        assert!(buffer.push(&[3]) && buffer[..] == [3]);
    }
}
