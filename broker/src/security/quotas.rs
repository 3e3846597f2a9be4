//! Client quotas (KIP-13, KIP-55, KIP-546): produce and fetch byte rates.
//!
//! When a client exceeds its quota, the broker sets `throttle_time_ms` in the response and mutes the connection for
//! that time (KIP-219). A fetch returns at most what is left of the quota, or one batch, and no records while the
//! client is throttled. Without any quota, a request costs one atomic load.

pub(crate) mod entity;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytestring::ByteString;
use goatq_controller::image::MetadataImage;
use parking_lot::Mutex;

use crate::replication::throttle::{Throttle, ThrottleConfig};
use entity::{Entity, EntityName};

/// Clients that are measured one by one. Further clients share one meter per configured quota.
const MAX_METERS: usize = 10_000;
/// Clients with a longer client id also use the shared meter.
const MAX_NAME: usize = 256;

/// The kind of traffic that a quota limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum QuotaType {
    /// Produce request bytes.
    Produced,
    /// Fetched record bytes.
    Consumed,
}

impl QuotaType {
    /// Returns the quota's config key.
    pub(crate) fn key(self) -> &'static str {
        match self {
            Self::Produced => "producer_byte_rate",
            Self::Consumed => "consumer_byte_rate",
        }
    }
}

/// Meters client traffic against the configured quotas.
#[derive(Debug)]
pub(crate) struct ClientQuotas {
    is_set: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    config: ThrottleConfig,
    /// Bytes per second.
    limits: BTreeMap<(QuotaType, Entity), u64>,
    meters: BTreeMap<(QuotaType, Entity), Throttle>,
    /// When idle meters were last removed.
    swept: Duration,
}

impl ClientQuotas {
    /// Creates the state with no quotas. `config` sets the measurement windows.
    pub(crate) fn new(config: ThrottleConfig) -> Self {
        let state = State { config, limits: BTreeMap::new(), meters: BTreeMap::new(), swept: Duration::ZERO };
        Self { is_set: AtomicBool::new(false), state: Mutex::new(state) }
    }

    /// Loads the quotas from the metadata, keeping existing measurements.
    pub(crate) fn update(&self, image: &MetadataImage) {
        let mut limits = BTreeMap::new();
        let quotas =
            image.configs.iter().filter_map(|(resource, values)| Some((Entity::from_resource(resource)?, values)));
        for (entity, values) in quotas {
            for quota_type in [QuotaType::Produced, QuotaType::Consumed] {
                if let Some(rate) = values.get(quota_type.key()).and_then(|value| value.parse().ok()) {
                    limits.insert((quota_type, entity.clone()), rate);
                }
            }
        }
        let mut state = self.state.lock();
        self.is_set.store(!limits.is_empty(), Ordering::Relaxed);
        state.limits = limits;
    }

    /// Returns whether any quota is configured.
    pub(crate) fn are_set(&self) -> bool {
        self.is_set.load(Ordering::Relaxed)
    }

    /// Records traffic of a client, given as principal and client id. Returns its throttle time.
    pub(crate) fn record(&self, quota_type: QuotaType, client: (&str, &str), bytes: u64, now: Duration) -> Duration {
        let mut state = self.state.lock();
        let Some(meter) = state.meter(quota_type, client, now) else { return Duration::ZERO };
        meter.record(bytes, now);
        meter.throttle_time(now)
    }

    /// Bytes that a client can transfer now without being throttled; 0 while it is throttled.
    pub(crate) fn allowance(&self, quota_type: QuotaType, client: (&str, &str), now: Duration) -> u64 {
        self.state.lock().meter(quota_type, client, now).map_or(u64::MAX, |meter| meter.allowance(now))
    }
}

impl State {
    /// Finds the most specific quota that matches a client, in Kafka's order of precedence.
    fn quota_of(&self, quota_type: QuotaType, user: &str, client_id: &str) -> Option<(Entity, u64)> {
        let (user, client_id) = (ByteString::from(user), ByteString::from(client_id));
        let (users, clients) =
            ([EntityName::Named(user), EntityName::Default], [EntityName::Named(client_id), EntityName::Default]);
        let of_user = users.iter().flat_map(|user| {
            let both =
                clients.iter().map(|client| Entity { user: Some(user.clone()), client_id: Some(client.clone()) });
            both.chain([Entity { user: Some(user.clone()), client_id: None }])
        });
        let of_client = clients.iter().map(|client| Entity { user: None, client_id: Some(client.clone()) });
        let mut keys = of_user.chain(of_client).map(|entity| (quota_type, entity));
        keys.find_map(|key| self.limits.get(&key).map(|rate| (key.1, *rate)))
    }

    /// Returns the meter of a client that has a quota. A default quota has one meter for each name that it applies to.
    fn meter(
        &mut self,
        quota_type: QuotaType,
        (principal, client_id): (&str, &str),
        now: Duration,
    ) -> Option<&mut Throttle> {
        let user = principal.split_once(':').map_or(principal, |(_, name)| name);
        let (quota, rate) = self.quota_of(quota_type, user, client_id)?;
        let is_full = self.meters.len() >= MAX_METERS;
        // Sweep at most once per window, so that a client cycling through ids cannot slow down others.
        if is_full && now.saturating_sub(self.swept) >= self.config.window {
            self.swept = now;
            self.meters.retain(|_, meter| meter.rate(now) > 0);
        }
        let resolve = |part: &Option<EntityName>, name: &str| match part {
            Some(EntityName::Default) if name.len() <= MAX_NAME => Some(EntityName::Named(name.into())),
            part => part.clone(),
        };
        let mut key =
            (quota_type, Entity { user: resolve(&quota.user, user), client_id: resolve(&quota.client_id, client_id) });
        if self.meters.len() >= MAX_METERS && !self.meters.contains_key(&key) {
            key.1 = quota;
        }
        let meter = self.meters.entry(key).or_insert_with(|| Throttle::new(self.config));
        meter.set_rate(rate);
        Some(meter)
    }
}

