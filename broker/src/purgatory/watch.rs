//! Long-lived watchers, for callers that repeatedly check which of many offsets have advanced.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{OffsetGate, Place, Purgatory, Signal, Waiter};

/// A set of tagged watchers at many gates. A watcher that fires is reported once and removed; the others stay
/// registered. The cost is proportional to the number that fired, not to the total.
#[derive(Debug, Default)]
pub struct Watch {
    signal: Signal,
    places: BTreeMap<u64, Place>,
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
    pub fn place(&mut self, mark: u64, gate: &Arc<OffsetGate>, target: i64, purgatory: &Arc<Purgatory>) -> Watched {
        let same = |place: &Place| Arc::ptr_eq(&place.gate, gate) && place.key.0 == target;
        if self.places.get(&mark).is_some_and(same) {
            return Watched::Placed;
        }
        self.leave(mark);
        let waiter = Waiter { signal: self.signal.clone(), mark: Some(mark) };
        match gate.stand(target, waiter, purgatory) {
            Some(place) => {
                self.places.insert(mark, place);
                Watched::Placed
            }
            None if gate.reached() >= target => Watched::Reached,
            None => Watched::Refused,
        }
    }

    /// Removes the watcher registered under `tag`.
    pub fn leave(&mut self, mark: u64) {
        self.places.remove(&mark);
    }

    /// Returns the number of watchers.
    pub fn places(&self) -> usize {
        self.places.len()
    }

    /// Removes the watchers that fired and returns their tags. May include tags that were removed or registered again
    /// after firing.
    pub fn take_woken(&mut self) -> Vec<u64> {
        let marks = self.signal.take_marks();
        for mark in &marks {
            self.places.remove(mark);
        }
        marks
    }
}
