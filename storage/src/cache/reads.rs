//! Counts the bytes read from a directory's logs, by source.

use std::sync::atomic::{AtomicU64, Ordering};

/// Record bytes read since startup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReadCounts {
    /// Bytes served from the in-memory tail cache, without file access.
    pub tail_bytes: u64,
    /// Bytes found in the page cache and returned as file ranges.
    pub cached_bytes: u64,
    /// Bytes read from files, mostly on a page cache miss.
    pub loaded_bytes: u64,
}

/// The counters.
#[derive(Debug, Default)]
pub(crate) struct ReadCounters {
    pub(crate) tail: AtomicU64,
    pub(crate) cached: AtomicU64,
    pub(crate) loaded: AtomicU64,
}

impl ReadCounters {
    pub(crate) fn counts(&self) -> ReadCounts {
        ReadCounts {
            tail_bytes: self.tail.load(Ordering::Relaxed),
            cached_bytes: self.cached.load(Ordering::Relaxed),
            loaded_bytes: self.loaded.load(Ordering::Relaxed),
        }
    }
}
