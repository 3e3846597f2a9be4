//! What one listener applies to a new connection besides the node-wide limits: its own limits (KIP-402), connection
//! rate quotas (KIP-612) and the TLS handshake.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use goatq_auth::quotas::ClientQuotas;
use goatq_config::LiveConfig;
use goatq_runtime::clock::Clock;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::handshakes::Handshakes;
use super::limits::{Accepting, ConnectionLimits, LimitConfig};
use super::transport::Incoming;

/// Throttled connections that wait to be closed. Further ones are closed at once.
const MAX_THROTTLED: usize = 256;

/// The admission rules of one listener.
pub struct ListenerPolicy {
    name: String,
    config: Arc<LiveConfig>,
    clock: Arc<dyn Clock>,
    quotas: Arc<ClientQuotas>,
    limits: Mutex<ConnectionLimits>,
    throttled: Arc<Semaphore>,
    pub(super) handshakes: Option<Arc<Handshakes>>,
}

impl fmt::Debug for ListenerPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ListenerPolicy").field(&self.name).finish()
    }
}

impl ListenerPolicy {
    pub fn new(
        name: &str,
        config: Arc<LiveConfig>,
        clock: Arc<dyn Clock>,
        quotas: Arc<ClientQuotas>,
        handshakes: Option<Arc<Handshakes>>,
    ) -> Self {
        let limits = Mutex::new(ConnectionLimits::new(LimitConfig::default(), clock.monotonic()));
        let throttled = Arc::new(Semaphore::new(MAX_THROTTLED));
        Self { name: name.to_owned(), config, clock, quotas, limits, throttled, handshakes }
    }

    pub(super) fn may_accept(&self) -> Accepting {
        if let Some(backoff) = self.handshakes.as_ref().and_then(|handshakes| handshakes.backoff()) {
            return Accepting::After(backoff);
        }
        let limit = |key| {
            let own = self.config.with_layers(|layers| layers.listener_override(&self.name, key)?.trim().parse().ok());
            own.unwrap_or(u32::MAX)
        };
        let mut limits = self.limits.lock();
        limits.set_config(LimitConfig {
            max_connections: limit("max.connections") as usize,
            max_creation_rate: limit("max.connection.creation.rate"),
            ..LimitConfig::default()
        });
        limits.may_accept(&self.name, self.clock.monotonic())
    }

    /// Counts a connection against the quota of its address. Returns the throttle time if it must be rejected.
    pub(super) fn throttle_time(&self, ip: IpAddr) -> Option<Duration> {
        self.quotas.record_connection(ip, self.clock.monotonic())
    }

    /// Returns a task that closes a throttled connection after `delay`, so that the client does not retry at once.
    pub(super) fn close_later(&self, incoming: Incoming, delay: Duration) -> Option<impl Future<Output = ()> + use<>> {
        let permit = Arc::clone(&self.throttled).try_acquire_owned().ok()?;
        Some(async move {
            tokio::time::sleep(delay).await;
            drop((incoming, permit));
        })
    }

    pub(super) fn on_accept(&self, ip: IpAddr) {
        self.limits.lock().on_accept(&self.name, ip);
    }

    pub(super) fn on_close(&self, ip: IpAddr) {
        self.limits.lock().on_close(ip);
    }
}
