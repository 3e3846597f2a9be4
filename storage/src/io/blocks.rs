//! The data of one direct write.
//!
//! The kernel can take a whole block from where it is, if its address is aligned. Only the other bytes are copied.

use bytes::Bytes;

use super::direct::{ALIGNMENT, AlignedBuffer};

/// Consecutive blocks. Each is either in the buffer, or shared with a batch.
#[derive(Debug)]
pub struct Blocks {
    pub(super) buffer: AlignedBuffer,
    /// Whole, aligned blocks, each with the number of bytes of the buffer that precede them.
    pub(super) shared: Vec<(usize, Bytes)>,
}

impl From<AlignedBuffer> for Blocks {
    fn from(buffer: AlignedBuffer) -> Self {
        Self { buffer, shared: Vec::new() }
    }
}

impl Blocks {
    /// Joins chunks that start at a block, and pads the last block with zeros. `buffer` must be empty. Returns `None`
    /// if it is too small.
    pub(crate) fn gather(mut buffer: AlignedBuffer, chunks: &[Bytes]) -> Option<Self> {
        let mut shared = Vec::new();
        for chunk in chunks {
            let start = (buffer.len().next_multiple_of(ALIGNMENT) - buffer.len()).min(chunk.len());
            let end = chunk.len() - (chunk.len() - start) % ALIGNMENT;
            let mut rest = &chunk[..];
            if start < end && chunk[start..].as_ptr().addr().is_multiple_of(ALIGNMENT) {
                buffer.push(&chunk[..start]).then_some(())?;
                shared.push((buffer.len(), chunk.slice(start..end)));
                rest = &chunk[end..];
            }
            buffer.push(rest).then_some(())?;
        }
        buffer.pad();
        Some(Self { buffer, shared })
    }

    pub(super) fn len(&self) -> usize {
        self.buffer.len() + self.shared.iter().map(|(_, blocks)| blocks.len()).sum::<usize>()
    }

    /// Returns the data in order, without its first `skipped` bytes.
    pub(super) fn slices_from(&self, mut skipped: usize) -> impl Iterator<Item = &[u8]> {
        let mut start = 0;
        let pairs = self.shared.iter().flat_map(move |(end, blocks)| {
            let copied = &self.buffer[start..*end];
            start = *end;
            [copied, &blocks[..]]
        });
        let last = &self.buffer[self.shared.last().map_or(0, |(end, _)| *end)..];
        pairs.chain([last]).filter_map(move |slice| {
            let rest = &slice[skipped.min(slice.len())..];
            skipped = skipped.saturating_sub(slice.len());
            (!rest.is_empty()).then_some(rest)
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::io::syscall::Pages;

    /// Returns numbered bytes in aligned memory.
    fn memory() -> Bytes {
        let mut pages = Pages::new(16 * ALIGNMENT).unwrap();
        pages.iter_mut().enumerate().for_each(|(index, byte)| *byte = (index % 251) as u8);
        Bytes::from_owner(pages)
    }

    #[test]
    fn only_the_edges_of_an_aligned_chunk_are_copied() {
        let memory = memory();
        let chunks = [memory.slice(5..105), memory.slice(100..5 * ALIGNMENT + 7), memory.slice(0..3 * ALIGNMENT)];
        let blocks = Blocks::gather(AlignedBuffer::new(5 * ALIGNMENT), &chunks).unwrap();
        assert_eq!(blocks.shared, [(ALIGNMENT, memory.slice(ALIGNMENT..5 * ALIGNMENT))]);
        assert_eq!(blocks.len(), 9 * ALIGNMENT);
        assert!(Blocks::gather(AlignedBuffer::new(4 * ALIGNMENT), &chunks).is_none());
    }

    proptest! {
        #[test]
        fn the_slices_are_aligned_and_hold_the_chunks(
            shapes in prop::collection::vec((any::<bool>(), 0..ALIGNMENT, 0..4 * ALIGNMENT), 0..8),
            skipped in 0..40 * ALIGNMENT,
        ) {
            let memory = memory();
            let mut expected = Vec::new();
            let mut chunks = Vec::new();
            for (is_aligned, start, len) in shapes {
                let start = if is_aligned { expected.len() % ALIGNMENT } else { start };
                chunks.push(memory.slice(start..start + len));
                expected.extend_from_slice(&memory[start..start + len]);
            }
            expected.resize(expected.len().next_multiple_of(ALIGNMENT), 0);
            let blocks = Blocks::gather(AlignedBuffer::new(32 * ALIGNMENT), &chunks).unwrap();
            prop_assert_eq!(blocks.len(), expected.len());
            prop_assert!(blocks.slices_from(0).all(|it| (it.as_ptr().addr() | it.len()).is_multiple_of(ALIGNMENT)));
            let skipped = skipped.min(expected.len());
            prop_assert!(Vec::from_iter(blocks.slices_from(skipped)).concat() == expected[skipped..]);
        }
    }
}
