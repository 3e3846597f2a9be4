//! Deep copies, so that long-lived state does not keep a request buffer alive.

use bytes::Bytes;
use bytestring::ByteString;

/// Copies a string into its own allocation.
pub fn own(text: &ByteString) -> ByteString {
    ByteString::from(text.to_string())
}

/// Copies bytes into their own allocation.
pub(crate) fn own_bytes(bytes: &Bytes) -> Bytes {
    Bytes::copy_from_slice(bytes)
}
