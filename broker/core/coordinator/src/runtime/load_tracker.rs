//! Aggregates concurrent shard loads into a single log message.

use std::sync::Arc;
use std::time::Duration;

use goatq_runtime::clock::Clock;
use parking_lot::Mutex;

use super::load::Loaded;

/// Tracks a set of overlapping shard loads. Clones share the same state.
#[derive(Clone)]
pub(super) struct LoadTracker {
    name: &'static str,
    clock: Arc<dyn Clock>,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    loading: usize,
    since: Duration,
    totals: Totals,
}

/// Totals across the overlapping loads.
#[derive(Debug, Default, PartialEq, Eq)]
struct Totals {
    partitions: u64,
    records: u64,
    corrupt: u64,
}

/// Guard for one shard load. Dropping it without calling [`Self::done`] counts the load as failed.
pub(super) struct LoadGuard {
    tracker: LoadTracker,
    loaded: Option<(u64, u64)>,
}

impl LoadTracker {
    pub(super) fn new(name: &'static str, clock: Arc<dyn Clock>) -> Self {
        Self { name, clock, state: Arc::default() }
    }

    /// Registers the start of a shard load.
    pub(super) fn begin(&self) -> LoadGuard {
        self.state.lock().begin(self.clock.monotonic());
        LoadGuard { tracker: self.clone(), loaded: None }
    }
}

impl State {
    fn begin(&mut self, now: Duration) {
        if self.loading == 0 {
            self.since = now;
        }
        self.loading += 1;
    }

    /// Records a finished load as `(records, corrupt)`, or `None` on failure. Returns the totals and elapsed time if it
    /// was the last one.
    fn end(&mut self, loaded: Option<(u64, u64)>, now: Duration) -> Option<(Totals, Duration)> {
        if let Some((records, corrupt)) = loaded {
            self.totals.partitions += 1;
            self.totals.records = self.totals.records.saturating_add(records);
            self.totals.corrupt = self.totals.corrupt.saturating_add(corrupt);
        }
        self.loading = self.loading.saturating_sub(1);
        if self.loading > 0 {
            return None;
        }
        let totals = std::mem::take(&mut self.totals);
        (totals.partitions > 0).then(|| (totals, now.saturating_sub(self.since)))
    }
}

impl LoadGuard {
    pub(super) fn done(mut self, loaded: &Loaded) {
        self.loaded = Some((loaded.records, loaded.corrupt));
    }
}

impl Drop for LoadGuard {
    fn drop(&mut self) {
        let LoadTracker { name, clock, state } = &self.tracker;
        let ended = state.lock().end(self.loaded, clock.monotonic());
        if let Some((Totals { partitions, records, corrupt }, took)) = ended {
            let took_ms = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
            tracing::info!(name, partitions, records, corrupt, took_ms, "finished loading coordinator partitions");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_overlapping_load_reports_the_totals() {
        let mut state = State::default();
        let at = Duration::from_millis;
        state.begin(at(10));
        state.begin(at(20));
        assert_eq!(state.end(Some((5, 1)), at(30)), None);
        state.begin(at(35));
        assert_eq!(state.end(None, at(40)), None);
        let totals = Totals { partitions: 2, records: 12, corrupt: 1 };
        assert_eq!(state.end(Some((7, 0)), at(60)), Some((totals, at(50))));
        state.begin(at(70));
        assert_eq!(state.end(None, at(80)), None);
        state.begin(at(90));
        assert_eq!(state.end(Some((1, 0)), at(95)), Some((Totals { partitions: 1, records: 1, corrupt: 0 }, at(5))));
    }
}
