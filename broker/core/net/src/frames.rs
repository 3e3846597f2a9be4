//! Splits a connection's byte stream into frames.
//!
//! A frame is a 4-byte big-endian size followed by that many bytes. The declared size is validated first, but never
//! causes an allocation by itself. The buffer grows as data arrives: to twice the bytes received, or according to the
//! size of an earlier complete frame on the same connection. An idle connection has no buffer at all.

use bytes::{Buf, Bytes, BytesMut};
use goatq_protocol::frame::{FrameError, PREFIX_LEN, request_length};

/// The least spare capacity that is worth a system call. Each frame also gets this much slack, because after a read
/// that fills the buffer it takes another system call to learn whether more data is waiting.
const MIN_READ_BYTES: usize = 512;
/// Initial buffer size; most requests are smaller.
const INITIAL_CAPACITY: usize = 1024;
/// Minimum buffer size for a larger frame, however little has arrived. One memory page costs next to nothing.
const FIRST_STEP: usize = 4096;
/// Maximum ratio of buffer size to bytes received. Growing copies each byte once on average.
const GROWTH: usize = 2;

/// Buffers bytes and yields frames.
#[derive(Debug)]
pub(crate) struct Frames {
    buffer: BytesMut,
    limit: usize,
    /// Frames are SASL tokens, which can be shorter than a request header.
    raw_tokens: bool,
    /// Size of the next allocation shared by small frames. Doubles on each allocation, so only busy connections have
    /// large ones.
    shared: usize,
    /// Size of the largest recent complete frame. The next frame may allocate this much up front.
    recent_frame_size: usize,
}

impl Frames {
    /// Small frames share allocations of up to this size, and are not charged before they are complete.
    pub(crate) const FIRST_READ: usize = 16 * 1024;

    /// Creates a decoder for frames of up to `limit` bytes.
    pub(crate) fn new(limit: usize) -> Self {
        Self { buffer: BytesMut::new(), limit, raw_tokens: false, shared: INITIAL_CAPACITY, recent_frame_size: 0 }
    }

    /// Sets the maximum frame size.
    pub(crate) fn allow(&mut self, limit: usize) {
        self.limit = limit;
    }

    /// Sets whether the next frames are SASL tokens instead of requests.
    pub(super) fn set_raw_tokens(&mut self, raw_tokens: bool) {
        self.raw_tokens = raw_tokens;
    }

    /// Returns the next complete frame, if any, without its size prefix.
    ///
    /// # Errors
    /// Fails if the size prefix is invalid; the connection is then unusable.
    pub(crate) fn next_frame(&mut self) -> Result<Option<Bytes>, FrameError> {
        let Some(size) = self.announced()? else { return Ok(None) };
        if self.buffer.len() - PREFIX_LEN < size {
            return Ok(None);
        }
        self.buffer.advance(PREFIX_LEN);
        let frame = self.buffer.split_to(size).freeze();
        self.recent_frame_size = size.max(self.recent_frame_size / 2);
        if self.buffer.is_empty() && size > Self::FIRST_READ {
            // The leftover capacity would pin the whole allocation.
            self.buffer = BytesMut::new();
        }
        Ok(Some(frame))
    }

    /// Frees the buffer of an idle connection.
    pub(crate) fn release(&mut self) {
        if self.buffer.is_empty() {
            self.buffer = BytesMut::new();
            self.shared = INITIAL_CAPACITY;
        }
    }

    /// Returns the capacity to preallocate for the next frame, if recent frames were large and the buffer is empty.
    pub(crate) fn ahead(&self) -> Option<usize> {
        let large = self.recent_frame_size > Self::FIRST_READ;
        (self.buffer.is_empty() && large).then_some(Self::whole_capacity(self.recent_frame_size))
    }

    /// Allocates the capacity that [`Self::ahead`] returned.
    pub(crate) fn preallocate(&mut self, capacity: usize) {
        self.buffer = BytesMut::with_capacity(capacity);
    }

    /// Returns whether no buffer is allocated. If so, wait for the socket to become readable before allocating one.
    pub(crate) fn is_released(&self) -> bool {
        self.buffer.capacity() == 0
    }

    /// Returns the declared size of the current frame, once its prefix has arrived.
    ///
    /// # Errors
    /// See [`Self::next_frame`].
    pub(crate) fn announced(&self) -> Result<Option<usize>, FrameError> {
        let Some(prefix) = self.buffer.first_chunk::<PREFIX_LEN>() else { return Ok(None) };
        match request_length(*prefix, self.limit) {
            Err(FrameError::TooShort(length)) if self.raw_tokens => Ok(Some(length)),
            length => length.map(Some),
        }
    }

    /// Returns the bytes received of the current frame, once they include the API key.
    pub(crate) fn beginning(&self) -> Option<&[u8]> {
        self.buffer.get(PREFIX_LEN..).filter(|prefix| prefix.len() >= size_of::<i16>())
    }

    /// Returns the number of buffered bytes of a partial frame.
    pub(crate) fn pending(&self) -> usize {
        self.buffer.len()
    }

    /// Returns the bytes to charge for the current frame: an upper bound on its capacity after
    /// [`Self::buffer_for_read`].
    pub(crate) fn required_capacity(&self) -> usize {
        let buffered = self.buffer.len();
        match self.announced() {
            Ok(Some(size)) => {
                let ahead =
                    buffered.saturating_mul(GROWTH).max(FIRST_STEP).max(self.recent_frame_size.saturating_mul(2));
                Self::whole_capacity(size).min(ahead).max(buffered).max(self.shared)
            }
            _ => self.shared,
        }
    }

    /// Returns the capacity that a frame of `size` bytes needs in the end.
    pub(super) fn whole_capacity(size: usize) -> usize {
        size + PREFIX_LEN + MIN_READ_BYTES
    }

    /// Returns the buffer to read into, with at least one byte of spare capacity.
    pub(crate) fn buffer_for_read(&mut self) -> &mut BytesMut {
        let buffered = self.buffer.len();
        let remaining = match self.announced() {
            Ok(Some(size)) => (size + PREFIX_LEN).saturating_sub(buffered).max(1),
            _ => MIN_READ_BYTES,
        };
        let spare = self.buffer.capacity() - buffered;
        let required = self.required_capacity();
        // Do not grow on every read: a frame that trickles in would be copied each time.
        let is_small = spare < MIN_READ_BYTES || self.buffer.capacity() < required / GROWTH;
        // The last read filled the buffer. Grow it so that the socket's backlog arrives in one read, not a frame at a
        // time.
        let overran = spare == 0 && buffered + remaining <= Self::FIRST_READ && self.shared < Self::FIRST_READ;
        // Small frames share an allocation: a frame that stays alive in a log's cache pins little besides itself.
        if spare < remaining
            && is_small
            && (overran || !self.buffer.try_reclaim(remaining.min(required.saturating_sub(buffered))))
        {
            // Avoid `reserve`: the allocator would also copy the unused capacity and make it resident.
            let mut larger = BytesMut::with_capacity(required.max(buffered + 1));
            larger.extend_from_slice(&self.buffer);
            self.buffer = larger;
            self.shared = (self.shared * 2).min(Self::FIRST_READ);
        }
        &mut self.buffer
    }
}

#[cfg(test)]
mod tests;
