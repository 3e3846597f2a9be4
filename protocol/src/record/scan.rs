//! Parses every record of a batch without keeping keys, values or headers.

use super::iter::timestamp;
use super::parse::{RawRecord, SkippingReader, Slice, Stream, parse_record};
use super::{Batch, BatchError, BatchHeader, Compression, Limits, RecordFault};

/// What [`Batch::scan_records`] reports about one record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecordSummary {
    /// Position in the batch, from 0.
    pub index: i32,
    /// The offset delta as encoded, unchecked.
    pub offset_delta: i32,
    /// The producer's timestamp, or the batch's log append time.
    pub timestamp: i64,
    /// Whether the key is not null.
    pub has_key: bool,
}

impl RecordSummary {
    fn new<F>(header: &BatchHeader, index: i32, raw: &RawRecord<F>) -> Self {
        Self { index, offset_delta: raw.offset_delta, timestamp: timestamp(header, raw), has_key: raw.key.is_some() }
    }
}

impl Batch {
    /// Calls `visit` for each record and returns the decompressed size. Memory use does not depend on the records'
    /// size.
    ///
    /// # Errors
    /// The records cannot be decompressed or parsed, exceed `limits`, or do not match the header's record count.
    pub fn scan_records(&self, limits: Limits, mut visit: impl FnMut(RecordSummary)) -> Result<u64, BatchError> {
        let header = self.header();
        header.check_record_count()?;
        let codec = header.compression()?;
        let (at_end, size) = if codec == Compression::None || self.body().is_empty() {
            let mut rest = Slice(self.body());
            for index in 0..header.record_count {
                let raw = rest.next_record().and_then(|mut record| parse_record(&mut record));
                visit(RecordSummary::new(header, index, &raw.map_err(|fault| BatchError::record(index, fault))?));
            }
            (rest.0.is_empty(), self.body().len() as u64)
        } else {
            let mut stream = Stream::new(codec.decompress(self.body().clone(), limits.max_decompressed_bytes)?);
            for index in 0..header.record_count {
                visit(next_summary(&mut stream, header, index)?);
            }
            (stream.at_end()?, stream.produced())
        };
        if at_end { Ok(size) } else { Err(BatchError::record(header.record_count, RecordFault::TrailingData)) }
    }
}

fn next_summary(stream: &mut Stream, header: &BatchHeader, index: i32) -> Result<RecordSummary, BatchError> {
    if let Some(mut record) = stream.next_buffered() {
        let raw = parse_record(&mut record).map_err(|fault| BatchError::record(index, fault))?;
        return Ok(RecordSummary::new(header, index, &raw));
    }
    let raw = stream.next_length().and_then(|left| parse_record(&mut SkippingReader { stream, left }));
    Ok(RecordSummary::new(header, index, &raw.map_err(|fault| fault.at(index))?))
}
