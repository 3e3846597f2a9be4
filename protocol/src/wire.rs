//! Wire primitives. [`Reader`] and [`Writer`] implement Kafka's encoding of numbers, strings, arrays and tagged fields,
//! and `#[derive(Message)]` generates calls to them.
//!
//! A [`Reader`] treats its input as untrusted and enforces these limits before allocating:
//!
//! - An array has at most [`MAX_ELEMENTS`] elements, and no more than there are bytes left.
//! - A struct has at most [`MAX_TAGS`] tagged fields.
//! - At most [`INITIAL_CAPACITY`] elements are preallocated.
//! - All arrays of a message together use at most [`DECODED_FLOOR`] bytes plus [`DECODED_FACTOR`] times the frame
//!   length.
//!
//! The strings, byte fields and record sets of a decoded message are slices of its frame. Copy any that must outlive
//! the request, or they keep the whole frame in memory.

mod error;
mod reader;
mod records;
mod schema;
#[cfg(test)]
mod tests;
mod versions;
mod writer;

pub use error::{DecodeError, EncodeError};
pub use goatq_protocol_derive::Message;
pub use reader::{Reader, Scalar, Tag, Tags};
pub use records::Records;
pub use schema::{Field, Kind};
pub use versions::VersionRange;
pub use writer::{Part, TagMark, Writer};

use bytes::Bytes;

use crate::ApiKey;

/// The maximum number of elements in an array, as in Kafka 4.4.
pub const MAX_ELEMENTS: usize = 1_000_000;
/// The maximum number of tagged fields in a struct, as in Kafka 4.4.
pub const MAX_TAGS: u32 = 10_000;
/// The maximum number of array elements to preallocate.
pub const INITIAL_CAPACITY: usize = 1_000;
/// The maximum string length in bytes. Kafka applies it to compact strings too.
pub const MAX_STRING: usize = i16::MAX as usize;
/// The base memory budget for a message's decoded arrays, regardless of frame size.
pub const DECODED_FLOOR: usize = 4 << 20;
/// The additional memory budget for decoded arrays, per byte of the frame.
pub const DECODED_FACTOR: usize = 8;

/// A Kafka protocol struct: a top-level message or a nested structure. Derive it with [`goatq_protocol_derive`].
///
/// `Default` gives the defaults from Kafka's schemas.
pub trait Message: Sized + Default {
    /// The struct's fields in wire order, with tagged fields last.
    const FIELDS: &'static [Field];

    /// Decodes the struct for `version`. Fields that the version lacks get their defaults, and unknown tagged fields
    /// are skipped.
    ///
    /// # Errors
    /// Fails if the bytes are malformed or exceed a limit of [`wire`](self).
    fn decode(r: &mut Reader, version: i16) -> Result<Self, DecodeError>;

    /// Encodes the struct for `version`, omitting fields that the version lacks. Null is written as empty if the field
    /// is not nullable in that version.
    ///
    /// # Errors
    /// Fails if a value is too large for its wire type.
    fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError>;

    /// Calls `visit` with each `error_code` and `partition_error_code` that `version` carries, at any depth, including
    /// NONE. These are the fields that Kafka's error metrics count.
    fn visit_error_codes(&self, _version: i16, _visit: &mut dyn FnMut(i16)) {}
}

/// A top-level message, with its own version range.
pub trait Versioned: Message {
    /// Every version that can be read and written.
    const VERSIONS: VersionRange;
    /// Returns the first version with compact lengths and tagged fields (KIP-482), if any.
    const FLEXIBLE_FROM: Option<i16>;

    /// Returns whether `version` has compact lengths and tagged fields.
    fn is_flexible(version: i16) -> bool {
        Self::FLEXIBLE_FROM.is_some_and(|from| version >= from)
    }

    /// Decodes a message from the start of `bytes`. Ignores trailing bytes, as Kafka does.
    ///
    /// # Errors
    /// See [`Message::decode`]. Also fails if the version is not in [`Self::VERSIONS`].
    fn from_bytes(bytes: Bytes, version: i16) -> Result<Self, DecodeError> {
        if !Self::VERSIONS.contains(version) {
            return Err(DecodeError::UnsupportedVersion(version));
        }
        Self::decode(&mut Reader::new(bytes, Self::is_flexible(version)), version)
    }

    /// Encodes the message without a header.
    ///
    /// # Errors
    /// See [`Message::encode`]. Also fails if the version is not in [`Self::VERSIONS`].
    fn to_bytes(&self, version: i16) -> Result<Bytes, EncodeError> {
        let mut writer = Writer::new();
        writer.message(self, version)?;
        writer.into_bytes()
    }
}

/// The request half of an API.
pub trait Request: Versioned {
    /// The matching response type.
    type Response: Response;
    /// The request's API key.
    const KEY: ApiKey;
}

/// The response half of an API.
pub trait Response: Versioned {
    /// The response's API key.
    const KEY: ApiKey;

    /// Raises `throttle_time_ms` to at least this value, if the response has that field.
    fn throttle(&mut self, _ms: i32) {}
}
