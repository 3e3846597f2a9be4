//! Client quotas (KIP-13, KIP-55, KIP-546): byte rates, request time, controller mutations and connection rates.
//!
//! When a client exceeds its quota, the broker sets `throttle_time_ms` in the response and mutes the connection for
//! that time (KIP-219). A [`fetch`] returns at most what is left of the quota, or one batch, and no records while the
//! quota is overdrawn. Without any quota, a request costs one atomic load.

mod bucket;
pub mod entity;
mod fetch;
mod meters;
pub mod usage;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytestring::ByteString;
use goatq_metadata::image::{ConfigKind, ConfigResource, ConfigsImage, MetadataImage};
use goatq_runtime::throttle::ThrottleConfig;
use goatq_storage::timed_mutex::HoldTime;
use parking_lot::{Mutex, RwLock};

use bucket::TokenBucket;
use entity::{Entity, EntityName, parse_ip};
use meters::Meters;
use usage::Meter;

/// How long the shards of the quota meters have been locked.
pub static METERS_HOLD_TIME: HoldTime = HoldTime::zero();

/// Clients that are measured one by one, per GiB of memory. Further clients share one meter per configured quota.
const MAX_METERS: usize = 10_000;
/// Memory beyond this many GiB adds no meters, because one request removes all idle ones.
const MAX_SCALE: u64 = 16;
/// Clients with a longer client id also use the shared meter.
const MAX_NAME: usize = 256;
/// One percent of a second.
const NANOS_PER_PERCENT: f64 = 1e7;

/// The kind of traffic that a quota limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum QuotaType {
    /// Produce request bytes.
    Produced,
    /// Fetched record bytes.
    Consumed,
    /// Nanoseconds of request handling.
    RequestTime,
    /// Created and deleted partitions.
    Mutations,
    /// New connections.
    Connections,
}

impl QuotaType {
    const ALL: [Self; 5] = [Self::Produced, Self::Consumed, Self::RequestTime, Self::Mutations, Self::Connections];

    /// Returns what a meter counts per second for a configured value of 1.
    fn unit(self) -> f64 {
        if self == Self::RequestTime { NANOS_PER_PERCENT } else { 1.0 }
    }

    /// Returns the quota's config key.
    pub fn key(self) -> &'static str {
        match self {
            Self::Produced => "producer_byte_rate",
            Self::Consumed => "consumer_byte_rate",
            Self::RequestTime => "request_percentage",
            Self::Mutations => "controller_mutation_rate",
            Self::Connections => "connection_creation_rate",
        }
    }
}

/// Meters client traffic against the configured quotas.
#[derive(Debug)]
pub struct ClientQuotas {
    is_set: AtomicBool,
    limits_request_time: AtomicBool,
    /// A client may use the mutations of this long at once.
    mutation_burst: Duration,
    config: ThrottleConfig,
    limits: RwLock<Limits>,
    /// The configs that `limits` reflects.
    loaded: Mutex<ConfigsImage>,
    meters: Meters<Meter>,
    buckets: Meters<TokenBucket>,
}

/// The configured values.
#[derive(Debug, Default)]
struct Limits(BTreeMap<(QuotaType, Entity), f64>);

impl ClientQuotas {
    /// Creates the state with no quotas. `config` sets the measurement windows.
    pub fn new(config: ThrottleConfig, mutation_burst: Duration) -> Self {
        Self {
            is_set: AtomicBool::new(false),
            limits_request_time: AtomicBool::new(false),
            mutation_burst,
            config,
            limits: RwLock::default(),
            loaded: Mutex::default(),
            meters: Meters::new(config.window, |meter, now| meter.traffic.rate(now) > 0),
            buckets: Meters::new(config.window, |bucket, now| !bucket.is_full(now)),
        }
    }

    /// Measures more clients one by one on a machine with more than 1 GiB of memory.
    pub fn scaled_to(mut self, memory: u64) -> Self {
        let limit = MAX_METERS * (memory >> 30).clamp(1, MAX_SCALE) as usize;
        (self.meters.limit, self.buckets.limit) = (limit, limit);
        self
    }

