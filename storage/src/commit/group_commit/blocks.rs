//! Writes the staged data of logs in whole blocks, with direct I/O.

use std::{io, sync::Arc};

use bytes::Bytes;
use futures_util::{TryFutureExt, TryStreamExt, stream};
use tokio::sync::Semaphore;

use super::WriteScope;
use crate::io::{BufferPool, DirectFile, DirectMode};

/// Maximum size of one write. Larger writes do not increase disk throughput.
const MAX_PIECE_BYTES: usize = 1 << 20;

/// Maximum number of concurrent writes that a commit waits for.
const MAX_FOREGROUND_WRITES: usize = 8;

/// The same two limits for background writes of journaled data. They are low because journal frames queue behind these
/// writes at the disk.
const MAX_BACKGROUND_PIECE_BYTES: usize = 512 << 10;
pub(super) const MAX_BACKGROUND_WRITES: usize = 2;

/// Enough buffers for all concurrent writes.
const BUFFERS: usize = MAX_FOREGROUND_WRITES + MAX_BACKGROUND_WRITES;

/// Who waits for a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    /// Producers, because the data is not in the journal.
    Commit,
    /// The commit loop, for room.
    Urgent,
    /// Nobody.
    Background,
    /// A blocked thread. It must not wait for permits, which that thread's own tasks may hold.
    Blocking,
}

impl Lane {
    pub(super) fn scope(self) -> WriteScope {
        if self == Lane::Commit { WriteScope::All } else { WriteScope::Journaled }
    }
}

/// A callback that receives the fraction of a write that has just completed. On success, the fractions add up to 1.
pub(super) type Progress<'a> = &'a (dyn Fn(f64) + Sync);

/// Contiguous blocks of [`crate::io::direct::ALIGNMENT`] bytes to write to a segment. The last block is padded with
/// zeros.
#[derive(Clone, Debug)]
pub struct BlockWrite {
    /// The segment, opened for direct writes.
    pub file: Arc<dyn DirectFile>,
    /// File position of the first block.
    pub position: u64,
    /// The data to write.
    pub chunks: Vec<Bytes>,
}

impl BlockWrite {
    /// Splits the write into pieces of at most `max_bytes`.
    fn pieces(self, max_bytes: usize) -> Vec<BlockWrite> {
        let (mut pieces, mut chunks, mut len) = (Vec::new(), Vec::new(), 0);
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

/// Buffers and concurrency limits for block writes.
#[derive(Debug)]
pub(super) struct Buffers {
    pub(super) pool: BufferPool,
    foreground: Semaphore,
    background: Semaphore,
}

impl Default for Buffers {
    fn default() -> Self {
        let pool = BufferPool::new(MAX_PIECE_BYTES, BUFFERS, BUFFERS);
        Buffers {
            pool,
            foreground: Semaphore::new(MAX_FOREGROUND_WRITES),
            background: Semaphore::new(MAX_BACKGROUND_WRITES),
        }
    }
}

impl Buffers {
    /// Writes all blocks, a few pieces at a time. Stops at the first error, leaving the outcome of started pieces
    /// unknown. A foreground write of a single piece is durable on completion. Several pieces are left to one later
    /// sync, which is cheaper than syncing each.
    pub(super) async fn write(
        &self,
        writes: Vec<BlockWrite>,
        lane: Lane,
        progress: Progress<'_>,
    ) -> io::Result<DirectMode> {
        let own_permit = Semaphore::new(1);
        let (max_bytes, permits) = match lane {
            Lane::Commit | Lane::Urgent => (MAX_PIECE_BYTES, &self.foreground),
            Lane::Background => (MAX_BACKGROUND_PIECE_BYTES, &self.background),
            Lane::Blocking => (MAX_BACKGROUND_PIECE_BYTES, &own_permit),
        };
        let pieces: Vec<BlockWrite> = writes.into_iter().flat_map(|write| write.pieces(max_bytes)).collect();
        let count = pieces.len();
        let mode = if lane == Lane::Commit && count == 1 { DirectMode::Durable } else { DirectMode::Plain };
        if count == 0 {
            progress(1.0);
        }
        let write = |piece| self.write_piece(piece, mode, permits).map_ok(move |()| progress(1.0 / count as f64));
        // Writes that grow one file wait for each other, so write-back rather writes several files at a time.
        let concurrency = if lane == Lane::Commit { MAX_FOREGROUND_WRITES } else { 1 };
        stream::iter(pieces.into_iter().map(Ok::<_, io::Error>)).try_for_each_concurrent(concurrency, write).await?;
        Ok(mode)
    }

    async fn write_piece(&self, piece: BlockWrite, mode: DirectMode, permits: &Semaphore) -> io::Result<()> {
        let _permit = permits.acquire().await.map_err(io::Error::other)?;
        let mut buffer = self.pool.take();
        if !piece.chunks.iter().all(|chunk| buffer.push(chunk)) {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        buffer.pad();
        drop(piece.chunks);
        let buffer = piece.file.write(buffer, piece.position, mode).await?;
        self.pool.give_back(buffer);
        Ok(())
    }
}
