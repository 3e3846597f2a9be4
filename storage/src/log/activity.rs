//! Tracks the logs that need periodic maintenance, so that idle logs cost nothing.
//!
//! ```text
//! idle --wake--> changed --a round begins--> visited --the round ends, and no work is left--> idle
//!                   ^-----------wake------------/
//! ```
//!
//! Code that changes a checkpointed offset, or creates work that [`Log::has_work`] names, calls [`Log::wake`]
//! afterwards or under the same state lock.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::Log;
use super::state::State;
use crate::commit::group_commit::Syncable;

const IDLE: u8 = 0;
const CHANGED: u8 = 1;
const VISITED: u8 = 2;

/// A log's place in the lists of its directory.
pub(super) struct Activity {
    log: Weak<Log>,
    phase: AtomicU8,
    /// Whether sweeps of the tail caches visit the log. Changes under the state lock.
    is_swept: AtomicBool,
}

impl Activity {
    pub(super) fn new(log: Weak<Log>) -> Self {
        Self { log, phase: AtomicU8::new(IDLE), is_swept: AtomicBool::new(false) }
    }
}

/// The logs that are not idle, by name and id. Lock it after a log's state.
#[derive(Debug, Default)]
pub(crate) struct ActiveLogs(Mutex<BTreeMap<Key, Weak<Log>>>);

type Key = (Arc<str>, u64);

impl ActiveLogs {
    /// Returns the logs in the order of their names.
    pub(crate) fn list(&self) -> Vec<Arc<Log>> {
        let mut logs = Vec::new();
        self.0.lock().retain(|_, log| log.upgrade().map(|log| logs.push(log)).is_some());
        logs
    }

    /// Begins a maintenance round: trims padding, and schedules the writes of old staged data.
    pub(crate) fn begin_round(&self) {
        for log in self.list() {
            log.activity.phase.store(VISITED, Ordering::SeqCst);
            if log.upkeep() {
                log.mark.write_staged();
            }
        }
    }

    /// Ends a round that has recorded the offsets of all active logs.
    pub(crate) fn end_round(&self) {
        for log in self.list().iter().filter(|log| !log.has_work()) {
            let mut logs = self.0.lock();
            if log.activity.phase.compare_exchange(VISITED, IDLE, Ordering::SeqCst, Ordering::SeqCst).is_ok() {
                logs.remove(&log.activity_key());
            }
        }
    }
}

impl Log {
    /// Returns another reference to this log, unless it is being dropped.
    pub(super) fn shared(&self) -> Option<Arc<Log>> {
        self.activity.log.upgrade()
    }

    pub(super) fn weak(&self) -> Weak<Log> {
        self.activity.log.clone()
    }

    /// Makes the next maintenance round visit this log.
    pub(crate) fn wake(&self) {
        let Activity { log, phase, .. } = &self.activity;
        if phase.load(Ordering::SeqCst) != CHANGED && phase.swap(CHANGED, Ordering::SeqCst) == IDLE {
            self.resources.active.0.lock().insert(self.activity_key(), log.clone());
        }
    }

    /// Wakes the log, and has its tail cache swept for as long as that holds batches.
    pub(super) fn on_change(&self, state: &State) {
        self.wake();
        if !state.tail.is_empty() && !self.activity.is_swept.swap(true, Ordering::Relaxed) {
            self.resources.register(self.activity.log.clone());
        }
    }

    /// Evicts tail cache batches that exceed the shared budget, unless the log is locked. Returns whether later sweeps
    /// must visit the log.
    pub(super) fn trim_tail(&self) -> bool {
        let Some(mut state) = self.state.try_lock() else { return true };
        let pinned = state.pinned();
        state.tail.trim(&self.resources.tails, pinned);
        self.activity.is_swept.store(!state.tail.is_empty(), Ordering::Relaxed);
        !state.tail.is_empty()
    }

    fn activity_key(&self) -> Key {
        (self.name.clone(), self.mark.id())
    }

    /// Returns whether time alone can give maintenance something to do.
    fn has_work(&self) -> bool {
        let state = self.state.lock();
        state.recovery_point < state.end
            || state.unsynced_since_ms.is_some()
            || state.writer.segment.is_padded()
            || state.uncheckpointed.iter().any(|segment| segment.is_padded())
            || !state.staging.is_idle()
            || !state.pending_deletions.is_empty()
            || self.saved_start_offset() < state.start
    }
}
