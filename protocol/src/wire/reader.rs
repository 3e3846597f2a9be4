//! Decodes wire primitives.

use bytes::Bytes;
use bytestring::ByteString;

use super::{
    DECODED_FACTOR, DECODED_FLOOR, DecodeError, INITIAL_CAPACITY, MAX_ELEMENTS, MAX_STRING, MAX_TAGS, Message, Records,
};
use crate::Uuid;

/// A cursor over a frame. Each read advances past one value. After an error, the position is unspecified.
#[derive(Debug)]
pub struct Reader {
    frame: Bytes,
    position: usize,
    /// Where reading ends: the end of the frame, or of the tagged field that is being read.
    end: usize,
    flexible: bool,
    /// The remaining memory budget for decoded arrays, in bytes.
    budget: usize,
}

/// The unread tagged fields of one struct.
#[derive(Debug)]
pub struct Tags {
    left: u32,
}

/// The tagged field currently being read.
#[derive(Debug)]
pub struct Tag {
    /// The tag number.
    pub id: u32,
    outer_end: usize,
}

type Result<T> = std::result::Result<T, DecodeError>;

impl Reader {
    /// Starts at the beginning of `frame`. `flexible` selects compact lengths and tagged fields.
    pub fn new(frame: Bytes, flexible: bool) -> Self {
        let end = frame.len();
        let budget = DECODED_FLOOR.saturating_add(DECODED_FACTOR.saturating_mul(end));
        Self { frame, position: 0, end, flexible, budget }
    }

    /// Returns whether compact lengths and tagged fields are expected.
    pub fn flexible(&self) -> bool {
        self.flexible
    }

    /// Chooses whether compact lengths and tagged fields are expected from here on.
    pub fn set_flexible(&mut self, flexible: bool) {
        self.flexible = flexible;
    }

    /// Returns the number of unread bytes.
    pub fn remaining(&self) -> usize {
        self.end - self.position
    }

    /// Returns the unread bytes.
    pub fn rest(&self) -> Bytes {
        self.frame.slice(self.position..self.end)
    }

    fn advance(&mut self, length: usize) -> Result<usize> {
        let left = self.remaining();
        if length > left {
            return Err(DecodeError::Truncated { wanted: length, left });
        }
        let start = self.position;
        self.position += length;
        Ok(start)
    }

    fn fixed<const N: usize>(&mut self) -> Result<[u8; N]> {
        let start = self.advance(N)?;
        let mut bytes = [0; N];
        bytes.copy_from_slice(&self.frame[start..start + N]);
        Ok(bytes)
    }

    fn slice(&mut self, length: usize) -> Result<Bytes> {
        let start = self.advance(length)?;
        Ok(self.frame.slice(start..start + length))
    }

    /// Reads a one-byte boolean. Any non-zero value is true.
    pub fn bool(&mut self) -> Result<bool> {
        Ok(self.i8()? != 0)
    }

    /// Reads an INT8.
    pub fn i8(&mut self) -> Result<i8> {
        self.fixed().map(i8::from_be_bytes)
    }

    /// Reads an INT16.
    pub fn i16(&mut self) -> Result<i16> {
        self.fixed().map(i16::from_be_bytes)
    }

    /// Reads a UINT16.
    pub fn u16(&mut self) -> Result<u16> {
        self.fixed().map(u16::from_be_bytes)
    }

    /// Reads an INT32.
    pub fn i32(&mut self) -> Result<i32> {
        self.fixed().map(i32::from_be_bytes)
    }

    /// Reads a UINT32.
    pub fn u32(&mut self) -> Result<u32> {
        self.fixed().map(u32::from_be_bytes)
    }

    /// Reads an INT64.
    pub fn i64(&mut self) -> Result<i64> {
        self.fixed().map(i64::from_be_bytes)
    }

    /// Reads a FLOAT64.
    pub fn f64(&mut self) -> Result<f64> {
        self.fixed().map(f64::from_be_bytes)
    }

    /// Reads a 16-byte UUID.
    pub fn uuid(&mut self) -> Result<Uuid> {
        self.fixed().map(Uuid)
    }

    /// Reads an unsigned varint: one to five bytes of seven bits each, least significant first.
    pub fn uvarint(&mut self) -> Result<u32> {
        let mut value = 0u32;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.fixed()?;
            let bits = u32::from(byte & 0x7f);
            if shift == 28 && byte > 0x0f {
                break;
            }
            value |= bits << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(DecodeError::VarintTooLong)
    }

