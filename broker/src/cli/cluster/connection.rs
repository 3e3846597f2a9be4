//! A broker connection for CLI commands, with one request in flight at a time.

use std::io;
use std::time::Duration;

use anyhow::{Context, bail};
use goatq_protocol::client::{ClientCodec, ResponseError};
use goatq_protocol::wire::Request;
use tokio::time::timeout;

use crate::net::client::{Client, ClientError};
use crate::net::transport::Transport;

/// Connect and request timeout. Longer than the broker's own timeout for the active controller.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(35);
/// Maximum response size.
const MAX_RESPONSE_BYTES: usize = 256 << 20;
const PLAINTEXT_ONLY_HINT: &str =
    "goatq commands require a PLAINTEXT listener; use Kafka's tools for TLS and SASL listeners";

/// A plaintext connection to one broker.
pub(super) struct Connection {
    client: Client,
    server: String,
}

impl Connection {
    /// Connects to the first reachable server in a comma-separated `host:port` list.
    pub(super) async fn open(servers: &str) -> anyhow::Result<Self> {
        let mut last_error = None;
        for server in servers.split(',').map(str::trim).filter(|server| !server.is_empty()) {
            let (host, port) = server.rsplit_once(':').with_context(|| format!("{server} is not host:port"))?;
            let port = port.parse().with_context(|| format!("{server} is not host:port"))?;
            let host = host.trim_start_matches('[').trim_end_matches(']');
            match timeout(REQUEST_TIMEOUT, Transport::System.connect(host, port)).await {
                Ok(Ok(stream)) => {
                    let codec = ClientCodec::new("goatq-cluster");
                    let client =
                        Client { stream, codec, read_timeout: REQUEST_TIMEOUT, max_response_bytes: MAX_RESPONSE_BYTES };
                    return Ok(Self { client, server: server.to_owned() });
                }
                Ok(Err(error)) => last_error = Some(anyhow::Error::new(error).context(server.to_owned())),
                Err(_) => last_error = Some(anyhow::anyhow!("timed out connecting to {server}")),
            }
        }
        Err(last_error
            .unwrap_or_else(|| anyhow::anyhow!("no bootstrap server specified"))
            .context("cannot connect to any broker"))
    }

    /// Sends a request and waits for the response.
    pub(super) async fn send<R: Request>(&mut self, request: &R, version: i16) -> anyhow::Result<R::Response> {
        let description = format!("{} request to {}", R::KEY, self.server);
        let response = timeout(REQUEST_TIMEOUT, self.exchange(request, version)).await;
        response.with_context(|| format!("{description}: timed out"))?.with_context(|| description)
    }

    async fn exchange<R: Request>(&mut self, request: &R, version: i16) -> anyhow::Result<R::Response> {
        match self.client.call(request, version).await {
            Err(ClientError::Io(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
                bail!(
                    "the broker closed the connection: unsupported request, or authentication required. {PLAINTEXT_ONLY_HINT}"
                )
            }
            Err(ClientError::Response(error @ ResponseError::Tls)) => bail!("{error}. {PLAINTEXT_ONLY_HINT}"),
            result => Ok(result?),
        }
    }
}
