use bytes::Bytes;

use super::header::add_sequence;
use super::parse::{Fault, RawRecord, Slice, Stream, parse_record};
use super::{Batch, BatchError, BatchHeader, Compression, Limits, NO_SEQUENCE, RecordFault, RecordView, TimestampType};

/// A decoded record, with its deltas resolved against the batch header.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// The absolute offset.
    pub offset: i64,
    /// The timestamp in milliseconds: the create time, or the batch's log append time.
    pub timestamp: i64,
    /// The sequence number, or -1.
    pub(crate) sequence: i32,
    /// The key.
    pub key: Option<Bytes>,
    /// The value; `None` for a tombstone.
    pub value: Option<Bytes>,
    /// The headers, in order.
    pub headers: Vec<RecordHeader>,
}

/// One header of a record (KIP-82).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordHeader {
    /// The header name. UTF-8 by convention, but not validated.
    pub key: Bytes,
    /// The header value.
    pub value: Option<Bytes>,
}

/// An iterator over a batch's records, created by [`Batch::records`]. It checks what [`RecordViews`] does.
#[derive(Debug)]
pub struct RecordIter(pub(super) RecordViews);

impl Iterator for RecordIter {
    type Item = Result<Record, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        Some(self.0.next()?.map(RecordView::into_record))
    }
}

impl std::iter::FusedIterator for RecordIter {}

/// An iterator over a batch's records, created by [`Batch::views`].
///
/// It checks that offsets strictly increase within the batch's range, that the count matches the header, and that no
/// data follows the last record. On a violation it yields an error and ends.
#[derive(Debug)]
pub struct RecordViews {
    header: BatchHeader,
    max_record_bytes: usize,
    source: Source,
    /// Records read so far.
    index: i32,
    last_delta: i32,
}

#[derive(Debug)]
enum Source {
    Plain(Bytes),
    Compressed(Box<Stream>),
    /// Opening the batch failed, and the error has not been yielded yet.
    Failed(BatchError),
    Done,
}

impl RecordViews {
    pub(super) fn new(batch: &Batch, limits: Limits, max_record_bytes: usize) -> Self {
        let header = *batch.header();
        let source = Source::open(batch, limits).unwrap_or_else(Source::Failed);
        Self { header, max_record_bytes, source, index: 0, last_delta: -1 }
    }

    fn advance(&mut self) -> Result<Option<RecordView>, BatchError> {
        if let Source::Failed(error) = &self.source {
            return Err(error.clone());
        }
        if self.index >= self.header.record_count {
            return if self.source.at_end()? {
                Ok(None)
            } else {
                Err(BatchError::record(self.index, RecordFault::TrailingData))
            };
        }
        let record = self.read().map_err(|fault| fault.at(self.index))?;
        self.index += 1;
        Ok(Some(record))
    }

    fn read(&mut self) -> Result<RecordView, Fault> {
        let bytes = self.source.next_record(self.max_record_bytes)?;
        let raw = parse_record(&mut Slice(&bytes))?;
        if raw.offset_delta <= self.last_delta || raw.offset_delta > self.header.last_offset_delta {
            return Err(RecordFault::OffsetDelta.into());
        }
        self.last_delta = raw.offset_delta;
        Ok(RecordView {
            offset: offset(&self.header, raw.offset_delta)?,
            timestamp: timestamp(&self.header, &raw),
            sequence: match self.header.base_sequence {
                ..0 => NO_SEQUENCE,
                base => add_sequence(base, raw.offset_delta),
            },
            key: raw.key.map(|key| bytes.slice_ref(key)),
            value: raw.value.map(|value| bytes.slice_ref(value)),
            header_count: raw.header_count,
            encoded_headers: bytes.slice(bytes.len() - raw.headers_len..),
        })
    }
}

impl Iterator for RecordViews {
    type Item = Result<RecordView, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if matches!(self.source, Source::Done) {
            return None;
        }
        let item = self.advance().transpose();
        if !matches!(item, Some(Ok(_))) {
            self.source = Source::Done;
        }
        item
    }
}

impl std::iter::FusedIterator for RecordViews {}

impl Source {
    fn open(batch: &Batch, limits: Limits) -> Result<Self, BatchError> {
        batch.header().check_record_count()?;
        Ok(match batch.header().compression()? {
            Compression::None => Self::Plain(batch.body().clone()),
            // An empty batch left by the log cleaner has no body, not even an empty compressed stream.
            _ if batch.body().is_empty() => Self::Plain(Bytes::new()),
            codec => {
                let decompressor = codec.decompress(batch.body().clone(), limits.max_decompressed_bytes)?;
                Self::Compressed(Box::new(Stream::new(decompressor)))
            }
        })
    }

    fn next_record(&mut self, max_bytes: usize) -> Result<Bytes, Fault> {
        match self {
            Self::Plain(rest) => {
                let mut slice = Slice(rest);
                let record = rest.slice_ref(slice.next_record()?.0);
                let left = slice.0.len();
                *rest = rest.slice(rest.len() - left..);
                Ok(record)
            }
            Self::Compressed(stream) => {
                let len = stream.next_length()?;
                if len > max_bytes {
                    return Err(BatchError::TooLarge { limit: max_bytes as u64 }.into());
                }
                stream.take(len)
            }
            Self::Failed(_) | Self::Done => Err(RecordFault::Truncated.into()),
        }
    }

    fn at_end(&mut self) -> Result<bool, BatchError> {
        match self {
            Self::Plain(rest) => Ok(rest.is_empty()),
            Self::Compressed(stream) => stream.at_end(),
            Self::Failed(_) | Self::Done => Ok(true),
        }
    }
}

fn offset(header: &BatchHeader, delta: i32) -> Result<i64, Fault> {
    header.base_offset.checked_add(i64::from(delta)).ok_or_else(|| RecordFault::OffsetDelta.into())
}

/// Returns the record's timestamp. The sum wraps, as in Kafka, so any two timestamps can share a batch.
pub(super) fn timestamp<F>(header: &BatchHeader, raw: &RawRecord<F>) -> i64 {
    match header.timestamp_type() {
        TimestampType::CreateTime => header.base_timestamp.wrapping_add(raw.timestamp_delta),
        TimestampType::LogAppendTime => header.max_timestamp,
    }
}
