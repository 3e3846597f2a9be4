//! Bounds the producer state of all of a node's logs ([`Resource::Producers`]).
//!
//! 1. A producer that a partition knows is never refused, and an open transaction is never evicted.
//! 2. When the node's state exceeds half of its budget, the node evicts entries that have been idle for
//!    [`RETRY_WINDOW`] on its own clock. No retry needs them, and their producer may return with any sequence.
//! 3. If the rest still grows, leaders refuse new entries, first those of new producers of the largest client.
//! 4. Followers and recovery cannot refuse. Only if they exceed the hard limit does the node evict more recent entries.
//!
//! Locks are taken in this order: the eviction's, a log's, the table's, the pool's.

mod eviction;

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use goatq_protocol::record::BatchHeader;
use goatq_runtime::resources::{Exhausted, Holder, Lease, Pool, Resource, Resources, Shortage};
use goatq_storage::log::LogResources;
use goatq_storage::producer_account::{ENTRY_BYTES, EntryEvent, ProducerAccount, ProducerEntry, RETRY_WINDOW};
use parking_lot::Mutex;

/// The memory of a [`Producer`] in its map.
const PRODUCER_BYTES: usize = 160;
/// The memory of a [`Note`]'s entry in its maps.
const NOTE_BYTES: usize = 160;
/// The notes that each list may hold, whatever the others use.
const RESERVED_NOTES: usize = 16;
/// Up to this much, nothing is refused or evicted, however low the limit is.
const MIN_BYTES: usize = 256 << 10;

/// One producer, across the node's logs.
#[derive(Debug)]
struct Producer {
    lease: Lease,
    entries: usize,
    active_secs: u64,
    /// The highest timestamp of its entries.
    timestamp: i64,
    has_several_batches: bool,
}

impl Producer {
    fn update_lease(&mut self) {
        self.lease.resize(PRODUCER_BYTES + self.entries * ENTRY_BYTES);
    }
}

/// Counts a verification guard, a sequence gap or inherited batches until it is dropped.
#[derive(Debug, Clone, Default)]
pub(crate) struct Note(Arc<()>);

/// The producers of one node. The default has no limit.
#[derive(Debug, Default)]
pub struct ProducerMemory {
    resources: Arc<Resources>,
    dirs: Vec<Weak<LogResources>>,
    producers: Mutex<BTreeMap<i64, Producer>>,
    /// Advanced by [`Self::tick`], so that appends read no clock.
    now_secs: AtomicU64,
    eviction: Mutex<eviction::LastRun>,
    note: Note,
    notes_lease: Mutex<Option<Lease>>,
}

impl ProducerMemory {
    /// Starts to count the producers of these directories. Call it before their logs are opened.
    pub fn attach(resources: Arc<Resources>, dirs: &[Arc<LogResources>]) {
        let memory = Arc::new(Self { resources, dirs: dirs.iter().map(Arc::downgrade).collect(), ..Self::default() });
        dirs.iter().for_each(|dir| dir.set_producer_account(memory.clone()));
    }

    /// Returns the one that is attached to a directory.
    pub fn of(dir: &LogResources) -> Option<Arc<Self>> {
        let account: Arc<dyn Any + Send + Sync> = dir.producer_account()?.clone();
        account.downcast().ok()
    }

    pub(crate) fn resources(&self) -> &Resources {
        &self.resources
    }

    fn pool(&self) -> &Pool {
        self.resources.pool(Resource::Producers)
    }

    fn hard_limit(&self) -> usize {
        self.pool().limits().hard.max(2 * MIN_BYTES)
    }

    /// Returns the size above which idle entries are evicted.
    fn idle_limit(&self) -> usize {
        let limits = self.pool().limits();
        limits.cache.min(limits.admission / 2).max(MIN_BYTES)
    }

    /// Sets the monotonic time, which starts at 0. Returns whether [`Self::evict`] is due.
    pub fn tick(&self, now_secs: u64) -> bool {
        self.now_secs.store(now_secs, Ordering::Relaxed);
        let unattributed = || self.pool().force(&Holder::default(), 0);
        self.notes_lease.lock().get_or_insert_with(unattributed).resize(self.note_bytes());
        self.is_eviction_due()
    }

