//! Frames between nodes: Kafka's framing with private API keys that ApiVersions does not advertise.
//!
//! - Request: size, key (i16), version (i16), correlation id (i32), client id (nullable string, always null), body.
//! - Response: size, correlation id (i32), status (i8: 0 for success, 1 for an error message), body.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use bytestring::ByteString;
use goatq_controller::raft::wire::RequestKind;
use goatq_protocol::Uuid;
use goatq_protocol::wire::Message;

/// The first private API key, far above Kafka's.
const FIRST_KEY: i16 = 30_000;
/// Poll's distance from the first key, above those of the quorum requests.
const POLL: i16 = 31;
/// The version of all private APIs.
const VERSION: i16 = 0;
/// Size of a request header with a null client id.
const HEADER: usize = 10;

/// Maximum response size in bytes. A Poll response carries a request.
pub(crate) const MAX_RESPONSE: usize = MAX_REQUEST + (1 << 10);
/// Maximum request size in bytes. Fits the largest possible metadata log entry.
pub const MAX_REQUEST: usize = goatq_controller::raft::entry::MAX_ENTRY + (1 << 20);

/// The request type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Key {
    /// The identity handshake.
    Hello,
    /// A broker's poll for the controller's requests.
    Poll,
    /// A quorum request.
    Quorum(RequestKind),
}

impl Key {
    pub(super) fn id(self) -> i16 {
        match self {
            Self::Hello => FIRST_KEY,
            Self::Poll => FIRST_KEY + POLL,
            Self::Quorum(kind) => FIRST_KEY.saturating_add(kind.id()),
        }
    }

    pub(super) fn from_id(id: i16) -> Option<Self> {
        match id.checked_sub(FIRST_KEY)? {
            0 => Some(Self::Hello),
            POLL => Some(Self::Poll),
            kind => RequestKind::from_id(kind).map(Self::Quorum),
        }
    }
}

/// Returns whether a request frame (without its size prefix) uses a private API key.
pub(crate) fn is_quorum_frame(frame: &[u8]) -> bool {
    frame.first_chunk().is_some_and(|key| i16::from_be_bytes(*key) >= FIRST_KEY)
}

/// Why a frame is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FrameFault {
    /// Too short for its header.
    #[error("truncated quorum frame")]
    Short,
    /// A key or version of another release.
    #[error("unknown quorum API key {key} version {version}")]
    Unknown {
        /// The key.
        key: i16,
        /// The version.
        version: i16,
    },
    /// The response does not match the oldest in-flight request.
    #[error("response has an unexpected correlation id")]
    OutOfOrder,
    /// The response size is out of range.
    #[error("invalid response size: {0} bytes")]
    TooLong(i64),
}

/// A received request.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Request {
    pub(crate) key: Key,
    pub(crate) correlation_id: i32,
    pub(crate) body: Bytes,
}

/// Decodes a request frame without its size prefix.
///
/// # Errors
/// Fails if the frame is truncated or has an unknown key or version.
pub(crate) fn decode_request(mut frame: Bytes) -> Result<Request, FrameFault> {
    if frame.len() < HEADER {
        return Err(FrameFault::Short);
    }
    let key = frame.get_i16();
    let version = frame.get_i16();
    let correlation_id = frame.get_i32();
    let client_id = usize::try_from(frame.get_i16()).unwrap_or(0);
    if frame.len() < client_id {
        return Err(FrameFault::Short);
    }
    frame.advance(client_id);
    let unknown = FrameFault::Unknown { key, version };
    let key = Key::from_id(key).filter(|_| version == VERSION).ok_or(unknown)?;
    Ok(Request { key, correlation_id, body: frame })
}

/// Encodes the size prefix and header for `body`. Returns `None` if the body is too large.
pub(crate) fn encode_request(key: Key, correlation_id: i32, body: &Bytes) -> Option<Bytes> {
    let size = i32::try_from(body.len().checked_add(HEADER)?).ok().filter(|_| body.len() <= MAX_REQUEST)?;
    let mut head = BytesMut::with_capacity(4 + HEADER);
    head.put_i32(size);
    head.put_i16(key.id());
    head.put_i16(VERSION);
    head.put_i32(correlation_id);
    head.put_i16(-1);
    Some(head.freeze())
}

