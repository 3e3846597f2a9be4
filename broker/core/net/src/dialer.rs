//! Secures an outgoing connection: the TLS handshake, then SASL authentication.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use goatq_protocol::client::ClientCodec;
use goatq_security::client::ClientSecurity;

use super::client::Client;
use super::transport::Stream;

/// Timeout for TLS and SASL together.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of a SASL response.
const MAX_RESPONSE_BYTES: usize = 512 << 10;

/// Encrypts and authenticates a new connection to `host`, as far as `security` requires.
///
/// # Errors
/// `PermissionDenied` if either side rejects the other's certificate or credentials.
pub async fn secure(stream: Stream, host: &str, security: &Arc<ClientSecurity>) -> io::Result<Stream> {
    let handshakes = async {
        let stream = match security.tls_for(host)? {
            Some((config, name)) => stream.start_tls(config, name).await.map_err(explain_tls_failure)?,
            None => stream,
        };
        let codec = ClientCodec::new("goatq");
        let mut client =
            Client { stream, codec, read_timeout: HANDSHAKE_TIMEOUT, max_response_bytes: MAX_RESPONSE_BYTES };
        client.authenticate(security, host, None).await?;
        Ok(client.stream)
    };
    let secured = tokio::time::timeout(HANDSHAKE_TIMEOUT, handshakes).await;
    secured.map_err(|_| io::Error::new(io::ErrorKind::TimedOut, "the TLS or SASL handshake timed out"))?
}

fn explain_tls_failure(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::InvalidData => {
            io::Error::new(io::ErrorKind::PermissionDenied, format!("TLS handshake failed: {error}"))
        }
        kind => io::Error::new(kind, format!("TLS handshake failed: {error}; check that the listener uses TLS")),
    }
}
