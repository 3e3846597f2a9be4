//! Accepts the connections of every HTTP port: the console's, the schema registry's and that of the SQS API.
//!
//! The number of connections is bounded here. Each server bounds their time and buffers, including the TLS handshake.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use goatq_runtime::connection_table::{ConnectionTable, Slot};
use goatq_runtime::telemetry::log_limiter::{SharedLogLimiter, log_limited};
use rustls::pki_types::CertificateDer;
use tokio_rustls::TlsAcceptor;

use super::certificates::ListenerTls;
use super::transport::{ByteStream, Incoming, Listener};

/// Backoff after a failed accept, for example when out of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(200);

pub struct HttpPort {
    pub listener: Listener,
    table: Arc<ConnectionTable>,
    log_limiter: SharedLogLimiter,
}

impl HttpPort {
    pub fn new(listener: Listener, table: Arc<ConnectionTable>) -> Self {
        Self { listener, table, log_limiter: SharedLogLimiter::default() }
    }

    /// Waits for a connection and admits it, in place of another if the port is full. Cancel-safe.
    pub async fn accept(&self) -> (Incoming, Slot) {
        loop {
            match self.listener.accept().await {
                Ok(incoming) => {
                    let slot = self.table.admit(incoming.peer.ip());
                    return (incoming, slot);
                }
                Err(error) => {
                    let address = self.listener.address();
                    log_limited!(self.log_limiter, warn, %address, %error, "an HTTP port failed to accept a connection; retrying");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
    }
}

/// A connection that is ready for its first request.
pub struct Opened {
    pub stream: Box<dyn ByteStream>,
    /// The client's verified chain, if it sent one.
    pub certificates: Option<Vec<CertificateDer<'static>>>,
}

/// Registers the connection with the current runtime, and runs the TLS handshake if the port uses TLS.
pub async fn open(incoming: Incoming, tls: Option<&ListenerTls>) -> io::Result<Opened> {
    let peer = incoming.peer;
    let stream = incoming.attach()?.into_byte_stream()?;
    let Some(tls) = tls else { return Ok(Opened { stream, certificates: None }) };
    let stream = TlsAcceptor::from(tls.context.config()).accept(stream).await.inspect_err(|error| {
        tls.failed_handshakes.add(1);
        tracing::debug!(%peer, %error, "TLS handshake failed on an HTTP port");
    })?;
    let certificates = stream.get_ref().1.peer_certificates().map(<[_]>::to_vec);
    Ok(Opened { stream: Box::new(stream), certificates })
}
