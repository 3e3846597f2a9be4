//! Hands the connections of an HTTP port to axum, and limits their lifetime and buffers.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::extract::connect_info::Connected;
use axum::extract::{ConnectInfo, Request};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use axum::serve::{IncomingStream, Listener};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, MaybeDone};
use goatq_net::certificates::ListenerTls;
use goatq_net::http_port::{self, HttpPort, Opened};
use goatq_net::transport::{self, ByteStream, Incoming};
use goatq_runtime::connection_table::{ConnectionTable, Slot};
use goatq_runtime::resources::{Resource, Resources};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

/// The most that a client may send before its request starts, and the most of one read. Both bound the buffer of the
/// HTTP library.
const MAX_HEAD_BYTES: usize = 64 << 10;
const MAX_READ_BYTES: usize = 8 << 10;
/// How long a request may still run after its client has stopped sending. A probe such as `nc -N` then still reads.
const HALF_CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy)]
pub(in crate::server) struct ConnectionLimits {
    /// The config key of the port's address.
    pub(in crate::server) port: &'static str,
    /// Maximum concurrent connections. A further one replaces an old one.
    pub(in crate::server) count: usize,
    /// Closes a connection that has had no response within this time.
    pub(in crate::server) idle_timeout: Duration,
    /// How long a connection lasts once it has had one. With `None`, each response restarts the idle timeout.
    pub(in crate::server) lifetime: Option<Duration>,
}

/// A listener that enforces the connection count and time limits.
pub(in crate::server) struct BoundedListener {
    port: HttpPort,
    tls: Option<Arc<ListenerTls>>,
    limits: ConnectionLimits,
}

impl BoundedListener {
    pub(in crate::server) fn new(
        listener: transport::Listener,
        tls: Option<Arc<ListenerTls>>,
        limits: ConnectionLimits,
        resources: &Resources,
    ) -> Self {
        let pool = resources.pool(Resource::Connections).clone();
        let table = ConnectionTable::new(limits.port, limits.count, tls.is_some(), pool);
        Self { port: HttpPort::new(listener, table), tls, limits }
    }
}

impl Listener for BoundedListener {
    type Io = BoundedStream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (BoundedStream, SocketAddr) {
        // Serve the accepted connections first, or a burst could replace a probe before its request is read.
        tokio::task::yield_now().await;
        let (incoming, slot) = self.port.accept().await;
        let address = incoming.peer;
        let evicted = Box::pin(slot.evicted.clone().cancelled_owned());
        let slot = Arc::new(slot);
        let head_room = Arc::new(AtomicUsize::new(MAX_HEAD_BYTES));
        let peer = Peer { address, slot, head_room, certified_user: Arc::default(), is_active: Arc::default() };
        let inner = MaybeDone::Future(open(incoming, self.tls.clone(), peer.clone()).boxed());
        let deadline = Box::pin(tokio::time::sleep(self.limits.idle_timeout));
        let accepted_at = Instant::now();
        let stream =
            BoundedStream { inner, peer, limits: self.limits, accepted_at, deadline, evicted, owes_response: false };
        (stream, address)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.port.listener.address())
    }
}

/// What handlers know of a connection.
#[derive(Clone)]
pub(in crate::server) struct Peer {
    pub(in crate::server) address: SocketAddr,
    certified_user: Arc<OnceLock<String>>,
    /// Whether the connection has earned its full lifetime.
    is_active: Arc<AtomicBool>,
    slot: Arc<Slot>,
    /// How much more the client may send. It has no limit while a request runs.
    head_room: Arc<AtomicUsize>,
}

impl Peer {
    /// Returns the user that the client's verified certificate maps to.
    pub(super) fn certified_user(&self) -> Option<&str> {
        self.certified_user.get().map(String::as_str)
    }

    /// Returns the token that closes the connection.
    pub(super) fn eviction(&self) -> CancellationToken {
        self.slot.evicted.clone()
    }

    fn set_busy(&self, is_busy: bool) {
        self.slot.set_busy(is_busy);
        self.head_room.store(if is_busy { usize::MAX } else { MAX_HEAD_BYTES }, Ordering::Relaxed);
    }

    /// Lifts the idle timeout, for a request that may take longer.
    pub(in crate::server) fn extend_deadline(&self) {
        self.is_active.store(true, Ordering::Relaxed);
    }
}

/// Marks a connection as busy while its request runs. Every router of a [`BoundedListener`] needs this layer.
pub(in crate::server) async fn track(ConnectInfo(peer): ConnectInfo<Peer>, request: Request, next: Next) -> Response {
    peer.set_busy(true);
    let response = peer.slot.evicted.run_until_cancelled(next.run(request)).await;
    peer.set_busy(false);
    response.unwrap_or_else(|| StatusCode::SERVICE_UNAVAILABLE.into_response())
}

impl Connected<IncomingStream<'_, BoundedListener>> for Peer {
    fn connect_info(stream: IncomingStream<'_, BoundedListener>) -> Self {
        stream.io().peer.clone()
    }
}

