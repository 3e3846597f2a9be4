//! A server under test and blocking connections to it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use goatq_launcher::peer::Peer;
use goatq_protocol::ApiKey;
use goatq_protocol::header::{RequestHeader, decode_response_header};
use goatq_protocol::message::{ApiVersionsRequest, SaslAuthenticateRequest, SaslHandshakeRequest};
use goatq_protocol::wire::{Request, VersionRange, Versioned, Writer};

/// The PLAIN password of the super user `admin` and of `guest`, who has no ACLs.
pub const PASSWORD: &str = "secret";
/// How long a server may take to respond, or to reach a state that is polled for.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Calls `is_done` with backoff until it returns true. Fails after 30 seconds.
pub fn poll(what: &str, is_done: impl FnMut() -> Result<bool>) -> Result<()> {
    ensure!(poll_for(TIMEOUT, is_done)?, "timed out waiting for {what}");
    Ok(())
}

/// Like [`poll`], but returns false after `timeout`.
pub(crate) fn poll_for(timeout: Duration, mut is_done: impl FnMut() -> Result<bool>) -> Result<bool> {
    let start = Instant::now();
    while !is_done()? {
        if start.elapsed() > timeout {
            return Ok(false);
        }
        std::thread::sleep((start.elapsed() / 2).clamp(Duration::from_millis(2), Duration::from_millis(500)));
    }
    Ok(true)
}

/// Kafka or goatQ.
#[derive(Debug)]
pub struct Server {
    pub(crate) name: &'static str,
    address: SocketAddr,
    pub(crate) advertised: BTreeMap<ApiKey, VersionRange>,
}

impl Server {
    /// Reads the API versions of the server whose SASL_PLAINTEXT listener is at `address`.
    pub(crate) fn attach(name: &'static str, address: SocketAddr) -> Result<Self> {
        let mut server = Self { name, address, advertised: BTreeMap::new() };
        for api in server.connect_admin()?.call(0, &ApiVersionsRequest::default())?.api_keys {
            let key = ApiKey::from_code(api.api_key).with_context(|| format!("{name} advertises unknown {api:?}"))?;
            server.advertised.insert(key, VersionRange::new(api.min_version, api.max_version));
        }
        Ok(server)
    }

    /// Opens a connection that has not authenticated.
    pub fn connect(&self) -> Result<Connection> {
        let Self { name, address, .. } = self;
        let peer = Peer::connect_with_timeout(*address, TIMEOUT);
        let peer = peer.with_context(|| format!("cannot connect to {name} at {address}"))?;
        Ok(Connection { server: name, peer, sent: Vec::new() })
    }

    /// Opens a connection as the super user.
    pub fn connect_admin(&self) -> Result<Connection> {
        let mut connection = self.connect()?;
        connection.call(1, &SaslHandshakeRequest { mechanism: "PLAIN".into() })?;
        connection.authenticate(format!("\0admin\0{PASSWORD}"))?;
        Ok(connection)
    }
}

/// A [`Peer`] that records what it sends. It neither translates ids nor compares responses.
#[derive(Debug)]
pub struct Connection {
    server: &'static str,
    peer: Peer,
    /// The API and version of each request so far. The index is the correlation id.
    pub(crate) sent: Vec<(ApiKey, i16)>,
}

impl Connection {
    /// Sends a request and returns the response. Fails if the server closes the connection.
    pub fn call<R: Request>(&mut self, version: i16, request: &R) -> Result<R::Response> {
        self.try_call(version, request)?.with_context(|| format!("{} disconnected on {}", self.server, R::KEY))
    }

    /// Sends a request and returns the response, or `None` if the server closes the connection.
    pub fn try_call<R: Request>(&mut self, version: i16, request: &R) -> Result<Option<R::Response>> {
        self.write_request(R::KEY, version, &request.to_bytes(version)?)?;
        Ok(self.read_response()?.map(|body| R::Response::from_bytes(body, version)).transpose()?)
    }

    /// Writes `payload` with a length prefix. If the server has closed the connection, the next read reports it.
    pub fn write_frame(&mut self, payload: &[u8]) -> Result<()> {
        let frame = [&u32::try_from(payload.len())?.to_be_bytes(), payload].concat();
        self.peer.write(&frame).with_context(|| format!("cannot write to {}", self.server))
    }

    /// Reads a length-prefixed frame, or returns `None` if the server closes the connection.
    pub fn read_frame(&mut self) -> Result<Option<Bytes>> {
        let request = self.sent.last().map_or("a frame", |(api, _)| api.name());
        self.peer.receive().with_context(|| format!("{} did not respond to {request}", self.server))
    }

    pub(crate) fn write_request(&mut self, api_key: ApiKey, api_version: i16, body: &[u8]) -> Result<()> {
        let (correlation_id, client_id) = (self.sent.len().try_into()?, Some("differential".into()));
        let mut header = Writer::new();
        RequestHeader { api_key, api_version, correlation_id, client_id }.encode(&mut header)?;
        self.sent.push((api_key, api_version));
        self.write_frame(&[&header.into_bytes()?, body].concat())
    }

    /// Reads the body of the response to the last request.
    pub(crate) fn read_response(&mut self) -> Result<Option<Bytes>> {
        let &(api, version) = self.sent.last().context("no request was sent")?;
        let Some(frame) = self.read_frame()? else { return Ok(None) };
        let (correlation_id, body) = decode_response_header(frame, api, version)?;
        ensure!(correlation_id == self.sent.len() as i32 - 1, "{} responded to a request before {api}", self.server);
        Ok(Some(body))
    }

    /// Sends a SASL token and returns the server's token.
    pub(crate) fn authenticate(&mut self, token: String) -> Result<String> {
        let response = self.call(2, &SaslAuthenticateRequest { auth_bytes: token.into() })?;
        ensure!(response.error_code == 0, "authentication with {} failed: {:?}", self.server, response.error_message);
        Ok(String::from_utf8(response.auth_bytes.into())?)
    }
}
