//! Iterates forward over the batches of a segment, validating each.

use std::{io, sync::Arc};

use bytes::Bytes;
use goatq_protocol::record::{BATCH_HEADER_LEN, BatchHeader};

use crate::io::DiskFile;

/// Read size for scanning headers. It is small, so that large batches are skipped rather than read.
pub(crate) const HEADER_WINDOW: usize = 16 << 10;

/// Read size for scans that read every byte.
pub(crate) const FULL_SCAN_WINDOW: usize = 256 << 10;

/// Position within a batch at which the CRC coverage starts.
const CRC_START: u64 = 21;

/// Position of the magic byte within a batch.
const MAGIC_AT: u64 = 16;

/// The most zeros that count as padding: an extension, and the write that it was made for.
const MAX_PADDING_BYTES: u64 = 2 * super::MAX_EXTENSION_BYTES + ZEROS.len() as u64;

const ZEROS: [u8; 4096] = [0; 4096];

const HEADER_LEN: u64 = BATCH_HEADER_LEN as u64;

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
#[derive(Debug)]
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
        }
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
        if left == 0 {
            return Ok(None);
        }
        if left < HEADER_LEN {
            return Err(invalid(self.position, format!("incomplete batch header: only {left} bytes remain")));
        }
        let position = self.position;
        let bytes = self.fill(position, HEADER_LEN).await?;
        let header = BatchHeader::parse(&bytes).map_err(|error| invalid(position, error))?;
        let found = ScannedBatch { position, header };
        self.check_header(&found)?;
        self.floor = found.header.next_offset();
        self.position = found.end();
        Ok(Some(found))
    }

    fn check_header(&self, found: &ScannedBatch) -> Result<(), ScanError> {
        let ScannedBatch { position, header } = found;
        let reject = |reason: String| Err(invalid(*position, reason));
        if header.batch_length < 0 || found.len() < HEADER_LEN || found.len() > self.end - position {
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
        Ok(())
    }

    /// Checks the CRC of a batch, reading it in pieces.
    pub(crate) async fn check_crc(&mut self, found: &ScannedBatch) -> Result<(), ScanError> {
        let mut at = found.position + CRC_START;
        let mut crc = 0;
        while at < found.end() {
            let len = (found.end() - at).min(self.window_len as u64);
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
        let read_len = len.max(self.window_len as u64).min(self.end.saturating_sub(at));
        let read_len = usize::try_from(read_len).map_err(|_| invalid(at, "read size exceeds the address space"))?;
        let mut buffer = Vec::new();
        self.window = match self.file.read_cached(&mut buffer, at, read_len)? {
            read if read == read_len => Bytes::from(buffer),
            // The cached part is read again with the remainder; the driver checks the page cache first.
            _ => {
                self.cold = true;
                self.file.read(at, read_len).await?
            }
        };
        self.window_at = at;
        self.in_window(at, at + len).ok_or_else(|| invalid(at, "the file is shorter than expected"))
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

    async fn resync_from(&mut self, mut at: u64) -> io::Result<bool> {
        while at + HEADER_LEN <= self.end {
            let Ok(candidate) = self.plausible_header(at).await else { return Ok(false) };
            if let Some(found) = candidate {
                match self.check_crc(&found).await {
                    Ok(()) => {
                        self.position = at;
                        return Ok(true);
                    }
                    Err(ScanError::Invalid { .. }) => {}
                    Err(ScanError::Io(error)) => return Err(error),
                }
            }
            at += 1;
            // No batch has the magic byte 0, so long runs of zeros are skipped at once.
            let rest = self.in_window(at + MAGIC_AT, self.window_at + self.window.len() as u64).unwrap_or_default();
            at += rest.iter().take_while(|byte| **byte == 0).count() as u64;
        }
        Ok(false)
    }

    async fn plausible_header(&mut self, at: u64) -> Result<Option<ScannedBatch>, ScanError> {
        let bytes = self.fill(at, HEADER_LEN).await?;
        let Ok(header) = BatchHeader::parse(&bytes) else { return Ok(None) };
        let found = ScannedBatch { position: at, header };
        Ok(self.check_header(&found).is_ok().then_some(found))
    }
}
