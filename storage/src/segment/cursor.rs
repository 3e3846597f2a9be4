//! Iterates forward over the batches of a segment, validating each.

use std::{io, sync::Arc};

use bytes::Bytes;
use goatq_protocol::record::{BATCH_HEADER_LEN, BatchHeader};

use super::jump::lacks_batches;
use crate::cache::direct_reads::{DirectReads, MAX_READ_BYTES};
use crate::io::scheduler::ScheduledIo;
use crate::io::{DiskFile, is_unreadable};

/// Read size for scanning headers. It is small, so that large batches are skipped rather than read.
pub(crate) const HEADER_WINDOW: usize = 16 << 10;

/// Read size for scans that read every byte.
pub(crate) const FULL_SCAN_WINDOW: usize = 256 << 10;

/// Position within a batch at which the CRC coverage starts.
const CRC_START: u64 = 21;

/// Position of the magic byte within a batch.
const MAGIC_AT: u64 = 16;

/// The most zeros that count as padding. Releases 0.3 and 0.4 extended segments this far ahead of their writes.
const MAX_PADDING_BYTES: u64 = (16 << 20) + ZEROS.len() as u64;

const ZEROS: [u8; 4096] = [0; 4096];

const HEADER_LEN: u64 = BATCH_HEADER_LEN as u64;

/// The unit in which a disk fails to read.
const BLOCK: u64 = 4096;

/// What the log knows of a segment. It reveals damage that no CRC covers.
#[derive(Clone, Debug)]
pub(crate) struct Expected {
    /// The offset after the last batch, or after the jump that follows it.
    pub(crate) end_offset: i64,
    /// The highest anchor up to that offset.
    pub(crate) last_anchor: Option<i64>,
    /// Leader epochs and their start offsets. Earlier batches may have any epoch.
    pub(crate) epochs: Vec<(i32, i64)>,
}

impl Expected {
    pub(crate) fn epoch_at(&self, offset: i64) -> Option<i32> {
        self.epochs[..self.epochs.partition_point(|(_, start)| *start <= offset)].last().map(|(epoch, _)| *epoch)
    }

    pub(crate) fn contradicts_epoch(&self, header: &BatchHeader) -> bool {
        let differs = |offset| self.epoch_at(offset).is_some_and(|epoch| epoch != header.partition_leader_epoch);
        differs(header.base_offset) || differs(header.last_offset())
    }
}

/// The header and position of a batch in a segment.
#[derive(Clone, Debug)]
pub(crate) struct ScannedBatch {
    /// The batch's start position in the file.
    pub(crate) position: u64,
    pub(crate) header: BatchHeader,
}

impl ScannedBatch {
    /// Returns the batch size, including the header.
    pub(crate) fn len(&self) -> u64 {
        self.header.size() as u64
    }

    /// Returns the position of the next batch.
    pub(crate) fn end(&self) -> u64 {
        self.position + self.len()
    }
}

/// The reason a scan ended early.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ScanError {
    /// The data at the position is not a valid batch.
    #[error("position {position}: {reason}")]
    Invalid { position: u64, reason: String },
    #[error(transparent)]
    Io(#[from] io::Error),
}

fn invalid(position: u64, reason: impl ToString) -> ScanError {
    ScanError::Invalid { position, reason: reason.to_string() }
}

/// A cursor over the batches between two positions of a segment.
#[derive(Clone, Debug)]
pub(crate) struct Cursor {
    file: Arc<dyn DiskFile>,
    base_offset: i64,
    /// The lowest valid base offset of the next batch, since offsets never decrease.
    floor: i64,
    position: u64,
    end: u64,
    window: Bytes,
    window_at: u64,
    window_len: usize,
    cold: bool,
    expected: Option<Expected>,
    direct: Option<Arc<DirectReads>>,
    io: Option<ScheduledIo>,
    /// Whether the disk failed the last read.
    is_unreadable: bool,
    /// The position of a batch that overlaps the next, if either may be the damaged one.
    ambiguous_at: Option<u64>,
}

impl Cursor {
    /// Creates a cursor from `position`, which must be a batch boundary, to `end`. It reads `window` bytes at a time.
    pub(crate) fn new(file: Arc<dyn DiskFile>, base_offset: i64, position: u64, end: u64, window: usize) -> Cursor {
        Cursor {
            file,
            base_offset,
            floor: base_offset,
            position,
            end,
            window: Bytes::new(),
            window_at: position,
            window_len: window.max(BATCH_HEADER_LEN),
            cold: false,
            expected: None,
            direct: None,
            io: None,
            is_unreadable: false,
            ambiguous_at: None,
        }
    }

