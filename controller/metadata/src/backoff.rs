//! Exponential backoff between retries. The caller does the waiting.

use std::time::Duration;

/// Returns `initial` doubled once per earlier failure, up to `max`.
pub fn exponential_delay(initial: Duration, max: Duration, earlier_failures: u32) -> Duration {
    initial.saturating_mul(2_u32.saturating_pow(earlier_failures)).min(max)
}

/// The delays of one retry loop. A constant of this type is a policy: each loop starts with its own copy.
#[derive(Debug)]
pub struct ExponentialBackoff {
    pub initial: Duration,
    pub max: Duration,
    failures: u32,
}

impl ExponentialBackoff {
    /// For a step that a client is waiting for, during a change of leader.
    pub const CLIENT_REQUEST: Self = Self::from_millis(10, 500);
    /// For a broker's own request to other nodes, which no client is waiting for.
    pub const BACKGROUND_REQUEST: Self = Self::from_millis(500, 4_000);

    pub const fn new(initial: Duration, max: Duration) -> Self {
        Self { initial, max, failures: 0 }
    }

    pub const fn from_millis(initial: u64, max: u64) -> Self {
        Self::new(Duration::from_millis(initial), Duration::from_millis(max))
    }

    /// Returns the delay for a caller that counts the failures itself.
    pub fn delay_after(&self, earlier_failures: u32) -> Duration {
        exponential_delay(self.initial, self.max, earlier_failures)
    }

    /// Records a failure and returns the delay before the next attempt.
    pub fn next_delay(&mut self) -> Duration {
        let delay = self.delay_after(self.failures);
        self.failures = self.failures.saturating_add(1);
        delay
    }

    /// Like [`Self::next_delay`]. The random number scales the delay to between 50% and 100%.
    pub fn next_delay_with_jitter(&mut self, random: u32) -> Duration {
        let half = self.next_delay() / 2;
        half + half.mul_f64(f64::from(random) / f64::from(u32::MAX))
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
        let mut backoff = ExponentialBackoff::from_millis(1_000, 5_000);
        assert_eq!([(); 5].map(|()| backoff.next_delay().as_secs()), [1, 2, 4, 5, 5]);
        backoff.reset();
        assert_eq!(backoff.next_delay(), backoff.initial);
        assert_eq!(backoff.delay_after(u32::MAX), backoff.max);
    }

    #[test]
    fn jitter_takes_at_most_half_of_a_delay() {
        let mut backoff = ExponentialBackoff::from_millis(50, 1_000);
        let delays = [0, u32::MAX, 0].map(|random| backoff.next_delay_with_jitter(random).as_millis());
        assert_eq!(delays, [25, 100, 100]);
    }
}
