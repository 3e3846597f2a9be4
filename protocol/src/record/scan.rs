//! Parses every record of a batch without keeping keys, values or headers.

use super::iter::timestamp;
use super::parse::{Fault, READ_BUFFER, RawRecord, SkippingReader, Slice, Stream, parse_record};
use super::{Batch, BatchError, BatchHeader, Compression, Limits, RecordFault, RecordRef};

/// What [`Batch::scan_records`] reports about one record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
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
        self.scan(limits, 0, |summary, _| visit(summary))
    }

    /// Like [`Self::scan_records`], but also lends each record, unless it is compressed and larger than 64 KiB.
    ///
    /// # Errors
    /// See [`Self::scan_records`].
    pub fn scan_and_lend(
        &self,
        limits: Limits,
        visit: impl FnMut(RecordSummary, Option<RecordRef<'_>>),
    ) -> Result<u64, BatchError> {
        self.scan(limits, READ_BUFFER, visit)
    }

    /// A record that continues past the end of the buffer is copied if it has at most `max_copied` bytes.
    fn scan(
        &self,
        limits: Limits,
        max_copied: usize,
        mut visit: impl FnMut(RecordSummary, Option<RecordRef<'_>>),
    ) -> Result<u64, BatchError> {
        let header = self.header();
        header.check_record_count()?;
        let codec = header.compression()?;
        let (at_end, size) = if codec == Compression::None || self.body().is_empty() {
            let mut rest = Slice(self.body());
            for index in 0..header.record_count {
                let visited = rest.next_record().and_then(|record| lend(record, header, index, &mut visit));
                visited.map_err(|fault| BatchError::record(index, fault))?;
            }
            (rest.0.is_empty(), self.body().len() as u64)
        } else {
            let mut stream = Stream::new(codec.decompress(self.body().clone(), limits.max_decompressed_bytes)?);
            for index in 0..header.record_count {
                let visited = match stream.next_buffered() {
                    Some(record) => lend(record, header, index, &mut visit).map_err(Fault::from),
                    None => visit_unbuffered(&mut stream, max_copied, header, index, &mut visit),
                };
                visited.map_err(|fault| fault.at(index))?;
            }
            (stream.at_end()?, stream.produced())
        };
        if at_end { Ok(size) } else { Err(BatchError::record(header.record_count, RecordFault::TrailingData)) }
    }
}

#[inline(always)]
fn lend(
    record: Slice<'_>,
    header: &BatchHeader,
    index: i32,
    visit: &mut impl FnMut(RecordSummary, Option<RecordRef<'_>>),
) -> Result<(), RecordFault> {
    let raw = parse_record(&mut record.clone())?;
    visit(RecordSummary::new(header, index, &raw), Some(RecordRef::new(index, record.0, &raw)));
    Ok(())
}

fn visit_unbuffered(
    stream: &mut Stream,
    max_copied: usize,
    header: &BatchHeader,
    index: i32,
    visit: &mut impl FnMut(RecordSummary, Option<RecordRef<'_>>),
) -> Result<(), Fault> {
    let left = stream.next_length()?;
    if left <= max_copied {
        return Ok(lend(Slice(&stream.take(left)?), header, index, visit)?);
    }
    visit(RecordSummary::new(header, index, &parse_record(&mut SkippingReader { stream, left })?), None);
    Ok(())
}