#[cfg(test)]
mod tests {
    use goatq_controller::image::{ConfigKind, ConfigResource};

    use super::*;
    use crate::replication::throttle::UNLIMITED;

    const CONFIG: ThrottleConfig = ThrottleConfig { rate: UNLIMITED, windows: 11, window: Duration::from_secs(1) };

    fn quotas(limits: &[(&str, u64)]) -> ClientQuotas {
        let quotas = ClientQuotas::new(CONFIG);
        let entity = |name: &str| {
            let resource = ConfigResource { kind: ConfigKind::ClientQuota, name: name.into() };
            Entity::from_resource(&resource).expect("an entity")
        };
        quotas.state.lock().limits =
            limits.iter().map(|(name, rate)| ((QuotaType::Produced, entity(name)), *rate)).collect();
        quotas.is_set.store(!limits.is_empty(), Ordering::Relaxed);
        quotas
    }

    #[test]
    fn most_specific_quota_wins() {
        let all = [
            ("user=ada,client-id=a", 1),
            ("user=ada,client-id", 2),
            ("user=ada", 3),
            ("user,client-id=a", 4),
            ("user,client-id", 5),
            ("user", 6),
            ("client-id=a", 7),
            ("client-id", 8),
        ];
        for first in 0..all.len() {
            let quotas = quotas(&all[first..]);
            let found = quotas.state.lock().quota_of(QuotaType::Produced, "ada", "a").map(|(_, rate)| rate);
            assert_eq!(found, Some(all[first].1));
            assert_eq!(quotas.state.lock().quota_of(QuotaType::Consumed, "ada", "a"), None);
        }
        let of_others = quotas(&all).state.lock().quota_of(QuotaType::Produced, "bob", "b").map(|(_, rate)| rate);
        assert_eq!(of_others, Some(5));
    }

    #[test]
    fn client_is_throttled_until_its_average_meets_the_quota() {
        let quotas = quotas(&[("client-id", 1_000)]);
        let record = |client: &str, bytes, ms| {
            quotas.record(QuotaType::Produced, ("User:ANONYMOUS", client), bytes, Duration::from_millis(ms)).as_millis()
        };
        // The rate is averaged over ten windows, even for a client that was idle.
        assert_eq!(record("a", 10_000, 0), 0);
        assert_eq!(record("a", 500, 0), 500);
        assert_eq!(record("b", 10_000, 0), 0, "each client has its own meter");
        assert_eq!(record("a", 0, 500), 0, "the throttle time has passed");
        assert_eq!(record("c", 100_000, 0), 90_000, "longer than all windows");
        assert_eq!(record("d", u64::MAX, 0), i32::MAX.unsigned_abs().into());
        assert_eq!(
            quotas.record(QuotaType::Consumed, ("User:ANONYMOUS", "a"), 1 << 40, Duration::ZERO),
            Duration::ZERO
        );
    }

    #[test]
    fn too_many_clients_share_one_quota() {
        let quotas = quotas(&[("client-id", 1_000)]);
        for number in 0..=MAX_METERS {
            quotas.record(QuotaType::Produced, ("User:ANONYMOUS", &number.to_string()), 9_000, Duration::ZERO);
        }
        let throttle_time = quotas.record(QuotaType::Produced, ("User:ANONYMOUS", "one more"), 9_000, Duration::ZERO);
        assert_eq!(throttle_time, Duration::from_secs(8));
        assert_eq!(quotas.state.lock().meters.len(), MAX_METERS + 1);
        let long = "x".repeat(MAX_NAME + 1);
        let throttle_time = quotas.record(QuotaType::Produced, ("User:ANONYMOUS", &long), 9_000, Duration::ZERO);
        assert_eq!(throttle_time, Duration::from_secs(17), "the shared meter has recorded 27,000 bytes");
        quotas.record(QuotaType::Produced, ("User:ANONYMOUS", "later"), 9_000, Duration::from_mins(1));
        assert_eq!(quotas.state.lock().meters.len(), 1, "idle meters are removed");
    }

    #[test]
    fn clients_beyond_the_meter_limit_do_not_use_up_another_quota() {
        let quotas = quotas(&[("client-id", 1_000_000), ("user=ada", 1_000)]);
        for number in 0..=MAX_METERS {
            quotas.record(QuotaType::Produced, ("User:bob", &number.to_string()), 1_000_000, Duration::ZERO);
        }
        assert_eq!(quotas.record(QuotaType::Produced, ("User:ada", "a"), 10_000, Duration::ZERO), Duration::ZERO);
    }

    #[test]
    fn the_average_stays_near_the_quota() {
        // Kafka's formula is least exact for one batch of twice the burst: the windows expire during its throttle time.
        let cases = [(100, 1_150), (5_000, 1_250), (9_999, 1_250), (10_001, 1_250), (21_000, 2_000), (200_000, 1_100)];
        for (batch, highest) in cases {
            let (quotas, client) = (quotas(&[("client-id", 1_000)]), ("User:ada", "a"));
            let (mut now, mut total) = (Duration::ZERO, 0);
            while now < Duration::from_mins(30) {
                let allowance = quotas.allowance(QuotaType::Produced, client, now);
                let bytes = if allowance == 0 { 0 } else { (allowance / batch).max(1) * batch };
                total += bytes;
                now += quotas.record(QuotaType::Produced, client, bytes, now) + Duration::from_millis(20);
            }
            let rate = total / now.as_secs();
            assert!((850..=highest).contains(&rate), "{rate} bytes a second with batches of {batch}");
        }
    }
}
