//! Sparse in-memory file content. Only written chunks use memory, and clones share them copy-on-write.

use std::{
    collections::BTreeMap,
    sync::{Arc, LazyLock},
};

/// Bytes per chunk: eight sectors.
pub(super) const CHUNK: u64 = 4096;

type Chunk = Arc<[u8; CHUNK as usize]>;

/// Stands for every chunk in which only zeros were written, such as the padding of bulk loads.
static ZEROS: LazyLock<Chunk> = LazyLock::new(|| Arc::new([0; CHUNK as usize]));

/// The content of one simulated file; holes read as zeros.
#[derive(Clone, Debug, Default)]
pub(super) struct SparseBytes {
    chunks: BTreeMap<u64, Chunk>,
    len: u64,
}

impl SparseBytes {
    pub(super) fn len(&self) -> u64 {
        self.len
    }

    /// Returns the bytes allocated on the simulated file system.
    pub(super) fn allocated(&self) -> u64 {
        self.chunks.len() as u64 * CHUNK
    }

    /// Returns how many bytes of a write at `offset` fit if only `free_bytes` more can be allocated.
    pub(super) fn bytes_that_fit(&self, offset: u64, len: u64, free_bytes: u64) -> u64 {
        let mut left = free_bytes / CHUNK;
        let mut at = offset;
        while at < offset + len {
            let index = at / CHUNK;
            if !self.chunks.contains_key(&index) {
                if left == 0 {
                    return at - offset;
                }
                left -= 1;
            }
            at = (index + 1) * CHUNK;
        }
        len
    }

    pub(super) fn read(&self, offset: u64, buffer: &mut [u8]) -> usize {
        let total = (buffer.len() as u64).min(self.len.saturating_sub(offset)) as usize;
        let mut done = 0;
        while done < total {
            let (index, within, count) = piece(offset + done as u64, total - done);
            let target = &mut buffer[done..done + count];
            match self.chunks.get(&index) {
                Some(chunk) => target.copy_from_slice(&chunk[within..within + count]),
                None => target.fill(0),
            }
            done += count;
        }
        total
    }

    pub(super) fn write(&mut self, offset: u64, data: &[u8]) {
        let mut done = 0;
        while done < data.len() {
            let (index, within, count) = piece(offset + done as u64, data.len() - done);
            let chunk = self.chunks.entry(index).or_insert_with(|| ZEROS.clone());
            if chunk[within..within + count] != data[done..done + count] {
                Arc::make_mut(chunk)[within..within + count].copy_from_slice(&data[done..done + count]);
            }
            done += count;
        }
        if !data.is_empty() {
            self.len = self.len.max(offset + data.len() as u64);
        }
    }

    pub(super) fn set_len(&mut self, len: u64) {
        if len < self.len {
            self.chunks.split_off(&len.div_ceil(CHUNK));
            if let Some(chunk) = self.chunks.get_mut(&(len / CHUNK)) {
                Arc::make_mut(chunk)[(len % CHUNK) as usize..].fill(0);
            }
        }
        self.len = len;
    }
}

/// Returns the chunk index, offset within the chunk and length of the part of a range that lies in its first chunk.
fn piece(at: u64, remaining: usize) -> (u64, usize, usize) {
    let within = (at % CHUNK) as usize;
    (at / CHUNK, within, remaining.min(CHUNK as usize - within))
}