/// Opens the connection, and notes the user of the client's certificate.
async fn open(incoming: Incoming, tls: Option<Arc<ListenerTls>>, peer: Peer) -> io::Result<Box<dyn ByteStream>> {
    let Opened { stream, certificates } = http_port::open(incoming, tls.as_deref()).await?;
    if let Some(tls) = tls
        && let Some(user) = tls.context.principal(certificates.as_deref()).map_err(io::Error::other)?
    {
        peer.certified_user.get_or_init(|| user);
    }
    Ok(stream)
}

/// A connection that fails once its deadline passes or it is evicted.
pub(in crate::server) struct BoundedStream {
    /// The connection's own task drives the handshake, so that a slow client does not delay others.
    inner: MaybeDone<BoxFuture<'static, io::Result<Box<dyn ByteStream>>>>,
    peer: Peer,
    limits: ConnectionLimits,
    accepted_at: Instant,
    deadline: Pin<Box<Sleep>>,
    evicted: Pin<Box<WaitForCancellationFutureOwned>>,
    /// Whether the client has sent bytes since the last write.
    owes_response: bool,
}

impl BoundedStream {
    fn on_write(&mut self, cx: &Context<'_>) {
        if std::mem::take(&mut self.owes_response) {
            // A read may be holding back the end of the input.
            cx.waker().wake_by_ref();
        }
        self.peer.extend_deadline();
    }

    fn socket(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Pin<&mut Box<dyn ByteStream>>>> {
        if self.peer.is_active.swap(false, Ordering::Relaxed) {
            let idle_deadline = || Instant::now() + self.limits.idle_timeout;
            let deadline = self.limits.lifetime.map_or_else(idle_deadline, |lifetime| self.accepted_at + lifetime);
            self.deadline.as_mut().reset(deadline);
        }
        if self.deadline.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        if self.evicted.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        ready!(Pin::new(&mut self.inner).poll(cx));
        Poll::Ready(match &mut self.inner {
            MaybeDone::Done(Ok(socket)) => Ok(Pin::new(socket)),
            _ => Err(io::ErrorKind::ConnectionAborted.into()),
        })
    }
}

impl AsyncRead for BoundedStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let room = self.peer.head_room.load(Ordering::Relaxed);
        if room == 0 {
            return Poll::Ready(Err(io::ErrorKind::InvalidData.into()));
        }
        let length = buffer.remaining().min(room).min(MAX_READ_BYTES);
        let mut part = ReadBuf::new(buffer.initialize_unfilled_to(length));
        ready!(ready!(self.socket(cx))?.poll_read(cx, &mut part))?;
        let count = part.filled().len();
        if count == 0 && self.owes_response {
            // The HTTP library would drop the request at the end of the input.
            let deadline = self.deadline.deadline().min(Instant::now() + HALF_CLOSE_TIMEOUT);
            self.deadline.as_mut().reset(deadline);
            return self.deadline.as_mut().poll(cx).map(Ok);
        }
        self.owes_response = count > 0;
        buffer.advance(count);
        self.peer.head_room.store(room - count, Ordering::Relaxed);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for BoundedStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.on_write(cx);
        ready!(self.socket(cx))?.poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.on_write(cx);
        ready!(self.socket(cx))?.poll_write_vectored(cx, parts)
    }

    /// Otherwise the HTTP library copies each body into a buffer, and keeps that as long as the connection.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.socket(cx))?.poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.socket(cx))?.poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use goatq_net::{SocketConfig, Transport};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn idle_connection_times_out() {
        let inner = Transport::System.bind(([127, 0, 0, 1], 0).into(), &SocketConfig::default()).unwrap();
        let address = inner.address();
        let limits =
            ConnectionLimits { port: "port", count: 1, idle_timeout: Duration::from_millis(20), lifetime: None };
        let mut listener = BoundedListener::new(inner, None, limits, &Resources::default());
        let (_first, _second) =
            (TcpStream::connect(address).await.unwrap(), TcpStream::connect(address).await.unwrap());
        let (mut silent, _) = listener.accept().await;
        assert_eq!(silent.read(&mut [0; 8]).await.unwrap_err().kind(), io::ErrorKind::TimedOut);
        drop(silent);
        listener.accept().await;
    }

    #[tokio::test]
    async fn a_half_closed_client_gets_a_quick_response_and_holds_no_slow_request() {
        let inner = Transport::System.bind(([127, 0, 0, 1], 0).into(), &SocketConfig::default()).unwrap();
        let address = inner.address();
        let limits =
            ConnectionLimits { port: "port", count: 9, idle_timeout: Duration::from_secs(3_600), lifetime: None };
        let listener = BoundedListener::new(inner, None, limits, &Resources::default());
        let router = axum::Router::new()
            .route("/quick", axum::routing::get(tokio::task::yield_now))
            .route("/slow", axum::routing::get(std::future::pending::<()>));
        tokio::spawn(axum::serve(listener, router).into_future());
        for (path, status) in [("quick", Some("HTTP/1.1 200 OK")), ("slow", None)] {
            let mut client = TcpStream::connect(address).await.unwrap();
            client.write_all(format!("GET /{path} HTTP/1.1\r\n\r\n").as_bytes()).await.unwrap();
            client.shutdown().await.unwrap();
            let mut response = String::new();
            client.read_to_string(&mut response).await.unwrap();
            assert_eq!(response.lines().next(), status);
        }
    }
}
