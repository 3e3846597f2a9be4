//! One connection to a broker, for commands: a request at a time.

use std::io;
use std::time::Duration;

use anyhow::{Context, bail};
use goatq_protocol::client::{ClientCodec, ResponseError};
use goatq_protocol::wire::Request;
use tokio::time::timeout;

use crate::net::client::{Client, ClientError};
use crate::net::transport::Transport;

/// How long connecting and an answer may take. Longer than a broker waits for the active controller.
const PATIENCE: Duration = Duration::from_secs(35);
/// Longest answer that is read.
const MAX_ANSWER: usize = 256 << 20;
const OPEN_ONLY: &str = "goatq's own commands need a listener without TLS and SASL; Kafka's tools work on all of them";

/// See the module.
pub(super) struct Connection {
    client: Client,
    server: String,
}

impl Connection {
    /// Connects to the first of several `host:port` that answers.
    pub(super) async fn open(servers: &str) -> anyhow::Result<Self> {
        let mut last = None;
        for server in servers.split(',').map(str::trim).filter(|server| !server.is_empty()) {
            let (host, port) = server.rsplit_once(':').with_context(|| format!("{server} is not host:port"))?;
            let port = port.parse().with_context(|| format!("{server} is not host:port"))?;
            let host = host.trim_start_matches('[').trim_end_matches(']');
            match timeout(PATIENCE, Transport::System.connect(host, port)).await {
                Ok(Ok(stream)) => {
                    let codec = ClientCodec::new("goatq-cluster");
                    let client = Client { stream, codec, read_timeout: PATIENCE, max_response_bytes: MAX_ANSWER };
                    return Ok(Self { client, server: server.to_owned() });
                }
                Ok(Err(error)) => last = Some(anyhow::Error::new(error).context(server.to_owned())),
                Err(_) => last = Some(anyhow::anyhow!("{server} does not answer")),
            }
        }
        Err(last.unwrap_or_else(|| anyhow::anyhow!("no server is given")).context("no broker is reached"))
    }

    /// Asks, and waits for the answer.
    pub(super) async fn ask<R: Request>(&mut self, request: &R, version: i16) -> anyhow::Result<R::Response> {
        let about = format!("{} of {}", R::KEY, self.server);
        let answer = timeout(PATIENCE, self.exchange(request, version)).await;
        answer.with_context(|| format!("{about}: no answer in time"))?.with_context(|| about)
    }

    async fn exchange<R: Request>(&mut self, request: &R, version: i16) -> anyhow::Result<R::Response> {
        match self.client.call(request, version).await {
            Err(ClientError::Io(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
                bail!("the broker closed the connection: unsupported request, or authentication required. {OPEN_ONLY}")
            }
            Err(ClientError::Response(error @ ResponseError::Tls)) => bail!("{error}. {OPEN_ONLY}"),
            result => Ok(result?),
        }
    }
}
