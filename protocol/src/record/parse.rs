use bytes::Bytes;

use super::varint::{read_unsigned, read_varint, read_varlong};
use super::{BatchError, Decompressor, RecordFault};

/// A header takes at least two bytes: key length and value length.
const MIN_HEADER_LEN: usize = 2;
/// Bytes decompressed at a time. It holds a whole LZ4 block of the usual size, which saves the decoder a copy.
pub(super) const READ_BUFFER: usize = 64 * 1024;

/// An error that has no record index attached yet.
#[derive(Debug)]
pub(super) enum Fault {
    Record(RecordFault),
    Batch(BatchError),
}

impl From<RecordFault> for Fault {
    fn from(fault: RecordFault) -> Self {
        Self::Record(fault)
    }
}

impl From<BatchError> for Fault {
    fn from(error: BatchError) -> Self {
        Self::Batch(error)
    }
}

impl Fault {
    pub(super) fn at(self, index: i32) -> BatchError {
        match self {
            Self::Record(fault) => BatchError::record(index, fault),
            Self::Batch(error) => error,
        }
    }
}

/// A source for the bytes of one record, after its length prefix.
pub(super) trait Input {
    /// The representation of a key, value or header: a slice, or `()` when skipping.
    type Field;
    /// The error type. It is small for in-memory records, which keeps parsing cheap.
    type Fault: From<RecordFault>;

    fn byte(&mut self) -> Result<u8, Self::Fault>;
    /// Reads a varint of at most `max_len` bytes, without zigzag decoding.
    fn unsigned(&mut self, max_len: u32) -> Result<u64, Self::Fault> {
        read_unsigned(|| self.byte(), max_len)
    }
    /// Reads `len` bytes. The caller has checked `len` against `remaining`.
    fn field(&mut self, len: usize) -> Result<Self::Field, Self::Fault>;
    /// Returns the number of bytes left in the record.
    fn remaining(&self) -> usize;
}

/// A record as encoded, with its timestamp and offset relative to the batch.
pub(super) struct RawRecord<F> {
    pub(super) timestamp_delta: i64,
    pub(super) offset_delta: i32,
    pub(super) key: Option<F>,
    pub(super) value: Option<F>,
    pub(super) header_count: usize,
    /// The encoded size of the headers, with which the record ends.
    pub(super) headers_len: usize,
}

/// Parses one complete record. Checks the headers and skips them.
#[inline]
pub(super) fn parse_record<I: Input>(input: &mut I) -> Result<RawRecord<I::Field>, I::Fault> {
    // Record attributes are unused.
    input.byte()?;
    let timestamp_delta = read_varlong(input)?;
    let offset_delta = read_varint(input)?;
    let key = nullable_field(input)?;
    let value = nullable_field(input)?;
    let headers = read_varint(input)?;
    let headers = usize::try_from(headers).map_err(|_| RecordFault::HeaderCount)?;
    if headers > input.remaining() / MIN_HEADER_LEN {
        return Err(RecordFault::HeaderCount.into());
    }
    let headers_len = input.remaining();
    for _ in 0..headers {
        parse_header(input)?;
    }
    if input.remaining() != 0 {
        return Err(RecordFault::LengthMismatch.into());
    }
    Ok(RawRecord { timestamp_delta, offset_delta, key, value, header_count: headers, headers_len })
}

/// A header's name and value.
type RawHeader<F> = (F, Option<F>);

#[inline]
pub(super) fn parse_header<I: Input>(input: &mut I) -> Result<RawHeader<I::Field>, I::Fault> {
    let key = nullable_field(input)?.ok_or(RecordFault::NegativeLength)?;
    Ok((key, nullable_field(input)?))
}

#[inline(always)]
fn nullable_field<I: Input>(input: &mut I) -> Result<Option<I::Field>, I::Fault> {
    let len = read_varint(input)?;
    if len == -1 {
        return Ok(None);
    }
    let len = usize::try_from(len).map_err(|_| RecordFault::NegativeLength)?;
    if len > input.remaining() {
        return Err(RecordFault::LengthTooLarge.into());
    }
    input.field(len).map(Some)
}

/// Reads a record's length prefix.
fn read_length<I: Input>(input: &mut I) -> Result<usize, I::Fault> {
    let len = read_varint(input)?;
    usize::try_from(len).map_err(|_| RecordFault::NegativeLength.into())
}

/// Records in memory: a whole uncompressed batch, or one record of it.
#[derive(Clone)]
pub(super) struct Slice<'a>(pub(super) &'a [u8]);

