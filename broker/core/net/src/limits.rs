//! Connection quotas: `max.connections`, `max.connections.per.ip` with overrides, and `max.connection.creation.rate`
//! (KIP-308, KIP-402, KIP-612). A pure state machine: it takes time and events and returns decisions.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// Connection limits. As in Kafka, all are unlimited by default.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LimitConfig {
    /// `max.connections`: across all listeners.
    pub max_connections: usize,
    /// `max.connections.per.ip`: from one address, unless overridden.
    pub max_per_ip: usize,
    /// `max.connections.per.ip.overrides`, resolved to addresses.
    pub per_ip_overrides: BTreeMap<IpAddr, usize>,
    /// `max.connection.creation.rate`: new connections per second.
    pub max_creation_rate: u32,
    /// The inter-broker listener, if clients use a different one. Only per-IP limits apply to it, so that clients
    /// cannot lock out replicas.
    pub exempt: Option<String>,
}

impl Default for LimitConfig {
    fn default() -> Self {
        let unlimited = i32::MAX as usize;
        Self {
            max_connections: unlimited,
            max_per_ip: unlimited,
            per_ip_overrides: BTreeMap::new(),
            max_creation_rate: i32::MAX as u32,
            exempt: None,
        }
    }
}

/// The decision for an accepted connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Admission {
    /// Serve it. The caller must later call [`ConnectionLimits::on_close`] exactly once.
    Admit,
    /// Close it immediately: its address is at the limit.
    RefuseAddress,
}

/// When the next connection may be accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Accepting {
    /// Accept the next connection.
    Now,
    /// `max.connections` is reached: accept when a connection closes.
    WhenOneCloses,
    /// The creation rate is exceeded: accept after this delay.
    After(Duration),
}

/// Counts connections against the limits.
#[derive(Debug)]
pub(crate) struct ConnectionLimits {
    config: LimitConfig,
    open: usize,
    per_ip: BTreeMap<IpAddr, usize>,
    /// Token bucket for the creation rate, holding up to one second's worth.
    tokens: f64,
    refilled_at: Duration,
    /// Whether other nodes connect too.
    pub(crate) expects_nodes: bool,
}

impl ConnectionLimits {
    /// Starts with no connections; `now` is monotonic.
    pub(crate) fn new(config: LimitConfig, now: Duration) -> Self {
        let tokens = f64::from(config.max_creation_rate);
        Self { config, open: 0, per_ip: BTreeMap::new(), tokens, refilled_at: now, expects_nodes: false }
    }

    /// Updates the limits without closing open connections.
    pub(crate) fn set_config(&mut self, config: LimitConfig) {
        self.tokens = self.tokens.min(f64::from(config.max_creation_rate));
        self.config = config;
    }

    /// Returns the number of open connections.
    pub(crate) fn open(&self) -> usize {
        self.open
    }

    /// Returns how many connections beyond `max.connections` are accepted, in case they come from other nodes.
    fn headroom(&self) -> usize {
        let shares_listener = self.expects_nodes && self.config.exempt.is_none();
        if shares_listener { (self.config.max_connections / 16).max(32) } else { 0 }
    }

    /// Returns whether the newest connection may stay only if it comes from another node.
    pub(crate) fn is_exceeded(&self) -> bool {
        self.headroom() > 0 && self.open > self.config.max_connections
    }

    fn is_exempt(&self, listener: &str) -> bool {
        self.config.exempt.as_deref() == Some(listener)
    }

    /// Returns when the listener may accept another connection.
    pub(crate) fn may_accept(&mut self, listener: &str, now: Duration) -> Accepting {
        if self.is_exempt(listener) {
            return Accepting::Now;
        }
        if self.open >= self.config.max_connections.saturating_add(self.headroom()) {
            return Accepting::WhenOneCloses;
        }
        let rate = f64::from(self.config.max_creation_rate);
        let elapsed = now.saturating_sub(self.refilled_at).as_secs_f64();
        self.refilled_at = self.refilled_at.max(now);
        self.tokens = (self.tokens + elapsed * rate).min(rate.max(1.0));
        if self.tokens >= 1.0 {
            return Accepting::Now;
        }
        if rate <= 0.0 {
            return Accepting::After(Duration::from_secs(1));
        }
        Accepting::After(Duration::from_secs_f64(((1.0 - self.tokens) / rate).min(1.0)))
    }

