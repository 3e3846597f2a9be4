//! Encodes wire primitives.

use bytes::{BufMut, Bytes, BytesMut};
use bytestring::ByteString;

use super::reader::Scalar;
use super::{EncodeError, MAX_STRING, Message, Records, Versioned};
use crate::Uuid;

/// Byte fields and record chunks of at least this size are referenced instead of copied. For smaller ones, an extra
/// entry in the vectored write costs more than the copy.
const MIN_SPLICE_BYTES: usize = 1024;

/// Builds an encoded message. Small values go into one buffer, and large payloads are spliced in by reference.
#[derive(Debug, Default)]
pub struct Writer {
    buffer: BytesMut,
    /// The spliced payloads, each with its insertion position in the buffer.
    spliced: Vec<(usize, Part)>,
    spliced_len: usize,
    flexible: bool,
    /// The nesting depth of open tagged fields. Nothing is spliced inside one, because its size must be inserted before
    /// it.
    open_tags: u32,
}

/// A piece of a finished message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Part {
    /// Bytes in memory.
    Bytes(Bytes),
    /// A placeholder for a non-zero number of external bytes, such as a file range ([`Records::elsewhere`]).
    Elsewhere(usize),
}

/// Marks the start of an open tagged field.
#[derive(Debug)]
#[must_use]
pub struct TagMark {
    start: usize,
}

type Result<T = ()> = std::result::Result<T, EncodeError>;

impl Writer {
    /// Creates an empty writer in non-flexible mode.
    pub fn new() -> Self {
        Self::default()
    }

    pub(crate) fn with_capacity(bytes: usize) -> Self {
        Self { buffer: BytesMut::with_capacity(bytes), ..Self::default() }
    }

    /// Returns whether compact lengths and tagged fields are written.
    pub fn flexible(&self) -> bool {
        self.flexible
    }

    /// Chooses whether compact lengths and tagged fields are written from here on.
    pub fn set_flexible(&mut self, flexible: bool) {
        self.flexible = flexible;
    }

    /// Appends a whole message.
    ///
    /// # Errors
    /// Fails if the version is unsupported or the message cannot be encoded.
    pub fn message<M: Versioned>(&mut self, message: &M, version: i16) -> Result {
        if !M::VERSIONS.contains(version) {
            return Err(EncodeError::UnsupportedVersion(version));
        }
        self.flexible = M::is_flexible(version);
        message.encode(self, version)
    }

    /// Returns the number of bytes written so far.
    pub fn len(&self) -> usize {
        self.buffer.len().saturating_add(self.spliced_len)
    }

    /// Returns whether nothing has been written.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Overwrites the first four bytes, which must have been written before any payload.
    pub(crate) fn patch_prefix(&mut self, value: [u8; 4]) {
        if let Some(prefix) = self.buffer.first_chunk_mut::<4>() {
            *prefix = value;
        }
    }

    /// Returns the message's parts in order, for one vectored write.
    pub fn finish_parts(self) -> Vec<Part> {
        let mut rest = self.buffer.freeze();
        let mut parts = Vec::with_capacity(2 * self.spliced.len() + 1);
        let mut taken = 0;
        for (position, payload) in self.spliced {
            let part = rest.split_to(position - taken);
            taken = position;
            if !part.is_empty() {
                parts.push(Part::Bytes(part));
            }
            parts.push(payload);
        }
        if !rest.is_empty() {
            parts.push(Part::Bytes(rest));
        }
        parts
    }

    /// Returns the message as in-memory chunks.
    ///
    /// # Errors
    /// Fails if the message contains external bytes.
    pub fn finish(self) -> Result<Vec<Bytes>> {
        let parts = self.finish_parts().into_iter().map(|part| match part {
            Part::Bytes(bytes) => Ok(bytes),
            Part::Elsewhere(len) => Err(EncodeError::Elsewhere(len)),
        });
        parts.collect()
    }

    /// Returns the message as one buffer, copying if payloads were spliced in.
    ///
    /// # Errors
    /// Fails if the message contains external bytes.
    pub fn into_bytes(self) -> Result<Bytes> {
        Ok(self.finish()?.into_iter().collect::<Records>().into_bytes())
    }

