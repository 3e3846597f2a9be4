//! A machine's clocks. Monotonic time comes from its runtime; wall time adds an adjustable skew.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use goatq_runtime::clock::Clock;
use tokio::time::Instant;

/// Wall time at the start of a simulation: 2026-01-01.
const START_MS: i64 = 1_767_225_600_000;

/// Converts simulation time to wall time in milliseconds.
pub fn wall_ms_at(at: Duration) -> i64 {
    START_MS.saturating_add(i64::try_from(at.as_millis()).unwrap_or(i64::MAX))
}

/// The clocks of one incarnation of a machine.
pub struct SimClock {
    booted: Instant,
    booted_ms: i64,
    /// Wall clock skew in milliseconds.
    skew: Arc<AtomicI64>,
}

impl SimClock {
    /// Creates the clocks of a machine that boots at simulation time `at`.
    pub fn boot(at: Duration, skew: Arc<AtomicI64>) -> Self {
        Self { booted: Instant::now(), booted_ms: wall_ms_at(at), skew }
    }
}

impl Clock for SimClock {
    fn monotonic(&self) -> Duration {
        self.booted.elapsed()
    }

    fn wall_ms(&self) -> i64 {
        let uptime_ms = i64::try_from(self.booted.elapsed().as_millis()).unwrap_or(i64::MAX);
        self.booted_ms.saturating_add(uptime_ms).saturating_add(self.skew.load(Ordering::Relaxed))
    }
}
