//! A wall clock that is checked against the time that most nodes agree on.
//!
//! The agreed time is kept as an origin: the wall time minus the monotonic time. Every reading is compared with it, so
//! a clock that is set wrong is noticed at once, and not only at the next comparison between nodes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use tokio::sync::watch;

use super::Clock;

/// The origin before the first agreement.
const UNKNOWN: i64 = i64::MIN;

/// Returns the machine's time while it is close to the agreed time, and the agreed time otherwise.
pub struct CheckedClock {
    machine: Arc<dyn Clock>,
    /// `None` turns the check off.
    max_skew_ms: Option<u64>,
    agreed_origin_ms: AtomicI64,
    /// Whether the latest comparison found a majority.
    has_majority: AtomicBool,
    /// Without a majority, the origin of the clock that is furthest behind.
    earliest_origin_ms: AtomicI64,
    is_alone: AtomicBool,
    is_compared: watch::Sender<bool>,
}

impl CheckedClock {
    pub fn new(machine: Arc<dyn Clock>, max_skew_ms: Option<u64>) -> Self {
        let is_compared = watch::Sender::new(max_skew_ms.is_none());
        Self {
            machine,
            max_skew_ms,
            agreed_origin_ms: UNKNOWN.into(),
            has_majority: false.into(),
            earliest_origin_ms: UNKNOWN.into(),
            is_alone: false.into(),
            is_compared,
        }
    }

    pub fn max_skew_ms(&self) -> Option<u64> {
        self.max_skew_ms
    }

    /// Returns the unchecked wall time.
    pub fn machine_ms(&self) -> i64 {
        self.machine.wall_ms()
    }

    /// Returns the origin of a clock that now reads `wall_ms`. It changes only when that clock is set.
    pub fn origin_of(&self, wall_ms: i64) -> i64 {
        wall_ms.saturating_sub(i64::try_from(self.monotonic().as_millis()).unwrap_or(i64::MAX))
    }

    /// Records the time that most nodes now agree on, or that they agree on none.
    pub fn set_agreed(&self, wall_ms: Option<i64>) {
        if let Some(wall_ms) = wall_ms {
            self.agreed_origin_ms.store(self.origin_of(wall_ms), Ordering::Release);
        }
        self.has_majority.store(wall_ms.is_some(), Ordering::Release);
        self.earliest_origin_ms.store(UNKNOWN, Ordering::Release);
        self.is_compared.send_replace(true);
    }

    /// Records the time that all clocks have reached. It holds until the next [`Self::set_agreed`].
    pub fn set_earliest(&self, wall_ms: i64) {
        self.earliest_origin_ms.store(self.origin_of(wall_ms), Ordering::Release);
    }

    /// Records whether this is the cluster's only node, so that no better clock exists.
    pub fn set_alone(&self, is_alone: bool) {
        self.is_alone.store(is_alone, Ordering::Release);
    }

    /// Waits for the first comparison.
    pub async fn compared(&self) {
        self.is_compared.subscribe().wait_for(|is_compared| *is_compared).await.ok();
    }

    /// Returns how far a reading of the machine's clock is ahead of the last agreed time.
    pub fn skew_ms(&self, machine_ms: i64) -> Option<i64> {
        let agreed = self.agreed_origin_ms.load(Ordering::Acquire);
        (agreed != UNKNOWN).then(|| self.origin_of(machine_ms).saturating_sub(agreed))
    }

    /// Returns the skew of a reading if it exceeds the limit.
    pub fn excess_skew_ms(&self, machine_ms: i64) -> Option<i64> {
        let max_skew_ms = self.max_skew_ms.filter(|_| !self.is_alone.load(Ordering::Acquire))?;
        self.skew_ms(machine_ms).filter(|skew_ms| skew_ms.unsigned_abs() > max_skew_ms)
    }

    /// Returns whether most nodes agree with the machine's clock, or the check is off.
    pub fn is_confirmed(&self) -> bool {
        self.error_ms(self.machine_ms()) == Some(0)
    }

    /// Returns how far a reading is ahead of the majority: 0 within the limit, and `None` without a majority.
    fn error_ms(&self, machine_ms: i64) -> Option<i64> {
        let is_known = self.has_majority.load(Ordering::Acquire) || self.max_skew_ms.is_none();
        is_known.then(|| self.excess_skew_ms(machine_ms).unwrap_or(0))
    }
}

impl Clock for CheckedClock {
    fn monotonic(&self) -> Duration {
        self.machine.monotonic()
    }

    /// Other nodes apply retention to the timestamps that this node writes, so those must not come from a wrong clock.
    fn wall_ms(&self) -> i64 {
        let machine_ms = self.machine_ms();
        machine_ms.saturating_sub(self.excess_skew_ms(machine_ms).unwrap_or(0))
    }

    fn deletion_ms(&self) -> Option<i64> {
        let machine_ms = self.machine_ms();
        Some(machine_ms.saturating_sub(self.error_ms(machine_ms)?.max(0)))
    }

    fn deletion_delay_ms(&self) -> Option<i64> {
        Some(self.error_ms(self.machine_ms())?.saturating_neg().max(0))
    }

    fn retention_ms(&self) -> Option<i64> {
        match self.earliest_origin_ms.load(Ordering::Acquire) {
            UNKNOWN => self.deletion_ms(),
            origin_ms => Some(origin_ms.saturating_sub(self.origin_of(0)).min(self.wall_ms())),
        }
    }

    fn unchecked_ms(&self) -> i64 {
        self.machine_ms()
    }

    fn is_compared(&self) -> bool {
        *self.is_compared.borrow()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400_000;

    impl Clock for AtomicI64 {
        fn monotonic(&self) -> Duration {
            Duration::from_secs(5)
        }

        fn wall_ms(&self) -> i64 {
            self.load(Ordering::Relaxed)
        }
    }

    #[test]
    fn a_wrong_clock_deletes_by_the_earlier_of_its_time_and_the_agreed_one() {
        let machine = Arc::new(AtomicI64::new(DAY));
        let clock = CheckedClock::new(machine.clone(), Some(1_000));
        let read = || (clock.wall_ms(), clock.deletion_ms());
        assert_eq!(read(), (DAY, None), "not compared yet");
        clock.set_agreed(Some(DAY + 1_000));
        assert_eq!(read(), (DAY, Some(DAY)));
        for (wrong_ms, deletion_ms, delay_ms) in [(0, 0, DAY + 1_000), (30 * DAY, DAY + 1_000, 0)] {
            machine.store(wrong_ms, Ordering::Relaxed);
            assert_eq!(read(), (DAY + 1_000, Some(deletion_ms)), "set between two comparisons");
            assert_eq!(clock.retention_ms(), Some(deletion_ms));
            assert_eq!(clock.deletion_delay_ms(), Some(delay_ms));
            assert!(!clock.is_confirmed());
        }
        machine.store(DAY, Ordering::Relaxed);
        assert_eq!(read(), (DAY, Some(DAY)));
        clock.set_agreed(None);
        assert_eq!(read(), (DAY, None), "no majority");
        assert_eq!(CheckedClock::new(machine, None).deletion_ms(), Some(DAY));
    }

    #[test]
    fn a_single_node_follows_its_clock_at_once() {
        let clock = CheckedClock::new(Arc::new(AtomicI64::new(2 * DAY)), Some(1_000));
        clock.set_agreed(Some(DAY));
        assert_eq!((clock.wall_ms(), clock.unchecked_ms()), (DAY, 2 * DAY));
        clock.set_alone(true);
        assert_eq!(clock.wall_ms(), 2 * DAY);
    }
}
