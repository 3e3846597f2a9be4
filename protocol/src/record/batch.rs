use bytes::Bytes;

use super::header::{CRC_START, TIMESTAMP_TYPE_BIT, put};
use super::{
    BATCH_HEADER_LEN, BatchError, BatchHeader, Compression, HeaderFault, LOG_OVERHEAD, Limits, RecordIter, RecordStats,
    RecordViews, TimestampType, Validation, validate,
};

/// One v2 record batch: a 61-byte header, which the leader may modify, and the records as a shared slice of the source
/// buffer.
///
/// Only the header is ever copied. The same `body` is read from the socket, appended to a segment and sent to
/// consumers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Batch {
    header: BatchHeader,
    head: [u8; BATCH_HEADER_LEN],
    body: Bytes,
}

impl Batch {
    /// Parses exactly one batch. Checks lengths and magic, but not the CRC or records.
    ///
    /// # Errors
    /// See [`BatchHeader::parse`]. Returns [`BatchError::InvalidLength`] if bytes follow the batch.
    pub fn parse(bytes: Bytes) -> Result<Self, BatchError> {
        let mut rest = bytes;
        let batch = Self::read(&mut rest)?;
        if rest.is_empty() { Ok(batch) } else { Err(BatchError::InvalidLength { length: batch.header.batch_length }) }
    }

    /// Reads the first batch and advances `bytes` past it. On error, `bytes` is unchanged.
    ///
    /// # Errors
    /// See [`BatchHeader::parse`]. Returns [`BatchError::Truncated`] if the batch is longer than `bytes`.
    pub fn read(bytes: &mut Bytes) -> Result<Self, BatchError> {
        let header = BatchHeader::parse(bytes)?;
        let size = header.size();
        if bytes.len() < size {
            return Err(BatchError::Truncated { needed: size as u64, available: bytes.len() });
        }
        let mut head = [0; BATCH_HEADER_LEN];
        head.copy_from_slice(&bytes[..BATCH_HEADER_LEN]);
        let body = bytes.split_to(size).slice(BATCH_HEADER_LEN..);
        Ok(Self { header, head, body })
    }

    /// Returns the parsed header, which always matches [`head`](Self::head).
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// Returns the encoded header.
    #[cfg(test)]
    pub(crate) fn head(&self) -> &[u8; BATCH_HEADER_LEN] {
        &self.head
    }

    /// Returns the encoded records, compressed with the header's codec.
    pub fn body(&self) -> &Bytes {
        &self.body
    }

    /// Returns the size of the whole batch in bytes.
    pub fn size(&self) -> usize {
        BATCH_HEADER_LEN + self.body.len()
    }

    /// Returns the header and records, for a vectored write.
    pub fn chunks(&self) -> [&[u8]; 2] {
        [&self.head, &self.body]
    }

    /// Returns the header (copied) and records (shared), for a response that outlives the batch.
    pub fn to_chunks(&self) -> [Bytes; 2] {
        [Bytes::copy_from_slice(&self.head), self.body.clone()]
    }

    /// Copies the whole batch into one buffer. Meant for tests and small batches.
    pub fn to_bytes(&self) -> Bytes {
        Bytes::from(self.chunks().concat())
    }

    /// Compares the CRC-32C of the content with the stored one.
    ///
    /// # Errors
    /// [`BatchError::CorruptCrc`].
    pub fn verify_crc(&self) -> Result<(), BatchError> {
        let computed = self.compute_crc();
        if computed == self.header.crc {
            Ok(())
        } else {
            Err(BatchError::CorruptCrc { stored: self.header.crc, computed })
        }
    }

    /// Sets the base offset and leader epoch. The CRC covers neither.
    ///
    /// # Errors
    /// Returns [`HeaderFault::OffsetOverflow`], leaving the batch unchanged, if an offset would fall outside
    /// `0..i64::MAX`.
    pub fn assign(&mut self, base_offset: i64, leader_epoch: i32) -> Result<(), BatchError> {
        let last = base_offset.checked_add(i64::from(self.header.last_offset_delta));
        if base_offset < 0 || last.is_none_or(|last| last < base_offset || last == i64::MAX) {
            return Err(BatchError::InvalidHeader(HeaderFault::OffsetOverflow));
        }
        self.header.base_offset = base_offset;
        self.header.partition_leader_epoch = leader_epoch;
        put(&mut self.head, 0, base_offset.to_be_bytes());
        put(&mut self.head, 12, leader_epoch.to_be_bytes());
        Ok(())
    }

