//! Exponential backoff between retries. The caller does the waiting.

use std::time::Duration;

/// Returns `initial` doubled once per earlier failure, up to `max`.
pub fn exponential_delay(initial: Duration, max: Duration, earlier_failures: u32) -> Duration {
    initial.saturating_mul(2_u32.saturating_pow(earlier_failures)).min(max)
}

/// The delays of one retry loop.
#[derive(Debug)]
pub struct ExponentialBackoff {
    initial: Duration,
    max: Duration,
    failures: u32,
}

impl ExponentialBackoff {
    pub fn new(initial: Duration, max: Duration) -> Self {
        Self { initial, max, failures: 0 }
    }

    /// Records a failure and returns the delay before the next attempt.
    pub fn next_delay(&mut self) -> Duration {
        let delay = exponential_delay(self.initial, self.max, self.failures);
        self.failures = self.failures.saturating_add(1);
        delay
    }

    /// Returns to the initial delay after a success.
    pub fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_the_maximum_until_reset() {
        let (initial, max) = (Duration::from_secs(1), Duration::from_secs(5));
        let mut backoff = ExponentialBackoff::new(initial, max);
        assert_eq!([(); 5].map(|()| backoff.next_delay().as_secs()), [1, 2, 4, 5, 5]);
        backoff.reset();
        assert_eq!(backoff.next_delay(), initial);
        assert_eq!(exponential_delay(initial, max, u32::MAX), max);
    }
}
