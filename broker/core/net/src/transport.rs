//! The only module that touches sockets.
//!
//! Higher layers see a [`Listener`] that yields [`Incoming`] sockets, and a [`Stream`] with a read and a write half.
//! Both come from a [`Transport`]: the operating system, or a simulated [`Network`].

mod simulated;
mod tls;

use std::io::{self, IoSlice};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::{AsRawFd, BorrowedFd, RawFd};
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
#[cfg(target_os = "linux")]
use rustix::io::Errno;
#[cfg(target_os = "linux")]
use rustix::net::SendFlags;
use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;
pub use simulated::{Network, NetworkListener, Pipe};
use simulated::{PipeReader, PipeWriter};
use socket2::{Domain, Protocol, SockRef, Socket, TcpKeepalive, Type};
use tls::{Session, TlsSocket};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, Interest};
use tokio::net::tcp::{ReadHalf, WriteHalf};

/// Socket options for a listener and the sockets it accepts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SocketConfig {
    /// The listen backlog, which the kernel may cap.
    pub backlog: u32,
    /// Send buffer size in bytes; `None` lets the kernel autotune it.
    pub send_buffer: Option<usize>,
    /// Receive buffer size in bytes; `None` lets the kernel autotune it.
    pub receive_buffer: Option<usize>,
}

impl Default for SocketConfig {
    fn default() -> Self {
        Self { backlog: 4096, send_buffer: None, receive_buffer: None }
    }
}

/// Creates sockets. Clones refer to the same network.
#[derive(Debug, Clone, Default)]
pub enum Transport {
    /// The operating system's network.
    #[default]
    System,
    /// A simulated network.
    StandIn(Arc<dyn Network>),
}

/// A listening socket.
#[derive(Debug)]
pub struct Listener {
    inner: Listening,
    address: SocketAddr,
    /// The TLS config for accepted OS sockets.
    tls: Option<Arc<ServerConfig>>,
}

#[derive(Debug)]
enum Listening {
    Socket(tokio::net::TcpListener),
    Simulated(Box<dyn NetworkListener>),
}

/// An accepted socket that is not registered with a runtime yet.
#[derive(Debug)]
pub struct Incoming {
    inner: Detached,
    /// Address of the peer.
    pub peer: SocketAddr,
}

#[derive(Debug)]
enum Detached {
    Socket(std::net::TcpStream),
    Tls(std::net::TcpStream, Box<Session>),
    Pipe(Pipe),
}

/// A connected socket registered with a runtime.
#[derive(Debug)]
pub struct Stream {
    inner: Connected,
    /// Set on an outgoing connection whose SASL session expires.
    pub sasl_session: Option<Box<SaslSession>>,
}

/// When and how a client authenticates again.
#[derive(Debug)]
pub struct SaslSession {
    pub(crate) security: Arc<goatq_security::client::ClientSecurity>,
    pub(crate) host: String,
    pub renewal: goatq_security::client::Renewal,
}

#[derive(Debug)]
enum Connected {
    Socket(tokio::net::TcpStream),
    Tls(TlsSocket),
    Pipe(Pipe),
}

/// The read half of a [`Stream`].
pub struct ReadSide<'a>(Reading<'a>);

