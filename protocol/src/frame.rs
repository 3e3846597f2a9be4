//! Frames: four bytes of length, then a header and a body.

use bytes::Bytes;
use bytestring::ByteString;
use thiserror::Error;

use crate::header::{RequestHeader, decode_response_header, encode_response_header};
use crate::wire::{DecodeError, EncodeError, Part, Request, Response, Versioned, Writer};

/// The size of the length prefix in bytes.
pub const PREFIX_LEN: usize = 4;
/// The minimum size of a request header: key, version, correlation id and client id.
const MIN_HEADER_LEN: usize = 10;

/// An invalid length prefix. Nothing has been allocated, and the connection must be closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum FrameError {
    /// The length is negative.
    #[error("negative frame length {0}")]
    Negative(i32),
    /// Shorter than any request.
    #[error("a frame of {0} bytes is shorter than a request header")]
    TooShort(usize),
    /// Longer than the limit (`socket.request.max.bytes`).
    #[error("a frame of {length} bytes exceeds the limit of {max}")]
    TooLong {
        /// The length that the peer sent.
        length: usize,
        /// The maximum length.
        max: usize,
    },
    /// The peer sent an HTTP request.
    #[error("an HTTP request where a Kafka request was expected")]
    Http,
    /// The peer started a TLS handshake.
    #[error("a TLS handshake on a listener without TLS")]
    Tls,
}

/// Parses the length prefix of a request frame. The length excludes the prefix and must not exceed `max`.
///
/// # Errors
/// Fails if the length is invalid. The error identifies HTTP and TLS traffic.
pub fn request_length(prefix: [u8; PREFIX_LEN], max: usize) -> Result<usize, FrameError> {
    let announced = i32::from_be_bytes(prefix);
    let length = usize::try_from(announced).map_err(|_| FrameError::Negative(announced))?;
    match prefix {
        _ if length < MIN_HEADER_LEN => Err(FrameError::TooShort(length)),
        _ if length <= max => Ok(length),
        // A TLS record: handshake, version 3.x.
        [0x16, 0x03, ..] => Err(FrameError::Tls),
        _ if HTTP_METHODS.contains(&&prefix) => Err(FrameError::Http),
        _ => Err(FrameError::TooLong { length, max }),
    }
}

/// The first four bytes of HTTP requests.
const HTTP_METHODS: [&[u8; PREFIX_LEN]; 9] =
    [b"GET ", b"POST", b"PUT ", b"HEAD", b"DELE", b"OPTI", b"PATC", b"CONN", b"TRAC"];

/// Encodes a response frame with its length prefix, as chunks for one vectored write. Payloads are not copied.
///
/// # Errors
/// Fails if the version is unsupported or the response cannot be encoded.
pub fn encode_response<R: Response>(
    correlation_id: i32,
    response: &R,
    api_version: i16,
) -> Result<Vec<Bytes>, EncodeError> {
    write_response(correlation_id, response, api_version)?.finish()
}

/// Like `encode_response`, for a response whose records may be stored outside memory, such as in a file.
///
/// # Errors
/// Fails if the version is unsupported or the response cannot be encoded.
pub fn encode_response_parts<R: Response>(
    correlation_id: i32,
    response: &R,
    api_version: i16,
) -> Result<Vec<Part>, EncodeError> {
    Ok(write_response(correlation_id, response, api_version)?.finish_parts())
}

fn write_response<R: Response>(correlation_id: i32, response: &R, version: i16) -> Result<Writer, EncodeError> {
    // Most responses name one partition, and then need no second allocation.
    let mut writer = Writer::with_capacity(128);
    writer.i32(0);
    encode_response_header(&mut writer, R::KEY, version, correlation_id);
    finish_frame(writer, response, version)
}

/// Encodes a request frame with its length prefix, as chunks for one vectored write. Payloads are not copied.
///
/// # Errors
/// Fails if the version is unsupported or the request cannot be encoded.
pub fn encode_request<R: Request>(
    correlation_id: i32,
    client_id: Option<&ByteString>,
    request: &R,
    api_version: i16,
) -> Result<Vec<Bytes>, EncodeError> {
    let mut writer = Writer::new();
    writer.i32(0);
    RequestHeader { api_key: R::KEY, api_version, correlation_id, client_id: client_id.cloned() }
        .encode(&mut writer)?;
    finish_frame(writer, request, api_version)?.finish()
}

/// Decodes a response frame, without its length prefix, into the correlation id and the response.
///
/// # Errors
/// Fails if the frame is not a valid response of this API and version.
pub fn decode_response<R: Response>(frame: Bytes, api_version: i16) -> Result<(i32, R), DecodeError> {
    let (correlation_id, body) = decode_response_header(frame, R::KEY, api_version)?;
    Ok((correlation_id, R::from_bytes(body, api_version)?))
}

fn finish_frame<M: Versioned>(mut writer: Writer, message: &M, api_version: i16) -> Result<Writer, EncodeError> {
    writer.message(message, api_version)?;
    let length = writer.len() - PREFIX_LEN;
    let prefix = i32::try_from(length).map_err(|_| EncodeError::TooLong(length))?;
    writer.patch_prefix(prefix.to_be_bytes());
    Ok(writer)
}
