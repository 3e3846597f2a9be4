//! The client's side of SaslHandshake and SaslAuthenticate.

use std::io::{self, ErrorKind};
use std::time::Duration;

use bytes::Bytes;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::sasl_authenticate::SaslAuthenticateRequest;
use goatq_protocol::message::sasl_handshake::SaslHandshakeRequest;
use goatq_protocol::wire::Request;

use super::ClientSecurity;
use crate::sasl::SaslError;

/// The version of both requests. Kafka has served it since 2.2, so no ApiVersions request is needed.
const VERSION: i16 = 1;
/// Maximum SaslAuthenticate requests in one exchange. GSSAPI needs the most, three.
const MAX_ROUND_TRIPS: usize = 16;

/// A connection on which no other request is in flight.
pub trait RequestChannel: Send {
    /// Sends a request and waits for its response.
    fn round_trip<R: Request + Sync>(
        &mut self,
        request: &R,
        version: i16,
    ) -> impl Future<Output = io::Result<R::Response>> + Send;
}

impl ClientSecurity {
    /// Authenticates to `host`, if the protocol has SASL. Returns the session's lifetime if the broker limits it
    /// (KIP-368). Must be called on a Tokio runtime.
    ///
    /// # Errors
    /// `PermissionDenied` if either side rejects the other, or the channel's error.
    pub(crate) async fn authenticate(
        &self,
        channel: &mut impl RequestChannel,
        host: &str,
    ) -> io::Result<Option<Duration>> {
        let Some(credentials) = &self.sasl else { return Ok(None) };
        Box::pin(credentials.prepare(Some(host))).await.map_err(to_io_error)?;
        select_mechanism(channel, credentials.mechanism()).await?;
        let mut exchange = credentials.start(host).map_err(to_io_error)?;
        let mut challenge = Bytes::new();
        let mut lifetime_ms = 0;
        for _ in 0..MAX_ROUND_TRIPS {
            // A step may derive a key, or read a file.
            let token;
            (token, exchange) = tokio::task::spawn_blocking(move || (exchange.step(&challenge), exchange)).await?;
            let Some(token) = token.map_err(to_io_error)? else {
                return Ok(u64::try_from(lifetime_ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis));
            };
            let response = channel.round_trip(&SaslAuthenticateRequest { auth_bytes: token.into() }, VERSION).await?;
            if response.error_code != 0 {
                return Err(rejected(response.error_message.as_deref().unwrap_or("the broker gave no reason")));
            }
            (challenge, lifetime_ms) = (response.auth_bytes, response.session_lifetime_ms);
        }
        Err(rejected("the broker does not end the exchange"))
    }

    /// Waits until there is a valid bearer token, if the mechanism needs one. A broker limits the time for a login, so
    /// a command calls this before it connects.
    pub async fn await_token(&self) -> Result<(), SaslError> {
        let Some(credentials) = &self.sasl else { return Ok(()) };
        credentials.prepare(None).await
    }
}

async fn select_mechanism(channel: &mut impl RequestChannel, mechanism: &str) -> io::Result<()> {
    let response = channel.round_trip(&SaslHandshakeRequest { mechanism: mechanism.into() }, VERSION).await?;
    match ErrorCode::from_code(response.error_code) {
        Some(ErrorCode::None) => Ok(()),
        Some(ErrorCode::UnsupportedSaslMechanism) => {
            Err(rejected(&format!("the listener does not enable {mechanism}, only {}", response.mechanisms.join(", "))))
        }
        _ => Err(rejected("the listener does not use SASL; check security.protocol")),
    }
}

fn rejected(reason: &str) -> io::Error {
    io::Error::new(ErrorKind::PermissionDenied, format!("SASL authentication failed: {}", reason.escape_debug()))
}

fn to_io_error(error: SaslError) -> io::Error {
    let kind = if matches!(error, SaslError::Unavailable(_)) { ErrorKind::Other } else { ErrorKind::PermissionDenied };
    io::Error::new(kind, error)
}