    /// Writes a one-byte boolean.
    pub fn bool(&mut self, value: bool) {
        self.buffer.put_u8(value.into());
    }

    /// Writes an INT8.
    pub fn i8(&mut self, value: i8) {
        self.buffer.put_i8(value);
    }

    /// Writes an INT16.
    pub fn i16(&mut self, value: i16) {
        self.buffer.put_i16(value);
    }

    /// Writes a UINT16.
    pub fn u16(&mut self, value: u16) {
        self.buffer.put_u16(value);
    }

    /// Writes an INT32.
    pub fn i32(&mut self, value: i32) {
        self.buffer.put_i32(value);
    }

    /// Writes a UINT32.
    pub fn u32(&mut self, value: u32) {
        self.buffer.put_u32(value);
    }

    /// Writes an INT64.
    pub fn i64(&mut self, value: i64) {
        self.buffer.put_i64(value);
    }

    /// Writes a FLOAT64.
    pub fn f64(&mut self, value: f64) {
        self.buffer.put_f64(value);
    }

    /// Writes a 16-byte UUID.
    pub fn uuid(&mut self, value: Uuid) {
        self.buffer.put_slice(&value.0);
    }

    /// Writes an unsigned varint: one to five bytes of seven bits each, least significant first.
    pub fn uvarint(&mut self, value: u32) {
        let (bytes, length) = uvarint_bytes(value);
        self.buffer.put_slice(&bytes[..length]);
    }

    /// Writes a four-byte length, or a compact one in flexible mode.
    fn long_length(&mut self, length: usize) -> Result {
        match i32::try_from(length) {
            Ok(plain) if plain < i32::MAX => {
                if self.flexible {
                    self.uvarint(plain as u32 + 1);
                } else {
                    self.i32(plain);
                }
                Ok(())
            }
            _ => Err(EncodeError::TooLong(length)),
        }
    }

    fn long_null(&mut self) {
        if self.flexible { self.uvarint(0) } else { self.i32(-1) }
    }

    fn text(&mut self, text: &str) -> Result {
        let length = text.len();
        if length > MAX_STRING {
            return Err(EncodeError::StringTooLong(length));
        }
        if self.flexible {
            self.uvarint(length as u32 + 1);
        } else {
            self.i16(length as i16);
        }
        self.buffer.put_slice(text.as_bytes());
        Ok(())
    }

    /// Writes a string.
    pub fn string(&mut self, value: &ByteString) -> Result {
        self.text(value)
    }

    /// Writes an optional string. `None` becomes null if `nullable`, otherwise empty.
    pub fn opt_string(&mut self, value: Option<&ByteString>, nullable: bool) -> Result {
        match value {
            None if nullable && self.flexible => self.uvarint(0),
            None if nullable => self.i16(-1),
            None => return self.text(""),
            Some(value) => return self.text(value),
        }
        Ok(())
    }

    /// Writes a non-compact nullable string even in flexible mode, as the client id in request headers requires.
    pub(crate) fn plain_opt_string(&mut self, value: Option<&str>) -> Result {
        let flexible = std::mem::replace(&mut self.flexible, false);
        let written = match value {
            Some(value) => self.text(value),
            None => {
                self.i16(-1);
                Ok(())
            }
        };
        self.flexible = flexible;
        written
    }

    fn payload(&mut self, payload: &Bytes) {
        if payload.len() < MIN_SPLICE_BYTES || self.open_tags > 0 {
            self.buffer.put_slice(payload);
        } else {
            self.spliced_len = self.spliced_len.saturating_add(payload.len());
            self.spliced.push((self.buffer.len(), Part::Bytes(payload.clone())));
        }
    }

    fn external_payload(&mut self, len: usize) -> Result {
        match len {
            0 => Ok(()),
            // A tagged field's size counts only buffered bytes. No schema has records in one.
            _ if self.open_tags > 0 => Err(EncodeError::Elsewhere(len)),
            _ => {
                self.spliced_len = self.spliced_len.saturating_add(len);
                self.spliced.push((self.buffer.len(), Part::Elsewhere(len)));
                Ok(())
            }
        }
    }

