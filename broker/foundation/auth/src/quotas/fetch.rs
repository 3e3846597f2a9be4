//! The rule of `consumer_byte_rate`, under which a consumer with a backlog does not delay those that share its quota.
//!
//! The quota is a token bucket that holds all windows. An average over the windows would leave nothing until a burst
//! has expired.
//!
//! - The last quarter of the bucket is a reserve. A fetch that leaves records behind, and so reads a backlog, gets none
//!   while no more is left, unless such fetches have lately got less than half of the rate.
//! - Such a fetch takes the tokens above the reserve, or an eighth of the reserve, or one batch. Others may take all.
//! - After a response, its connection waits until the bucket could pay for it again, or for one window.
//!   So other readers of a backlog can go first.

use std::time::Duration;

use super::bucket::TokenBucket;
use super::{ClientQuotas, Quota, QuotaType};

/// The bucket's size divided by that of its reserve.
const RESERVE_DIVISOR: u32 = 4;
/// The reserve's size divided by what one fetch with a backlog may take of it.
const RESERVE_RESPONSES: u32 = 8;

/// Returns the time whose tokens are above the reserve, of the `burst` that the bucket holds.
fn unreserved(burst: Duration) -> Duration {
    burst - burst / RESERVE_DIVISOR
}

/// Returns how long a fetch waits, if the bucket is to gain the tokens of `extra` first.
fn wait(bucket: &TokenBucket, burst: Duration, has_backlog: bool, extra: Duration, now: Duration) -> Duration {
    let for_any = bucket.throttle_time(burst.saturating_sub(extra));
    if !has_backlog {
        return for_any;
    }
    let for_unreserved = bucket.throttle_time(unreserved(burst).saturating_sub(extra));
    let for_turn = bucket.backlog_turn.saturating_add(extra).saturating_sub(now);
    // Throttle times are whole milliseconds.
    let for_turn = Duration::from_millis(for_turn.as_millis().try_into().unwrap_or(u64::MAX));
    for_any.max(for_unreserved.min(for_turn))
}

/// Takes a response's tokens, and returns the time in which the bucket regains them.
fn charge(bucket: &mut TokenBucket, bytes: u64, rate: f64, has_backlog: bool, now: Duration) -> Duration {
    let price = Duration::try_from_secs_f64(bytes as f64 / rate).unwrap_or(Duration::MAX);
    bucket.take(bytes as f64, rate, now);
    if has_backlog && bytes > 0 {
        bucket.backlog_turn = now.saturating_add(price.saturating_mul(2));
    }
    price
}

impl ClientQuotas {
    /// Returns the bytes that a client can fetch now. It is 0 only while the client has overdrawn its quota, or has
    /// a backlog and is down to the reserve.
    pub fn fetch_allowance(&self, client: (&str, &str), has_backlog: bool, now: Duration) -> u64 {
        let Some(quota) = self.limits.read().client_quota(QuotaType::Consumed, client) else { return u64::MAX };
        let rate = quota.limit;
        self.with_fetch_bucket(quota, now, |bucket, burst| {
            if !wait(bucket, burst, has_backlog, Duration::ZERO, now).is_zero() {
                return 0;
            }
            let left = bucket.tokens(burst).max(1);
            if !has_backlog {
                return left;
            }
            let of_reserve = (rate * (burst / RESERVE_DIVISOR / RESERVE_RESPONSES).as_secs_f64()) as u64;
            bucket.tokens(unreserved(burst)).max(of_reserve).clamp(1, left)
        })
    }

    /// Takes the tokens for records that are about to be read, so that other connections cannot use them meanwhile.
    /// Returns false if the response must do without records.
    pub fn hold_fetch(&self, client: (&str, &str), bytes: u64, has_backlog: bool, now: Duration) -> bool {
        let Some(quota) = self.limits.read().client_quota(QuotaType::Consumed, client) else { return true };
        let rate = quota.limit;
        self.with_fetch_bucket(quota, now, |bucket, burst| {
            let has_room = wait(bucket, burst, has_backlog, Duration::ZERO, now).is_zero();
            if has_room {
                charge(bucket, bytes, rate, has_backlog, now);
            }
            has_room
        })
    }

