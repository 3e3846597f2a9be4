//! A cache of parts of objects, bounded in bytes. Readers of one part share one load, which outlives them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use goatq_protocol::Uuid;
use goatq_runtime::threads::background::Background;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::Result;

/// Most loads in flight.
const MAX_LOADS: usize = 32;
/// The smallest charge for a part, which bounds their number.
const MIN_CHARGE: u64 = 8 << 10;
/// How often a reader checks for room.
const ADMISSION_BACKOFF: Duration = Duration::from_millis(10);
/// An unused part is dropped after this time.
const MAX_IDLE: Duration = Duration::from_secs(60);

/// An object's id and a number within the object.
pub(super) type PartId = (Uuid, usize);

/// Loads a part.
pub(super) type Load<V> = BoxFuture<'static, Result<V>>;

enum Content<V> {
    Loading(Shared<BoxFuture<'static, Result<Arc<V>>>>),
    Ready(Arc<V>),
}

struct Slot<V> {
    content: Content<V>,
    bytes: u64,
    /// Until then the part waits for its reader. Otherwise many readers would evict each other's parts unread.
    held_until: Instant,
}

impl<V> Slot<V> {
    fn is_loading(&self) -> bool {
        matches!(self.content, Content::Loading(_))
    }

    fn is_held(&self, now: Instant) -> bool {
        self.is_loading() || self.held_until > now
    }
}

/// Only a part that is larger than the whole cache exceeds the limit, and then it is the only one.
pub(super) struct Cache<V> {
    max_bytes: u64,
    /// How long a part is safe from eviction after its load or its last use.
    hold: Duration,
    background: Background,
    slots: Arc<Mutex<BTreeMap<PartId, Slot<V>>>>,
}

impl<V: Send + Sync + 'static> Cache<V> {
    pub(super) fn new(max_bytes: u64, hold: Duration, background: &Background) -> Self {
        Self { max_bytes, hold, background: background.clone(), slots: Arc::default() }
    }

    /// Returns a part, in the first poll if it is cached. Errors are not cached.
    pub(super) async fn get(&self, id: PartId, bytes: u64, load: impl Fn() -> Load<V>) -> Result<Arc<V>> {
        loop {
            match self.admit(id, bytes, self.max_bytes, &load) {
                Some(Content::Ready(value)) => return Ok(value),
                Some(Content::Loading(loaded)) => return loaded.await,
                None => sleep(ADMISSION_BACKOFF).await,
            }
        }
    }

    /// Starts a load unless that leaves less than a quarter of the cache to waiting readers. Returns whether it did.
    pub(super) fn prefetch(&self, id: PartId, bytes: u64, load: impl Fn() -> Load<V>) -> bool {
        self.admit(id, bytes, self.max_bytes / 4 * 3, &load).is_some()
    }

    fn admit(&self, id: PartId, bytes: u64, max_held: u64, load: &impl Fn() -> Load<V>) -> Option<Content<V>> {
        let (mut slots, now, bytes) = (self.slots.lock(), Instant::now(), bytes.max(MIN_CHARGE));
        if let Some(slot) = slots.get_mut(&id) {
            slot.held_until = now + self.hold;
            return Some(match &slot.content {
                Content::Loading(loaded) => Content::Loading(loaded.clone()),
                Content::Ready(value) => Content::Ready(value.clone()),
            });
        }
        let held: u64 = slots.values().filter(|slot| slot.is_held(now)).map(|slot| slot.bytes).sum();
        if (held > 0 && held + bytes > max_held) || slots.values().filter(|slot| slot.is_loading()).count() >= MAX_LOADS
        {
            return None;
        }
        let mut total = bytes + slots.values().map(|slot| slot.bytes).sum::<u64>();
        while total > self.max_bytes {
            let oldest = slots.iter().filter(|(_, slot)| !slot.is_held(now)).min_by_key(|(_, slot)| slot.held_until);
            let Some((&oldest, slot)) = oldest else { break };
            total -= slot.bytes;
            slots.remove(&oldest);
        }
        let (shared, hold, load) = (self.slots.clone(), self.hold, load());
        let loaded = self.background.run(async move {
            let result = load.await.map(Arc::new);
            match result.clone().map(Content::Ready) {
                Ok(content) => shared.lock().insert(id, Slot { content, bytes, held_until: Instant::now() + hold }),
                Err(_) => shared.lock().remove(&id),
            };
            result
        });
        let loaded = loaded.boxed().shared();
        slots.insert(id, Slot { content: Content::Loading(loaded.clone()), bytes, held_until: now });
        Some(Content::Loading(loaded))
    }

    /// Lets other parts evict one that has been read to its end.
    pub(super) fn release(&self, id: PartId) {
        if let Some(slot) = self.slots.lock().get_mut(&id) {
            slot.held_until = Instant::now();
        }
    }

    pub(super) fn forget(&self, id: PartId) {
        let mut slots = self.slots.lock();
        if slots.get(&id).is_some_and(|slot| !slot.is_loading()) {
            slots.remove(&id);
        }
    }

    pub(super) fn drop_idle(&self) {
        self.slots.lock().retain(|_, slot| slot.is_loading() || slot.held_until.elapsed() < MAX_IDLE);
    }

    pub(super) fn bytes(&self) -> u64 {
        self.slots.lock().values().map(|slot| slot.bytes).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_full_cache_keeps_unread_parts_and_its_bound() {
        let hold = Duration::from_secs(1);
        let cache = Cache::new(2 * MIN_CHARGE, hold, &Background::current(Default::default(), Default::default()));
        let get = |part, value: u8| cache.get((Uuid::ZERO, part), MIN_CHARGE, move || async move { Ok(value) }.boxed());
        let (first, second) = tokio::join!(get(0, 1), get(0, 2));
        assert_eq!(first, second, "readers share a load");
        get(1, 1).await.unwrap();
        let started = Instant::now();
        cache.release((Uuid::ZERO, 1));
        get(2, 1).await.unwrap();
        assert_eq!((started.elapsed(), *get(0, 9).await.unwrap()), (Duration::ZERO, 1));
        get(3, 1).await.unwrap();
        assert!(started.elapsed() >= hold);
        assert_eq!(cache.bytes(), 2 * MIN_CHARGE);
        sleep(MAX_IDLE + hold).await;
        cache.drop_idle();
        assert_eq!(cache.bytes(), 0);
    }
}
