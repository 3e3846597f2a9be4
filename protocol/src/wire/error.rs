//! Decoding and encoding errors.

use thiserror::Error;

/// Why a message could not be decoded. The peer is at fault, so a broker closes the connection.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum DecodeError {
    /// A value extends past the end of the frame or the enclosing tagged field.
    #[error("message is truncated: {wanted} bytes needed, {left} left")]
    Truncated {
        /// The minimum number of bytes that the value needs.
        wanted: usize,
        /// The number of bytes remaining.
        left: usize,
    },
    /// A varint has more than five bytes or more than 32 bits.
    #[error("varint is too long")]
    VarintTooLong,
    /// Null (any negative length) in a field that is not nullable in this version.
    #[error("null in a field that cannot be null")]
    UnexpectedNull,
    /// A string longer than [`MAX_STRING`](super::MAX_STRING).
    #[error("a string of {0} bytes is too long")]
    StringTooLong(usize),
    /// A string that is not UTF-8.
    #[error("a string is not UTF-8")]
    NotUtf8,
    /// An array longer than [`MAX_ELEMENTS`](super::MAX_ELEMENTS).
    #[error("an array of {0} elements is too long")]
    TooManyElements(usize),
    /// More than [`MAX_TAGS`](super::MAX_TAGS) tagged fields.
    #[error("too many tagged fields: {0}")]
    TooManyTags(u32),
    /// A known tagged field is shorter than its declared size.
    #[error("tagged field {tag} leaves {unread} bytes unread")]
    TagSize {
        /// The field's tag.
        tag: u32,
        /// The number of bytes left after decoding its value.
        unread: usize,
    },
    /// Arrays that would occupy far more memory than the frame does.
    #[error("the arrays of the message exceed its decoded size limit")]
    DecodedTooLarge,
    /// The message does not support this version.
    #[error("version {0} is not supported")]
    UnsupportedVersion(i16),
}

/// Why a message could not be encoded. The sender is at fault.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum EncodeError {
    /// A string longer than [`MAX_STRING`](super::MAX_STRING).
    #[error("a string of {0} bytes is too long")]
    StringTooLong(usize),
    /// Bytes, records, an array or a whole frame longer than 2^31-2.
    #[error("a length of {0} does not fit the wire format")]
    TooLong(usize),
    /// The message refers to records that are not in memory, but the caller needs all of its bytes.
    #[error("{0} bytes of the message are not in memory")]
    Elsewhere(usize),
    /// The message does not support this version.
    #[error("version {0} is not supported")]
    UnsupportedVersion(i16),
}
