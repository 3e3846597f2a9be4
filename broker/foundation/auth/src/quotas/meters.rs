//! The meters of all clients, in shards, so that clients with different meters rarely wait for the same lock.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use goatq_storage::timed_mutex::{TimedGuard, TimedMutex};
use parking_lot::Mutex;

use super::entity::Entity;
use super::{MAX_METERS, METERS_HOLD_TIME, Quota, QuotaType};

const SHARDS: usize = 32;

type Key = (QuotaType, Entity);

#[derive(Debug)]
pub(super) struct Meters<T> {
    shards: [TimedMutex<BTreeMap<Key, T>>; SHARDS],
    /// Threads that add meters at the same moment can each exceed the limit by one.
    count: AtomicUsize,
    pub(super) limit: usize,
    /// When idle meters were last removed.
    swept: Mutex<Duration>,
    sweep_interval: Duration,
    is_active: fn(&mut T, Duration) -> bool,
}

impl<T> Meters<T> {
    pub(super) fn new(sweep_interval: Duration, is_active: fn(&mut T, Duration) -> bool) -> Self {
        let shards = std::array::from_fn(|_| TimedMutex::new(BTreeMap::new(), &METERS_HOLD_TIME));
        Self {
            shards,
            limit: MAX_METERS,
            count: AtomicUsize::new(0),
            swept: Mutex::default(),
            sweep_interval,
            is_active,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.count.load(Ordering::Relaxed)
    }

    /// Runs `action` on the client's own meter, or on the quota's shared one if there are too many.
    pub(super) fn with<R>(
        &self,
        Quota { own: mut key, shared, .. }: Quota,
        now: Duration,
        new: impl FnOnce() -> T,
        action: impl FnOnce(&mut T) -> R,
    ) -> R {
        self.sweep(now);
        let mut shard = self.shard(&key);
        if self.len() >= self.limit && !shard.contains_key(&key) {
            drop(shard);
            key.1 = shared;
            shard = self.shard(&key);
        }
        action(shard.entry(key).or_insert_with(|| {
            self.count.fetch_add(1, Ordering::Relaxed);
            new()
        }))
    }

    /// Visits the meters of one type, locking one shard at a time.
    pub(super) fn for_each(&self, quota_type: QuotaType, mut visit: impl FnMut(&Entity, &T)) {
        for shard in self.shards.iter().map(TimedMutex::lock) {
            let from_first = shard.range((quota_type, Entity::default())..);
            for ((_, entity), meter) in from_first.take_while(|(key, _)| key.0 == quota_type) {
                visit(entity, meter);
            }
        }
    }

    fn shard(&self, key: &Key) -> TimedGuard<'_, BTreeMap<Key, T>> {
        self.shards[BuildHasherDefault::<DefaultHasher>::default().hash_one(key) as usize % SHARDS].lock()
    }

    /// Removes idle meters, at most once per interval, so that a client cycling through ids cannot slow down others.
    fn sweep(&self, now: Duration) {
        let Some(mut swept) = (self.len() >= self.limit).then(|| self.swept.try_lock()).flatten() else { return };
        if now.saturating_sub(*swept) < self.sweep_interval {
            return;
        }
        *swept = now;
        for mut shard in self.shards.iter().map(TimedMutex::lock) {
            let before = shard.len();
            shard.retain(|_, meter| (self.is_active)(meter, now));
            self.count.fetch_sub(before - shard.len(), Ordering::Relaxed);
        }
    }
}