    /// Writes a byte field. Large values are not copied.
    pub fn bytes(&mut self, value: &Bytes) -> Result {
        self.long_length(value.len())?;
        self.payload(value);
        Ok(())
    }

    /// Writes an optional byte field. `None` becomes null if `nullable`, otherwise empty.
    pub fn opt_bytes(&mut self, value: Option<&Bytes>, nullable: bool) -> Result {
        match value {
            Some(value) => self.bytes(value),
            None => self.null_or_empty(nullable),
        }
    }

    /// Writes a record set. Large chunks are not copied.
    pub fn records(&mut self, value: &Records) -> Result {
        self.long_length(value.len())?;
        for chunk in value.chunks() {
            self.payload(chunk);
        }
        self.external_payload(value.len_elsewhere())
    }

    /// Writes an optional record set. `None` becomes null if `nullable`, otherwise empty.
    pub fn opt_records(&mut self, value: Option<&Records>, nullable: bool) -> Result {
        match value {
            Some(value) => self.records(value),
            None => self.null_or_empty(nullable),
        }
    }

    fn null_or_empty(&mut self, nullable: bool) -> Result {
        if nullable {
            self.long_null();
            return Ok(());
        }
        self.long_length(0)
    }

    /// Writes a nullable struct, preceded by a byte that is negative for null.
    pub fn opt_struct<T: Message>(&mut self, value: Option<&T>, version: i16) -> Result {
        match value {
            Some(value) => {
                self.i8(1);
                value.encode(self, version)
            }
            None => {
                self.i8(-1);
                Ok(())
            }
        }
    }

    /// Writes an array of structs.
    pub fn array<T: Message>(&mut self, elements: &[T], version: i16) -> Result {
        self.long_length(elements.len())?;
        for element in elements {
            element.encode(self, version)?;
        }
        Ok(())
    }

    /// Writes an optional array of structs. `None` becomes null if `nullable`, otherwise empty.
    pub fn opt_array<T: Message>(&mut self, elements: Option<&[T]>, nullable: bool, version: i16) -> Result {
        match elements {
            Some(elements) => self.array(elements, version),
            None => self.null_or_empty(nullable),
        }
    }

    /// Writes an array of scalars.
    pub fn list<T: Scalar>(&mut self, elements: &[T]) -> Result {
        self.long_length(elements.len())?;
        for element in elements {
            element.write(self)?;
        }
        Ok(())
    }

    /// Writes an optional array of scalars. `None` becomes null if `nullable`, otherwise empty.
    pub fn opt_list<T: Scalar>(&mut self, elements: Option<&[T]>, nullable: bool) -> Result {
        match elements {
            Some(elements) => self.list(elements),
            None => self.null_or_empty(nullable),
        }
    }

    /// Ends a struct without tagged fields. Writes nothing in non-flexible mode.
    pub fn no_tags(&mut self) {
        if self.flexible {
            self.uvarint(0);
        }
    }

    /// Begins a tagged field. Write its value next, then call [`end_tag`](Self::end_tag).
    pub fn begin_tag(&mut self, id: u32) -> TagMark {
        self.uvarint(id);
        self.open_tags += 1;
        TagMark { start: self.buffer.len() }
    }

    /// Ends a tagged field by inserting its size before the value.
    pub fn end_tag(&mut self, mark: TagMark) -> Result {
        self.open_tags -= 1;
        let size = self.buffer.len() - mark.start;
        let wire_size = u32::try_from(size).map_err(|_| EncodeError::TooLong(size))?;
        let (prefix, length) = uvarint_bytes(wire_size);
        self.buffer.put_bytes(0, length);
        self.buffer.copy_within(mark.start..mark.start + size, mark.start + length);
        self.buffer[mark.start..mark.start + length].copy_from_slice(&prefix[..length]);
        Ok(())
    }
}

fn uvarint_bytes(mut value: u32) -> ([u8; 5], usize) {
    let mut bytes = [0; 5];
    let mut length = 0;
    loop {
        let low = (value & 0x7f) as u8;
        value >>= 7;
        bytes[length] = if value == 0 { low } else { low | 0x80 };
        length += 1;
        if value == 0 {
            return (bytes, length);
        }
    }
}
