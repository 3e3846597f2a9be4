//! Implements the node and client network interfaces on turmoil.

pub(crate) mod windowed;

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, LocalBoxFuture};
use goatq_net::transport::{Network, NetworkListener, Pipe};
use turmoil::net::{TcpListener, TcpStream};

use super::clock::wall_ms_at;
use super::machine::{PORT, host};
use goatq_traffic::client_env::{ClientEnv, Socket};

/// The network of the current turmoil host.
#[derive(Debug)]
pub struct SimNetwork;

impl Network for SimNetwork {
    fn bind(&self, address: SocketAddr) -> io::Result<Box<dyn NetworkListener>> {
        // Turmoil never waits here.
        let listener = TcpListener::bind(address).now_or_never().ok_or(io::ErrorKind::WouldBlock)??;
        let address = listener.local_addr()?;
        Ok(Box::new(SimListener { listener, address }))
    }

    fn connect<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Pipe>> {
        async move { pipe(TcpStream::connect((host, port)).await?) }.boxed()
    }
}

struct SimListener {
    listener: TcpListener,
    address: SocketAddr,
}

impl fmt::Debug for SimListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SimListener").field(&self.address).finish()
    }
}

impl NetworkListener for SimListener {
    fn address(&self) -> SocketAddr {
        self.address
    }

    fn accept(&self) -> BoxFuture<'_, io::Result<Pipe>> {
        async { pipe(self.listener.accept().await?.0) }.boxed()
    }
}

fn pipe(stream: TcpStream) -> io::Result<Pipe> {
    let peer = stream.peer_addr()?;
    let (read, write) = stream.into_split();
    Ok(Pipe::new(peer, read, write))
}

/// The network and clock of the current turmoil host, for clients.
#[derive(Debug)]
pub struct SimClientEnv;

impl ClientEnv for SimClientEnv {
    fn connect(&self, node: i32) -> LocalBoxFuture<'_, io::Result<Box<dyn Socket>>> {
        connect_client(host(node))
    }

    fn now(&self) -> Duration {
        turmoil::sim_elapsed().unwrap_or_default()
    }

    fn wall_ms(&self) -> i64 {
        wall_ms_at(self.now())
    }
}

/// Returns the host of a machine's copy. The copies use the originals' names among themselves.
pub(super) fn copy_host(host: &str) -> String {
    format!("copy-of-{host}")
}

/// The network of a cluster that runs on copied disks.
#[derive(Debug)]
pub(super) struct CopyNetwork;

impl Network for CopyNetwork {
    fn bind(&self, address: SocketAddr) -> io::Result<Box<dyn NetworkListener>> {
        SimNetwork.bind(address)
    }

    fn connect<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Pipe>> {
        let host = if host.parse::<std::net::IpAddr>().is_ok() { host.to_owned() } else { copy_host(host) };
        async move { SimNetwork.connect(&host, port).await }.boxed()
    }
}

/// The network and clock of that cluster's clients.
pub(super) struct CopyClientEnv;

impl ClientEnv for CopyClientEnv {
    fn connect(&self, node: i32) -> LocalBoxFuture<'_, io::Result<Box<dyn Socket>>> {
        connect_client(copy_host(&host(node)))
    }

    fn now(&self) -> Duration {
        SimClientEnv.now()
    }

    fn wall_ms(&self) -> i64 {
        SimClientEnv.wall_ms()
    }
}

fn connect_client(host: String) -> LocalBoxFuture<'static, io::Result<Box<dyn Socket>>> {
    async move { Ok(Box::new(TcpStream::connect((host, PORT)).await?) as Box<dyn Socket>) }.boxed_local()
}
