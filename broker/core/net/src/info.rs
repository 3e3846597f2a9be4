//! Per-connection state that request handlers can access.

use std::any::Any;
use std::fmt;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use goatq_auth::audit::Actor;
use goatq_auth::authorizer::{LatestDecision, PrincipalContext};
use goatq_auth::login::Login;
use goatq_config::http::HTTP_LISTENER;
use goatq_runtime::resources::Holder;
use goatq_runtime::telemetry::metrics::costs::PrincipalCounts;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::timer::LazyTimer;

/// Of the requests without a response, one in this many bytes waits for the disk. If all did, the limit on requests in
/// flight would tie small ones to the disk's latency.
const MAX_UNAWAITED_BYTES: u64 = 64 << 10;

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
    pub latest_decision: LatestDecision,
    /// The peer's node id, once it has authenticated as a cluster member.
    pub node: OnceLock<i32>,
    /// The counters of the peer's principal, once it has written or read records.
    pub costs: OnceLock<Arc<PrincipalCounts>>,
    /// The timer for this connection's delayed requests.
    pub timer: LazyTimer,
    /// Values that are dropped when the connection closes.
    pub extensions: Extensions,
    /// The pending throttle time.
    pub throttle_time: ThrottleTime,
    /// Lets a waiting request find out that its peer has gone.
    pub departure: Departure,
    latest_holder: Mutex<Holder>,
    is_node: AtomicBool,
    /// The requests without a response, since the last one that waited for the disk.
    unawaited_bytes: AtomicU64,
}

impl ConnectionInfo {
    /// Returns the state of a connection that has sent no request yet.
    pub fn new(id: u64, listener: String, peer: SocketAddr, login: Login) -> Self {
        Self {
            id,
            listener,
            peer,
            login,
            latest_decision: LatestDecision::default(),
            node: OnceLock::new(),
            costs: OnceLock::new(),
            timer: LazyTimer::default(),
            extensions: Extensions::default(),
            throttle_time: ThrottleTime::default(),
            departure: Departure::default(),
            latest_holder: Mutex::default(),
            is_node: AtomicBool::new(false),
            unawaited_bytes: AtomicU64::new(0),
        }
    }

    /// Returns the client of a request with this client id, in whose name the node holds memory.
    pub fn holder(&self, client_id: &str) -> Holder {
        let mut latest = self.latest_holder.lock();
        if !latest.is(self.login.principal(), client_id) {
            *latest = Holder::new(self.login.principal(), client_id);
        }
        latest.clone()
    }

    /// Counts a request that gets no response. Returns whether it must wait for the disk, to slow its client down.
    pub fn is_due_to_wait(&self, bytes: u64) -> bool {
        self.unawaited_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes >= MAX_UNAWAITED_BYTES
    }

    /// Returns the bytes that a waiting request stands for: its own, and if it is due to wait, those before it.
    pub(crate) fn take_awaited_bytes(&self, own_bytes: usize) -> usize {
        let unawaited = &self.unawaited_bytes;
        if unawaited.load(Ordering::Relaxed) < MAX_UNAWAITED_BYTES {
            return own_bytes;
        }
        (unawaited.swap(0, Ordering::Relaxed) as usize).clamp(own_bytes, own_bytes + MAX_UNAWAITED_BYTES as usize)
    }

    pub fn latest_holder(&self) -> Holder {
        self.latest_holder.lock().clone()
    }

    pub(crate) fn set_node(&self) {
        self.is_node.store(true, Ordering::Relaxed);
    }

    pub fn is_node(&self) -> bool {
        self.is_node.load(Ordering::Relaxed)
    }

    /// The id for a request of an HTTP client. Its `listener` only selects endpoints, and grants nothing.
    pub const FORWARDED_ID: u64 = u64::MAX;

