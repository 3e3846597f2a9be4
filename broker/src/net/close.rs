//! Reasons for closing a connection.

use std::time::Duration;

use goatq_protocol::ApiKey;
use goatq_protocol::frame::FrameError;

#[doc(hidden)]
pub use crate::log_limiter::LogLimiter;

/// Why this side closed a connection, or saw it closed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CloseReason {
    /// The peer closed it in an orderly way.
    #[error("the peer closed")]
    PeerClosed,
    /// The socket broke.
    #[error("the connection broke: {0}")]
    Broken(std::io::ErrorKind),
    /// What came was not TLS, or not what is taken of it.
    #[error("{0}: a listener with TLS needs clients with security.protocol=SSL or SASL_SSL that trust its certificate")]
    Tls(String),
    /// The peer wanted something before it had proved who it is.
    #[error("{0} before SASL authentication completed: this listener needs clients with security.protocol=SASL_...")]
    NotProved(ApiKey),
    /// The peer took too long to prove who it is.
    #[error("SASL authentication did not complete within {0:?}")]
    SlowLogin(Duration),
    /// What was announced is no frame.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// A frame did not arrive in time.
    #[error("an incomplete request stalled for {0:?}: see request.frame.timeout.ms")]
    SlowFrame(Duration),
    /// `connections.max.idle.ms` passed without a request.
    #[error("idle")]
    Idle,
    /// The peer does not read its replies.
    #[error("replies were not read for {0:?}")]
    StalledReader(Duration),
    /// The frame holds no valid request.
    #[error("invalid request: {0}")]
    InvalidRequest(String),
    /// The API key is not known or not offered on this listener.
    #[error("API key {0} is not offered here")]
    UnknownApi(i16),
    /// The version of the API is not offered.
    #[error("version {version} of API key {key} is not offered")]
    UnsupportedVersion {
        /// API key.
        key: i16,
        /// Version asked for.
        version: i16,
    },
    /// A produce request with `acks=0` failed: closing is the only way to say so.
    #[error("produce with acks=0 failed: {0}")]
    UnacknowledgedProduceFailed(String),
    /// A reply could not be encoded: a fault of this node.
    #[error("a reply could not be encoded: {0}")]
    Encode(String),
    /// The node shuts down.
    #[error("the node shuts down")]
    Shutdown,
}

impl CloseReason {
    /// A short name: lines of the log are limited by it.
    pub fn label(&self) -> &'static str {
        match self {
            Self::PeerClosed => "peer_closed",
            Self::Broken(_) => "broken",
            Self::Tls(_) => "tls",
            Self::NotProved(_) => "not_proved",
            Self::SlowLogin(_) => "slow_login",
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

    /// What an operator should read about, if anything: a peer that misbehaves, not one that leaves.
    pub fn fault(&self) -> Option<Fault> {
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
pub enum Fault {
    /// What it sent was no request that can be answered.
    Protocol,
    /// It was too slow.
    Time,
}
