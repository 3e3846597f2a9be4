//! Resources shared by the logs of one directory.

use std::sync::{
    Arc, OnceLock, Weak,
    atomic::{AtomicBool, AtomicU64, Ordering},
};
use std::time::Duration;

use parking_lot::Mutex;

use super::activity::ActiveLogs;
use super::write::throttled::ThrottledWrites;
use crate::cache::ahead::ReadAhead;
use crate::cache::blocks::BlockCache;
use crate::cache::files::FileCache;
use crate::cache::reads::{ReadCounters, ReadCounts};
use crate::cache::tail::TailBudget;
use crate::producer::account::{ProducerAccount, ProducerEntry};
use crate::{config::CacheLimits, io::Disk, log::Log};

/// How long an eviction waits for a log, whose disk may hang.
const EVICTION_LOCK_TIMEOUT: Duration = Duration::from_millis(10);

/// The disk and bounded caches shared by the logs of one directory.
#[derive(Debug)]
pub struct LogResources {
    pub(crate) files: Arc<FileCache>,
    pub(crate) blocks: BlockCache,
    pub(crate) tails: TailBudget,
    pub(crate) throttled: ThrottledWrites,
    pub(crate) ahead: ReadAhead,
    pub(crate) reads: ReadCounters,
    /// The segments whose indexes were rebuilt.
    pub(crate) index_rebuilds: AtomicU64,
    pub(crate) damage: Mutex<super::DamageCounts>,
    /// Set once the disk has rejected direct I/O for segments.
    direct_io_unsupported: AtomicBool,
    pub(crate) active: ActiveLogs,
    producer_account: OnceLock<Arc<dyn ProducerAccount>>,
    /// Held while a log with many producers is opened.
    pub(crate) large_load: Mutex<()>,
    /// All open logs, for the eviction of producers.
    open_logs: Mutex<Vec<Weak<Log>>>,
    /// The logs with batches in their tail caches.
    logs: Mutex<Vec<Weak<Log>>>,
}

impl LogResources {
    /// Creates the caches for one disk, with the given limits.
    pub fn new(disk: Arc<dyn Disk>, limits: CacheLimits) -> Arc<LogResources> {
        Arc::new(LogResources {
            files: FileCache::new(disk, limits.open_files),
            blocks: BlockCache::new(limits.index_bytes),
            tails: TailBudget::new(limits.tail_bytes),
            throttled: ThrottledWrites::default(),
            ahead: ReadAhead::new(limits.tail_bytes / 8),
            reads: ReadCounters::default(),
            index_rebuilds: AtomicU64::new(0),
            damage: Mutex::default(),
            direct_io_unsupported: AtomicBool::new(false),
            active: ActiveLogs::default(),
            producer_account: OnceLock::new(),
            large_load: Mutex::default(),
            open_logs: Mutex::default(),
            logs: Mutex::default(),
        })
    }

    /// Reports the producer state of the logs to `account`. Call it once, before a log is opened.
    pub fn set_producer_account(&self, account: Arc<dyn ProducerAccount>) {
        self.producer_account.get_or_init(|| account);
    }

    pub fn producer_account(&self) -> Option<&Arc<dyn ProducerAccount>> {
        self.producer_account.get()
    }

    /// Includes a log in [`Self::evict_producers`].
    pub(crate) fn register_producers(&self, log: Weak<Log>) {
        push_pruning(&mut self.open_logs.lock(), log);
    }

    pub(crate) fn enforce_producer_limit(&self) {
        if let Some(account) = self.producer_account() {
            account.enforce_limit();
        }
    }

    /// Offers each log's producers without an open transaction to `select`, under that log's lock. Removes the selected
    /// ones and returns their number.
    pub fn evict_producers(&self, select: &mut dyn FnMut(ProducerEntry) -> bool) -> usize {
        let logs = self.open_logs.lock().clone();
        let mut evicted = 0;
        for log in logs.iter().filter_map(Weak::upgrade) {
            if let Some(mut state) = log.state.try_lock_for(EVICTION_LOCK_TIMEOUT).filter(|state| !state.closed) {
                evicted += state.producers.evict(&mut *select);
            }
        }
        evicted
    }

    /// Charges the tail cache for bytes that were not appended, but share a buffer with batches that were.
    pub fn charge_shared_buffer(&self, bytes: usize) {
        let (_, sweep) = self.tails.charge(bytes as u64);
        if sweep {
            self.sweep_tails();
        }
    }

    /// Lets the tail cache grow by `bytes`, within its configured size. If they are negative, it gives that much back.
    pub fn set_spare_memory(&self, bytes: i64) {
        if self.tails.resize(bytes) {
            self.sweep_tails();
        }
    }

    /// Returns the memory that the tail cache has taken beyond the buffers of requests.
    pub fn cache_bytes(&self) -> u64 {
        self.tails.arena.bytes()
    }

    /// Returns the disk.
    pub(crate) fn disk(&self) -> &Arc<dyn Disk> {
        self.files.disk()
    }

    /// Returns the bytes read so far, by source.
    pub fn read_counts(&self) -> ReadCounts {
        self.reads.counts()
    }

    pub fn damage_counts(&self) -> super::DamageCounts {
        let mut counts = *self.damage.lock();
        let rebuilds = self.index_rebuilds.load(Ordering::Relaxed);
        counts.found += rebuilds;
        counts.repaired += rebuilds;
        counts
    }

    /// Returns whether segments can be written with direct I/O, as far as is known.
    pub(crate) fn has_direct_writes(&self) -> bool {
        !self.direct_io_unsupported.load(Ordering::Relaxed)
    }

    /// Disables direct I/O for segment writes.
    pub(crate) fn disable_direct_writes(&self) {
        self.direct_io_unsupported.store(true, Ordering::Relaxed);
    }

    /// Registers a log whose tail cache counts against the shared budget.
    pub(crate) fn register(&self, log: Weak<Log>) {
        push_pruning(&mut self.logs.lock(), log);
    }

    /// Trims the tail caches of idle logs to the shared budget. Skips busy logs, which trim their own.
    pub(crate) fn sweep_tails(&self) {
        let Some(mut logs) = self.logs.try_lock() else { return };
        logs.retain(|log| log.upgrade().is_some_and(|log| log.trim_tail()));
    }
}

fn push_pruning(logs: &mut Vec<Weak<Log>>, log: Weak<Log>) {
    if logs.len() == logs.capacity() {
        // Prune only when the vector is full, so that a registration takes constant time.
        logs.retain(|log| log.strong_count() > 0);
    }
    logs.push(log);
}
