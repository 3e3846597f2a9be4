//! TLS and SASL for all of the process's connections, from `--command-config`.

use std::path::Path;
use std::sync::OnceLock;

use anyhow::{Context, Result};
use goatq_security::client::ClientSecurity;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

pub(crate) type ReadHalf = Box<dyn AsyncRead + Unpin + Send + Sync>;
pub(crate) type WriteHalf = Box<dyn AsyncWrite + Unpin + Send + Sync>;

static SETTINGS: OnceLock<ClientSecurity> = OnceLock::new();

/// Loads a client properties file. Call it before the first connection.
pub(crate) fn configure(path: &Path) -> Result<()> {
    SETTINGS.set(ClientSecurity::from_file(path)?).ok().context("the client properties are already in use")
}

pub(crate) fn settings() -> &'static ClientSecurity {
    SETTINGS.get_or_init(ClientSecurity::plaintext)
}

/// Completes the TLS handshake, if the protocol has one, and splits the stream.
pub(crate) async fn encrypt(stream: TcpStream, host: &str) -> Result<(ReadHalf, WriteHalf)> {
    let Some((config, name)) = settings().tls_for(host)? else {
        let (read, write) = stream.into_split();
        return Ok((Box::new(read), Box::new(write)));
    };
    let stream = TlsConnector::from(config).connect(name, stream).await.context("TLS handshake failed")?;
    let (read, write) = tokio::io::split(stream);
    Ok((Box::new(read), Box::new(write)))
}