    /// Converts a wire length; any negative value means null. As in Kafka, the arithmetic is signed 32-bit, so a
    /// compact length of 2^32-1 becomes -2 and is also null.
    fn length(length: i32) -> Option<usize> {
        usize::try_from(length).ok()
    }

    /// Reads a compact length, encoded as the length plus one, or zero for null.
    fn compact_length(&mut self) -> Result<Option<usize>> {
        Ok(Self::length(self.uvarint()?.cast_signed().wrapping_sub(1)))
    }

    fn long_length(&mut self) -> Result<Option<usize>> {
        if self.flexible { self.compact_length() } else { Ok(Self::length(self.i32()?)) }
    }

    fn string_slice(&mut self) -> Result<Option<Bytes>> {
        let length = if self.flexible { self.compact_length()? } else { Self::length(self.i16()?.into()) };
        match length {
            None => Ok(None),
            Some(length) if length > MAX_STRING => Err(DecodeError::StringTooLong(length)),
            Some(length) => self.slice(length).map(Some),
        }
    }

    /// Reads a string as a slice of the frame.
    pub fn string(&mut self) -> Result<ByteString> {
        let slice = self.string_slice()?.ok_or(DecodeError::UnexpectedNull)?;
        ByteString::try_from(slice).map_err(|_| DecodeError::NotUtf8)
    }

    /// Reads a string, which may be null if `nullable`.
    pub fn opt_string(&mut self, nullable: bool) -> Result<Option<ByteString>> {
        match self.string_slice()? {
            Some(slice) => ByteString::try_from(slice).map(Some).map_err(|_| DecodeError::NotUtf8),
            None => null(nullable),
        }
    }

    /// Reads a non-compact nullable string, replacing invalid UTF-8. Used for client ids, which are only labels and for
    /// which Kafka accepts any bytes.
    pub fn lossy_string(&mut self) -> Result<Option<ByteString>> {
        let Some(length) = Self::length(self.i16()?.into()) else { return Ok(None) };
        let slice = self.slice(length)?;
        Ok(Some(match ByteString::try_from(slice.clone()) {
            Ok(text) => text,
            Err(_) => String::from_utf8_lossy(&slice).into_owned().into(),
        }))
    }

    /// Reads a byte field as a slice of the frame.
    pub fn bytes(&mut self) -> Result<Bytes> {
        let length = self.long_length()?.ok_or(DecodeError::UnexpectedNull)?;
        self.slice(length)
    }

    /// Reads a byte field, which may be null if `nullable`.
    pub fn opt_bytes(&mut self, nullable: bool) -> Result<Option<Bytes>> {
        match self.long_length()? {
            Some(length) => self.slice(length).map(Some),
            None => null(nullable),
        }
    }

    /// Reads a record set as a slice of the frame.
    pub fn records(&mut self) -> Result<Records> {
        self.bytes().map(Records::from)
    }

    /// Reads a record set, which may be null if `nullable`.
    pub fn opt_records(&mut self, nullable: bool) -> Result<Option<Records>> {
        Ok(self.opt_bytes(nullable)?.map(Records::from))
    }

    /// Reads a nullable struct, preceded by a byte that is negative for null.
    pub fn opt_struct<T: Message>(&mut self, version: i16) -> Result<Option<T>> {
        if self.i8()? < 0 { Ok(None) } else { T::decode(self, version).map(Some) }
    }

    /// Reads an array length and checks the limits before anything is allocated. `element` is the decoded size of one
    /// element.
    fn array_length(&mut self, element: usize) -> Result<Option<usize>> {
        let Some(length) = self.long_length()? else { return Ok(None) };
        if length > MAX_ELEMENTS {
            return Err(DecodeError::TooManyElements(length));
        }
        let left = self.remaining();
        if length > left {
            return Err(DecodeError::Truncated { wanted: length, left });
        }
        let cost = length.saturating_mul(element);
        self.budget = self.budget.checked_sub(cost).ok_or(DecodeError::DecodedTooLarge)?;
        Ok(Some(length))
    }

    /// Reads an array of structs.
    pub fn array<T: Message>(&mut self, version: i16) -> Result<Vec<T>> {
        self.opt_array(false, version).map(Option::unwrap_or_default)
    }

