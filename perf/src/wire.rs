//! A minimal client: one connection with typed, pipelined requests.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use bytes::{Bytes, BytesMut};
use goatq_protocol::client::{ClientCodec, decode_correlated, response_length};
use goatq_protocol::message::{ApiVersionsRequest, ApiVersionsResponse};
use goatq_protocol::wire::{Request, VersionRange, Versioned};
use goatq_protocol::{ApiKey, ErrorCode, frame};
use goatq_security::client::{Renewal, RequestChannel};
use goatq_text::host_port::HostPort;
use goatq_text::typed;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::clock::within;
use crate::security::{self, ReadHalf, WriteHalf};

/// The maximum response size, far above any fetch.max.bytes.
const MAX_FRAME: usize = 1 << 30;
/// The buffer space reserved for a read of unknown size.
const READ_SIZE: usize = 64 * 1024;
/// How long a bootstrap server may take to accept a login, before the next one is tried.
const BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(5);

/// A connection that has completed the ApiVersions exchange.
pub(crate) struct Connection {
    pub(crate) versions: Versions,
    pub(crate) sender: Sender,
    pub(crate) receiver: Receiver,
}

/// The API versions that the broker supports.
#[derive(Debug, Clone, Default)]
pub(crate) struct Versions(BTreeMap<i16, VersionRange>);

/// The half that writes requests.
pub(crate) struct Sender {
    stream: WriteHalf,
    codec: ClientCodec,
    host: String,
    renewal: Option<Renewal>,
    /// Encoded requests waiting for the next flush.
    unsent: Vec<Bytes>,
    unsent_bytes: usize,
}

/// The half that reads responses.
pub(crate) struct Receiver {
    stream: ReadHalf,
    buffer: BytesMut,
}

impl Connection {
    /// Connects to the first of a list of brokers that responds.
    pub(crate) async fn open(addresses: &str) -> Result<Self> {
        let mut addresses = typed::addresses(addresses).map_err(anyhow::Error::msg)?;
        let last = addresses.pop().context("no address")?;
        for address in addresses {
            if let Ok(connection) = within(BOOTSTRAP_TIMEOUT, Box::pin(Self::open_one(&address))).await {
                return Ok(connection);
            }
        }
        Self::open_one(&last).await
    }

    async fn open_one(address: &HostPort) -> Result<Self> {
        let host = address.host.as_str();
        let stream =
            TcpStream::connect((host, address.port)).await.with_context(|| format!("connecting to {address}"))?;
        stream.set_nodelay(true)?;
        let (read, write) = security::encrypt(stream, host).await?;
        let codec = ClientCodec::new("goatq-perf");
        let sender =
            Sender { stream: write, codec, host: host.to_owned(), renewal: None, unsent: Vec::new(), unsent_bytes: 0 };
        let receiver = Receiver { stream: read, buffer: BytesMut::new() };
        let oldest = Versions([(ApiKey::ApiVersions.code(), VersionRange::new(0, 0))].into());
        let mut connection = Self { versions: oldest, sender, receiver };
        let response: ApiVersionsResponse = connection.call(&ApiVersionsRequest::default()).await?;
        check(response.error_code).context("ApiVersions")?;
        let ranges =
            response.api_keys.iter().map(|api| (api.api_key, VersionRange::new(api.min_version, api.max_version)));
        connection.versions = Versions(ranges.collect());
        connection.sender.authenticate(&mut connection.receiver).await?;
        Ok(connection)
    }

    /// Sends one request and waits for its response. No other request may be in flight.
    pub(crate) async fn call<R: Request>(&mut self, request: &R) -> Result<R::Response> {
        if self.sender.must_renew_session() {
            self.sender.authenticate(&mut self.receiver).await?;
        }
        let version = self.versions.of::<R>()?;
        let correlation_id = self.sender.send(request, version).await?;
        self.receiver.receive::<R>(correlation_id, version).await
    }
}

struct SaslChannel<'a> {
    sender: &'a mut Sender,
    receiver: &'a mut Receiver,
}

impl RequestChannel for SaslChannel<'_> {
    async fn round_trip<R: Request + Sync>(&mut self, request: &R, version: i16) -> io::Result<R::Response> {
        let correlation_id = self.sender.send(request, version).await.map_err(io::Error::other)?;
        self.receiver.receive::<R>(correlation_id, version).await.map_err(io::Error::other)
    }
}