    /// Also checks the batches against what the log knows.
    pub(crate) fn expecting(self, expected: Expected) -> Cursor {
        Cursor { expected: Some(expected), ..self }
    }

    /// Reads without filling the page cache.
    pub(crate) fn past_cache(self, direct: Arc<DirectReads>) -> Cursor {
        Cursor { direct: Some(direct), ..self }
    }

    /// Lets reads from disk wait for their turn, unless they are as small as a lookup's.
    pub(crate) fn scheduled(self, io: Option<ScheduledIo>) -> Cursor {
        if io.is_some() {
            self.file.no_read_ahead();
        }
        Cursor { io, ..self }
    }

    /// Returns whether the last error came from the disk, which may read the bytes another time.
    pub(crate) fn is_unreadable(&self) -> bool {
        self.is_unreadable
    }

    /// Returns whether the error at the cursor's position may also come from the batch after it.
    pub(crate) fn may_blame_next(&self) -> bool {
        self.ambiguous_at == Some(self.position)
    }

    /// Seeds the cursor with bytes already read from `position`.
    pub(crate) fn with_window(mut self, position: u64, bytes: Bytes) -> Cursor {
        (self.window_at, self.window) = (position, bytes);
        self
    }

    /// Returns the position of the next batch.
    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// Returns whether the cursor had to read from disk. Such data is cached only because of this scan, and is
    /// unverified.
    pub(crate) fn is_cold(&self) -> bool {
        self.cold
    }

    /// Restores an earlier position and floor of this cursor.
    pub(crate) fn rewind(&mut self, position: u64, floor: i64) {
        (self.position, self.floor) = (position, floor);
    }

    /// Returns the lowest valid base offset of the next batch.
    pub(crate) fn floor(&self) -> i64 {
        self.floor
    }

    /// Reads the next batch header, or returns `None` at the end. The cursor does not advance on error.
    pub(crate) async fn next(&mut self) -> Result<Option<ScannedBatch>, ScanError> {
        let left = self.end.saturating_sub(self.position);
        let last_anchor = self.expected.as_ref().and_then(|expected| expected.last_anchor);
        match self.expected.as_ref().map(|expected| expected.end_offset) {
            Some(end) if self.floor >= end => return Ok(None),
            Some(end) if left == 0 && lacks_batches(self.floor, end, last_anchor) => {
                return Err(invalid(self.position, format!("offsets {} to {} are missing", self.floor, end - 1)));
            }
            _ if left == 0 => return Ok(None),
            _ => {}
        }
        if left < HEADER_LEN {
            return Err(invalid(self.position, format!("incomplete batch header: only {left} bytes remain")));
        }
        let position = self.position;
        let bytes = self.fill(position, HEADER_LEN).await?;
        let header = BatchHeader::parse(&bytes).map_err(|error| invalid(position, error))?;
        let found = ScannedBatch { position, header };
        self.check_header(&found)?;
        // A base offset that is too high looks like a gap of compaction, but the next batch contradicts it.
        let is_after_gap = header.base_offset > self.floor && (self.floor > self.base_offset || position == 0);
        if is_after_gap
            && let Some(next) = self.header_after(&found).await
            && (self.floor + 1..header.next_offset()).contains(&next.base_offset)
        {
            let fills_gap = next.base_offset - self.floor == header.next_offset() - header.base_offset;
            self.ambiguous_at = (!fills_gap).then_some(position);
            return Err(invalid(position, format!("base offset {} overlaps the next batch", header.base_offset)));
        }
        self.floor = found.header.next_offset();
        self.position = found.end();
        Ok(Some(found))
    }

    /// Like [`Self::next`], but also checks the CRC. The cursor may have advanced after an error.
    pub(crate) async fn next_verified(&mut self) -> Result<Option<ScannedBatch>, ScanError> {
        let Some(found) = self.next().await? else { return Ok(None) };
        self.check_crc(&found).await.map(|()| Some(found))
    }

    /// Returns whether the file has another batch after the cursor has reached its end.
    pub(crate) async fn has_batch_past_end(&self) -> bool {
        let mut rest = Cursor { end: self.file.len().unwrap_or(0), expected: None, ..self.clone() };
        matches!(rest.next_verified().await, Ok(Some(_)))
    }

