//! Reasons for closing a connection.

use std::time::Duration;

use goatq_protocol::ApiKey;
use goatq_protocol::frame::FrameError;

/// Why a connection was closed, by either side.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CloseReason {
    /// The peer closed the connection cleanly.
    #[error("closed by peer")]
    PeerClosed,
    /// The socket failed.
    #[error("socket error: {0}")]
    Broken(std::io::ErrorKind),
    /// The peer sent invalid or unsupported TLS.
    #[error(
        "TLS error: {0}; clients of this listener need security.protocol=SSL or SASL_SSL and must trust its \
     certificate"
    )]
    Tls(String),
    /// The peer sent a request before authenticating.
    #[error("{0} before SASL authentication completed: this listener needs clients with security.protocol=SASL_...")]
    NotProved(ApiKey),
    /// The peer did not authenticate in time.
    #[error("SASL authentication did not complete within {0:?}")]
    SlowLogin(Duration),
    /// The credential of the peer's session no longer exists.
    #[error("its user or delegation token has been deleted")]
    Revoked,
    /// The size prefix is invalid.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// A frame did not arrive in time.
    #[error("an incomplete request stalled for {0:?}: see request.frame.timeout.ms")]
    SlowFrame(Duration),
    /// `connections.max.idle.ms` passed without a request.
    #[error("idle")]
    Idle,
    /// The peer is not reading its responses.
    #[error("replies were not read for {0:?}")]
    StalledReader(Duration),
    /// The frame holds no valid request.
    #[error("invalid request: {0}")]
    InvalidRequest(String),
    /// The API key is unknown or not enabled on this listener.
    #[error("API key {0} is not supported on this listener")]
    UnknownApi(i16),
    /// The API version is not supported.
    #[error("version {version} of API key {key} is not supported")]
    UnsupportedVersion {
        /// API key.
        key: i16,
        /// The requested version.
        version: i16,
    },
    /// A produce request with `acks=0` failed, and closing the connection is the only way to signal that.
    #[error("produce with acks=0 failed: {0}")]
    UnacknowledgedProduceFailed(String),
    /// A response could not be encoded, which is a broker bug.
    #[error("failed to encode response: {0}")]
    Encode(String),
    /// The node is shutting down.
    #[error("the node is shutting down")]
    Shutdown,
}

impl CloseReason {
    /// Returns a short name, used as the key for log rate limiting.
    pub(crate) fn label(&self) -> &'static str {
        match self {
            Self::PeerClosed => "peer_closed",
            Self::Broken(_) => "broken",
            Self::Tls(_) => "tls",
            Self::NotProved(_) => "not_proved",
            Self::SlowLogin(_) => "slow_login",
            Self::Revoked => "revoked",
            Self::Frame(FrameError::Http) => "http_on_kafka_port",
            Self::Frame(FrameError::Tls) => "tls_on_plain_port",
            Self::Frame(_) => "frame_size",
            Self::SlowFrame(_) => "slow_frame",
            Self::Idle => "idle",
            Self::StalledReader(_) => "stalled_reader",
            Self::InvalidRequest(_) => "invalid_request",
            Self::UnknownApi(_) => "unknown_api",
            Self::UnsupportedVersion { .. } => "unsupported_version",
            Self::UnacknowledgedProduceFailed(_) => "acks_0_failed",
            Self::Encode(_) => "encode",
            Self::Shutdown => "shutdown",
        }
    }

    /// Returns the peer's fault, which is worth a warning, or `None` for an ordinary disconnect.
    pub(crate) fn fault(&self) -> Option<Fault> {
        match self {
            Self::PeerClosed | Self::Broken(_) | Self::Idle | Self::Shutdown => None,
            Self::SlowFrame(_) | Self::StalledReader(_) | Self::SlowLogin(_) => Some(Fault::Time),
            _ => Some(Fault::Protocol),
        }
    }
}

impl From<std::io::Error> for CloseReason {
    fn from(error: std::io::Error) -> Self {
        match error.kind() {
            std::io::ErrorKind::InvalidData => Self::Tls(error.to_string()),
            kind => Self::Broken(kind),
        }
    }
}

/// How a peer misbehaved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The peer sent an invalid or unsupported request.
    Protocol,
    /// The peer was too slow.
    Time,
}
