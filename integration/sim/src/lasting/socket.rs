//! Sockets on the [`Network`] of a lasting or busy run. Without a bandwidth, their send buffers are unbounded.

use std::future::poll_fn;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, LocalBoxFuture};
use goatq_net::transport::{self, NetworkListener, Pipe};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::network::{Backlog, CALLEE, CALLER, Network, Segment, Status};
use crate::clock::wall_ms_at;
use crate::machine::{PORT, id_of_host};
use goatq_traffic::client_env::{ClientEnv, Socket};

/// How long a client waits for a connection. Clients are close to every node.
const CLIENT_CONNECT_TIMEOUT: Duration = Duration::from_millis(200);

/// The access of one node, or of the clients, to the network.
#[derive(Debug, Clone)]
pub(crate) struct Interface {
    pub(crate) network: Arc<Mutex<Network>>,
    pub(crate) node: i32,
}

impl Interface {
    async fn open(&self, callee: i32, port: u16) -> io::Result<Stream> {
        let id = self.network.lock().open(self.node, callee, port);
        let stream = Stream { network: self.network.clone(), id, side: CALLER };
        poll_fn(|context| match self.network.lock().end(id, CALLER) {
            Some(end) if end.status == Status::Connecting => {
                end.waker = Some(context.waker().clone());
                Poll::Pending
            }
            Some(end) if end.status != Status::Reset => Poll::Ready(Ok(())),
            _ => Poll::Ready(Err(io::Error::from(io::ErrorKind::ConnectionRefused))),
        })
        .await?;
        Ok(stream)
    }
}

impl transport::Network for Interface {
    fn bind(&self, address: SocketAddr) -> io::Result<Box<dyn NetworkListener>> {
        self.network.lock().listeners.insert((self.node, address.port()), Backlog::default());
        Ok(Box::new(Listener { interface: self.clone(), address }))
    }

    fn connect<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Pipe>> {
        async move {
            let callee = id_of_host(host).ok_or(io::ErrorKind::NotFound)?;
            Ok(self.open(callee, port).await?.into_pipe(callee, port))
        }
        .boxed()
    }
}

impl ClientEnv for Interface {
    fn connect(&self, node: i32) -> LocalBoxFuture<'_, io::Result<Box<dyn Socket>>> {
        async move {
            let stream = tokio::time::timeout(CLIENT_CONNECT_TIMEOUT, self.open(node, PORT)).await??;
            Ok(Box::new(stream) as Box<dyn Socket>)
        }
        .boxed_local()
    }

    fn now(&self) -> Duration {
        turmoil::sim_elapsed().unwrap_or_default()
    }

    fn wall_ms(&self) -> i64 {
        wall_ms_at(self.now())
    }
}

#[derive(Debug)]
struct Listener {
    interface: Interface,
    address: SocketAddr,
}

impl NetworkListener for Listener {
    fn address(&self) -> SocketAddr {
        self.address
    }

    fn accept(&self) -> BoxFuture<'_, io::Result<Pipe>> {
        let Interface { network, node } = &self.interface;
        poll_fn(move |context| {
            let mut locked = network.lock();
            let backlog = locked.listeners.get_mut(&(*node, self.address.port())).ok_or(io::ErrorKind::NotConnected)?;
            let Some((id, caller)) = backlog.connections.pop_front() else {
                backlog.waker = Some(context.waker().clone());
                return Poll::Pending;
            };
            let [low, high, ..] = id.to_le_bytes();
            let stream = Stream { network: network.clone(), id, side: CALLEE };
            Poll::Ready(Ok(stream.into_pipe(caller, u16::from_le_bytes([low, high]))))
        })
        .boxed()
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        let mut network = self.interface.network.lock();
        let backlog = network.listeners.remove(&(self.interface.node, self.address.port()));
        for (id, _) in backlog.unwrap_or_default().connections {
            network.close(id, CALLEE);
        }
    }
}

/// One end of a connection.
struct Stream {
    network: Arc<Mutex<Network>>,
    id: u64,
    side: usize,
}

impl Stream {
    fn into_pipe(self, peer: i32, port: u16) -> Pipe {
        let address = Ipv4Addr::new(10, 0, 0, u8::try_from(peer).unwrap_or(u8::MAX));
        let (read, write) = tokio::io::split(self);
        Pipe::new((address, port).into(), read, write)
    }

    fn send(&self, segment: Segment) -> io::Result<()> {
        let mut network = self.network.lock();
        network.end(self.id, self.side).filter(|end| end.status != Status::Reset).ok_or(io::ErrorKind::BrokenPipe)?;
        network.send(self.id, self.side, segment);
        Ok(())
    }
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let mut network = self.network.lock();
        let end = network.end(self.id, self.side).ok_or(io::ErrorKind::NotConnected)?;
        if let Some(bytes) = end.received.front_mut() {
            let len = bytes.len().min(buffer.remaining());
            buffer.put_slice(&bytes.split_to(len));
            if bytes.is_empty() {
                end.received.pop_front();
            }
            network.record_read(self.id, self.side, len);
            return Poll::Ready(Ok(()));
        }
        match end.status {
            Status::Finished => Poll::Ready(Ok(())),
            Status::Reset => Poll::Ready(Err(io::ErrorKind::ConnectionReset.into())),
            Status::Connecting | Status::Open => {
                end.waker = Some(context.waker().clone());
                Poll::Pending
            }
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let window = ready!(self.network.lock().poll_window(self.id, self.side, context.waker()));
        let mut bytes = Vec::new();
        slices.iter().for_each(|slice| bytes.extend_from_slice(&slice[..slice.len().min(window - bytes.len())]));
        let len = bytes.len();
        if len > 0 {
            self.send(Segment::Data(Bytes::from(bytes)))?;
        }
        Poll::Ready(Ok(len))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.send(Segment::Finish))
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.network.lock().close(self.id, self.side);
    }
}