    /// Lets the batch's producer add an entry to a log, and counts its entries in the name of `holder`.
    pub(crate) fn admit(&self, header: &BatchHeader, holder: &Holder) -> Result<(), Exhausted> {
        let holder = &holder.application();
        let mut producers = self.producers.lock();
        let is_new = header.base_sequence == 0 && !producers.contains_key(&header.producer_id);
        if !self.has_room(is_new, holder) {
            return Err(self.pool().refuse(ENTRY_BYTES));
        }
        let producer = producers.entry(header.producer_id).or_insert_with(|| self.new_producer());
        producer.active_secs = self.now_secs();
        producer.update_lease();
        producer.lease.transfer(holder);
        Ok(())
    }

    fn has_room(&self, is_new: bool, holder: &Holder) -> bool {
        let pool = self.pool();
        // New producers leave some room, so that the others can reach further partitions.
        let margin = pool.limit() / 16;
        // Replicated and loaded state must not lock out this node's own clients.
        pool.room(holder) >= if is_new { margin } else { ENTRY_BYTES }
            || pool.used().saturating_sub(pool.held_by(&Holder::default())) < MIN_BYTES.max(margin)
    }

    /// Returns whether a batch from this time can no longer be retried.
    pub(crate) fn is_past_retries(&self, secs: u64) -> bool {
        secs + RETRY_WINDOW.as_secs() < self.now_secs()
    }

    fn new_producer(&self) -> Producer {
        Producer {
            lease: self.pool().force(&Holder::default(), 0),
            entries: 0,
            active_secs: self.now_secs(),
            timestamp: -1,
            has_several_batches: false,
        }
    }

    /// Forgets the producers that were admitted, but whose batches were not appended.
    pub fn forget_unused(&self) {
        let now_secs = self.now_secs();
        self.producers.lock().retain(|_, producer| producer.entries > 0 || producer.active_secs + 1 >= now_secs);
    }

    pub(crate) fn note(&self) -> Note {
        self.note.clone()
    }

    fn note_bytes(&self) -> usize {
        (Arc::strong_count(&self.note.0) - 1) * NOTE_BYTES
    }

    /// Returns whether a list of `len` notes must evict one for the next, and counts that eviction. All lists share a
    /// sixteenth of the limit.
    pub(crate) fn must_evict_note(&self, len: usize) -> bool {
        let is_full = len >= RESERVED_NOTES && self.note_bytes() >= self.hard_limit() / 16;
        self.count_evictions(usize::from(is_full));
        is_full
    }

    /// Returns whether less than half of the notes' share is used. Inherited batches leave the rest to the other notes.
    pub(crate) fn has_spare_notes(&self) -> bool {
        self.note_bytes() < self.hard_limit() / 32
    }

    #[cfg(test)]
    pub(crate) fn with_room_for_notes(count: usize) -> Self {
        let memory = Self::default();
        memory.pool().set_limit(16 * count * NOTE_BYTES);
        memory
    }
}

impl ProducerAccount for ProducerMemory {
    fn now_secs(&self) -> u64 {
        self.now_secs.load(Ordering::Relaxed)
    }

    fn capacity(&self) -> usize {
        self.hard_limit() / (ENTRY_BYTES + PRODUCER_BYTES)
    }

    fn record(&self, entry: ProducerEntry, event: EntryEvent) {
        let mut producers = self.producers.lock();
        let producer = producers.entry(entry.id).or_insert_with(|| self.new_producer());
        match event {
            EntryEvent::Loaded | EntryEvent::Created => producer.entries += 1,
            EntryEvent::Written => {}
            EntryEvent::Removed => producer.entries = producer.entries.saturating_sub(1),
        }
        if matches!(event, EntryEvent::Created | EntryEvent::Written) {
            producer.active_secs = entry.active_secs;
        }
        producer.timestamp = producer.timestamp.max(entry.timestamp);
        producer.has_several_batches |= entry.has_several_batches;
        producer.update_lease();
        if producer.entries == 0 {
            producers.remove(&entry.id);
        }
    }

    fn count_evictions(&self, count: usize) {
        self.pool().record(Shortage::Evicted, count as u64);
    }

    fn enforce_limit(&self) {
        self.evict_if_far_over();
    }
}
