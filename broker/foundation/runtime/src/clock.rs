//! The broker's only source of time.
//!
//! Timeouts, leases and rate limits use [`Clock::monotonic`]. [`Clock::wall_ms`] is only for record timestamps,
//! retention and the due and expiry times of queues. Tests and the simulator inject their own clock.

pub mod checked;

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// A source of time, shared by all parts of a node.
pub trait Clock: Send + Sync + 'static {
    /// Returns the time since an arbitrary origin. Never goes backwards, even if the system time is changed.
    fn monotonic(&self) -> Duration;

    /// Milliseconds since 1970-01-01 UTC; may jump in both directions.
    fn wall_ms(&self) -> i64;

    /// Returns the time that decides whether data is old enough to delete. On a node in a cluster, that requires that
    /// most nodes' clocks agree. If this node's does not, it is the earlier of its time and theirs.
    fn deletion_ms(&self) -> Option<i64> {
        Some(self.wall_ms())
    }

    /// Returns how far [`Self::deletion_ms`] is behind [`Self::wall_ms`].
    fn deletion_delay_ms(&self) -> Option<i64> {
        self.deletion_ms().map(|_| 0)
    }

    /// Like [`Self::deletion_ms`], but if no majority agrees, returns the time that all nodes' clocks have reached.
    fn retention_ms(&self) -> Option<i64> {
        self.deletion_ms()
    }

    /// Returns the machine's wall time, whatever the other nodes say. A client's time is valid if it fits this one or
    /// [`Self::wall_ms`]: when all clocks jump, as after a resume, the nodes need a moment to agree again.
    fn unchecked_ms(&self) -> i64 {
        self.wall_ms()
    }

    /// Returns false on a node that has started and has yet to compare its clock with the others'.
    fn is_compared(&self) -> bool {
        true
    }
}

/// The machine's clocks.
#[derive(Debug, Clone, Copy)]
pub struct SystemClock {
    start: Instant,
}

impl SystemClock {
    /// Creates a clock whose monotonic time starts now.
    #[expect(clippy::disallowed_methods, reason = "this is the wrapper that the lint directs other code to use")]
    pub fn new() -> Self {
        Self { start: Instant::now() }
    }
}

impl Default for SystemClock {
    fn default() -> Self {
        Self::new()
    }
}

impl Clock for SystemClock {
    fn monotonic(&self) -> Duration {
        self.start.elapsed()
    }

    #[expect(clippy::disallowed_methods, reason = "this is the wrapper that the lint directs other code to use")]
    fn wall_ms(&self) -> i64 {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
    }
}
