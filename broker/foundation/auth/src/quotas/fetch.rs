//! The rule of `consumer_byte_rate`, under which a consumer with a backlog does not delay those that share its quota.
//!
//! The quota is a token bucket that holds all windows. An average over the windows would leave nothing until a burst
//! has expired. After a response, its connection waits until the bucket could pay for it again, or for one window. So
//! the bucket refills while the reader of a backlog waits, and small responses pass meanwhile.

use std::time::Duration;

use super::bucket::TokenBucket;
use super::{ClientQuotas, Quota, QuotaType};

impl ClientQuotas {
    /// Returns the bytes that a client can fetch now. It is 0 only while the client has overdrawn its quota.
    pub fn fetch_allowance(&self, client: (&str, &str), now: Duration) -> u64 {
        let Some(quota) = self.limits.read().client_quota(QuotaType::Consumed, client) else { return u64::MAX };
        self.with_fetch_bucket(quota, now, |bucket, burst| {
            if bucket.throttle_time(burst).is_zero() { bucket.tokens(burst).max(1) } else { 0 }
        })
    }

    /// Charges a response, and returns the throttle time of its connection.
    pub(super) fn charge_fetch(&self, quota: Quota, bytes: u64, now: Duration) -> Duration {
        let rate = quota.limit;
        let price = Duration::try_from_secs_f64(bytes as f64 / rate).unwrap_or(Duration::MAX);
        self.with_fetch_bucket(quota, now, |bucket, burst| {
            bucket.take(bytes as f64, rate, now);
            bucket.throttle_time(burst.saturating_sub(price.min(self.config.window)))
        })
    }

    /// Runs `action` on the refilled bucket, with the time whose tokens the bucket holds.
    fn with_fetch_bucket<R>(
        &self,
        quota: Quota,
        now: Duration,
        action: impl FnOnce(&mut TokenBucket, Duration) -> R,
    ) -> R {
        let rate = quota.limit;
        let burst = self.config.window.saturating_mul(u32::try_from(self.config.windows).unwrap_or(u32::MAX));
        self.buckets.with(quota, now, TokenBucket::default, |bucket| {
            bucket.set_rate(rate, now);
            action(bucket, burst)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::quotas_of;
    use super::*;

    const CLIENT: (&str, &str) = ("User:ada", "a");
    const RATE: u64 = 1_000_000;
    const ROUND_TRIP: Duration = Duration::from_millis(2);

    /// A connection that fetches whole batches, and waits for its throttle time.
    #[derive(Default)]
    struct Consumer {
        batch: u64,
        max_bytes: u64,
        fetched: u64,
        next_fetch: Duration,
    }

    impl Consumer {
        fn poll(&mut self, quotas: &ClientQuotas, log_bytes: u64, now: Duration) {
            if now < self.next_fetch || log_bytes == self.fetched {
                return;
            }
            let bytes = match quotas.fetch_allowance(CLIENT, now).min(self.max_bytes) {
                0 => 0,
                limit => ((limit / self.batch).max(1) * self.batch).min(log_bytes - self.fetched),
            };
            self.fetched += bytes;
            self.next_fetch = now + quotas.record(QuotaType::Consumed, CLIENT, bytes, now) + ROUND_TRIP;
        }
    }

    /// Runs the reader of a backlog for a minute, beside one that gets a batch every 100 ms. Returns the bytes
    /// per second of both after the burst, and the most batches that have waited for the second.
    fn share(batch: u64, max_bytes: u64, live_batch: u64) -> (u64, u64) {
        let quotas = quotas_of(QuotaType::Consumed, &[("client-id", RATE)]);
        let mut lagging = Consumer { batch, max_bytes, ..Consumer::default() };
        let mut live = Consumer { batch: live_batch, max_bytes, ..Consumer::default() };
        let mut waiting = 0;
        for ms in 0..60_000 {
            let now = Duration::from_millis(ms);
            let written = ms / 100 * live_batch;
            lagging.poll(&quotas, u64::MAX, now);
            live.poll(&quotas, written, now);
            waiting = waiting.max((written - live.fetched) / live_batch);
        }
        ((lagging.fetched + live.fetched - 11 * RATE) / 60, waiting)
    }

    #[test]
    fn a_backlog_gets_the_quota_and_does_not_delay_a_live_consumer() {
        for (batch, max_bytes) in [(100, 50 * RATE), (16_000, RATE), (16_000, 50 * RATE), (RATE, RATE)] {
            for live_batch in [100, 30_000] {
                let (rate, waiting) = share(batch, max_bytes, live_batch);
                let case = format!("batches of {batch} and {live_batch}, fetches of {max_bytes}");
                assert!(rate.abs_diff(RATE) < RATE / 25, "{rate} bytes a second with {case}");
                assert!(waiting <= 5, "{waiting} batches wait with {case}");
            }
        }
    }

    #[test]
    fn an_idle_client_starts_with_a_burst() {
        let quotas = quotas_of(QuotaType::Consumed, &[("client-id", RATE)]);
        let record = |bytes| quotas.record(QuotaType::Consumed, CLIENT, bytes, Duration::ZERO).as_millis();
        assert_eq!([10 * RATE, 600_000, 100, 0].map(record), [0, 200, 0, 0]);
    }

    #[test]
    fn a_huge_batch_is_paid_for_in_full() {
        let quotas = quotas_of(QuotaType::Consumed, &[("client-id", 1_000)]);
        assert_eq!(quotas.record(QuotaType::Consumed, CLIENT, 1_000_000, Duration::ZERO), Duration::from_secs(990));
        let allowance = |seconds| quotas.fetch_allowance(CLIENT, Duration::from_secs(seconds));
        assert_eq!([0, 988, 990].map(allowance), [0, 0, 1_000]);
    }

    #[test]
    fn a_lower_quota_does_not_charge_for_earlier_fetches_again() {
        let mut bucket = TokenBucket::default();
        bucket.take(5_000_000.0, 1_000_000.0, Duration::ZERO);
        bucket.set_rate(1_000.0, Duration::ZERO);
        assert_eq!(bucket.tokens(Duration::from_secs(11)), 6_000);
    }
}
