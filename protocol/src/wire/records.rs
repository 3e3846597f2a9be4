//! Record sets as message fields.

use bytes::{Bytes, BytesMut};
use smallvec::SmallVec;

/// The encoded record batches of one partition, in any number of chunks.
///
/// Decoding yields one chunk, a slice of the frame. A sender can add any number of chunks without copying them. The
/// trailing bytes may be external, for example in a file. Only their length is stored, and
/// [`Writer::finish_parts`](super::Writer::finish_parts) reports where they belong.
///
/// Equality compares the bytes and ignores chunk boundaries.
#[derive(Debug, Clone, Default)]
pub struct Records {
    chunks: SmallVec<[Bytes; 1]>,
    /// The total length, including external bytes.
    len: usize,
    elsewhere: usize,
}

impl Records {
    /// Creates an empty record set.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a placeholder for `len` external bytes, which the sender transmits itself.
    pub fn elsewhere(len: usize) -> Self {
        Self { chunks: SmallVec::new(), len, elsewhere: len }
    }

    /// Appends a chunk. External bytes always come after all chunks.
    pub fn push(&mut self, chunk: Bytes) {
        if !chunk.is_empty() {
            self.len = self.len.saturating_add(chunk.len());
            self.chunks.push(chunk);
        }
    }

    /// Returns the chunks in order. None is empty.
    pub fn chunks(&self) -> &[Bytes] {
        &self.chunks
    }

    /// Returns the total length in bytes.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns the number of trailing external bytes.
    pub fn len_elsewhere(&self) -> usize {
        self.elsewhere
    }

    /// Returns whether there are no bytes.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Joins the in-memory chunks into one buffer. Copies only if there are several.
    pub fn into_bytes(mut self) -> Bytes {
        if self.chunks.len() <= 1 {
            return self.chunks.pop().unwrap_or_default();
        }
        let mut whole = BytesMut::with_capacity(self.len);
        for chunk in &self.chunks {
            whole.extend_from_slice(chunk);
        }
        whole.freeze()
    }

    fn byte_iter(&self) -> impl Iterator<Item = u8> + '_ {
        self.chunks.iter().flat_map(|chunk| chunk.iter().copied())
    }
}

impl PartialEq for Records {
    fn eq(&self, other: &Self) -> bool {
        (self.len, self.elsewhere) == (other.len, other.elsewhere)
            && (self.chunks == other.chunks || self.byte_iter().eq(other.byte_iter()))
    }
}

impl Eq for Records {}

impl From<Bytes> for Records {
    fn from(chunk: Bytes) -> Self {
        let mut records = Self::new();
        records.push(chunk);
        records
    }
}

impl FromIterator<Bytes> for Records {
    fn from_iter<I: IntoIterator<Item = Bytes>>(chunks: I) -> Self {
        let mut records = Self::new();
        for chunk in chunks {
            records.push(chunk);
        }
        records
    }
}
