//! Connections with a small window, so that a client that does not read makes the node's writes wait.
//!
//! Turmoil's sockets take thousands of writes of any size. These bypass it, and so have no delay and no network faults.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use goatq_net::transport::{Network, NetworkListener, Pipe};
use parking_lot::Mutex;
use tokio::io::DuplexStream;
use tokio::sync::mpsc;

use super::SimNetwork;
use crate::machine::PORT;

/// The unread bytes that a connection takes in each direction.
const WINDOW_BYTES: usize = 2 << 10;
const BACKLOG: usize = 64;
const PEER: (Ipv4Addr, u16) = (Ipv4Addr::new(10, 0, 0, 1), 1);

/// One machine's [`SimNetwork`], whose client port also accepts connections with a window.
#[derive(Debug, Default)]
pub(crate) struct WindowedNetwork(Mutex<Option<mpsc::Sender<Pipe>>>);

impl WindowedNetwork {
    /// Connects to the machine's client port, if its node listens.
    pub(crate) fn open(&self) -> Option<DuplexStream> {
        let (client, server) = tokio::io::duplex(WINDOW_BYTES);
        let (read, write) = tokio::io::split(server);
        self.0.lock().as_ref()?.try_send(Pipe::new(PEER.into(), read, write)).ok()?;
        Some(client)
    }
}

impl Network for WindowedNetwork {
    fn bind(&self, address: SocketAddr) -> io::Result<Box<dyn NetworkListener>> {
        let usual = SimNetwork.bind(address)?;
        if address.port() != PORT {
            return Ok(usual);
        }
        let (sender, windowed) = mpsc::channel(BACKLOG);
        *self.0.lock() = Some(sender);
        Ok(Box::new(Listener { usual, windowed: Mutex::new(windowed) }))
    }

    fn connect<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Pipe>> {
        SimNetwork.connect(host, port)
    }
}

#[derive(Debug)]
struct Listener {
    usual: Box<dyn NetworkListener>,
    windowed: Mutex<mpsc::Receiver<Pipe>>,
}

impl NetworkListener for Listener {
    fn address(&self) -> SocketAddr {
        self.usual.address()
    }

    fn accept(&self) -> BoxFuture<'_, io::Result<Pipe>> {
        async {
            tokio::select! {
                biased;
                accepted = self.usual.accept() => accepted,
                Some(pipe) = std::future::poll_fn(|context| self.windowed.lock().poll_recv(context)) => Ok(pipe),
            }
        }
        .boxed()
    }
}