    /// Loads the quotas that have changed in the metadata, keeping existing measurements.
    pub fn update(&self, image: &MetadataImage) {
        let mut loaded = self.loaded.lock();
        let changed = loaded.changed(&image.configs);
        *loaded = image.configs.clone();
        let mut limits = self.limits.write();
        let mut has_addresses = false;
        for resource in &changed {
            let Some(entity) = canonical_entity(resource) else { continue };
            has_addresses |= entity.ip.is_some();
            for quota_type in QuotaType::ALL {
                limits.0.remove(&(quota_type, entity.clone()));
            }
            limits.load(resource, image);
        }
        if has_addresses {
            // Several entities can spell the same address, and the last one applies.
            let all = image.configs.of_kind(ConfigKind::ClientQuota).map(|(resource, _)| resource);
            all.filter(|resource| resource.name.starts_with(entity::IP))
                .for_each(|resource| limits.load(resource, image));
        }
        self.is_set.store(!limits.0.is_empty(), Ordering::Relaxed);
        let first = limits.0.range((QuotaType::RequestTime, Entity::default())..).next();
        let has_request_quota = first.is_some_and(|((quota_type, _), _)| *quota_type == QuotaType::RequestTime);
        self.limits_request_time.store(has_request_quota, Ordering::Relaxed);
    }

    /// Returns whether any quota is configured.
    pub fn are_set(&self) -> bool {
        self.is_set.load(Ordering::Relaxed)
    }

    /// Returns whether any `request_percentage` is configured.
    pub fn limits_request_time(&self) -> bool {
        self.limits_request_time.load(Ordering::Relaxed)
    }

    /// Records traffic of a client, given as principal and client id. Returns its throttle time.
    pub fn record(&self, quota_type: QuotaType, client: (&str, &str), amount: u64, now: Duration) -> Duration {
        if quota_type == QuotaType::Consumed {
            // Only a Fetch knows whether it leaves records behind. Other readers count as having a backlog.
            return self.record_fetch(client, amount, true, now);
        }
        let Some(quota) = self.limits.read().client_quota(quota_type, client) else { return Duration::ZERO };
        // As in Kafka, one slow request or a pause of the process throttles for at most a window.
        let longest = if quota_type == QuotaType::RequestTime { self.config.window } else { Duration::MAX };
        self.with_meter(quota, now, |meter| {
            meter.traffic.record(amount, now);
            meter.record_delay(meter.traffic.throttle_time(now).min(longest), now)
        })
    }

    /// Records partition mutations, or refunds a negative number, and returns the throttle time. With `may_reject`,
    /// returns `None` and records nothing if the quota is already exceeded.
    pub fn record_mutations(
        &self,
        client: (&str, &str),
        partitions: f64,
        may_reject: bool,
        now: Duration,
    ) -> Option<Duration> {
        let quota = self.limits.read().client_quota(QuotaType::Mutations, client);
        let Some(quota) = quota else { return Some(Duration::ZERO) };
        let rate = quota.limit;
        self.buckets.with(quota, now, TokenBucket::default, |bucket| {
            bucket.take(0.0, rate, now);
            if may_reject && !bucket.throttle_time(self.mutation_burst).is_zero() {
                return None;
            }
            bucket.take(partitions, rate, now);
            Some(bucket.throttle_time(self.mutation_burst))
        })
    }

    /// Records a new connection. If it would exceed the quota, returns the throttle time instead.
    pub fn record_connection(&self, ip: IpAddr, now: Duration) -> Option<Duration> {
        let quota = self.are_set().then(|| self.limits.read().connection_quota(ip))??;
        self.with_meter(quota, now, |meter| {
            let mut with_connection = meter.traffic.clone();
            with_connection.record(1, now);
            let throttle_time = with_connection.throttle_time(now);
            // With a single window, even the first connection exceeds any rate.
            if throttle_time.is_zero() || meter.traffic.rate(now) == 0 {
                meter.traffic = with_connection;
                return None;
            }
            Some(throttle_time.min(self.config.window))
        })
    }

    fn with_meter<R>(&self, quota: Quota, now: Duration, action: impl FnOnce(&mut Meter) -> R) -> R {
        let rate = (quota.limit * quota.own.0.unit()) as u64;
        let with_rate = |meter: &mut Meter| {
            meter.traffic.set_rate(rate);
            meter.used_at = now;
            action(meter)
        };
        self.meters.with(quota, now, || Meter::new(self.config), with_rate)
    }
}

/// Parses a quota entity, and spells its address as peers' addresses are spelled.
fn canonical_entity(resource: &ConfigResource) -> Option<Entity> {
    let entity = Entity::from_resource(resource)?;
    if let Some(EntityName::Named(name)) = &entity.ip
        && let Some(ip) = parse_ip(name)
    {
        return Some(Entity::of_ip(Some(ip)));
    }
    Some(entity)
}

impl Limits {
    /// Adds the quotas that the metadata has for a resource.
    fn load(&mut self, resource: &ConfigResource, image: &MetadataImage) {
        let Some((entity, values)) = canonical_entity(resource).zip(image.config(resource)) else { return };
        for quota_type in QuotaType::ALL {
            if let Some(rate) = values.get(quota_type.key()).and_then(|value| value.parse().ok()) {
                self.0.insert((quota_type, entity.clone()), rate);
            }
        }
    }

