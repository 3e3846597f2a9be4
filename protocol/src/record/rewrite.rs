//! Re-encodes the records of a produced batch.

use super::parse::{Fault, Input, SkippingReader, Stream};
use super::varint::{put_varint, put_varlong, read_varint, read_varlong, varlong_len};
use super::{Batch, BatchError, Compression, Limits};

impl Batch {
    /// Returns the batch compressed with `codec` and with offset deltas 0, 1, 2, and so on. Keys, values and headers
    /// are copied unparsed, so [scan](Self::scan_records) the batch first. Holds the decompressed records in memory.
    ///
    /// # Errors
    /// The records cannot be read, exceed `limits`, or a codec fails.
    pub fn rewrite(&self, codec: Compression, level: Option<i32>, limits: Limits) -> Result<Self, BatchError> {
        let source = self.header().compression()?;
        let limit = if source == Compression::None { u64::MAX } else { limits.max_decompressed_bytes };
        let mut stream = Stream::new(source.decompress(self.body().clone(), limit)?);
        let mut records = Vec::new();
        for index in 0..self.header().record_count {
            copy_record(&mut stream, index, &mut records).map_err(|fault| fault.at(index))?;
        }
        drop(stream);
        if codec != Compression::None {
            let plain = std::mem::take(&mut records);
            let compressed = codec.compress(level, &plain, &mut records);
            compressed.map_err(|error| BatchError::Decompress { codec, reason: error.to_string() })?;
        }
        records.shrink_to_fit();
        self.with_body(codec, records.into())
    }
}

fn copy_record(stream: &mut Stream, offset_delta: i32, out: &mut Vec<u8>) -> Result<(), Fault> {
    let left = stream.next_length()?;
    let mut record = SkippingReader { stream, left };
    let attributes = record.byte()?;
    let timestamp_delta = read_varlong(&mut record)?;
    read_varint(&mut record)?;
    let rest = record.remaining();
    put_varlong(out, (1 + varlong_len(timestamp_delta) + varlong_len(offset_delta.into()) + rest) as i64);
    out.push(attributes);
    put_varlong(out, timestamp_delta);
    put_varint(out, offset_delta);
    stream.consume(rest, |part| out.extend_from_slice(part))
}
