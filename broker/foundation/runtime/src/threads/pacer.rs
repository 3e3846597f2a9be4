//! Decides when a log directory starts its next commit round. Time is an argument.
//!
//! Small appends that keep arriving share one round per millisecond. Clients that wait for their responses stop sending
//! while a round waits, so the wait gains nothing. Their rounds run back to back.

use std::time::Duration;

/// A round takes a write and a flush. This many fit the 3,000 operations a second of an entry-level cloud SSD.
const INTERVAL: Duration = Duration::from_millis(1);
/// A round of this size is limited by bandwidth, not by operations, and never waits.
const FULL_ROUND_BYTES: u64 = 64 << 10;
/// While waits gain nothing, one round in this time waits to find out whether that has changed.
const PROBE_INTERVAL: Duration = Duration::from_millis(50);
/// The limit of [`Pacer::gain`]. A single round therefore decides nothing.
const MAX_GAIN: u8 = 8;

#[derive(Debug, Default)]
pub(super) struct Pacer {
    round_started: Duration,
    /// Rises with each wait during which appends kept arriving, and falls with each other.
    gain: u8,
    next_probe: Duration,
}

impl Pacer {
    /// Returns how long a round with this many bytes should wait for more.
    pub(super) fn delay(&self, bytes: u64, now: Duration) -> Duration {
        let may_gain = bytes < FULL_ROUND_BYTES && (self.gain > 0 || now >= self.next_probe);
        if may_gain { self.left_of(INTERVAL, now) } else { Duration::ZERO }
    }

    /// Returns the time until `interval` has passed since the last round started.
    pub(super) fn left_of(&self, interval: Duration, now: Duration) -> Duration {
        (self.round_started + interval).saturating_sub(now)
    }

    /// Records whether appends still arrived in the second half of a wait.
    pub(super) fn on_waited(&mut self, kept_arriving: bool, now: Duration) {
        self.gain = if kept_arriving { (self.gain + 1).min(MAX_GAIN) } else { self.gain.saturating_sub(1) };
        self.next_probe = now + PROBE_INTERVAL;
    }

    pub(super) fn on_round(&mut self, now: Duration) {
        self.round_started = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WRITE: Duration = Duration::from_micros(100);

    /// Returns the rounds in a second in which there is always work.
    fn rounds(pacer: &mut Pacer, second: u64, bytes: u64, keep_arriving: bool) -> u32 {
        let (mut now, mut rounds) = (Duration::from_secs(second), 0);
        while now.as_secs() == second {
            let delay = pacer.delay(bytes, now);
            now += delay;
            if !delay.is_zero() {
                pacer.on_waited(keep_arriving, now);
            }
            pacer.on_round(now);
            (now, rounds) = (now + WRITE, rounds + 1);
        }
        rounds
    }

    #[test]
    fn only_small_appends_that_keep_arriving_wait() {
        let pacer = &mut Pacer::default();
        assert_eq!(rounds(pacer, 1, 1000, true), 1001);
        assert_eq!(pacer.delay(1000, Duration::from_secs(3)), Duration::ZERO, "an idle node writes at once");
        assert_eq!(rounds(pacer, 3, FULL_ROUND_BYTES, true), 10_000);
        assert!(rounds(pacer, 4, 1000, false) > 9_700, "clients wait for their responses");
        assert!(rounds(pacer, 5, 1000, true) < 1_500);
    }
}
