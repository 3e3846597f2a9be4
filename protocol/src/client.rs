//! The client side of a connection, without I/O: correlation ids and response framing.
//!
//! A client writes the chunks from [`ClientCodec::encode`], reads the length prefix, checks it with
//! [`response_length`], reads that many bytes and passes them to [`ClientCodec::decode`].

use bytes::Bytes;
use bytestring::ByteString;
use thiserror::Error;

use crate::frame::{PREFIX_LEN, decode_response, encode_request};
use crate::wire::{DecodeError, EncodeError, Request, Response};

/// An invalid response. The client must close the connection.
#[derive(Debug, Error)]
pub enum ResponseError {
    /// The length prefix is negative or above the client's limit.
    #[error("invalid response length {length}; the limit is {max} bytes")]
    Length {
        /// The value of the prefix.
        length: i32,
        /// The client's limit.
        max: usize,
    },
    /// The server sent a TLS alert in place of a length prefix.
    #[error("the listener requires TLS")]
    Tls,
    /// The response belongs to another request.
    #[error("the response has correlation id {actual}; expected {expected}")]
    Correlation {
        /// The id of the request.
        expected: i32,
        /// The id in the response.
        actual: i32,
    },
    /// The response is malformed.
    #[error(transparent)]
    Decode(#[from] DecodeError),
}

/// Numbers and encodes the requests of one connection.
#[derive(Debug)]
pub struct ClientCodec {
    client_id: ByteString,
    correlation_id: i32,
}

impl ClientCodec {
    /// Creates the codec for a new connection.
    pub fn new(client_id: impl Into<ByteString>) -> Self {
        Self { client_id: client_id.into(), correlation_id: 0 }
    }

    /// Continues after this id, for a request that shares its connection with those of other codecs.
    pub fn after(self, correlation_id: i32) -> Self {
        Self { correlation_id: correlation_id & i32::MAX, ..self }
    }

    /// Encodes the next request, with its length prefix. Payloads are not copied.
    ///
    /// # Errors
    /// The request cannot be encoded in this version.
    pub fn encode<R: Request>(&mut self, request: &R, version: i16) -> Result<Vec<Bytes>, EncodeError> {
        self.correlation_id = self.correlation_id.checked_add(1).unwrap_or(0);
        encode_request(self.correlation_id, Some(&self.client_id), request, version)
    }

    /// Returns the id of the last request. A client that pipelines requests keeps it for [`decode_correlated`].
    pub fn correlation_id(&self) -> i32 {
        self.correlation_id
    }

    /// Decodes the response to the last request.
    ///
    /// # Errors
    /// See [`decode_correlated`].
    pub fn decode<R: Response>(&self, frame: Bytes, version: i16) -> Result<R, ResponseError> {
        decode_correlated(frame, self.correlation_id, version)
    }
}

/// Returns the number of bytes that follow a response's length prefix.
///
/// # Errors
/// The length is negative or above `max`.
pub fn response_length(prefix: [u8; PREFIX_LEN], max: usize) -> Result<usize, ResponseError> {
    let length = i32::from_be_bytes(prefix);
    match (usize::try_from(length), prefix) {
        (Ok(length), _) if length <= max => Ok(length),
        // A TLS record: alert, version 3.x.
        (_, [0x15, 0x03, ..]) => Err(ResponseError::Tls),
        _ => Err(ResponseError::Length { length, max }),
    }
}

/// Decodes a response frame without its length prefix.
///
/// # Errors
/// The frame is malformed, or its correlation id is not `expected`.
pub fn decode_correlated<R: Response>(frame: Bytes, expected: i32, version: i16) -> Result<R, ResponseError> {
    let (actual, response) = decode_response(frame, version)?;
    if actual == expected { Ok(response) } else { Err(ResponseError::Correlation { expected, actual }) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frame::encode_response;
    use crate::message::{HeartbeatRequest, HeartbeatResponse};

    #[test]
    fn lengths_are_bounded() {
        assert_eq!(response_length([0, 0, 0, 9], 9).unwrap(), 9);
        assert!(matches!(response_length([0, 0, 0, 10], 9), Err(ResponseError::Length { length: 10, .. })));
        assert!(matches!(response_length([0xff; 4], 9), Err(ResponseError::Length { length: -1, .. })));
        assert!(matches!(response_length([0x15, 3, 3, 0], 9), Err(ResponseError::Tls)));
    }

    #[test]
    fn a_response_to_an_earlier_request_is_rejected() {
        let frame = encode_response(1, &HeartbeatResponse::default(), 0).unwrap().concat();
        let frame = Bytes::from(frame).slice(PREFIX_LEN..);
        let mut codec = ClientCodec::new("test");
        codec.encode(&HeartbeatRequest::default(), 0).unwrap();
        codec.decode::<HeartbeatResponse>(frame.clone(), 0).unwrap();
        codec.encode(&HeartbeatRequest::default(), 0).unwrap();
        let stale = codec.decode::<HeartbeatResponse>(frame, 0);
        assert!(matches!(stale, Err(ResponseError::Correlation { expected: 2, actual: 1 })));
    }

    #[test]
    fn correlation_ids_wrap_to_zero() {
        let mut codec = ClientCodec { correlation_id: i32::MAX - 1, ..ClientCodec::new("test") };
        for expected in [i32::MAX, 0, 1] {
            codec.encode(&HeartbeatRequest::default(), 0).unwrap();
            assert_eq!(codec.correlation_id(), expected);
        }
    }
}