    /// Finds the most specific quota that matches a client, in Kafka's order of precedence.
    fn quota_of(&self, quota_type: QuotaType, user: &str, client_id: &str) -> Option<(Entity, f64)> {
        let user = ByteString::from(user);
        let client_id = ByteString::from(client_id);
        let (users, clients) =
            ([EntityName::Named(user), EntityName::Default], [EntityName::Named(client_id), EntityName::Default]);
        let of_user = users.iter().flat_map(|user| {
            let both = clients.iter().map(|client| Entity {
                user: Some(user.clone()),
                client_id: Some(client.clone()),
                ip: None,
            });
            both.chain([Entity { user: Some(user.clone()), ..Entity::default() }])
        });
        let of_client = clients.iter().map(|client| Entity { user: None, client_id: Some(client.clone()), ip: None });
        let mut keys = of_user.chain(of_client).map(|entity| (quota_type, entity));
        keys.find_map(|key| self.0.get(&key).map(|rate| (key.1, *rate)))
    }

    /// Returns a client's quota. A default quota has one meter for each name that it applies to.
    fn client_quota(&self, quota_type: QuotaType, (principal, client_id): (&str, &str)) -> Option<Quota> {
        let user = principal.split_once(':').map_or(principal, |(_, name)| name);
        let (shared, limit) = self.quota_of(quota_type, user, client_id)?;
        let resolve = |part: &Option<EntityName>, name: &str| match part {
            Some(EntityName::Default) if name.len() <= MAX_NAME => Some(EntityName::Named(name.into())),
            part => part.clone(),
        };
        let own =
            Entity { user: resolve(&shared.user, user), client_id: resolve(&shared.client_id, client_id), ip: None };
        Some(Quota { own: (quota_type, own), shared, limit })
    }

    fn connection_quota(&self, ip: IpAddr) -> Option<Quota> {
        let [own, default] = [Some(ip), None].map(|ip| (QuotaType::Connections, Entity::of_ip(ip)));
        let ((_, shared), limit) = self.0.get_key_value(&own).or(self.0.get_key_value(&default))?;
        Some(Quota { own, shared: shared.clone(), limit: *limit })
    }
}

/// The quota that applies to one client.
#[derive(Clone)]
struct Quota {
    /// The key of the client's own meter.
    own: (QuotaType, Entity),
    /// The entity that the quota is configured for.
    shared: Entity,
    limit: f64,
}

#[cfg(test)]
mod tests {
    use goatq_metadata::{record::ConfigRecord, replay::replay};
    use goatq_runtime::throttle::UNLIMITED;

    use super::*;

    const CONFIG: ThrottleConfig = ThrottleConfig { rate: UNLIMITED, windows: 11, window: Duration::from_secs(1) };

    fn quotas(limits: &[(&str, u64)]) -> ClientQuotas {
        quotas_of(QuotaType::Produced, limits)
    }

    pub(super) fn quotas_of(quota_type: QuotaType, limits: &[(&str, u64)]) -> ClientQuotas {
        let quotas = ClientQuotas::new(CONFIG, Duration::from_secs(11));
        let entity = |name: &str| {
            let resource = ConfigResource { kind: ConfigKind::ClientQuota, name: name.into() };
            Entity::from_resource(&resource).expect("an entity")
        };
        quotas.limits.write().0 =
            limits.iter().map(|(name, rate)| ((quota_type, entity(name)), *rate as f64)).collect();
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
            let found = quotas.limits.read().quota_of(QuotaType::Produced, "ada", "a").map(|(_, rate)| rate);
            assert_eq!(found, Some(all[first].1 as f64));
            assert_eq!(quotas.limits.read().quota_of(QuotaType::Consumed, "ada", "a"), None);
        }
        let of_others = quotas(&all).limits.read().quota_of(QuotaType::Produced, "bob", "b").map(|(_, rate)| rate);
        assert_eq!(of_others, Some(5.0));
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
    fn usage_covers_the_windows_and_starts_with_throttled_clients() {
        let quotas = quotas(&[("client-id", 1_000), ("client-id=large", 100_000)]);
        for (client, bytes) in [("large", 50_000), ("a", 10_000), ("a", 1_000), ("a", 2_000)] {
            quotas.record(QuotaType::Produced, ("User:ada", client), bytes, Duration::ZERO);
        }
        let after = |seconds| -> Vec<(f64, f64)> {
            let usage = quotas.usage(QuotaType::Produced, Duration::from_secs(seconds));
            usage.iter().map(|client| (client.rate, client.throttle_time_ms)).collect()
        };
        assert_eq!(after(0), [(1_300.0, 2_000.0), (5_000.0, 0.0)]);
        assert_eq!(after(30), [(0.0, 2_000.0), (0.0, 0.0)]);
        assert_eq!(after(61), [(0.0, 0.0); 2]);
        assert!(after(3_600).is_empty());
        assert!(quotas.usage(QuotaType::Consumed, Duration::ZERO).is_empty());
    }

