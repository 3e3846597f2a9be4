//! Decides whether the disk of the metadata log has stalled.

use std::time::Duration;

/// A write that takes this many timeouts is a stall.
const STALL_TIMEOUTS: u32 = 4;
/// A stall that begins this soon after the last one shows a disk that is slow for good.
const RELAPSE_TIMEOUTS: u32 = 8;
/// Such a disk counts as stalled for this long after its last stall. Otherwise the entry that unfences its broker would
/// stall it again at once.
const PROBATION_TIMEOUTS: u32 = 24;

#[derive(Debug, Default)]
pub(super) struct StallDetector {
    /// The oldest unfinished write, and the ticks for which it has been that.
    oldest: Option<(u64, Duration)>,
    /// The ticks since the last stall.
    recovered: Option<Duration>,
    has_relapsed: bool,
    is_stalled: bool,
}

impl StallDetector {
    pub(super) fn tick(&mut self, interval: Duration, timeout: Duration, oldest_write: Option<u64>) {
        let same = self.oldest.filter(|(write, _)| Some(*write) == oldest_write);
        let age = same.map_or(Duration::ZERO, |(_, age)| age.saturating_add(interval));
        self.oldest = oldest_write.map(|write| (write, age));
        if age >= timeout * STALL_TIMEOUTS {
            if let Some(recovered) = self.recovered.filter(|recovered| !recovered.is_zero()) {
                self.has_relapsed = recovered <= timeout * RELAPSE_TIMEOUTS;
            }
            (self.recovered, self.is_stalled) = (Some(Duration::ZERO), true);
        } else if let Some(recovered) = &mut self.recovered {
            *recovered = recovered.saturating_add(interval);
            self.is_stalled = self.has_relapsed && *recovered < timeout * PROBATION_TIMEOUTS;
        }
    }

    /// Whether the disk counts as stalled although no write is overdue.
    pub(super) fn is_on_probation(&self) -> bool {
        self.is_stalled && !self.hung_within(Duration::ZERO)
    }

    pub(super) fn hung_within(&self, time: Duration) -> bool {
        self.recovered.is_some_and(|recovered| recovered <= time)
    }

    pub(super) fn is_stalled(&self) -> bool {
        self.is_stalled
    }
}
