//! The clients' network and clock interface, with simulated and real implementations.

use std::io;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};

/// A connection.
pub trait Socket: AsyncRead + AsyncWrite + Unpin {}

impl<S: AsyncRead + AsyncWrite + Unpin> Socket for S {}

/// A network and clocks.
pub trait ClientEnv {
    /// Connects to a node's client listener.
    fn connect(&self, node: i32) -> LocalBoxFuture<'_, io::Result<Box<dyn Socket>>>;

    /// Returns the time since the start.
    fn now(&self) -> Duration;

    /// Returns the wall time in milliseconds.
    fn wall_ms(&self) -> i64;
}
