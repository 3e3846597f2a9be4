//! Decides whether a disk has stalled. The metadata log and the log directories use this rule, with their own limits.
//!
//! A disk is *overdue* while one operation has taken the timeout. It is *suspended* from then until its probation ends.
//! Time is counted in ticks, so a pause of the whole process counts as one tick.

use std::time::Duration;

/// While a disk completes other writes, an operation may take this many timeouts. The file system can make even a small
/// sync wait for those writes, and a change of leader would lose records that were sent with `acks=0` or `acks=1`.
const TIMEOUTS_WHILE_BUSY: u32 = 4;

#[derive(Debug, Clone, Copy, Default)]
pub struct StallLimits {
    /// How long an operation may take.
    pub timeout: Duration,
    /// How long the disk stays suspended once it works again.
    pub probation: Duration,
    /// A stall that begins this soon after the last one is a relapse.
    pub relapse_window: Duration,
    /// The probation after a relapse.
    pub relapse_probation: Duration,
}

#[derive(Debug, Default)]
pub struct StallDetector {
    limits: StallLimits,
    /// The ticks that the watched operation has taken.
    waited: Duration,
    /// The ticks since the disk was overdue.
    recovered: Option<Duration>,
    has_relapsed: bool,
    is_busy: bool,
}

impl StallDetector {
    pub fn new(limits: StallLimits) -> Self {
        Self { limits, ..Self::default() }
    }

    /// Records whether the disk's device completes other writes.
    pub fn set_busy(&mut self, is_busy: bool) {
        self.is_busy = is_busy;
    }

    /// `is_waiting` says whether the operation that ran at the last tick still runs.
    pub fn tick(&mut self, interval: Duration, is_waiting: bool) {
        let counted = if self.is_busy { interval / TIMEOUTS_WHILE_BUSY } else { interval };
        self.waited = if is_waiting { self.waited.saturating_add(counted) } else { Duration::ZERO };
        if is_waiting && self.waited >= self.limits.timeout {
            if let Some(recovered) = self.recovered.filter(|recovered| !recovered.is_zero()) {
                self.has_relapsed = recovered <= self.limits.relapse_window;
            }
            self.recovered = Some(Duration::ZERO);
        } else {
            self.recovered = self.recovered.map(|recovered| recovered.saturating_add(interval));
        }
    }

    pub fn is_overdue(&self) -> bool {
        self.was_overdue_within(Duration::ZERO)
    }

    pub fn is_on_probation(&self) -> bool {
        let probation = if self.has_relapsed { self.limits.relapse_probation } else { self.limits.probation };
        !self.is_overdue() && self.recovered.is_some_and(|recovered| recovered < probation)
    }

    pub fn is_suspended(&self) -> bool {
        self.is_overdue() || self.is_on_probation()
    }

    pub fn was_overdue_within(&self, time: Duration) -> bool {
        self.recovered.is_some_and(|recovered| recovered <= time)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TICK: Duration = Duration::from_secs(1);

    /// Takes `w` for each tick that waits. Returns `S` where the disk is overdue, and `s` where it is on probation.
    fn states(ticks: &str) -> String {
        let limits = StallLimits {
            timeout: 2 * TICK,
            probation: 2 * TICK,
            relapse_window: 3 * TICK,
            relapse_probation: 5 * TICK,
        };
        let mut detector = StallDetector::new(limits);
        let state = |tick| {
            detector.tick(TICK, tick == 'w');
            match (detector.is_overdue(), detector.is_suspended()) {
                (true, _) => 'S',
                (false, true) => 's',
                (false, false) => '.',
            }
        };
        ticks.chars().map(state).collect()
    }

    #[test]
    fn only_a_relapse_gets_the_longer_probation() {
        assert_eq!(states("w.w.www..."), ".....SSs..");
        assert_eq!(states("ww..ww....."), ".Ss..Sssss.");
        assert_eq!(states("ww...ww..."), ".Ss...Ss..");
    }
}