impl Versions {
    /// Returns the highest version of a request that both sides support.
    pub(crate) fn of<R: Request>(&self) -> Result<i16> {
        let theirs =
            self.0.get(&R::KEY.code()).with_context(|| format!("the broker does not support {}", R::KEY.name()))?;
        let ours = <R as Versioned>::VERSIONS;
        let newest = ours.max.min(theirs.max);
        ensure!(newest >= ours.min.max(theirs.min), "no common version of {}", R::KEY.name());
        Ok(newest)
    }
}

impl Sender {
    /// Whether [`Sender::authenticate`] must precede the next request.
    pub(crate) fn must_renew_session(&self) -> bool {
        self.renewal.is_some_and(|renewal| renewal.is_due())
    }

    /// Opens or renews the SASL session, if the protocol has one. No request may be in flight.
    pub(crate) async fn authenticate(&mut self, receiver: &mut Receiver) -> Result<()> {
        let host = self.host.clone();
        let previous = self.renewal;
        let mut channel = SaslChannel { sender: self, receiver };
        self.renewal = Box::pin(security::settings().open_session(&mut channel, &host, previous)).await?;
        Ok(())
    }

    /// Writes a request and returns its correlation id.
    pub(crate) async fn send<R: Request>(&mut self, request: &R, version: i16) -> Result<i32> {
        let correlation_id = self.queue(request, version)?;
        self.flush().await?;
        Ok(correlation_id)
    }

    /// Queues a request for the next [`Sender::flush`] and returns its correlation id.
    pub(crate) fn queue<R: Request>(&mut self, request: &R, version: i16) -> Result<i32> {
        let chunks = self.codec.encode(request, version)?;
        self.unsent_bytes += chunks.iter().map(Bytes::len).sum::<usize>();
        self.unsent.extend(chunks);
        Ok(self.codec.correlation_id())
    }

    /// Returns the number of queued bytes.
    pub(crate) fn unsent_bytes(&self) -> usize {
        self.unsent_bytes
    }

    /// Writes the queued requests.
    pub(crate) async fn flush(&mut self) -> Result<()> {
        let mut slices: Vec<IoSlice<'_>> = self.unsent.iter().map(|chunk| IoSlice::new(chunk)).collect();
        let mut remaining = &mut slices[..];
        while !remaining.is_empty() {
            let written = self.stream.write_vectored(remaining).await.context("sending")?;
            ensure!(written > 0, "sending: the socket accepted no bytes");
            IoSlice::advance_slices(&mut remaining, written);
        }
        self.stream.flush().await.context("sending")?;
        self.unsent.clear();
        self.unsent_bytes = 0;
        Ok(())
    }
}

impl Receiver {
    /// Reads the next response, which must have this correlation id.
    pub(crate) async fn receive<R: Request>(&mut self, correlation_id: i32, version: i16) -> Result<R::Response> {
        let frame = self.next_frame().await.with_context(|| format!("waiting for the {} response", R::KEY.name()))?;
        Ok(decode_correlated(frame, correlation_id, version)?)
    }

    async fn next_frame(&mut self) -> Result<Bytes> {
        let prefix = loop {
            if let Some(prefix) = self.buffer.first_chunk::<4>() {
                break *prefix;
            }
            self.fill(READ_SIZE).await?;
        };
        let length = response_length(prefix, MAX_FRAME)?;
        let end = frame::PREFIX_LEN + length;
        while self.buffer.len() < end {
            // Read a large response into one buffer, reserving only its remaining size.
            let missing = end - self.buffer.len();
            self.fill(missing.max(READ_SIZE.saturating_sub(self.buffer.len()))).await?;
        }
        let mut frame = self.buffer.split_to(end).freeze();
        Ok(frame.split_off(frame::PREFIX_LEN))
    }

    async fn fill(&mut self, additional: usize) -> Result<()> {
        self.buffer.reserve(additional);
        match self.stream.read_buf(&mut self.buffer).await? {
            0 => bail!("the broker closed the connection"),
            _ => Ok(()),
        }
    }
}

/// Converts a non-zero error code into an error with Kafka's name for it.
pub(crate) fn check(code: i16) -> Result<()> {
    match ErrorCode::from_code(code) {
        Some(code) if code.is_none() => Ok(()),
        _ => Err(anyhow!("{}", error_name(code))),
    }
}

/// Returns Kafka's name for an error code.
pub(crate) fn error_name(code: i16) -> String {
    ErrorCode::from_code(code).map_or_else(|| format!("error {code}"), |code| code.name().to_owned())
}
