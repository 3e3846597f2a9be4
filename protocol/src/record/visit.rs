//! Reads the keys, values and headers of a batch's records without copying them.

use std::ops::ControlFlow;

use super::batch::Batch;
use super::compression::Compression;
use super::error::BatchError;
use super::parse::{Fault, RawRecord, Slice, Stream, parse_header, parse_record};
use super::validate::Limits;

/// A record that [`Batch::visit_records`] lends to its caller.
#[derive(Debug, Clone, Copy)]
pub struct RecordRef<'a> {
    /// Position in the batch, from 0.
    pub index: i32,
    /// The key.
    pub key: Option<&'a [u8]>,
    /// The value; `None` for a tombstone.
    pub value: Option<&'a [u8]>,
    header_count: usize,
    encoded_headers: &'a [u8],
}

impl<'a> RecordRef<'a> {
    /// `raw` is what `bytes` parse to.
    #[inline]
    pub(super) fn new(index: i32, bytes: &'a [u8], raw: &RawRecord<&'a [u8]>) -> Self {
        let encoded_headers = &bytes[bytes.len().saturating_sub(raw.headers_len)..];
        Self { index, key: raw.key, value: raw.value, header_count: raw.header_count, encoded_headers }
    }

    fn parse(index: i32, bytes: &'a [u8]) -> Result<Self, Fault> {
        Ok(Self::new(index, bytes, &parse_record(&mut Slice(bytes))?))
    }

    /// Returns the value of the last header with this name.
    #[inline]
    pub fn last_header(&self, name: &str) -> Option<&'a [u8]> {
        let mut rest = Slice(self.encoded_headers);
        let headers = (0..self.header_count).map_while(|_| parse_header(&mut rest).ok());
        headers.filter(|(key, _)| *key == name.as_bytes()).last()?.1
    }
}

impl Batch {
    /// Calls `visit` for each record that the header counts, until it breaks. One decompressed record is in memory at a
    /// time.
    ///
    /// # Errors
    /// The records cannot be decompressed or parsed, or exceed `limits`.
    pub fn visit_records(
        &self,
        limits: Limits,
        mut visit: impl FnMut(RecordRef<'_>) -> ControlFlow<()>,
    ) -> Result<(), BatchError> {
        let codec = self.header().compression()?;
        let mut plain = Slice(self.body());
        let mut stream = match codec == Compression::None || self.body().is_empty() {
            true => None,
            false => Some(Stream::new(codec.decompress(self.body().clone(), limits.max_decompressed_bytes)?)),
        };
        for index in 0..self.header().record_count {
            let mut lend = |bytes: &[u8]| RecordRef::parse(index, bytes).map(&mut visit);
            let flow = match &mut stream {
                None => plain.next_record().map_err(Fault::from).and_then(|record| lend(record.0)),
                Some(stream) => match stream.next_buffered() {
                    Some(record) => lend(record.0),
                    None => stream.next_length().and_then(|len| stream.take(len)).and_then(|record| lend(&record)),
                },
            };
            if flow.map_err(|fault| fault.at(index))?.is_break() {
                break;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::{BatchBuilder, BatchOptions, NewRecord, RecordHeader};
    use super::*;

    #[test]
    fn a_scan_lends_all_but_large_compressed_records() {
        // The small ones cross the end of the buffer several times.
        let sizes = [vec![1_000; 300], vec![100_000], vec![10]].concat();
        for (compression, max_lent) in [(Compression::None, usize::MAX), (Compression::Lz4, 1_000)] {
            let mut builder = BatchBuilder::new(BatchOptions { compression, ..BatchOptions::default() });
            for size in &sizes {
                builder.push(NewRecord { value: Some(&vec![7; *size]), ..NewRecord::default() }).unwrap();
            }
            let mut lent = Vec::new();
            let visit = |_, record: Option<RecordRef<'_>>| lent.push(record.map(|it| it.value.unwrap().len()));
            builder.build_batch().unwrap().scan_and_lend(Limits::default(), visit).unwrap();
            assert_eq!(lent, Vec::from_iter(sizes.iter().map(|size| Some(*size).filter(|it| *it <= max_lent))));
        }
    }

    #[test]
    fn records_of_any_size_are_visited_with_their_last_header() {
        let header = |value: &'static str| RecordHeader { key: "h".into(), value: Some(value.into()) };
        let values = [vec![1; 10], vec![2; 500_000], vec![3; 10]];
        for compression in [Compression::None, Compression::Lz4] {
            let mut builder = BatchBuilder::new(BatchOptions { compression, ..BatchOptions::default() });
            for value in &values {
                let headers = &[header("first"), header("last")];
                builder.push(NewRecord { value: Some(value), headers, ..NewRecord::default() }).unwrap();
            }
            let mut seen = Vec::new();
            let visited = builder.build_batch().unwrap().visit_records(Limits::default(), |record| {
                assert_eq!((record.last_header("h"), record.last_header("x")), (Some(&b"last"[..]), None));
                seen.push(record.value.unwrap().to_vec());
                ControlFlow::Continue(())
            });
            assert_eq!((visited, &seen[..]), (Ok(()), &values[..]));
        }
    }
}
