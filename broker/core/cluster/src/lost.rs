//! Tracks brokers that recently disconnected.
//!
//! Until the controller elects new leaders, which takes about 100 ms, the metadata still directs clients to the dead
//! process, and some clients then wait a second before refreshing. If the response reports no leader instead, they
//! retry quickly.
//!
//! librdkafka clients must not see the broker disappear at the same moment as the leader changes. Tearing down the
//! broker also drops the partition that is moving to its new leader, and the client only retries it a second later.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// A broker that is still a leader this long after disconnecting is assumed to be alive.
const SUSPICION_TTL: Duration = Duration::from_secs(1);

/// How long a fenced broker's endpoint is still advertised to clients.
const ENDPOINT_GRACE_PERIOD: Duration = Duration::from_secs(3);

/// A follower with a working link has fetched within this time. One that has not for twice as long is silent.
const RECENT_FETCH: Duration = Duration::from_secs(2);

/// By this time, a leader that no broker can reach has lost its leaderships.
const FAILOVER_TIME: Duration = Duration::from_secs(16);

/// Brokers that recently closed or refused a fetcher's connection. Clones share state. Holds at most one entry per
/// broker.
#[derive(Debug, Clone, Default)]
pub struct LostBrokers {
    since: Arc<Mutex<BTreeMap<i32, Instant>>>,
    /// The brokers to [probe](crate::probes) next. A timeout counts too.
    failures: Arc<Mutex<BTreeSet<i32>>>,
    has_failures: Arc<Notify>,
    /// When each registered broker last fetched from this one.
    fetched: Arc<Mutex<BTreeMap<i32, Instant>>>,
    /// The timeout for the next handshakes with each broker.
    handshake_timeouts: Arc<Mutex<BTreeMap<i32, Duration>>>,
}

impl LostBrokers {
    /// Records a closed or refused connection. Only the first failure since the last successful connection counts.
    pub(crate) fn mark_lost(&self, broker: i32) {
        self.since.lock().entry(broker).or_insert_with(Instant::now);
        self.mark_failed(broker);
    }

    /// Records a failed connection or request. A timeout alone does not make a broker lost.
    pub(crate) fn mark_failed(&self, broker: i32) {
        self.failures.lock().insert(broker);
        self.has_failures.notify_one();
    }

    /// Waits until a broker fails. May return early.
    pub(crate) async fn wait_for_failure(&self) {
        self.has_failures.notified().await;
    }

    /// Records the arrival of a follower's fetch.
    pub fn record_fetch(&self, broker: i32) {
        self.fetched.lock().insert(broker, Instant::now());
    }

    /// Checks a follower's report that it cannot reach this broker. One that still fetches fails only to open new
    /// connections. If no other fetches either, this broker may be at fault, and first keeps it as a successor.
    pub(crate) fn is_cut_off(&self, follower: i32) -> bool {
        let fetched = self.fetched.lock();
        let silence = fetched.get(&follower).map(Instant::elapsed);
        if fetched.values().any(|at| at.elapsed() < RECENT_FETCH) {
            silence.is_none_or(|silence| silence >= RECENT_FETCH * 2)
        } else {
            silence.is_some_and(|silence| silence >= FAILOVER_TIME)
        }
    }

    /// Returns the brokers that have failed since the last call.
    pub(crate) fn take_failures(&self) -> BTreeSet<i32> {
        std::mem::take(&mut self.failures.lock())
    }

    /// Records how long TLS and SASL with a broker took, whether or not they completed.
    pub(crate) fn record_handshakes(&self, broker: i32, elapsed: Duration) {
        self.handshake_timeouts.lock().insert(broker, crate::dialer::next_handshake_timeout(elapsed));
    }

    /// Returns the timeout for TLS and SASL with a broker. It grows while they exceed it.
    pub(crate) fn handshake_timeout(&self, broker: i32) -> Duration {
        self.handshake_timeouts.lock().get(&broker).copied().unwrap_or_default()
    }

    /// Records a successful connection.
    pub(crate) fn mark_reachable(&self, broker: i32) {
        self.since.lock().remove(&broker);
    }

    /// Returns whether the broker is suspected to be down.
    pub fn is_lost(&self, broker: i32) -> bool {
        self.is_lost_for_less_than(SUSPICION_TTL, broker)
    }

    /// Returns whether the broker went down so recently that clients are still moving away from it.
    pub fn is_in_grace_period(&self, broker: i32) -> bool {
        self.is_lost_for_less_than(ENDPOINT_GRACE_PERIOD, broker)
    }

    fn is_lost_for_less_than(&self, time: Duration, broker: i32) -> bool {
        self.since.lock().get(&broker).is_some_and(|since| since.elapsed() < time)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_silent_follower_is_cut_off_sooner_while_another_fetches() {
        let lost = LostBrokers::default();
        lost.record_fetch(2);
        tokio::time::advance(RECENT_FETCH).await;
        lost.record_fetch(3);
        assert!(!lost.is_cut_off(2));
        tokio::time::advance(RECENT_FETCH).await;
        assert!(!lost.is_cut_off(2), "this broker may be the one that is cut off");
        lost.record_fetch(3);
        assert!(lost.is_cut_off(2) && !lost.is_cut_off(3));
        tokio::time::advance(FAILOVER_TIME).await;
        assert!(lost.is_cut_off(3));
    }

    #[tokio::test(start_paused = true)]
    async fn lost_state_expires() {
        let lost = LostBrokers::default();
        assert!(!lost.is_lost(1));
        lost.mark_lost(1);
        assert!(lost.is_lost(1) && !lost.is_lost(2));
        tokio::time::advance(SUSPICION_TTL / 2).await;
        // A refused reconnect does not restart the timer.
        lost.mark_lost(1);
        assert!(lost.is_lost(1));
        tokio::time::advance(SUSPICION_TTL / 2).await;
        assert!(!lost.is_lost(1), "the suspicion expires");
        assert!(lost.is_in_grace_period(1) && !lost.is_in_grace_period(2));
        tokio::time::advance(ENDPOINT_GRACE_PERIOD - SUSPICION_TTL).await;
        assert!(!lost.is_in_grace_period(1));
        lost.mark_reachable(1);
        lost.mark_lost(1);
        assert!(lost.is_lost(1), "lost a second time");
        lost.mark_reachable(1);
        assert!(!lost.is_lost(1), "the broker reconnected");
    }
}
