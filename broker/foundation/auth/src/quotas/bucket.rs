//! The token bucket of controller mutation quotas (KIP-599) and fetch quotas. One operation may overdraw it.

use std::time::Duration;

/// A client's recent partition mutations, or fetched bytes.
#[derive(Debug, Default)]
pub(super) struct TokenBucket {
    /// Tokens missing from a full bucket at `updated`.
    used: f64,
    updated: Duration,
    /// Tokens per second.
    rate: f64,
    /// When a reader of a backlog may use the reserve of a fetch quota.
    pub(super) backlog_turn: Duration,
}

impl TokenBucket {
    fn used(&self, now: Duration) -> f64 {
        (self.used - self.rate * now.saturating_sub(self.updated).as_secs_f64()).max(0.0)
    }

    pub(super) fn is_full(&self, now: Duration) -> bool {
        self.used(now) == 0.0
    }

    /// Takes tokens, or puts them back if `tokens` is negative. The bucket refills at `rate` from now on.
    pub(super) fn take(&mut self, tokens: f64, rate: f64, now: Duration) {
        *self = Self { used: self.used(now) + tokens, updated: now.max(self.updated), rate, ..*self };
    }

    /// Refills at `rate` from now on. The tokens in use take no longer to refill than they would have.
    pub(super) fn set_rate(&mut self, rate: f64, now: Duration) {
        let scale = if rate < self.rate { rate / self.rate } else { 1.0 };
        *self = Self { used: self.used(now) * scale, updated: now.max(self.updated), rate, ..*self };
    }

    /// Returns the tokens that are left, if the bucket holds those of `burst`.
    pub(super) fn tokens(&self, burst: Duration) -> u64 {
        (self.rate * burst.as_secs_f64() - self.used) as u64
    }

    /// Returns how long the bucket stays overdrawn, if it holds the tokens of `burst`.
    pub(super) fn throttle_time(&self, burst: Duration) -> Duration {
        let ms = (self.used / self.rate - burst.as_secs_f64()) * 1000.0;
        Duration::from_millis(ms.round().clamp(0.0, i32::MAX.into()) as u64)
    }
}
