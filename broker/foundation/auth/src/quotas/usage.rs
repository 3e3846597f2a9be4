//! What each client uses of its quota, and how long it is throttled, for metrics.

use std::time::Duration;

use goatq_runtime::throttle::{Throttle, ThrottleConfig, UNLIMITED};

use super::entity::Entity;
use super::{ClientQuotas, QuotaType};

/// As in Kafka, an idle client is reported for this long.
const EXPIRY: Duration = Duration::from_secs(3600);
/// Kafka's default sample windows. Those of a quota are shorter than the time between scrapes.
const DELAY_WINDOWS: ThrottleConfig = ThrottleConfig { rate: UNLIMITED, windows: 2, window: Duration::from_secs(30) };

/// The measurements of one client for one quota.
#[derive(Debug)]
pub(super) struct Meter {
    pub(super) traffic: Throttle,
    pub(super) used_at: Duration,
    /// Allocated when the client is first throttled.
    delays: Option<Box<Delays>>,
}

/// Sums over [`DELAY_WINDOWS`].
#[derive(Debug)]
struct Delays {
    millis: Throttle,
    count: Throttle,
}

impl Meter {
    pub(super) fn new(config: ThrottleConfig) -> Self {
        Self { traffic: Throttle::new(config), used_at: Duration::ZERO, delays: None }
    }

    /// Counts a delay unless it is zero, and returns it.
    pub(super) fn record_delay(&mut self, delay: Duration, now: Duration) -> Duration {
        if delay.is_zero() {
            return delay;
        }
        let new = || Box::new(Delays { millis: Throttle::new(DELAY_WINDOWS), count: Throttle::new(DELAY_WINDOWS) });
        let delays = self.delays.get_or_insert_with(new);
        delays.millis.record(u64::try_from(delay.as_millis()).unwrap_or(u64::MAX), now);
        delays.count.record(1, now);
        delay
    }

    fn mean_delay_ms(&self, now: Duration) -> f64 {
        let Some(delays) = &self.delays else { return 0.0 };
        delays.millis.total(now) as f64 / delays.count.total(now).max(1) as f64
    }
}

/// One client's recent figures.
#[derive(Debug)]
pub struct Usage {
    /// The parts of the client that its quota names.
    pub entity: Entity,
    /// In the quota's unit.
    pub rate: f64,
    /// The mean over the throttled requests, or 0.
    pub throttle_time_ms: f64,
}

impl ClientQuotas {
    /// Returns the usage of a byte rate or request time quota: the most throttled clients first, then the busiest.
    pub fn usage(&self, quota_type: QuotaType, now: Duration) -> Vec<Usage> {
        let mut all = Vec::new();
        self.meters.for_each(quota_type, |entity, meter| {
            if now.saturating_sub(meter.used_at) < EXPIRY {
                all.push(Usage {
                    entity: entity.clone(),
                    rate: meter.traffic.client_rate(now) / quota_type.unit(),
                    throttle_time_ms: meter.mean_delay_ms(now),
                });
            }
        });
        all.sort_unstable_by(|a, b| b.throttle_time_ms.total_cmp(&a.throttle_time_ms).then(b.rate.total_cmp(&a.rate)));
        all
    }
}