    /// Identifies the peer for the authorizer.
    pub fn principal_context(&self) -> PrincipalContext<'_> {
        let login = &self.login;
        PrincipalContext {
            principal: login.principal(),
            groups: login.groups(),
            address: self.peer.ip().to_canonical(),
        }
    }

    /// Identifies the peer for the audit log.
    pub fn actor(&self) -> Actor<'_> {
        let listener = if self.id == Self::FORWARDED_ID { HTTP_LISTENER } else { &self.listener };
        Actor { principal: self.login.principal(), peer: self.peer, listener }
    }
}

/// A connection reads nothing while an exclusive request runs, unless it is asked to watch for the end of the stream.
#[derive(Debug, Default)]
pub struct Departure {
    is_watched: AtomicBool,
    has_happened: AtomicBool,
    busy_until: Mutex<Option<Instant>>,
    close_at: Mutex<Option<Instant>>,
}

impl Departure {
    /// Watches during this request and all later ones. Call it before the request first waits.
    pub fn watch(&self) {
        self.is_watched.store(true, Ordering::Relaxed);
    }

    /// Notes that the peer has work for this long. The connection is not idle meanwhile, although it has no requests.
    pub fn expect_silence(&self, duration: Duration) {
        *self.busy_until.lock() = Instant::now().checked_add(duration);
    }

    pub(crate) fn is_silence_expected(&self) -> bool {
        self.busy_until.lock().is_some_and(|until| Instant::now() < until)
    }

    /// Closes the connection after this delay, once it has responded to its requests. Replaces an earlier delay.
    pub fn schedule_close(&self, delay: Duration) {
        *self.close_at.lock() = Instant::now().checked_add(delay);
    }

    /// Undoes [`Self::schedule_close`].
    pub fn cancel_close(&self) {
        *self.close_at.lock() = None;
    }

    pub(crate) fn scheduled_close(&self) -> Option<Instant> {
        *self.close_at.lock()
    }

    pub(crate) fn is_watched(&self) -> bool {
        self.is_watched.load(Ordering::Relaxed)
    }

    pub(crate) fn report(&self) {
        self.has_happened.store(true, Ordering::Relaxed);
    }

    /// Returns whether the peer has closed the connection.
    pub fn has_happened(&self) -> bool {
        self.has_happened.load(Ordering::Relaxed)
    }
}

/// How long to mute a connection, starting with its next response.
#[derive(Debug, Default)]
pub struct ThrottleTime {
    pending_ms: AtomicU64,
    muted_until: Mutex<Option<Instant>>,
}

impl ThrottleTime {
    /// Requests a throttle time; the longest request wins.
    pub fn request(&self, time: Duration) {
        self.pending_ms.fetch_max(u64::try_from(time.as_millis()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// Takes the pending throttle time, if any.
    pub fn take(&self) -> Option<Duration> {
        if self.pending_ms.load(Ordering::Relaxed) == 0 {
            return None;
        }
        let time = Duration::from_millis(self.pending_ms.swap(0, Ordering::Relaxed));
        *self.muted_until.lock() = Instant::now().checked_add(time);
        Some(time)
    }

    /// Returns how much of the last throttle time is left.
    pub fn remaining(&self) -> Duration {
        self.muted_until.lock().map_or(Duration::ZERO, |until| until.saturating_duration_since(Instant::now()))
    }
}

/// Holds one value per type until the connection closes, so that its `Drop` can react to the disconnect.
#[derive(Default)]
pub struct Extensions {
    values: Mutex<Vec<Box<dyn Any + Send + Sync>>>,
}

impl Extensions {
    /// Stores the result of `make`, unless a value of its type is already stored.
    pub fn keep<T: Any + Send + Sync>(&self, make: impl FnOnce() -> T) {
        let mut values = self.values.lock();
        if !values.iter().any(|value| value.is::<T>()) {
            values.push(Box::new(make()));
        }
    }

    /// Returns a copy of the stored value of this type.
    pub fn get<T: Any + Clone>(&self) -> Option<T> {
        self.values.lock().iter().find_map(|value| value.downcast_ref().cloned())
    }
}

impl fmt::Debug for Extensions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.values.lock().is_empty() { "Extensions" } else { "Extensions(..)" })
    }
}
