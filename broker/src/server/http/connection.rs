//! Accepts HTTP connections, with TLS if configured, and limits their number and lifetime.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::extract::connect_info::Connected;
use axum::serve::{IncomingStream, Listener};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, MaybeDone};
use goatq_net::certificates::ListenerTls;
use goatq_net::transport::ByteStream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Sleep};
use tokio_rustls::TlsAcceptor;

/// Backoff after a failed accept, for example when out of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(200);

#[derive(Debug, Clone, Copy)]
pub(in crate::server) struct ConnectionLimits {
    /// Maximum concurrent connections; further ones wait to be accepted.
    pub(in crate::server) count: usize,
    /// Closes a connection that has had no response within this time.
    pub(in crate::server) idle_timeout: Duration,
    /// How long a connection lasts once it has had one. With `None`, each response restarts the idle timeout.
    pub(in crate::server) lifetime: Option<Duration>,
}

/// A listener that enforces the connection count and time limits.
pub(in crate::server) struct BoundedListener {
    inner: TcpListener,
    tls: Option<Arc<ListenerTls>>,
    permits: Arc<Semaphore>,
    limits: ConnectionLimits,
}

impl BoundedListener {
    pub(in crate::server) fn new(inner: TcpListener, tls: Option<Arc<ListenerTls>>, limits: ConnectionLimits) -> Self {
        Self { inner, tls, permits: Arc::new(Semaphore::new(limits.count)), limits }
    }
}

impl Listener for BoundedListener {
    type Io = BoundedStream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (BoundedStream, SocketAddr) {
        loop {
            // The semaphore is never closed. Accept only when a slot is free.
            let Ok(permit) = Arc::clone(&self.permits).acquire_owned().await else { continue };
            match self.inner.accept().await {
                Ok((stream, address)) => {
                    let address = SocketAddr::new(address.ip().to_canonical(), address.port());
                    let peer = Peer { address, certified_user: Arc::default(), is_active: Arc::default() };
                    let inner = MaybeDone::Future(open(stream, self.tls.clone(), peer.clone()).boxed());
                    let deadline = Box::pin(tokio::time::sleep(self.limits.idle_timeout));
                    return (
                        BoundedStream {
                            inner,
                            peer,
                            limits: self.limits,
                            accepted_at: Instant::now(),
                            deadline,
                            _permit: permit,
                        },
                        address,
                    );
                }
                Err(error) => {
                    tracing::debug!(%error, "failed to accept HTTP connection; retrying");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.local_addr()
    }
}

/// What handlers know of a connection.
#[derive(Clone)]
pub(in crate::server) struct Peer {
    pub(in crate::server) address: SocketAddr,
    certified_user: Arc<OnceLock<String>>,
    /// Whether the connection has earned its full lifetime.
    is_active: Arc<AtomicBool>,
}

impl Peer {
    /// Returns the user that the client's verified certificate maps to.
    pub(super) fn certified_user(&self) -> Option<&str> {
        self.certified_user.get().map(String::as_str)
    }

    /// Lifts the idle timeout, for a request that may take longer.
    pub(in crate::server) fn extend_deadline(&self) {
        self.is_active.store(true, Ordering::Relaxed);
    }
}

impl Connected<IncomingStream<'_, BoundedListener>> for Peer {
    fn connect_info(stream: IncomingStream<'_, BoundedListener>) -> Self {
        stream.io().peer.clone()
    }
}

/// Runs the TLS handshake, if the port uses TLS.
async fn open(stream: TcpStream, tls: Option<Arc<ListenerTls>>, peer: Peer) -> io::Result<Box<dyn ByteStream>> {
    stream.set_nodelay(true)?;
    let Some(tls) = tls else { return Ok(Box::new(stream)) };
    let stream = TlsAcceptor::from(tls.context.config()).accept(stream).await.inspect_err(|error| {
        tls.failed_handshakes.add(1);
        tracing::debug!(peer = %peer.address, %error, "TLS handshake failed on the HTTP port");
    })?;
    if let Some(user) = tls.context.principal(stream.get_ref().1.peer_certificates()).map_err(io::Error::other)? {
        peer.certified_user.get_or_init(|| user);
    }
    Ok(Box::new(stream))
}

/// A connection that fails once its deadline passes.
pub(in crate::server) struct BoundedStream {
    /// The connection's own task drives the handshake, so that a slow client does not delay others.
    inner: MaybeDone<BoxFuture<'static, io::Result<Box<dyn ByteStream>>>>,
    peer: Peer,
    limits: ConnectionLimits,
    accepted_at: Instant,
    deadline: Pin<Box<Sleep>>,
    _permit: OwnedSemaphorePermit,
}

impl BoundedStream {
    fn socket(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Pin<&mut Box<dyn ByteStream>>>> {
        if self.peer.is_active.swap(false, Ordering::Relaxed) {
            let idle_deadline = || Instant::now() + self.limits.idle_timeout;
            let deadline = self.limits.lifetime.map_or_else(idle_deadline, |lifetime| self.accepted_at + lifetime);
            self.deadline.as_mut().reset(deadline);
        }
        if self.deadline.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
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
        ready!(self.socket(cx))?.poll_read(cx, buffer)
    }
}

impl AsyncWrite for BoundedStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.peer.extend_deadline();
        ready!(self.socket(cx))?.poll_write(cx, bytes)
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
    use tokio::io::AsyncReadExt;

    use super::*;

    #[tokio::test]
    async fn idle_connection_times_out_and_frees_its_slot() {
        let inner = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = inner.local_addr().unwrap();
        let limits = ConnectionLimits { count: 1, idle_timeout: Duration::from_millis(20), lifetime: None };
        let mut listener = BoundedListener::new(inner, None, limits);
        let (_first, _second) =
            (TcpStream::connect(address).await.unwrap(), TcpStream::connect(address).await.unwrap());
        let (mut silent, _) = listener.accept().await;
        assert_eq!(listener.permits.available_permits(), 0);
        assert_eq!(silent.read(&mut [0; 8]).await.unwrap_err().kind(), io::ErrorKind::TimedOut);
        drop(silent);
        listener.accept().await;
    }
}