    #[test]
    fn request_time_throttles_for_at_most_a_window() {
        let quotas = quotas_of(QuotaType::RequestTime, &[("user", 1)]);
        let work = |ms: u64| quotas.record(QuotaType::RequestTime, ("User:ada", ""), ms * 1_000_000, Duration::ZERO);
        assert_eq!([100, 5, 500].map(|ms| work(ms).as_millis()), [0, 500, 1000]);
    }

    #[test]
    fn one_mutation_may_overdraw_the_bucket() {
        let quotas = quotas_of(QuotaType::Mutations, &[("user", 2)]);
        let mutate = |user, partitions, may_reject, now| {
            quotas
                .record_mutations((user, ""), partitions, may_reject, Duration::from_secs(now))
                .map(|time| time.as_secs())
        };
        assert_eq!(mutate("ada", 30.0, true, 0), Some(4));
        assert_eq!((mutate("ada", 1.0, true, 3), mutate("bob", 1.0, true, 3)), (None, Some(0)));
        assert_eq!(mutate("ada", 2.0, false, 3), Some(2));
        assert_eq!(mutate("ada", 2.0, true, 5), Some(1));
        assert_eq!(mutate("ada", 24.0, true, 1000), Some(1), "an idle client saves up only the burst");
    }

    #[test]
    fn rejected_connections_do_not_count() {
        let quotas = quotas_of(QuotaType::Connections, &[("ip", 1), ("ip=10.0.0.3", 5)]);
        let admitted = |host: u8, now| {
            (0..100)
                .filter(|_| quotas.record_connection([10, 0, 0, host].into(), Duration::from_secs(now)).is_none())
                .count()
        };
        assert_eq!([admitted(1, 0), admitted(2, 0), admitted(3, 0)], [10, 10, 50]);
        assert_eq!([admitted(1, 5), admitted(1, 12)], [0, 10]);
    }

    #[test]
    fn too_many_clients_share_one_quota() {
        let quotas = quotas(&[("client-id", 1_000)]);
        for number in 0..=MAX_METERS {
            quotas.record(QuotaType::Produced, ("User:ANONYMOUS", &number.to_string()), 9_000, Duration::ZERO);
        }
        let throttle_time = quotas.record(QuotaType::Produced, ("User:ANONYMOUS", "one more"), 9_000, Duration::ZERO);
        assert_eq!(throttle_time, Duration::from_secs(8));
        assert_eq!(quotas.meters.len(), MAX_METERS + 1);
        let long = "x".repeat(MAX_NAME + 1);
        let throttle_time = quotas.record(QuotaType::Produced, ("User:ANONYMOUS", &long), 9_000, Duration::ZERO);
        assert_eq!(throttle_time, Duration::from_secs(17), "the shared meter has recorded 27,000 bytes");
        quotas.record(QuotaType::Produced, ("User:ANONYMOUS", "later"), 9_000, Duration::from_mins(1));
        assert_eq!(quotas.meters.len(), 1, "idle meters are removed");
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
                let is_throttled = !quotas.record(QuotaType::Produced, client, 0, now).is_zero();
                let bytes = if is_throttled { 0 } else { batch };
                total += bytes;
                now += quotas.record(QuotaType::Produced, client, bytes, now) + Duration::from_millis(20);
            }
            let rate = total / now.as_secs();
            assert!((850..=highest).contains(&rate), "{rate} bytes a second with batches of {batch}");
        }
    }

    #[test]
    fn updates_follow_the_metadata() {
        let (quotas, mut image) = (quotas(&[]), MetadataImage::default());
        let mut set = |name: &str, quota_type: QuotaType, value: Option<&str>| {
            let record = ConfigRecord {
                resource_type: ConfigKind::ClientQuota.id(),
                resource_name: name.into(),
                key: quota_type.key().into(),
                value: value.map(Into::into),
            };
            replay(&mut image, &record.into()).unwrap();
            quotas.update(&image);
            (quotas.limits.read().0.values().map(|rate| *rate as u64).sum::<u64>(), quotas.limits_request_time())
        };
        assert_eq!(set("user=ada", QuotaType::RequestTime, Some("1")), (1, true));
        assert_eq!(set("ip=::1", QuotaType::Connections, Some("10")), (11, true));
        assert_eq!(set("ip=[::1]", QuotaType::Connections, Some("20")), (21, true));
        assert_eq!(set("user=ada", QuotaType::RequestTime, None), (20, false));
        assert_eq!(set("ip=[::1]", QuotaType::Connections, None), (10, false));
    }
}
