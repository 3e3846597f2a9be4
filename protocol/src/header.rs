//! Request and response headers.

use bytes::Bytes;
use bytestring::ByteString;
use thiserror::Error;

use crate::ApiKey;
use crate::wire::{DecodeError, EncodeError, Reader, Writer};

/// A request header.
///
/// The header of a known API decodes even if the version is unsupported, because the version number alone determines
/// whether it is flexible. This lets a broker respond to a newer ApiVersions request, as KIP-511 requires.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestHeader {
    /// The requested API.
    pub api_key: ApiKey,
    /// The version of the body. Not checked: compare it with what the listener offers before decoding the body.
    pub api_version: i16,
    /// Chosen by the client and echoed in the response.
    pub correlation_id: i32,
    /// The client id, up to 32,767 bytes. Invalid UTF-8 is replaced.
    pub client_id: Option<ByteString>,
}

/// An invalid request header. The connection must be closed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum HeaderError {
    /// A key that [`ApiKey`] does not have.
    #[error("unknown API key {0}")]
    UnknownApiKey(i16),
    /// The header is truncated or malformed.
    #[error(transparent)]
    Malformed(#[from] DecodeError),
}

impl RequestHeader {
    /// Splits a request frame, without its length prefix, into the decoded header and the body.
    ///
    /// # Errors
    /// Fails if the API key is unknown or the header is truncated.
    pub fn decode(frame: Bytes) -> Result<(Self, Bytes), HeaderError> {
        let mut reader = Reader::new(frame, false);
        let code = reader.i16()?;
        let api_key = ApiKey::from_code(code).ok_or(HeaderError::UnknownApiKey(code))?;
        let api_version = reader.i16()?;
        let correlation_id = reader.i32()?;
        let client_id = reader.lossy_string()?;
        reader.set_flexible(api_key.is_flexible(api_version));
        reader.skip_tags()?;
        Ok((Self { api_key, api_version, correlation_id, client_id }, reader.rest()))
    }

    /// Appends the header.
    ///
    /// # Errors
    /// Fails if the client id is too long.
    pub fn encode(&self, w: &mut Writer) -> Result<(), EncodeError> {
        w.i16(self.api_key.code());
        w.i16(self.api_version);
        w.i32(self.correlation_id);
        w.plain_opt_string(self.client_id.as_deref())?;
        w.set_flexible(self.api_key.is_flexible(self.api_version));
        w.no_tags();
        Ok(())
    }
}

/// Returns whether a response header ends with tagged fields. That of ApiVersions never does, because the client may
/// not yet know which versions the broker supports (KIP-511).
pub const fn response_header_is_flexible(api_key: ApiKey, api_version: i16) -> bool {
    !matches!(api_key, ApiKey::ApiVersions) && api_key.is_flexible(api_version)
}

/// Appends the header of a response.
pub fn encode_response_header(w: &mut Writer, api_key: ApiKey, api_version: i16, correlation_id: i32) {
    w.i32(correlation_id);
    w.set_flexible(response_header_is_flexible(api_key, api_version));
    w.no_tags();
}

/// Splits a response frame, without its length prefix, into the correlation id and the body.
///
/// # Errors
/// Fails if the header is truncated.
pub fn decode_response_header(frame: Bytes, api_key: ApiKey, api_version: i16) -> Result<(i32, Bytes), DecodeError> {
    let mut reader = Reader::new(frame, response_header_is_flexible(api_key, api_version));
    let correlation_id = reader.i32()?;
    reader.skip_tags()?;
    Ok((correlation_id, reader.rest()))
}
