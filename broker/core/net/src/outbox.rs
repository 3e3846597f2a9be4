//! A connection's queue of outgoing responses.
//!
//! In-memory data is written in as few system calls as possible. File ranges go from the page cache to the socket in
//! pieces. If a piece has been evicted by the time it is sent (a slow peer under memory pressure), it is first loaded
//! asynchronously, so that the thread never blocks on disk. The connection yields periodically, however fast the peer
//! reads.
//!
//! A catch-up consumer reading from disk is limited to 200 MB/s while other clients send many small requests. At full
//! speed it would use all spare capacity and increase their latency.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::num::NonZeroU64;
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures_util::future::BoxFuture;
use goatq_runtime::budget::Charge;
use goatq_runtime::resources::{SharedBuffer, SharedBuffers};
use goatq_storage::log::FileRange;
use smallvec::SmallVec;
use tokio::time::Instant;

use super::service::{Chunk, Reply};
use super::transport::WriteSide;

/// Maximum slices per vectored write.
const MAX_SLICES: usize = 64;
/// Maximum file bytes sent per call.
const MAX_SENDFILE_BYTES: u64 = 512 << 10;
/// Maximum in-memory bytes written per call. They are copied, which costs twice as much as sendfile.
const MAX_WRITE_BYTES: usize = 256 << 10;
/// Maximum file bytes that a connection loads at a time.
const MAX_LOAD_BYTES: u64 = 256 << 10;
/// File bytes covered by one page cache check.
const PAGE_CACHE_CHECK_BYTES: u64 = 4 << 20;
/// How long a page cache hit is trusted. The kernel evicts less recently used pages first.
const PAGE_CACHE_CHECK_TTL: Duration = Duration::from_millis(100);
/// Bytes written before yielding to the thread's other connections.
const YIELD_AFTER_BYTES: usize = 512 << 10;
/// Smaller chunks are parts of a buffer that belongs to one response.
const MIN_SHARED_BYTES: usize = (8 << 10) + 1;
/// The longest delay of a cold response, which keeps a low rate limit from causing timeouts.
const MAX_COLD_DELAY: Duration = Duration::from_secs(1);

/// Frames waiting to be written, kept as their original chunks so that payloads are not copied.
#[derive(Default)]
pub(super) struct Outbox {
    /// A response's memory charge is attached to its last chunk.
    chunks: VecDeque<(Chunk, Option<Charge>)>,
    /// The large buffers of the first charged response, once that has proved slow.
    shared: Option<Vec<SharedBuffer>>,
    /// All of the first chunk, if only its rest is queued.
    partly_written: Option<Bytes>,
    /// The in-progress load of the start of the first chunk.
    loading: Option<BoxFuture<'static, io::Result<Bytes>>>,
    /// The file position up to which the first chunk was in the page cache, and the time of that check.
    cached_prefix: Option<(u64, Instant)>,
    bytes: usize,
    written: u64,
    /// Bytes written since the last yield.
    bytes_since_yield: usize,
    /// The earliest send time for the next cold response.
    cold_at: Option<Instant>,
    /// The earliest send time for the queued cold response.
    held_until: Option<Instant>,
}

impl Outbox {
    /// Delays the next write as far as needed to send cold responses at `rate` bytes per second.
    pub(super) fn limit_cold(&mut self, reply: &Reply, rate: NonZeroU64) {
        let due = self.cold_at.unwrap_or_else(Instant::now).max(Instant::now());
        let bytes: usize = reply.chunks.iter().map(Chunk::len).sum();
        self.cold_at = Some(due + Duration::from_secs_f64(bytes as f64 / rate.get() as f64).min(MAX_COLD_DELAY));
        self.held_until = Some(due);
    }

    pub(super) fn push(&mut self, reply: Reply) {
        let Reply { chunks, mut charge, .. } = reply;
        let last = chunks.len().saturating_sub(1);
        for (at, chunk) in chunks.into_iter().enumerate() {
            self.bytes += chunk.len();
            let charge = if at == last { charge.take() } else { None };
            if !chunk.is_empty() || charge.is_some() {
                self.chunks.push_back((chunk, charge));
            }
        }
    }

