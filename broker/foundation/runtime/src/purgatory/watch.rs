//! Long-lived watchers, for callers that repeatedly check which of many offsets have advanced.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{OffsetGate, Purgatory, Signal, Waiter, Watcher};

/// A set of tagged watchers at many gates. A watcher that fires is reported once and removed; the others stay
/// registered. The cost is proportional to the number that fired, not to the total.
#[derive(Debug, Default)]
pub struct Watch {
    signal: Signal,
    watchers: BTreeMap<u64, Watcher>,
}

/// The result of registering a watcher.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Watched {
    /// The watcher is registered, and its tag will be reported when it fires.
    Placed,
    /// The target offset has already been reached.
    Reached,
    /// The gate is closed or the purgatory is full.
    Refused,
}

impl Watch {
    /// Returns the signal to wait on. Spurious wake-ups are possible.
    pub fn signal(&self) -> &Signal {
        &self.signal
    }

    /// Registers a watcher under `tag`, replacing any different watcher with that tag.
    pub fn register(&mut self, tag: u64, gate: &Arc<OffsetGate>, target: i64, purgatory: &Arc<Purgatory>) -> Watched {
        let same = |register: &Watcher| Arc::ptr_eq(&register.gate, gate) && register.key.0 == target;
        if self.watchers.get(&tag).is_some_and(same) {
            return Watched::Placed;
        }
        self.leave(tag);
        let waiter = Waiter { signal: self.signal.clone(), tag: Some(tag) };
        match gate.register(target, waiter, purgatory) {
            Some(register) => {
                self.watchers.insert(tag, register);
                Watched::Placed
            }
            None if gate.reached() >= target => Watched::Reached,
            None => Watched::Refused,
        }
    }

    /// Removes the watcher registered under `tag`.
    pub fn leave(&mut self, tag: u64) {
        self.watchers.remove(&tag);
    }

    /// Returns the number of watchers.
    #[cfg(test)]
    pub(crate) fn watchers(&self) -> usize {
        self.watchers.len()
    }

    /// Removes the watchers that fired and returns their tags. May include tags that were removed or registered again
    /// after firing.
    pub fn take_woken(&mut self) -> Vec<u64> {
        let tags = self.signal.take_tags();
        for tag in &tags {
            self.watchers.remove(tag);
        }
        tags
    }
}
