//! Finds a log that syncs nothing, although the probes of its directory succeed.

use std::time::Duration;

/// Watches the local log of one replica.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(crate) struct SyncWatch {
    durable_end: Option<i64>,
    since: Duration,
}

impl SyncWatch {
    /// Samples a log that has records to sync. On a saturated disk, a healthy one can take over ten seconds. At the
    /// default `max_lag`, a hung one is still found before its producers' requests time out.
    pub(crate) fn is_hung(&mut self, durable_end: i64, max_lag: Duration, now: Duration) -> bool {
        if self.durable_end.replace(durable_end) != Some(durable_end) {
            self.since = now;
        }
        now.saturating_sub(self.since) >= max_lag / 3 * 2
    }
}