enum Reading<'a> {
    Socket(ReadHalf<'a>),
    Tls(&'a TlsSocket),
    Pipe(&'a mut PipeReader),
}

/// The write half of a [`Stream`].
pub struct WriteSide<'a>(Writing<'a>);

enum Writing<'a> {
    Socket(WriteHalf<'a>),
    Tls(&'a TlsSocket),
    Pipe(&'a mut PipeWriter),
}

impl Transport {
    /// Binds `address` and listens. Needs a runtime.
    ///
    /// # Errors
    /// Fails if the address is in use, not local, or not permitted.
    pub fn bind(&self, address: SocketAddr, config: &SocketConfig) -> io::Result<Listener> {
        match self {
            Self::System => Listener::bind_system(address, config),
            Self::StandIn(network) => {
                let simulated = network.bind(address)?;
                Ok(Listener { address: simulated.address(), inner: Listening::Simulated(simulated), tls: None })
            }
        }
    }

    /// Connects to one of a host's addresses on the current runtime. Resolves the name on every call, because its
    /// address may have changed.
    ///
    /// # Errors
    /// Fails if the name does not resolve or no address is reachable.
    pub async fn connect(&self, host: &str, port: u16) -> io::Result<Stream> {
        self.connect_within(host, port, Duration::MAX).await
    }

    /// Like [`Self::connect`], with a timeout for each address. Only the resolver's own timeouts limit the lookup.
    pub async fn connect_within(&self, host: &str, port: u16, limit: Duration) -> io::Result<Stream> {
        let timed_out = |_| io::Error::new(io::ErrorKind::TimedOut, "connection attempt timed out");
        if let Self::StandIn(network) = self {
            let pipe = tokio::time::timeout(limit, network.connect(host, port)).await.map_err(timed_out)??;
            return Ok(Stream::new(Connected::Pipe(pipe)));
        }
        let mut last_error = io::Error::new(io::ErrorKind::InvalidInput, "the name has no address");
        for address in goatq_security::names::resolve(host, port).await? {
            match tokio::time::timeout(limit, tokio::net::TcpStream::connect(address)).await.map_err(timed_out) {
                Ok(Ok(socket)) => return socket.set_nodelay(true).map(|()| Stream::new(Connected::Socket(socket))),
                Ok(Err(error)) | Err(error) => last_error = error,
            }
        }
        Err(last_error)
    }
}

/// Binds a TCP listener. As in Java, `0.0.0.0` and `::` both accept IPv4 and IPv6 clients where the system can.
/// Returns the listener and `address` with the bound port.
fn listen(mut address: SocketAddr, config: &SocketConfig) -> io::Result<(tokio::net::TcpListener, SocketAddr)> {
    let listener = if address.ip() == Ipv4Addr::UNSPECIFIED {
        bind_socket((Ipv6Addr::UNSPECIFIED, address.port()).into(), config).or_else(|error| {
            bind_socket(address, config).inspect(|_| tracing::info!(%address, %error, "listening on IPv4 only"))
        })?
    } else {
        bind_socket(address, config)?
    };
    address.set_port(listener.local_addr()?.port());
    Ok((listener, address))
}

fn bind_socket(address: SocketAddr, config: &SocketConfig) -> io::Result<tokio::net::TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    if address.is_ipv6() && address.ip().is_unspecified() {
        socket.set_only_v6(false)?;
    }
    // Accepted sockets inherit the buffer sizes. Setting them after the handshake would be too late for window scaling.
    if let Some(bytes) = config.send_buffer {
        socket.set_send_buffer_size(bytes)?;
    }
    if let Some(bytes) = config.receive_buffer {
        socket.set_recv_buffer_size(bytes)?;
    }
    socket.bind(&address.into())?;
    socket.listen(i32::try_from(config.backlog).unwrap_or(i32::MAX))?;
    tokio::net::TcpListener::from_std(socket.into())
}

impl Listener {
    fn bind_system(address: SocketAddr, config: &SocketConfig) -> io::Result<Self> {
        let (inner, address) = listen(address, config)?;
        Ok(Self { inner: Listening::Socket(inner), address, tls: None })
    }

    /// Enables TLS on accepted connections if a config is given.
    #[must_use]
    pub(crate) fn with_tls(self, tls: Option<Arc<ServerConfig>>) -> Self {
        Self { tls, ..self }
    }

    /// Returns the bound address, including the port that the kernel chose for port 0.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Waits for the next connection. Cancel-safe.
    ///
    /// # Errors
    /// Fails if the connection was reset before it was accepted or file descriptors ran out. The listener remains
    /// usable.
    pub(crate) async fn accept(&self) -> io::Result<Incoming> {
        match &self.inner {
            Listening::Socket(listener) => {
                let (stream, mut peer) = listener.accept().await?;
                // A dual-stack socket reports IPv4 clients as ::ffff:a.b.c.d, which per-address limits would not match.
                peer.set_ip(peer.ip().to_canonical());
                let stream = stream.into_std()?;
                let inner = match &self.tls {
                    Some(config) => Detached::Tls(stream, Session::new(Arc::clone(config))?),
                    None => Detached::Socket(stream),
                };
                Ok(Incoming { inner, peer })
            }
            Listening::Simulated(simulated) => {
                let pipe = simulated.accept().await?;
                Ok(Incoming { peer: pipe.peer, inner: Detached::Pipe(pipe) })
            }
        }
    }
}

impl Incoming {
    /// Returns the number of the socket's descriptor, unless the network is simulated.
    pub(crate) fn descriptor(&self) -> Option<RawFd> {
        let (Detached::Socket(socket) | Detached::Tls(socket, _)) = &self.inner else { return None };
        Some(socket.as_raw_fd())
    }

    /// Starts the server's side of TLS on an OS socket.
    pub(super) fn with_tls(self, config: Arc<ServerConfig>) -> io::Result<Self> {
        let Detached::Socket(socket) = self.inner else { return Err(io::ErrorKind::Unsupported.into()) };
        Ok(Self { inner: Detached::Tls(socket, Session::new(config)?), peer: self.peer })
    }

    /// Registers the socket with the current runtime.
    ///
    /// # Errors
    /// Fails on a socket error or if the runtime cannot register the socket.
    pub(crate) fn attach(self) -> io::Result<Stream> {
        let (stream, session) = match self.inner {
            Detached::Socket(stream) => (stream, None),
            Detached::Tls(stream, session) => (stream, Some(session)),
            Detached::Pipe(pipe) => return Ok(Stream::new(Connected::Pipe(pipe))),
        };
        stream.set_nodelay(true)?;
        let keepalive = TcpKeepalive::new().with_time(Duration::from_secs(120));
        let socket = SockRef::from(&stream);
        socket.set_tcp_keepalive(&keepalive)?;
        let socket = tokio::net::TcpStream::from_std(stream)?;
        let inner = match session {
            Some(session) => Connected::Tls(TlsSocket::new(socket, session)),
            None => Connected::Socket(socket),
        };
        Ok(Stream::new(inner))
    }
}

/// A connection for a library that reads and writes by itself.
pub trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for T {}

impl Stream {
    /// Hands the connection to a library.
    ///
    /// # Errors
    /// Fails if the connection already uses TLS.
    pub(crate) fn into_byte_stream(self) -> io::Result<Box<dyn ByteStream>> {
        match self.inner {
            Connected::Socket(socket) => Ok(Box::new(socket)),
            Connected::Pipe(pipe) => Ok(Box::new(tokio::io::join(pipe.read, pipe.write))),
            Connected::Tls(_) => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    /// Completes the TLS handshake and returns the peer's verified certificate, if it sent one.
    pub(super) async fn finish_handshake(&mut self) -> io::Result<Option<CertificateDer<'static>>> {
        let Connected::Tls(socket) = &self.inner else { return Err(io::ErrorKind::Unsupported.into()) };
        socket.finish_handshake().await
    }

    /// Deregisters the socket so that another runtime can attach it. Unread data is preserved.
    ///
    /// # Errors
    /// Fails on a socket error.
    pub(crate) fn detach(self) -> io::Result<Incoming> {
        match self.inner {
            Connected::Socket(stream) => {
                let peer = stream.peer_addr()?;
                Ok(Incoming { inner: Detached::Socket(stream.into_std()?), peer })
            }
            Connected::Tls(stream) => {
                let (socket, session) = stream.into_parts();
                let peer = socket.peer_addr()?;
                Ok(Incoming { inner: Detached::Tls(socket.into_std()?, session), peer })
            }
            Connected::Pipe(pipe) => Ok(Incoming { peer: pipe.peer, inner: Detached::Pipe(pipe) }),
        }
    }

    fn new(inner: Connected) -> Self {
        Self { inner, sasl_session: None }
    }

    /// Runs the client's side of the TLS handshake on a new connection.
    pub(super) async fn start_tls(
        self,
        config: Arc<rustls::ClientConfig>,
        name: rustls::pki_types::ServerName<'static>,
    ) -> io::Result<Self> {
        let Connected::Socket(socket) = self.inner else { return Err(io::ErrorKind::Unsupported.into()) };
        Ok(Self::new(Connected::Tls(TlsSocket::connect(socket, config, name).await?)))
    }

    /// Makes dropping the stream reset the connection and discard unsent data.
    pub fn abandon(&self) {
        let socket = match &self.inner {
            Connected::Socket(socket) | Connected::Tls(TlsSocket { socket, .. }) => Some(socket),
            Connected::Pipe(_) => None,
        };
        if let Some(socket) = socket {
            // If this fails, the socket is already broken.
            let _ = SockRef::from(socket).set_linger(Some(Duration::ZERO));
        }
    }

    /// Splits the stream into halves, for use by one task.
    pub fn split(&mut self) -> (ReadSide<'_>, WriteSide<'_>) {
        match &mut self.inner {
            Connected::Socket(socket) => {
                let (read, write) = socket.split();
                (ReadSide(Reading::Socket(read)), WriteSide(Writing::Socket(write)))
            }
            Connected::Tls(socket) => (ReadSide(Reading::Tls(socket)), WriteSide(Writing::Tls(socket))),
            Connected::Pipe(pipe) => {
                (ReadSide(Reading::Pipe(&mut pipe.read)), WriteSide(Writing::Pipe(&mut pipe.write)))
            }
        }
    }
}

impl ReadSide<'_> {
    /// Waits for data or EOF without needing a buffer. Cancel-safe.
    ///
    /// # Errors
    /// Fails on a socket error.
    pub(crate) async fn readable(&mut self) -> io::Result<()> {
        match &mut self.0 {
            Reading::Socket(socket) => socket.readable().await,
            Reading::Tls(socket) => socket.readable().await,
            Reading::Pipe(pipe) => pipe.fill_buf().await.map(|_| ()),
        }
    }

    /// Reads available data into the spare capacity of `buffer`; 0 means EOF. Cancel-safe.
    ///
    /// # Errors
    /// Fails on a socket error.
    pub async fn read(&mut self, buffer: &mut BytesMut) -> io::Result<usize> {
        match &mut self.0 {
            Reading::Socket(socket) => socket.read_buf(buffer).await,
            Reading::Tls(socket) => socket.read(buffer).await,
            Reading::Pipe(pipe) => pipe.read_buf(buffer).await,
        }
    }
}

impl WriteSide<'_> {
    /// Writes as much of `slices` as the socket accepts and returns the byte count. Cancel-safe if the caller retries
    /// with the same bytes.
    ///
    /// # Errors
    /// Fails on a socket error.
    pub async fn write(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match &mut self.0 {
            Writing::Socket(socket) => socket.write_vectored(slices).await,
            Writing::Tls(socket) => socket.write(slices).await,
            Writing::Pipe(pipe) => pipe.write_vectored(slices).await,
        }
    }

    /// Writes slices that directly precede file data, letting the kernel hold back a partial packet (`MSG_MORE`).
    /// Cancel-safe.
    ///
    /// # Errors
    /// Fails on a socket error.
    pub(crate) async fn write_before_file(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let Some(socket) = self.socket() else { return self.write(slices).await };
        #[cfg(target_os = "linux")]
        let flags = i32::try_from(SendFlags::MORE.bits()).unwrap_or(0);
        #[cfg(not(target_os = "linux"))]
        let flags = 0;
        socket.async_io(Interest::WRITABLE, || SockRef::from(socket).send_vectored_with_flags(slices, flags)).await
    }

    /// Waits until the socket is writable. Cancel-safe.
    ///
    /// # Errors
    /// Fails on a socket error.
    pub(crate) async fn writable(&mut self) -> io::Result<()> {
        match self.socket() {
            Some(socket) => socket.writable().await,
            None => Ok(()),
        }
    }

    /// Sends up to `len` bytes of a file from `position` with `sendfile`. Returns `None` if the socket is full. Blocks
    /// while the file is read, so the data should be in the page cache.
    ///
    /// # Errors
    /// Fails on a socket error, a read error or end of file, or if the stream is not a plain OS socket.
    #[cfg(target_os = "linux")]
    pub(crate) fn try_send_file(&self, file: BorrowedFd<'_>, position: u64, len: usize) -> io::Result<Option<usize>> {
        let socket = self.socket().ok_or(io::ErrorKind::Unsupported)?;
        let send = || {
            let mut position = position;
            loop {
                match rustix::fs::sendfile(socket, file, Some(&mut position), len) {
                    Err(Errno::INTR) => {}
                    Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                    result => return Ok(result?),
                }
            }
        };
        match socket.try_io(Interest::WRITABLE, send) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
            result => result.map(Some),
        }
    }

    /// Needs Linux. On other systems storage reports no range as cached, so fetches are sent from memory.
    ///
    /// # Errors
    /// Always `Unsupported`.
    #[cfg(not(target_os = "linux"))]
    pub(crate) fn try_send_file(
        &self,
        _file: BorrowedFd<'_>,
        _position: u64,
        _len: usize,
    ) -> io::Result<Option<usize>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Shuts down the write half.
    ///
    /// # Errors
    /// Fails on a socket error.
    pub(crate) async fn shut_down(&mut self) -> io::Result<()> {
        match &mut self.0 {
            Writing::Socket(socket) => socket.shutdown().await,
            Writing::Tls(socket) => socket.shut_down(),
            Writing::Pipe(pipe) => pipe.shutdown().await,
        }
    }

    fn socket(&self) -> Option<&tokio::net::TcpStream> {
        match &self.0 {
            Writing::Socket(socket) => Some(socket.as_ref()),
            Writing::Tls(_) | Writing::Pipe(_) => None,
        }
    }

    /// Returns whether this stream supports [`Self::try_send_file`].
    pub(crate) fn takes_files(&self) -> bool {
        self.socket().is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn accepted_sockets_have_configured_buffer_sizes() {
        let config = SocketConfig { backlog: 5, send_buffer: Some(50_000), receive_buffer: Some(40_000) };
        let listener = Transport::System.bind(SocketAddr::from(([127, 0, 0, 1], 0)), &config).unwrap();
        let client = tokio::net::TcpStream::connect(listener.address()).await.unwrap();
        let accepted = listener.accept().await.unwrap();
        let Detached::Socket(accepted) = &accepted.inner else { panic!("expected an OS socket") };
        let socket = SockRef::from(accepted);
        // Linux doubles the requested size.
        assert_eq!(socket.send_buffer_size().unwrap(), 100_000);
        assert_eq!(socket.recv_buffer_size().unwrap(), 80_000);
        drop(client);
    }

    #[tokio::test]
    async fn wildcard_listeners_accept_both_families_and_report_plain_addresses() {
        for wildcard in ["0.0.0.0:0", "[::]:0"] {
            let wildcard: SocketAddr = wildcard.parse().unwrap();
            let listener = Transport::System.bind(wildcard, &SocketConfig::default()).unwrap();
            assert_eq!(listener.address().ip(), wildcard.ip());
            for host in ["127.0.0.1", "::1"] {
                let client = tokio::net::TcpStream::connect((host, listener.address().port())).await;
                let client = client.expect("this test needs IPv4 and IPv6 on loopback");
                assert_eq!(listener.accept().await.unwrap().peer, client.local_addr().unwrap());
            }
            let second = Transport::System.bind(listener.address(), &SocketConfig::default());
            assert_eq!(second.err().map(|error| error.kind()), Some(io::ErrorKind::AddrInUse));
        }
    }
}
