//! Per-connection state that request handlers can access.

use std::any::Any;
use std::fmt;
use std::net::SocketAddr;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::timer::LazyTimer;
use crate::security::login::Login;

/// A connection's peer, listener and authentication state.
#[derive(Debug)]
pub struct ConnectionInfo {
    /// Connection id, unique within this process.
    pub id: u64,
    /// Name of the listener that accepted the connection, e.g. `PLAINTEXT`.
    pub listener: String,
    /// Address of the peer.
    pub peer: SocketAddr,
    /// The peer's authentication state.
    pub login: Login,
    /// The peer's node id, once it has authenticated as a cluster member.
    pub node: OnceLock<i32>,
    /// The timer for this connection's delayed requests.
    pub timer: LazyTimer,
    /// A guard that is dropped when the connection closes.
    pub keepsake: Keepsake,
    /// The pending throttle time.
    pub rest: Rest,
}

/// How long to mute a connection, starting with its next response.
#[derive(Debug, Default)]
pub struct Rest(AtomicU64);

impl Rest {
    /// Requests a throttle time; the longest request wins.
    pub fn ask(&self, time: Duration) {
        self.0.fetch_max(u64::try_from(time.as_millis()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// Takes the pending throttle time, if any.
    pub(super) fn take(&self) -> Option<Duration> {
        let is_asked = self.0.load(Ordering::Relaxed) > 0;
        is_asked.then(|| Duration::from_millis(self.0.swap(0, Ordering::Relaxed)))
    }
}

/// Holds a value that is dropped with the connection, so that its `Drop` can react to the disconnect.
#[derive(Default)]
pub struct Keepsake(OnceLock<Box<dyn Any + Send + Sync>>);

impl Keepsake {
    /// Stores the result of `make`, unless a value is already stored.
    pub fn keep<T: Any + Send + Sync>(&self, make: impl FnOnce() -> T) {
        self.0.get_or_init(|| Box::new(make()));
    }
}

impl fmt::Debug for Keepsake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.get().is_some() { "DisconnectGuard(..)" } else { "DisconnectGuard" })
    }
}