    /// Passes the batches below `offset`. If that lies in a gap, checks that the previous batch really ends before it.
    pub(crate) async fn skip_below(&mut self, offset: i64) -> Result<(), ScanError> {
        let mut skipped = None;
        loop {
            let position = self.position;
            let floor = self.floor;
            let Some(found) = self.next().await? else { return Ok(()) };
            if found.header.last_offset() >= offset {
                self.rewind(position, floor);
                return match skipped {
                    Some(skipped) if found.header.base_offset > offset => self.check_crc(&skipped).await,
                    _ => Ok(()),
                };
            }
            skipped = Some(found);
        }
    }

    /// Returns the unchecked header after a batch, and keeps the window.
    async fn header_after(&self, found: &ScannedBatch) -> Option<BatchHeader> {
        let at = Some(found.end()).filter(|at| at + HEADER_LEN <= self.end)?;
        let bytes = match self.in_window(at, at + HEADER_LEN) {
            Some(bytes) => bytes,
            None => self.file.read(at, BATCH_HEADER_LEN).await.ok()?,
        };
        BatchHeader::parse(&bytes).ok()
    }

    fn has_valid_length(&self, found: &ScannedBatch) -> bool {
        found.header.batch_length >= 0 && (HEADER_LEN..=self.end - found.position).contains(&found.len())
    }

    fn check_header(&self, found: &ScannedBatch) -> Result<(), ScanError> {
        let ScannedBatch { position, header } = found;
        let reject = |reason: String| Err(invalid(*position, reason));
        if !self.has_valid_length(found) {
            return reject(format!("invalid batch length {}", header.batch_length));
        }
        if header.base_offset < self.floor {
            return reject(format!("base offset {} is below the expected minimum {}", header.base_offset, self.floor));
        }
        let last = header.base_offset.checked_add(i64::from(header.last_offset_delta));
        let relative = last.and_then(|last| super::relative(self.base_offset, last));
        if header.last_offset_delta < 0 || relative.is_none() || last == Some(i64::MAX) {
            return reject(format!(
                "base offset {} with last offset delta {} is out of range",
                header.base_offset, header.last_offset_delta
            ));
        }
        match &self.expected {
            Some(expected) if header.next_offset() > expected.end_offset => {
                reject(format!("offset {} is past the segment's end", header.last_offset()))
            }
            Some(expected) if expected.contradicts_epoch(header) => {
                reject(format!("leader epoch {} differs from the log's", header.partition_leader_epoch))
            }
            _ => Ok(()),
        }
    }

    /// Checks the CRC of a batch. It reads large chunks whatever the window, because each read queues at a busy disk.
    pub(crate) async fn check_crc(&mut self, found: &ScannedBatch) -> Result<(), ScanError> {
        let mut at = found.position + CRC_START;
        let mut crc = 0;
        while at < found.end() {
            let len = (found.end() - at).min(self.window_len.max(FULL_SCAN_WINDOW) as u64);
            let bytes = self.fill(at, len).await?;
            crc = crc32c::crc32c_append(crc, &bytes);
            at += len;
        }
        if crc == found.header.crc { Ok(()) } else { Err(invalid(found.position, "CRC mismatch")) }
    }

    /// Reads a whole batch and verifies its CRC.
    pub(crate) async fn load(&mut self, found: &ScannedBatch) -> Result<Bytes, ScanError> {
        let bytes = self.fill(found.position, found.len()).await?;
        if crc32c::crc32c(&bytes[CRC_START as usize..]) != found.header.crc {
            return Err(invalid(found.position, "CRC mismatch"));
        }
        Ok(bytes)
    }

    /// Returns the bytes between two positions if the current window holds them all, so that many batches can share one
    /// slice.
    pub(crate) fn in_window(&self, from: u64, to: u64) -> Option<Bytes> {
        let start = usize::try_from(from.checked_sub(self.window_at)?).ok()?;
        let end = usize::try_from(to.checked_sub(self.window_at)?).ok()?;
        (start <= end && end <= self.window.len()).then(|| self.window.slice(start..end))
    }

    /// Returns exactly `len` bytes at position `at`. The range must lie before the cursor's end.
    async fn fill(&mut self, at: u64, len: u64) -> Result<Bytes, ScanError> {
        if let Some(bytes) = self.in_window(at, at + len) {
            return Ok(bytes);
        }
        let mut read = self.read(at, len.max(self.window_len as u64)).await;
        if read.as_ref().is_err_and(is_unreadable) {
            // The bad block may lie beyond the bytes that are needed.
            read = self.read(at, (at + len).next_multiple_of(BLOCK) - at).await;
        }
        self.is_unreadable = read.as_ref().is_err_and(is_unreadable);
        self.window = read.map_err(|error| if self.is_unreadable { invalid(at, error) } else { error.into() })?;
        self.window_at = at;
        self.in_window(at, at + len).ok_or_else(|| invalid(at, "the file is shorter than expected"))
    }

