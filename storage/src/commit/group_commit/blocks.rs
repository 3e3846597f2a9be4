//! Writes the staged data of logs in whole blocks, with direct I/O.

use std::{io, sync::Arc};

use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, TryFutureExt, TryStreamExt, stream};

use super::WriteScope;
use super::write_lock::WriteLock;
use crate::io::scheduler::{IoClass, IoScheduler, Permit};
use crate::io::{Blocks, BufferPool, DirectFile, DirectMode};

/// Maximum size of one write. Larger writes do not increase disk throughput. Its 256 blocks also stay below the
/// kernel's limit of 1,024 slices.
const MAX_PIECE_BYTES: usize = 1 << 20;

/// The sizes of the buffers. The I/O scheduler counts a write as its buffer's size, and so bounds their memory.
const BUFFER_BYTES: [usize; 4] = [MAX_PIECE_BYTES / 16, MAX_PIECE_BYTES / 4, MAX_PIECE_BYTES / 2, MAX_PIECE_BYTES];
const HUGE_PAGE_BYTES: usize = 2 << 20;

/// Who writes a log's staged data, and which part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Writer {
    class: IoClass,
    pub(super) scope: WriteScope,
}

impl Writer {
    pub(super) const COMMIT: Self = Self { class: IoClass::Commit, scope: WriteScope::All };

    pub(super) fn of_journaled(class: IoClass) -> Self {
        Self { class, scope: WriteScope::Journaled }
    }
}

/// A callback that receives the fraction of a write that has just completed. On success, the fractions add up to 1.
pub(super) type Progress<'a> = &'a (dyn Fn(f64) + Sync);

/// Contiguous blocks of [`crate::io::direct::ALIGNMENT`] bytes to write to a segment. The last block is padded with
/// zeros.
#[derive(Clone, Debug)]
pub struct BlockWrite {
    /// The segment, opened for direct writes.
    pub(crate) file: Arc<dyn DirectFile>,
    /// File position of the first block.
    pub(crate) position: u64,
    /// The data to write.
    pub(crate) chunks: Vec<Bytes>,
}

impl BlockWrite {
    pub(super) fn len(&self) -> usize {
        self.chunks.iter().map(Bytes::len).sum()
    }

    /// Returns the index of the smallest of [`BUFFER_BYTES`] that holds this piece.
    fn buffer_index(&self) -> usize {
        let len = self.len();
        BUFFER_BYTES.partition_point(|bytes| *bytes < len)
    }

    /// Splits the write into pieces of at most `max_bytes`.
    fn pieces(self, max_bytes: usize) -> Vec<BlockWrite> {
        let mut pieces = Vec::new();
        let mut chunks = Vec::new();
        let mut len = 0;
        let mut position = self.position;
        for mut chunk in self.chunks {
            while len + chunk.len() > max_bytes {
                chunks.push(chunk.split_to(max_bytes - len));
                let piece = BlockWrite { file: self.file.clone(), position, chunks: std::mem::take(&mut chunks) };
                pieces.push(piece);
                position += max_bytes as u64;
                len = 0;
            }
            len += chunk.len();
            chunks.push(chunk);
        }
        pieces.push(BlockWrite { file: self.file, position, chunks });
        pieces
    }
}

/// A pool for each of [`BUFFER_BYTES`].
#[derive(Debug)]
pub(super) struct Buffers([BufferPool; BUFFER_BYTES.len()]);

impl Default for Buffers {
    fn default() -> Self {
        Self(BUFFER_BYTES.map(|bytes| BufferPool::new(bytes, HUGE_PAGE_BYTES / bytes, usize::MAX)))
    }
}

impl Buffers {
    pub(super) fn trim(&self) {
        self.0.iter().for_each(BufferPool::trim);
    }

    /// Writes all blocks in pieces. Stops at the first error, leaving the outcome of started pieces
    /// unknown. A commit's write of a single piece is durable on completion. Several pieces are left to one later
    /// sync, which is cheaper than syncing each.
    pub(super) async fn write(
        &self,
        writes: Vec<BlockWrite>,
        scheduler: &Arc<IoScheduler>,
        held_lock: &WriteLock,
        writer: Writer,
        progress: Progress<'_>,
    ) -> io::Result<DirectMode> {
        let pieces: Vec<BlockWrite> = writes.into_iter().flat_map(|write| write.pieces(MAX_PIECE_BYTES)).collect();
        let count = pieces.len();
        let mode = if writer == Writer::COMMIT && count == 1 { DirectMode::Durable } else { DirectMode::Plain };
        if count == 0 {
            progress(1.0);
        }
        // Only one piece waits in the scheduler's queue, so logs take turns there.
        let admitted = stream::iter(pieces).then(|piece| {
            let permit = held_lock.acquire_permit(scheduler, writer.class, BUFFER_BYTES[piece.buffer_index()] as u64);
            permit.map(|permit| io::Result::Ok((piece, permit)))
        });
        let write =
            |(piece, permit)| self.write_piece(piece, mode, permit).map_ok(move |()| progress(1.0 / count as f64));
        // Writes that grow one file wait for each other, so write-back rather writes several files at a time.
        let concurrency = if writer == Writer::COMMIT { count } else { 1 };
        admitted.try_for_each_concurrent(concurrency, write).await?;
        Ok(mode)
    }

    async fn write_piece(&self, piece: BlockWrite, mode: DirectMode, permit: Permit) -> io::Result<()> {
        let size = piece.buffer_index();
        let blocks = Blocks::gather(self.0[size].take(), &piece.chunks).ok_or(io::ErrorKind::InvalidInput)?;
        drop(piece.chunks);
        let buffer = piece.file.write_blocks(blocks, piece.position, mode).await?;
        self.0[size].give_back(buffer);
        permit.complete();
        Ok(())
    }
}
