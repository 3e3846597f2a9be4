//! The interface through which simulations replace the OS network.
//!
//! It needs only byte streams. Features of OS sockets (options, `sendfile`, file descriptors) stay in the parent module
//! and are skipped here.

use std::fmt;
use std::io;
use std::net::SocketAddr;

use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, BufReader};

/// A simulated network.
pub trait Network: Send + Sync + fmt::Debug + 'static {
    /// Listens on `address`.
    ///
    /// # Errors
    /// Fails in the same cases as binding a socket.
    fn bind(&self, address: SocketAddr) -> io::Result<Box<dyn NetworkListener>>;

    /// Connects to a host.
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Pipe>>;
}

/// A listener on a simulated network.
pub trait NetworkListener: Send + Sync + fmt::Debug + 'static {
    /// Returns the bound address, including the port chosen for port 0.
    fn address(&self) -> SocketAddr;

    /// Waits for the next connection. Cancel-safe.
    fn accept(&self) -> BoxFuture<'_, io::Result<Pipe>>;
}

/// The read half of a [`Pipe`]. Buffered, so that callers can wait for data without supplying a buffer.
pub(super) type PipeReader = BufReader<Box<dyn AsyncRead + Send + Unpin>>;
/// The write half of a [`Pipe`].
pub(super) type PipeWriter = Box<dyn AsyncWrite + Send + Unpin>;

/// A simulated connection.
pub struct Pipe {
    pub(super) peer: SocketAddr,
    pub(super) read: PipeReader,
    pub(super) write: PipeWriter,
}

impl Pipe {
    /// Creates a connection from its two halves.
    pub fn new(
        peer: SocketAddr,
        read: impl AsyncRead + Send + Unpin + 'static,
        write: impl AsyncWrite + Send + Unpin + 'static,
    ) -> Self {
        Self { peer, read: BufReader::new(Box::new(read)), write: Box::new(write) }
    }
}

impl fmt::Debug for Pipe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pipe").field("peer", &self.peer).finish_non_exhaustive()
    }
}