impl<'a> Slice<'a> {
    /// Splits off the next record.
    #[inline]
    pub(super) fn next_record(&mut self) -> Result<Slice<'a>, RecordFault> {
        let len = read_length(self)?;
        let (record, rest) = self.0.split_at_checked(len).ok_or(RecordFault::LengthTooLarge)?;
        self.0 = rest;
        Ok(Slice(record))
    }
}

impl<'a> Input for Slice<'a> {
    type Field = &'a [u8];
    type Fault = RecordFault;

    #[inline]
    fn byte(&mut self) -> Result<u8, RecordFault> {
        let (byte, rest) = self.0.split_first().ok_or(RecordFault::Truncated)?;
        self.0 = rest;
        Ok(*byte)
    }

    #[inline(always)]
    fn unsigned(&mut self, max_len: u32) -> Result<u64, RecordFault> {
        // Fast path for the common one- and two-byte varints. A byte-by-byte loop would dominate the cost of a small
        // record.
        let (value, rest) = match self.0 {
            [first @ ..0x80, rest @ ..] => (u64::from(*first), rest),
            [first, second @ ..0x80, rest @ ..] => (u64::from(first & 0x7f) | u64::from(*second) << 7, rest),
            _ => return read_unsigned(|| self.byte(), max_len),
        };
        self.0 = rest;
        Ok(value)
    }

    #[inline]
    fn field(&mut self, len: usize) -> Result<&'a [u8], RecordFault> {
        let (field, rest) = self.0.split_at_checked(len).ok_or(RecordFault::Truncated)?;
        self.0 = rest;
        Ok(field)
    }

    fn remaining(&self) -> usize {
        self.0.len()
    }
}

/// Records that are decompressed as they are read.
#[derive(Debug)]
pub(super) struct Stream {
    decompressor: Decompressor,
    buffer: Box<[u8]>,
    position: usize,
    filled: usize,
}

impl Stream {
    pub(super) fn new(decompressor: Decompressor) -> Self {
        Self { decompressor, buffer: vec![0; READ_BUFFER].into_boxed_slice(), position: 0, filled: 0 }
    }

    /// Returns the number of bytes decompressed so far, including buffered ones.
    pub(super) fn produced(&self) -> u64 {
        self.decompressor.produced()
    }

    /// Returns whether the stream is exhausted, refilling the buffer if needed.
    pub(super) fn at_end(&mut self) -> Result<bool, BatchError> {
        if self.position == self.filled {
            self.filled = self.decompressor.read(&mut self.buffer)?;
            self.position = 0;
        }
        Ok(self.position == self.filled)
    }

    /// Takes the next record if all of it is in the buffer. A slice parses faster than the stream.
    #[inline]
    pub(super) fn next_buffered(&mut self) -> Option<Slice<'_>> {
        let mut rest = Slice(&self.buffer[self.position..self.filled]);
        let record = rest.next_record().ok()?;
        self.position = self.filled - rest.0.len();
        Some(record)
    }

    pub(super) fn next_length(&mut self) -> Result<usize, Fault> {
        read_length(&mut SkippingReader { stream: self, left: usize::MAX })
    }

    /// Reads `len` bytes. The buffer grows only as data arrives, so a bogus length cannot cause a large allocation.
    pub(super) fn take(&mut self, len: usize) -> Result<Bytes, Fault> {
        let mut taken = Vec::with_capacity(len.min(READ_BUFFER));
        self.consume(len, |part| taken.extend_from_slice(part))?;
        Ok(taken.into())
    }

    fn byte(&mut self) -> Result<u8, Fault> {
        if self.at_end()? {
            return Err(RecordFault::Truncated.into());
        }
        let byte = self.buffer[self.position];
        self.position += 1;
        Ok(byte)
    }

    pub(super) fn consume(&mut self, mut len: usize, mut with: impl FnMut(&[u8])) -> Result<(), Fault> {
        while len > 0 {
            if self.at_end()? {
                return Err(RecordFault::Truncated.into());
            }
            let count = len.min(self.filled - self.position);
            with(&self.buffer[self.position..self.position + count]);
            self.position += count;
            len -= count;
        }
        Ok(())
    }
}

/// Reads one record of a [`Stream`], discarding its fields.
pub(super) struct SkippingReader<'a> {
    pub(super) stream: &'a mut Stream,
    pub(super) left: usize,
}

impl Input for SkippingReader<'_> {
    type Field = ();
    type Fault = Fault;

    fn byte(&mut self) -> Result<u8, Fault> {
        self.left = self.left.checked_sub(1).ok_or(RecordFault::Truncated)?;
        self.stream.byte()
    }

    fn field(&mut self, len: usize) -> Result<(), Fault> {
        self.left = self.left.checked_sub(len).ok_or(RecordFault::Truncated)?;
        self.stream.consume(len, |_| ())
    }

    fn remaining(&self) -> usize {
        self.left
    }
}
