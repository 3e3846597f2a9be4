//! TLS and SASL for connections: from `--command-config`, or from the `config=` of one cluster.

use std::path::Path;
use std::sync::{Arc, OnceLock};

use anyhow::{Context, Result};
use goatq_security::client::ClientSecurity;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

pub(crate) type ReadHalf = Box<dyn AsyncRead + Unpin + Send + Sync>;
pub(crate) type WriteHalf = Box<dyn AsyncWrite + Unpin + Send + Sync>;

static SETTINGS: OnceLock<Arc<ClientSecurity>> = OnceLock::new();

tokio::task_local! {
    static CLUSTER_SETTINGS: Arc<ClientSecurity>;
}

/// Loads a client properties file. Call it before the first connection.
pub(crate) fn configure(path: &Path) -> Result<()> {
    SETTINGS.set(ClientSecurity::from_file(path)?.into()).ok().context("the client properties are already in use")
}

/// Returns the settings of the enclosing [`scope`], or else those of `--command-config`.
pub(crate) fn settings() -> Arc<ClientSecurity> {
    CLUSTER_SETTINGS.try_with(Arc::clone).unwrap_or_else(|_| Arc::clone(SETTINGS.get_or_init(Arc::default)))
}

/// Runs `work` with one cluster's settings. A task or thread that it starts needs its own scope.
pub(crate) fn scope<F: Future>(settings: &Arc<ClientSecurity>, work: F) -> impl Future<Output = F::Output> {
    CLUSTER_SETTINGS.scope(Arc::clone(settings), Box::pin(work))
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