    /// Gives back the tokens of [`Self::hold_fetch`], before the response is recorded with its real size.
    pub fn release_fetch(&self, client: (&str, &str), bytes: u64, now: Duration) {
        let Some(quota) = self.limits.read().client_quota(QuotaType::Consumed, client) else { return };
        let rate = quota.limit;
        self.with_fetch_bucket(quota, now, |bucket, _| bucket.take(-(bytes as f64), rate, now));
    }

    /// Records a response, and returns the throttle time of its connection.
    pub fn record_fetch(&self, client: (&str, &str), bytes: u64, has_backlog: bool, now: Duration) -> Duration {
        let Some(quota) = self.limits.read().client_quota(QuotaType::Consumed, client) else { return Duration::ZERO };
        let rate = quota.limit;
        let delay = self.with_fetch_bucket(quota.clone(), now, |bucket, burst| {
            let price = charge(bucket, bytes, rate, has_backlog, now);
            wait(bucket, burst, has_backlog, price.min(self.config.window), now)
        });
        self.with_meter(quota, now, |meter| {
            meter.traffic.record(bytes, now);
            meter.record_delay(delay, now)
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
    use rand::SeedableRng;
    use rand::rngs::StdRng;
    use rand::seq::SliceRandom;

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
            let plan = |has_backlog| {
                let limit = quotas.fetch_allowance(CLIENT, has_backlog, now).min(self.max_bytes);
                ((limit / self.batch).max(1) * self.batch).min(log_bytes - self.fetched)
            };
            let has_backlog = self.fetched + plan(false) < log_bytes;
            let planned = plan(has_backlog);
            let bytes = if quotas.hold_fetch(CLIENT, planned, has_backlog, now) { planned } else { 0 };
            quotas.release_fetch(CLIENT, bytes, now);
            self.fetched += bytes;
            self.next_fetch = now + quotas.record_fetch(CLIENT, bytes, has_backlog, now) + ROUND_TRIP;
        }
    }

    /// Runs readers of a backlog for five minutes, beside one that gets a batch every 100 ms. Returns the bytes
    /// per second of all after the burst, the most batches that have waited for the last, and the least that one of the
    /// others has got.
    fn share(readers: usize, batch: u64, max_bytes: u64, live_batch: u64) -> (u64, u64, u64) {
        let quotas = quotas_of(QuotaType::Consumed, &[("client-id", RATE)]);
        let mut lagging = Vec::from_iter((0..readers).map(|_| Consumer { batch, max_bytes, ..Consumer::default() }));
        let mut live = Consumer { batch: live_batch, max_bytes, ..Consumer::default() };
        let mut waiting = 0;
        let mut rng = StdRng::seed_from_u64(1);
        for ms in (0..300_000).step_by(5) {
            let now = Duration::from_millis(ms);
            let written = ms / 100 * live_batch;
            // Requests that are due together arrive in any order.
            lagging.shuffle(&mut rng);
            lagging.iter_mut().for_each(|consumer| consumer.poll(&quotas, u64::MAX, now));
            live.poll(&quotas, written, now);
            waiting = waiting.max((written - live.fetched) / live_batch);
        }
        let fetched = || lagging.iter().map(|consumer| consumer.fetched);
        ((fetched().sum::<u64>() + live.fetched - 11 * RATE) / 300, waiting, fetched().min().unwrap())
    }

    #[test]
    fn backlogs_get_the_quota_and_do_not_delay_a_live_consumer() {
        for (batch, max_bytes) in [(100, 50 * RATE), (16_000, RATE), (16_000, 50 * RATE), (RATE, RATE)] {
            for (readers, live_batch) in [(1, 100), (1, 30_000), (24, 100), (24, 30_000)] {
                let (rate, waiting, least) = share(readers, batch, max_bytes, live_batch);
                let case = format!("{readers} readers, batches of {batch} and {live_batch}, fetches of {max_bytes}");
                assert!(rate.abs_diff(RATE) < RATE / 25, "{rate} bytes a second with {case}");
                assert!(waiting <= 5, "{waiting} batches wait with {case}");
                assert!(least >= RATE, "a reader gets {least} bytes with {case}");
            }
        }
    }

    #[test]
    fn a_consumer_of_bursts_keeps_up_beside_backlogs() {
        let quotas = quotas_of(QuotaType::Consumed, &[("client-id", RATE)]);
        let [mut live, mut lagging @ ..] =
            [(); 9].map(|()| Consumer { batch: 50_000, max_bytes: 50 * RATE, ..Consumer::default() });
        for ms in (0..90_000).step_by(5) {
            let now = Duration::from_millis(ms);
            lagging.iter_mut().for_each(|consumer| consumer.poll(&quotas, u64::MAX, now));
            live.poll(&quotas, ms / 3_000 * 600_000, now);
            assert!(live.fetched >= ms.saturating_sub(100) / 3_000 * 600_000, "it is behind after {ms} ms");
        }
    }

    #[test]
    fn consumers_whose_input_exceeds_the_quota_all_advance() {
        let quotas = quotas_of(QuotaType::Consumed, &[("client-id", RATE)]);
        let mut consumers = [(); 6].map(|()| Consumer { batch: 24_000, max_bytes: RATE, ..Consumer::default() });
        let mut rng = StdRng::seed_from_u64(1);
        for ms in (0..300_000).step_by(5) {
            consumers.shuffle(&mut rng);
            consumers.iter_mut().for_each(|it| it.poll(&quotas, ms / 100 * 24_000, Duration::from_millis(ms)));
        }
        let rates = consumers.map(|consumer| consumer.fetched / 300);
        assert!(rates.iter().all(|rate| *rate > RATE / 10), "{rates:?}");
    }

    #[test]
    fn a_share_consumer_and_a_consumer_with_backlogs_both_advance() {
        let quotas = quotas_of(QuotaType::Consumed, &[("client-id", RATE)]);
        let mut consumer = Consumer { batch: 16_000, max_bytes: RATE, ..Consumer::default() };
        let mut shared = 0;
        let mut next_share_fetch = Duration::ZERO;
        for now in (0..100_000).map(Duration::from_millis) {
            if now >= next_share_fetch {
                let bytes = quotas.fetch_allowance(CLIENT, true, now).min(RATE);
                shared += bytes;
                next_share_fetch = now + quotas.record(QuotaType::Consumed, CLIENT, bytes, now) + ROUND_TRIP;
            }
            consumer.poll(&quotas, u64::MAX, now);
        }
        assert!(shared.min(consumer.fetched) > 25 * RATE, "{shared} and {}", consumer.fetched);
    }

    #[test]
    fn fetches_that_wait_for_the_disk_share_one_burst() {
        let quotas = quotas_of(QuotaType::Consumed, &[("client-id", RATE)]);
        let held = (0..24).filter(|_| quotas.hold_fetch(CLIENT, 4 * RATE, true, Duration::ZERO)).count();
        assert_eq!(held, 3);
        quotas.release_fetch(CLIENT, 12 * RATE, Duration::ZERO);
        assert_eq!(quotas.fetch_allowance(CLIENT, true, Duration::ZERO), 11 * RATE * 3 / 4);
    }

    #[test]
    fn an_idle_client_starts_with_a_burst() {
        let quotas = quotas_of(QuotaType::Consumed, &[("client-id", RATE)]);
        let record = |bytes| quotas.record_fetch(CLIENT, bytes, false, Duration::ZERO).as_millis();
        assert_eq!([10 * RATE, 600_000, 100, 0].map(record), [0, 200, 0, 0]);
    }

    #[test]
    fn a_huge_batch_is_paid_for_in_full() {
        let quotas = quotas_of(QuotaType::Consumed, &[("client-id", 1_000)]);
        assert_eq!(quotas.record_fetch(CLIENT, 1_000_000, false, Duration::ZERO), Duration::from_secs(990));
        let allowance = |seconds| quotas.fetch_allowance(CLIENT, false, Duration::from_secs(seconds));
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
