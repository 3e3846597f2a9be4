//! Exponential reconnect backoff with jitter. Does no I/O.

use std::time::Duration;

use goatq_runtime::backoff::exponential_delay;

/// The initial backoff.
const INITIAL_BACKOFF: Duration = Duration::from_millis(50);
/// The maximum backoff. Short, so that a restarted node rejoins the quorum quickly.
const MAX_BACKOFF: Duration = Duration::from_secs(1);

/// Counts consecutive failures.
#[derive(Debug, Default)]
pub(crate) struct Backoff {
    failures: u32,
}

impl Backoff {
    /// Records a failure and returns the backoff. `jitter`, a random number, scales it to between 50% and 100%.
    pub(crate) fn failed(&mut self, jitter: u32) -> Duration {
        let wait = exponential_delay(INITIAL_BACKOFF, MAX_BACKOFF, self.failures);
        self.failures = self.failures.saturating_add(1);
        wait / 2 + (wait / 2).mul_f64(f64::from(jitter) / f64::from(u32::MAX))
    }

    /// Resets the backoff.
    pub(crate) fn succeeded(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_double_up_to_a_second_and_start_over() {
        let mut backoff = Backoff::default();
        let waits: Vec<_> = (0..7).map(|_| backoff.failed(u32::MAX).as_millis()).collect();
        assert_eq!(waits, [50, 100, 200, 400, 800, 1000, 1000]);
        assert_eq!(backoff.failed(0), Duration::from_millis(500));
        backoff.succeeded();
        assert_eq!(backoff.failed(0), Duration::from_millis(25));
    }
}