    /// Switches the batch to LogAppendTime, giving every record the timestamp `now_ms`. Recomputes the CRC, so verify
    /// the old one first.
    pub fn set_log_append_time(&mut self, now_ms: i64) {
        self.set_time(TimestampType::LogAppendTime, now_ms);
    }

    /// Corrects the maximum timestamp of a CreateTime batch (see [`RecordStats::max_timestamp`]). Recomputes the CRC.
    pub fn set_max_timestamp(&mut self, max_timestamp: i64) {
        self.set_time(TimestampType::CreateTime, max_timestamp);
    }

    fn set_time(&mut self, kind: TimestampType, max_timestamp: i64) {
        match kind {
            TimestampType::CreateTime => self.header.attributes &= !TIMESTAMP_TYPE_BIT,
            TimestampType::LogAppendTime => self.header.attributes |= TIMESTAMP_TYPE_BIT,
        }
        self.header.max_timestamp = max_timestamp;
        self.seal();
    }

    /// Returns the batch without its records. The log cleaner keeps a producer's last batch in this form to preserve
    /// its sequence numbers and offset range.
    #[must_use]
    pub fn emptied(&self) -> Self {
        let mut empty = self.clone();
        empty.body = Bytes::new();
        empty.header.attributes &= !0x07;
        empty.header.record_count = 0;
        empty.header.batch_length = (BATCH_HEADER_LEN - LOG_OVERHEAD) as i32;
        empty.seal();
        empty
    }

    /// Iterates over the records, decompressing as it goes. Uncompressed records are slices of `body`; compressed ones
    /// get a buffer each. An error, including an unknown codec, is yielded as the last item.
    pub fn records(&self, limits: Limits) -> RecordIter {
        RecordIter(self.views(limits, usize::MAX))
    }

    /// Like [`records`](Self::records), but in bounded memory: headers stay encoded, and a record that decompresses to
    /// more than `max_record_bytes` is [`BatchError::TooLarge`]. See [`memory_limit`](super::memory_limit).
    pub fn views(&self, limits: Limits, max_record_bytes: usize) -> RecordViews {
        RecordViews::new(self, limits, max_record_bytes)
    }

    /// Validates all records without retaining them. See [`Validation`].
    ///
    /// # Errors
    /// Returns any [`BatchError`] except those for the batch length and CRC.
    pub fn validate_records(&self, rules: Validation) -> Result<RecordStats, BatchError> {
        validate::validate(self, rules)
    }

    /// Returns the batch with the same records in another encoding.
    pub(super) fn with_body(&self, codec: Compression, body: Bytes) -> Result<Self, BatchError> {
        let length = i32::try_from(BATCH_HEADER_LEN - LOG_OVERHEAD + body.len());
        let mut batch = Self { header: self.header, head: self.head, body };
        batch.header.batch_length = length.map_err(|_| BatchError::TooLarge { limit: i32::MAX as u64 })?;
        batch.header.attributes = batch.header.attributes & !0x07 | i16::from(codec.codec());
        batch.seal();
        Ok(batch)
    }

    fn seal(&mut self) {
        self.head = self.header.to_bytes();
        self.header.crc = self.compute_crc();
        put(&mut self.head, 17, self.header.crc.to_be_bytes());
    }

    fn compute_crc(&self) -> u32 {
        crc32c::crc32c_append(crc32c::crc32c(&self.head[CRC_START..]), &self.body)
    }
}

/// Splits a record set into batches, checking only lengths and magic. Stops after an error.
pub fn split(bytes: &Bytes) -> Split {
    Split { rest: bytes.clone() }
}

/// The iterator returned by [`split`].
#[derive(Debug, Clone)]
pub struct Split {
    rest: Bytes,
}

impl Split {}

impl Iterator for Split {
    type Item = Result<Batch, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let batch = Batch::read(&mut self.rest);
        if batch.is_err() {
            self.rest = Bytes::new();
        }
        Some(batch)
    }
}

impl std::iter::FusedIterator for Split {}
