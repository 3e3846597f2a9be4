//! A raw Kafka protocol connection that gives tests full control over the bytes.

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, bail};
use bytes::Bytes;
use goatq_protocol::client::{decode_correlated, response_length};
use goatq_protocol::frame::encode_request;
use goatq_protocol::wire::{Request, Response};

/// Longer than any response should take, but short enough to fail a hung test promptly.
const IO_TIMEOUT: Duration = Duration::from_secs(20);
/// The correlation id used by [`Peer::request`].
const CORRELATION_ID: i32 = 7;
const MAX_RESPONSE_BYTES: usize = 1 << 30;

/// One raw connection.
#[derive(Debug)]
pub struct Peer {
    stream: TcpStream,
}

impl Peer {
    /// Opens a connection.
    ///
    /// # Errors
    /// Fails if it cannot connect.
    pub fn connect(address: SocketAddr) -> std::io::Result<Self> {
        Self::connect_with_timeout(address, IO_TIMEOUT)
    }

    /// Opens a connection with a timeout on connecting, reads and writes.
    ///
    /// # Errors
    /// Fails if it cannot connect in time.
    pub fn connect_with_timeout(address: SocketAddr, timeout: Duration) -> std::io::Result<Self> {
        let stream = TcpStream::connect_timeout(&address, timeout)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        stream.set_nodelay(true)?;
        Ok(Self { stream })
    }

    /// The socket.
    pub fn stream(&self) -> &TcpStream {
        &self.stream
    }

    /// Writes all bytes, ignoring a close by the other side.
    ///
    /// # Errors
    /// Fails on any other socket error.
    pub fn write(&mut self, bytes: &[u8]) -> anyhow::Result<()> {
        match self.stream.write_all(bytes) {
            Err(error) if !matches!(error.kind(), ErrorKind::ConnectionReset | ErrorKind::BrokenPipe) => {
                Err(error.into())
            }
            _ => Ok(()),
        }
    }

    /// Shuts down the write side.
    ///
    /// # Errors
    /// Fails on a socket error.
    pub fn finish(&mut self) -> anyhow::Result<()> {
        Ok(self.stream.shutdown(Shutdown::Write)?)
    }

    /// Whether the other side has closed the connection.
    ///
    /// # Errors
    /// Fails on a socket error.
    pub fn is_closed(&mut self) -> anyhow::Result<bool> {
        self.stream.set_nonblocking(true)?;
        let peeked = self.stream.peek(&mut [0]);
        self.stream.set_nonblocking(false)?;
        match peeked {
            Ok(len) => Ok(len == 0),
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(false),
            Err(_) => Ok(true),
        }
    }

    /// Reads the next frame without its length prefix. Returns `None` if the connection closes.
    ///
    /// # Errors
    /// Fails on timeout or if the connection closes mid-frame.
    pub fn receive(&mut self) -> anyhow::Result<Option<Bytes>> {
        let mut size = [0; 4];
        let Some(()) = self.fill(&mut size)? else { return Ok(None) };
        let mut frame = vec![0; response_length(size, MAX_RESPONSE_BYTES)?];
        self.fill(&mut frame)?.context("connection closed mid-frame")?;
        Ok(Some(frame.into()))
    }

    fn fill(&mut self, buffer: &mut [u8]) -> anyhow::Result<Option<()>> {
        match self.stream.read_exact(buffer) {
            Ok(()) => Ok(Some(())),
            Err(error) => match error.kind() {
                ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => Ok(None),
                ErrorKind::WouldBlock | ErrorKind::TimedOut => bail!("timed out waiting for a response or close"),
                _ => Err(error.into()),
            },
        }
    }

    /// Sends a request without waiting for the response.
    ///
    /// # Errors
    /// Fails on a socket error or an unsupported version.
    pub fn send<R: Request>(&mut self, correlation_id: i32, request: &R, version: i16) -> anyhow::Result<()> {
        let frame = encode_request(correlation_id, Some(&"goatq-test".into()), request, version)?;
        self.write(&frame.concat())
    }

    /// Reads the response with this correlation id. Returns `None` if the connection closes.
    ///
    /// # Errors
    /// Fails on timeout or an unexpected response.
    pub fn read_response<R: Response>(&mut self, correlation_id: i32, version: i16) -> anyhow::Result<Option<R>> {
        let Some(frame) = self.receive()? else { return Ok(None) };
        Ok(Some(decode_correlated(frame, correlation_id, version)?))
    }

    /// Sends a request and returns its response, or `None` if the connection closes.
    ///
    /// # Errors
    /// See [`Peer::send`] and [`Peer::read_response`].
    pub fn request<R: Request>(&mut self, request: &R, version: i16) -> anyhow::Result<Option<R::Response>> {
        self.send(CORRELATION_ID, request, version)?;
        self.read_response(CORRELATION_ID, version)
    }

    /// Sends a request and returns its response.
    ///
    /// # Errors
    /// Fails like [`Peer::request`], and if the connection closes.
    pub fn call<R: Request>(&mut self, request: &R, version: i16) -> anyhow::Result<R::Response> {
        self.request(request, version)?.with_context(|| format!("the server disconnected on {}", R::KEY))
    }
}