    async fn read(&mut self, at: u64, len: u64) -> io::Result<Bytes> {
        let len = usize::try_from(len.min(self.end.saturating_sub(at))).map_err(io::Error::other)?;
        let direct = match &self.direct {
            Some(direct) if len <= MAX_READ_BYTES => Some(direct.read(&self.file, at, len)),
            _ => None,
        };
        if let Some(io) = &self.io
            && len > HEADER_WINDOW
            && !self.file.seems_cached(at, len as u64)
        {
            self.cold = true;
            return io.read(len, direct.unwrap_or_else(|| self.file.read(at, len))).await;
        }
        if let Some(direct) = direct {
            return direct.await;
        }
        let mut buffer = Vec::new();
        if self.file.read_cached(&mut buffer, at, len)? == len {
            return Ok(buffer.into());
        }
        // The cached part is read again with the remainder; the driver checks the page cache first.
        self.cold = true;
        self.file.read(at, len).await
    }

    /// Returns whether the remaining bytes are zero padding up to a multiple of `block`: the rest of a block, or an
    /// extension for a write, which is no larger than `MAX_PADDING_BYTES`.
    pub(crate) async fn is_at_padding(&mut self, block: u64) -> io::Result<bool> {
        let left = self.end.saturating_sub(self.position);
        if left > MAX_PADDING_BYTES || !self.end.is_multiple_of(block) {
            return Ok(false);
        }
        let mut at = self.position;
        while at < self.end {
            let len = (self.end - at).min(ZEROS.len() as u64);
            match self.fill(at, len).await {
                Ok(bytes) if bytes[..] == ZEROS[..bytes.len()] => at += len,
                Ok(_) | Err(ScanError::Invalid { .. }) => return Ok(false),
                Err(ScanError::Io(error)) => return Err(error),
            }
        }
        Ok(true)
    }

    /// Searches byte by byte for the next valid batch after corrupt data, and positions the cursor before it. Returns
    /// false if there is none.
    pub(crate) async fn resync(&mut self) -> io::Result<bool> {
        self.resync_from(self.position + 1).await
    }

    /// Like `resync`, but the search includes the current position.
    pub(crate) async fn resync_here(&mut self) -> io::Result<bool> {
        self.resync_from(self.position).await
    }

    /// Returns the next batch with a valid CRC, whatever its offsets are, and passes any corruption before it.
    pub(crate) async fn next_intact(&mut self) -> io::Result<Option<ScannedBatch>> {
        let fits = |cursor: &Self, found: &ScannedBatch| {
            let last = found.header.base_offset.checked_add(i64::from(found.header.last_offset_delta));
            cursor.has_valid_length(found) && last.is_some_and(|last| last < i64::MAX)
        };
        let found = self.search(self.position, fits).await?;
        self.position = found.as_ref().map_or(self.end, ScannedBatch::end);
        Ok(found)
    }

    async fn resync_from(&mut self, at: u64) -> io::Result<bool> {
        let found = self.search(at, |cursor, found| cursor.check_header(found).is_ok()).await?;
        Ok(found.inspect(|found| self.position = found.position).is_some())
    }

    /// Returns the first batch from position `at` on whose header `fits`, and whose CRC is valid.
    async fn search(
        &mut self,
        mut at: u64,
        fits: fn(&Self, &ScannedBatch) -> bool,
    ) -> io::Result<Option<ScannedBatch>> {
        while at + HEADER_LEN <= self.end {
            let candidate = match self.fill(at, HEADER_LEN).await {
                Ok(bytes) => BatchHeader::parse(&bytes).ok().map(|header| ScannedBatch { position: at, header }),
                Err(ScanError::Io(error)) => return Err(error),
                Err(ScanError::Invalid { .. }) if self.is_unreadable => {
                    at = (at + 1).next_multiple_of(BLOCK);
                    continue;
                }
                Err(ScanError::Invalid { .. }) => return Ok(None),
            };
            if let Some(found) = candidate.filter(|found| fits(self, found)) {
                match self.check_crc(&found).await {
                    Ok(()) => return Ok(Some(found)),
                    Err(ScanError::Invalid { .. }) => {}
                    Err(ScanError::Io(error)) => return Err(error),
                }
            }
            at += 1;
            // No batch has the magic byte 0, so long runs of zeros are skipped at once.
            let rest = self.in_window(at + MAGIC_AT, self.window_at + self.window.len() as u64).unwrap_or_default();
            at += rest.iter().take_while(|byte| **byte == 0).count() as u64;
        }
        Ok(None)
    }
}
