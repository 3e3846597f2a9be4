//! A cache of parts of objects, bounded in bytes. Readers of one part share one load, which outlives them.

use std::collections::BTreeMap;
use std::ops::Range;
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
/// A reader that has not returned for this long is taken to be gone.
pub(super) const READER_TTL: Duration = Duration::from_secs(30);

/// An object's id, and the start and end of a range of its blocks.
pub(super) type PartId = (Uuid, usize, usize);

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
    /// A reader has reached its end, so it is the first to be evicted.
    is_read: bool,
}

impl<V> Slot<V> {
    fn is_loading(&self) -> bool {
        matches!(self.content, Content::Loading(_))
    }

    fn is_held(&self, now: Instant) -> bool {
        self.is_loading() || self.held_until > now
    }

    /// Returns whether a slow reader may still come for the part.
    fn is_awaited(&self, now: Instant) -> bool {
        self.is_loading() || (!self.is_read && self.held_until + READER_TTL > now)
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
            match self.admit(id, bytes, (self.max_bytes, Slot::is_held), &load) {
                Some(Content::Ready(value)) => return Ok(value),
                Some(Content::Loading(loaded)) => return loaded.await,
                None => sleep(ADMISSION_BACKOFF).await,
            }
        }
    }

    /// Returns the bytes for parts that wait for their readers. The last quarter is left to readers that wait for parts.
    pub(super) fn prefetch_bytes(&self) -> u64 {
        self.max_bytes / 4 * 3
    }

    /// Starts a load if there is room without evicting an unread part. Returns whether it did.
    pub(super) fn prefetch(&self, id: PartId, bytes: u64, load: impl Fn() -> Load<V>) -> bool {
        self.admit(id, bytes, (self.prefetch_bytes(), Slot::is_awaited), &load).is_some()
    }

    /// Returns the blocks of a cached part that has the first of `wanted`. Without one, returns those of `wanted` that
    /// precede the next cached part.
    pub(super) fn blocks_for(&self, object: Uuid, wanted: Range<usize>) -> Range<usize> {
        let slots = self.slots.lock();
        let mut parts = slots.range((object, 0, 0)..(object, wanted.end, 0)).map(|((_, start, end), _)| *start..*end);
        match parts.find(|part| part.end > wanted.start) {
            Some(part) if part.start <= wanted.start => part,
            Some(part) => wanted.start..part.start,
            None => wanted,
        }
    }

    /// `is_kept` selects the parts that cannot be evicted, which may total `max_held` bytes.
    fn admit(
        &self,
        id: PartId,
        bytes: u64,
        (max_held, is_kept): (u64, impl Fn(&Slot<V>, Instant) -> bool),
        load: &impl Fn() -> Load<V>,
    ) -> Option<Content<V>> {
        let mut slots = self.slots.lock();
        let now = Instant::now();
        let bytes = bytes.max(MIN_CHARGE);
        if let Some(slot) = slots.get_mut(&id) {
            (slot.held_until, slot.is_read) = (now + self.hold, false);
            return Some(match &slot.content {
                Content::Loading(loaded) => Content::Loading(loaded.clone()),
                Content::Ready(value) => Content::Ready(value.clone()),
            });
        }
        let held: u64 = slots.values().filter(|slot| is_kept(slot, now)).map(|slot| slot.bytes).sum();
        if (held > 0 && held + bytes > max_held) || slots.values().filter(|slot| slot.is_loading()).count() >= MAX_LOADS
        {
            return None;
        }
        let mut total = bytes + slots.values().map(|slot| slot.bytes).sum::<u64>();
        while total > self.max_bytes {
            let oldest = slots
                .iter()
                .filter(|(_, slot)| !is_kept(slot, now))
                .min_by_key(|(_, slot)| (!slot.is_read, slot.held_until));
            let Some((&oldest, slot)) = oldest else { break };
            total -= slot.bytes;
            slots.remove(&oldest);
        }
        let shared = self.slots.clone();
        let hold = self.hold;
        let load = load();
        let loaded = self.background.next_thread().run(async move {
            let result = load.await.map(Arc::new);
            match result.clone().map(Content::Ready) {
                Ok(content) => {
                    shared.lock().insert(id, Slot { content, bytes, held_until: Instant::now() + hold, is_read: false })
                }
                Err(_) => shared.lock().remove(&id),
            };
            result
        });
        let loaded = loaded.boxed().shared();
        slots.insert(id, Slot { content: Content::Loading(loaded.clone()), bytes, held_until: now, is_read: false });
        Some(Content::Loading(loaded))
    }

    /// Lets other parts evict one that has been read to its end.
    pub(super) fn release(&self, id: PartId) {
        if let Some(slot) = self.slots.lock().get_mut(&id) {
            (slot.held_until, slot.is_read) = (Instant::now(), true);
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
        let get = |part, value: u8| {
            cache.get((Uuid::ZERO, part, part + 1), MIN_CHARGE, move || async move { Ok(value) }.boxed())
        };
        let (first, second) = tokio::join!(get(0, 1), get(0, 2));
        assert_eq!(first, second, "readers share a load");
        get(1, 1).await.unwrap();
        let started = Instant::now();
        cache.release((Uuid::ZERO, 1, 2));
        get(2, 1).await.unwrap();
        assert_eq!((started.elapsed(), *get(0, 9).await.unwrap()), (Duration::ZERO, 1));
        get(3, 1).await.unwrap();
        assert!(started.elapsed() >= hold);
        assert_eq!(cache.bytes(), 2 * MIN_CHARGE);
        sleep(MAX_IDLE + hold).await;
        cache.drop_idle();
        assert_eq!(cache.bytes(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_reader_keeps_its_parts() {
        let background = Background::current(Default::default(), Default::default());
        let cache = Cache::new(3 * MIN_CHARGE, Duration::from_secs(1), &background);
        let (id, load) = (|start| (Uuid::ZERO, start, start + 10), || async { Ok(()) }.boxed());
        for start in [10, 20, 30] {
            cache.get(id(start), MIN_CHARGE, load).await.unwrap();
        }
        sleep(Duration::from_secs(5)).await;
        cache.release(id(30));
        assert!(!cache.prefetch(id(40), MIN_CHARGE, load));
        cache.get(id(40), MIN_CHARGE, load).await.unwrap();
        let blocks = [5..15, 15..16, 25..35, 30..50].map(|wanted| cache.blocks_for(Uuid::ZERO, wanted));
        assert_eq!(blocks, [5..10, 10..20, 20..30, 30..40]);
        assert_eq!(cache.blocks_for(Uuid::ZERO, 31..32), 31..32, "the part that was read has been evicted");
    }
}