/// Encodes a response as two chunks: the size prefix with the header, and the body.
pub(crate) fn encode_response(correlation_id: i32, response: Result<Bytes, &str>) -> [Bytes; 2] {
    let (status, body) = match response {
        Ok(body) if body.len() <= MAX_RESPONSE => (0, body),
        Ok(_) => (1, Bytes::from_static(b"the response is too large")),
        Err(text) => (1, Bytes::copy_from_slice(text.as_bytes())),
    };
    let mut head = BytesMut::with_capacity(9);
    head.put_i32(i32::try_from(body.len() + 5).unwrap_or(i32::MAX));
    head.put_i32(correlation_id);
    head.put_i8(status);
    [head.freeze(), body]
}

/// A received response: its correlation id, and its body or error message.
pub(crate) type Response = (i32, Result<Bytes, String>);

/// Removes and returns the next complete response in the buffer, if any.
///
/// # Errors
/// Fails if the size prefix is invalid; the connection is then unusable.
pub(crate) fn next_response(received: &mut BytesMut) -> Result<Option<Response>, FrameFault> {
    let Some(prefix) = received.first_chunk() else { return Ok(None) };
    let announced = i32::from_be_bytes(*prefix);
    let size = usize::try_from(announced).ok().filter(|size| (5..=MAX_RESPONSE + 5).contains(size));
    let size = size.ok_or(FrameFault::TooLong(announced.into()))?;
    if received.len() - 4 < size {
        return Ok(None);
    }
    received.advance(4);
    let mut frame = received.split_to(size).freeze();
    let correlation_id = frame.get_i32();
    let status = frame.get_i8();
    let response = match status {
        0 => Ok(frame),
        _ => Err(String::from_utf8_lossy(&frame).into_owned()),
    };
    Ok(Some((correlation_id, response)))
}

/// The handshake request, which identifies the sender and the intended receiver.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub(crate) struct HelloRequest {
    /// The sender's cluster id.
    pub(crate) cluster_id: ByteString,
    /// The sender's node id.
    #[field(default = "-1")]
    pub(crate) node_id: i32,
    /// The id of the sender's metadata log directory.
    pub(crate) directory_id: Uuid,
    /// The intended receiver's node id, or -1 if unknown.
    #[field(default = "-1")]
    pub(crate) target: i32,
    /// Whether the node probes the other voters before it forms a cluster, and checks histories when it leads.
    #[field(tag = 0)]
    pub(crate) checks_history: bool,
    /// Describes the sender's metadata history; empty if it has none.
    #[field(tag = 1)]
    pub(crate) history: Bytes,
}

/// The handshake response, which identifies the responder.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub(crate) struct HelloResponse {
    /// Why the sender was rejected; null if it was accepted.
    pub(crate) refused: Option<ByteString>,
    /// The responder's cluster id.
    pub(crate) cluster_id: ByteString,
    /// The responder's node id.
    #[field(default = "-1")]
    pub(crate) node_id: i32,
    /// The id of the responder's metadata log directory.
    pub(crate) directory_id: Uuid,
}

/// Returns the outcome of the controller's previous request on this connection, and waits for the next.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub(crate) struct PollRequest {
    /// The id of the broker's metadata log directory.
    pub(crate) directory_id: Uuid,
    /// Whether this connection carries log entries and snapshots, or shorter requests.
    pub(crate) is_for_log: bool,
    /// Why there is no response.
    pub(crate) error: Option<ByteString>,
    /// The response body.
    pub(crate) response: Bytes,
    /// Whether this connection carries beacons and calls. An older controller takes it for one with heartbeats.
    #[field(tag = 0)]
    pub(crate) is_for_calls: bool,
}

/// The controller's next request or, if it has none, the quorum leader.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub(crate) struct PollResponse {
    /// The request's API key, or 0.
    pub(crate) key: i16,
    /// The request body.
    pub(crate) request: Bytes,
    /// The leader's node id, or -1.
    #[field(default = "-1")]
    pub(crate) leader_id: i32,
    /// The leader's host on this connection's listener.
    pub(crate) leader_host: ByteString,
    /// The leader's port.
    pub(crate) leader_port: i32,
}