    /// Returns the first charge. Its large buffers are from now on charged once for all their readers. That takes a
    /// lookup for each buffer, so only a response that waits for its reader pays for it.
    pub(super) fn share_buffers(&mut self, buffers: &SharedBuffers) -> Option<&Charge> {
        let last = self.chunks.iter().position(|(_, charge)| charge.is_some())?;
        if self.shared.is_none() {
            let mut charge = self.chunks[last].1.take()?;
            let lease = charge.lease_mut();
            let mut shared = Vec::new();
            let mut own_bytes = lease.bytes();
            for (index, (chunk, _)) in self.chunks.range(..=last).enumerate() {
                let Chunk::Memory(rest) = chunk else { continue };
                let bytes = if index == 0 { self.partly_written.as_ref().unwrap_or(rest) } else { rest };
                if (MIN_SHARED_BYTES..=own_bytes).contains(&bytes.len()) {
                    shared.push(buffers.charge(bytes.clone(), lease.pool(), lease.holder()));
                    own_bytes -= bytes.len();
                }
            }
            lease.resize(own_bytes);
            self.chunks[last].1 = Some(charge);
            self.shared = Some(shared);
        }
        self.chunks[last].1.as_ref()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    /// Returns the number of queued bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the total bytes written.
    pub(super) fn written(&self) -> u64 {
        self.written
    }

    /// Writes as much as the socket accepts and returns the byte count. Cancel-safe.
    pub(super) async fn write(&mut self, side: &mut WriteSide<'_>) -> io::Result<usize> {
        if let Some(due) = self.held_until {
            tokio::time::sleep_until(due).await;
        }
        self.held_until = None;
        if self.bytes_since_yield >= YIELD_AFTER_BYTES {
            self.bytes_since_yield = 0;
            tokio::task::yield_now().await;
        }
        let written = match self.chunks.front() {
            _ if self.bytes == 0 => 0,
            Some((Chunk::File(range), _)) => {
                let range = range.clone();
                self.send(range, side).await?
            }
            _ => Self::write_memory(&self.chunks, side).await?,
        };
        self.bytes_since_yield += written;
        self.advance(written);
        Ok(written)
    }

    /// Writes the in-memory chunks that precede the first file chunk.
    async fn write_memory(chunks: &VecDeque<(Chunk, Option<Charge>)>, side: &mut WriteSide<'_>) -> io::Result<usize> {
        let mut slices: SmallVec<[IoSlice<'_>; MAX_SLICES]> = SmallVec::new();
        let mut file_follows = false;
        let mut remaining = MAX_WRITE_BYTES;
        for (chunk, _) in chunks.iter().take(MAX_SLICES) {
            match chunk {
                Chunk::Memory(_) if remaining == 0 => break,
                Chunk::Memory(bytes) => {
                    let bytes = &bytes[..bytes.len().min(remaining)];
                    remaining -= bytes.len();
                    slices.push(IoSlice::new(bytes));
                }
                Chunk::File(_) => {
                    file_follows = true;
                    break;
                }
            }
        }
        let written = if file_follows { side.write_before_file(&slices).await? } else { side.write(&slices).await? };
        if written == 0 { Err(io::ErrorKind::WriteZero.into()) } else { Ok(written) }
    }

    /// Sends a piece of the first chunk, or loads the piece and queues it as an in-memory chunk.
    async fn send(&mut self, range: FileRange, side: &mut WriteSide<'_>) -> io::Result<usize> {
        if self.loading.is_none()
            && side.takes_files()
            && let Some(file) = range.as_fd()
        {
            // Check the page cache last, because waiting for a slow peer can take a long time.
            side.writable().await?;
            if let Some(len) = self.cached_prefix(&range) {
                return Ok(side.try_send_file(file, range.position(), len)?.unwrap_or(0));
            }
        }
        let piece = range.first(MAX_SENDFILE_BYTES);
        let loaded = self.loading.get_or_insert_with(|| Box::pin(piece.first(MAX_LOAD_BYTES).load())).await;
        self.loading = None;
        let loaded = loaded.inspect_err(
            |error| tracing::error!(%error, ?piece, "failed to read log data for a response; closing the connection"),
        )?;
        if let Some((Chunk::File(range), _)) = self.chunks.front_mut() {
            range.advance(loaded.len() as u64);
            if range.is_empty() {
                let charge = self.chunks.pop_front().and_then(|(_, charge)| charge);
                self.cached_prefix = None;
                self.chunks.push_front((Chunk::Memory(loaded), charge));
            } else {
                self.chunks.push_front((Chunk::Memory(loaded), None));
            }
        }
        Ok(0)
    }

    /// Returns how many bytes of `range`, the first chunk, can be sent without disk I/O. Returns `None` if its first
    /// piece is not in the page cache.
    fn cached_prefix(&mut self, range: &FileRange) -> Option<usize> {
        let now = Instant::now();
        let from = range.position();
        let max_bytes = range.len().min(MAX_SENDFILE_BYTES);
        let recent_check =
            self.cached_prefix.filter(|(_, at)| now.saturating_duration_since(*at) < PAGE_CACHE_CHECK_TTL);
        let known = match recent_check.map_or(0, |(end, _)| end.saturating_sub(from)) {
            0 => {
                let found = [PAGE_CACHE_CHECK_BYTES, MAX_SENDFILE_BYTES]
                    .map(|max| range.first(max))
                    .into_iter()
                    .find(FileRange::is_cached)?;
                self.cached_prefix = Some((from + found.len(), now));
                found.len()
            }
            known => known,
        };
        usize::try_from(known.min(max_bytes)).ok()
    }

    fn advance(&mut self, mut written: usize) {
        self.bytes -= written;
        self.written += written as u64;
        while let Some((chunk, _)) = self.chunks.front_mut() {
            if chunk.len() > written {
                match chunk {
                    Chunk::Memory(bytes) => {
                        self.partly_written.get_or_insert_with(|| bytes.clone());
                        bytes.advance(written);
                    }
                    Chunk::File(range) => range.advance(written as u64),
                }
                return;
            }
            written -= chunk.len();
            self.partly_written = None;
            if self.chunks.pop_front().is_some_and(|(_, charge)| charge.is_some()) {
                self.shared = None;
            }
            self.cached_prefix = None;
        }
    }
}

#[cfg(test)]
mod tests;