    /// Admits or rejects a connection from `ip`.
    pub(crate) fn on_accept(&mut self, listener: &str, ip: IpAddr) -> Admission {
        if !self.is_exempt(listener) {
            self.tokens -= 1.0;
        }
        let limit = self.config.per_ip_overrides.get(&ip).copied().unwrap_or(self.config.max_per_ip);
        let count = self.per_ip.get(&ip).copied().unwrap_or(0);
        if count >= limit {
            return Admission::RefuseAddress;
        }
        self.per_ip.insert(ip, count + 1);
        self.open += 1;
        Admission::Admit
    }

    /// Records that an admitted connection from `ip` closed.
    pub(crate) fn on_close(&mut self, ip: IpAddr) {
        self.open = self.open.saturating_sub(1);
        if let Some(count) = self.per_ip.get_mut(&ip) {
            *count -= 1;
            if *count == 0 {
                self.per_ip.remove(&ip);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1));
    const B: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 2));

    fn limits(change: impl FnOnce(&mut LimitConfig)) -> ConnectionLimits {
        let mut config = LimitConfig::default();
        change(&mut config);
        ConnectionLimits::new(config, Duration::ZERO)
    }

    #[test]
    fn total_and_release() {
        let mut limits = limits(|c| c.max_connections = 2);
        assert_eq!(limits.on_accept("C", A), Admission::Admit);
        assert_eq!(limits.on_accept("C", B), Admission::Admit);
        assert_eq!(limits.may_accept("C", Duration::ZERO), Accepting::WhenOneCloses);
        limits.on_close(A);
        assert_eq!(limits.may_accept("C", Duration::ZERO), Accepting::Now);
        assert_eq!(limits.open(), 1);
    }

    #[test]
    fn clients_do_not_keep_replicas_out() {
        let mut limits = limits(|c| (c.max_connections, c.max_creation_rate, c.exempt) = (1, 1, Some("B".to_owned())));
        assert_eq!(limits.on_accept("C", A), Admission::Admit);
        assert_eq!(limits.may_accept("C", Duration::ZERO), Accepting::WhenOneCloses);
        assert_eq!(limits.may_accept("B", Duration::ZERO), Accepting::Now);
        assert_eq!(limits.on_accept("B", B), Admission::Admit);
    }

    #[test]
    fn per_address_with_override() {
        let mut limits = limits(|c| {
            c.max_per_ip = 1;
            c.per_ip_overrides.insert(B, 2);
        });
        assert_eq!(limits.on_accept("C", A), Admission::Admit);
        assert_eq!(limits.on_accept("C", A), Admission::RefuseAddress);
        assert_eq!(limits.on_accept("C", B), Admission::Admit);
        assert_eq!(limits.on_accept("C", B), Admission::Admit);
        assert_eq!(limits.on_accept("C", B), Admission::RefuseAddress);
        limits.on_close(A);
        assert_eq!(limits.on_accept("C", A), Admission::Admit);
    }

    #[test]
    fn creation_rate() {
        let mut limits = limits(|c| c.max_creation_rate = 10);
        for _ in 0..10 {
            assert_eq!(limits.may_accept("C", Duration::ZERO), Accepting::Now);
            limits.on_accept("C", A);
        }
        assert_eq!(limits.may_accept("C", Duration::ZERO), Accepting::After(Duration::from_millis(100)));
        assert_eq!(limits.may_accept("C", Duration::from_millis(100)), Accepting::Now);
        // An idle minute saves up one second's worth, no more.
        let later = Duration::from_secs(60);
        for _ in 0..10 {
            assert_eq!(limits.may_accept("C", later), Accepting::Now);
            limits.on_accept("C", A);
        }
        assert_ne!(limits.may_accept("C", later), Accepting::Now);
    }
}