    /// Reads an array of structs, which may be null if `nullable`.
    pub fn opt_array<T: Message>(&mut self, nullable: bool, version: i16) -> Result<Option<Vec<T>>> {
        let Some(length) = self.array_length(size_of::<T>())? else { return null(nullable) };
        let mut elements = Vec::with_capacity(length.min(INITIAL_CAPACITY));
        for _ in 0..length {
            elements.push(T::decode(self, version)?);
        }
        Ok(Some(elements))
    }

    /// Reads an array of scalars.
    pub fn list<T: Scalar>(&mut self) -> Result<Vec<T>> {
        self.opt_list(false).map(Option::unwrap_or_default)
    }

    /// Reads an array of scalars, which may be null if `nullable`.
    pub fn opt_list<T: Scalar>(&mut self, nullable: bool) -> Result<Option<Vec<T>>> {
        let Some(length) = self.array_length(size_of::<T>())? else { return null(nullable) };
        let mut elements = Vec::with_capacity(length.min(INITIAL_CAPACITY));
        for _ in 0..length {
            elements.push(T::read(self)?);
        }
        Ok(Some(elements))
    }

    /// Reads the count of tagged fields at the end of a struct. Non-flexible versions have none.
    pub fn tags(&mut self) -> Result<Tags> {
        let left = if self.flexible { self.uvarint()? } else { 0 };
        if left > MAX_TAGS {
            return Err(DecodeError::TooManyTags(left));
        }
        Ok(Tags { left })
    }

    /// Enters the next tagged field. Reads are confined to it until [`end_tag`](Self::end_tag).
    pub fn next_tag(&mut self, tags: &mut Tags) -> Result<Option<Tag>> {
        if tags.left == 0 {
            return Ok(None);
        }
        tags.left -= 1;
        let id = self.uvarint()?;
        let size = self.uvarint()? as usize;
        let left = self.remaining();
        if size > left {
            return Err(DecodeError::Truncated { wanted: size, left });
        }
        let outer_end = std::mem::replace(&mut self.end, self.position + size);
        Ok(Some(Tag { id, outer_end }))
    }

    /// Skips the content of a tagged field.
    pub fn skip_tag(&mut self, _tag: &Tag) {
        self.position = self.end;
    }

    /// Leaves a tagged field, all of which must have been read.
    pub fn end_tag(&mut self, tag: Tag) -> Result<()> {
        let unread = self.remaining();
        if unread > 0 {
            return Err(DecodeError::TagSize { tag: tag.id, unread });
        }
        self.end = tag.outer_end;
        Ok(())
    }

    /// Skips all tagged fields, for a struct that defines none.
    pub fn skip_tags(&mut self) -> Result<()> {
        let mut tags = self.tags()?;
        while let Some(tag) = self.next_tag(&mut tags)? {
            self.skip_tag(&tag);
            self.end_tag(tag)?;
        }
        Ok(())
    }
}

fn null<T>(nullable: bool) -> Result<Option<T>> {
    if nullable { Ok(None) } else { Err(DecodeError::UnexpectedNull) }
}

/// An element type of [`Reader::list`] and [`Writer::list`](super::Writer::list).
pub trait Scalar: Sized {
    /// Reads one element.
    ///
    /// # Errors
    /// Same as the reader's method for this type.
    fn read(r: &mut Reader) -> Result<Self>;

    /// Appends one element.
    ///
    /// # Errors
    /// Same as the writer's method for this type.
    fn write(&self, w: &mut super::Writer) -> std::result::Result<(), super::EncodeError>;
}

macro_rules! numbers {
    ($($ty:ty: $method:ident),*) => {$(
        impl Scalar for $ty {
            fn read(r: &mut Reader) -> Result<Self> {
                r.$method()
            }

            fn write(&self, w: &mut super::Writer) -> std::result::Result<(), super::EncodeError> {
                w.$method(*self);
                Ok(())
            }
        }
    )*};
}

numbers!(i8: i8, i16: i16, i32: i32, i64: i64, Uuid: uuid);

impl Scalar for ByteString {
    fn read(r: &mut Reader) -> Result<Self> {
        r.string()
    }

    fn write(&self, w: &mut super::Writer) -> std::result::Result<(), super::EncodeError> {
        w.string(self)
    }
}
