//! How a node counts and bounds the producer state of all its logs. Not a stable interface.

use std::{any::Any, fmt::Debug, time::Duration};

use parking_lot::{Mutex, MutexGuard};

/// The memory of one producer in one log, with its part of the map.
pub const ENTRY_BYTES: usize = 240;

/// How long a producer may retry a batch. This is librdkafka's default `delivery.timeout.ms`; Java's is shorter.
pub const RETRY_WINDOW: Duration = Duration::from_secs(300);

/// Logs with more producers than this are loaded one at a time.
pub(crate) const LARGE_LOAD: usize = (1 << 20) / ENTRY_BYTES;

/// One producer in one log.
#[derive(Clone, Copy, Debug)]
pub struct ProducerEntry {
    /// The producer ID.
    pub id: i64,
    /// [`ProducerAccount::now_secs`] when the entry was last written or loaded.
    pub active_secs: u64,
    /// The timestamp of its last batch, which the client chose.
    pub timestamp: i64,
    /// Whether it has written more than one batch.
    pub has_several_batches: bool,
}

/// What has happened to an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryEvent {
    /// It was read from a snapshot.
    Loaded,
    /// A batch has created it.
    Created,
    /// A batch has changed it. Further batches in the same second may not be reported.
    Written,
    /// It is gone.
    Removed,
}

/// Observes the producer state of logs.
pub trait ProducerAccount: Any + Debug + Send + Sync {
    /// Returns monotonic time.
    fn now_secs(&self) -> u64;

    /// Returns how many entries the node has memory for.
    fn capacity(&self) -> usize;

    /// Called under the log's lock.
    fn record(&self, entry: ProducerEntry, event: EntryEvent);

    /// Counts entries that a log has evicted because it had too many. Called under the log's lock.
    fn count_evictions(&self, count: usize);

    /// Called without the log's lock, after it has added entries that could not be refused. May evict from any log.
    fn enforce_limit(&self);
}

/// Keeps a directory's recovery threads from each holding a large state that cannot be evicted yet. The default never
/// waits.
#[derive(Default)]
pub(crate) struct LoadPermit<'a> {
    lock: Option<&'a Mutex<()>>,
    guard: Option<MutexGuard<'a, ()>>,
}

impl<'a> LoadPermit<'a> {
    pub(crate) fn new(lock: &'a Mutex<()>) -> Self {
        Self { lock: Some(lock), guard: None }
    }

    /// Waits until the caller may hold this many producers.
    pub(crate) fn cover(&mut self, producers: usize) {
        if producers > LARGE_LOAD && self.guard.is_none() {
            self.guard = self.lock.map(Mutex::lock);
        }
    }
}
