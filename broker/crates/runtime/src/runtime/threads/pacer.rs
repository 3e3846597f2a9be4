//! Decides when a log directory starts its next commit round. Time is an argument.
//!
//! Small appends that keep arriving share one round per millisecond. Clients that wait for their responses stop sending
//! while a round waits, so the wait gains nothing. Their rounds run back to back.
//!
//! Large rounds wait only while frames queue at the disk. Each log then has more bytes in a round, so more of them skip
//! the journal and are written once.

use std::time::Duration;

/// A round takes a write and a flush. This many fit the 3,000 operations a second of an entry-level cloud SSD.
const INTERVAL: Duration = Duration::from_millis(1);
/// A round of this size is limited by bandwidth, not by operations.
const FULL_ROUND_BYTES: u64 = 64 << 10;
/// While waits gain nothing, one round in this time waits to find out whether that has changed.
const PROBE_INTERVAL: Duration = Duration::from_millis(50);
/// The limit of [`Pacer::gain`]. A single round therefore decides nothing.
const MAX_GAIN: u8 = 8;
/// A frame has queued at the disk for the time by which it exceeds this multiple of the fastest.
const SLOW_FACTOR: u32 = 6;
/// The longest wait of a large round.
const MAX_QUEUE_TIME: Duration = Duration::from_millis(5);
/// Each frame contributes this fraction to the average.
const AVERAGED_FRAMES: u32 = 8;

#[derive(Debug, Default)]
pub(super) struct Pacer {
    round_started: Duration,
    /// Rises with each wait during which appends kept arriving, and falls with each other.
    gain: u8,
    next_probe: Duration,
    fastest_frame: Option<Duration>,
    frame_ended: Duration,
    /// The average time for which recent frames queued at the disk.
    queue_time: Duration,
}

impl Pacer {
    /// Returns how long a round with this many bytes should wait for more.
    pub(super) fn delay(&self, bytes: u64, now: Duration) -> Duration {
        if bytes >= FULL_ROUND_BYTES {
            (self.frame_ended + self.queue_time).saturating_sub(now)
        } else if self.gain > 0 || now >= self.next_probe {
            self.left_of(INTERVAL, now)
        } else {
            Duration::ZERO
        }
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

    /// Records that the round's frame is durable.
    pub(super) fn on_frame(&mut self, now: Duration) {
        let taken = now.saturating_sub(self.round_started);
        let fastest = *self.fastest_frame.insert(self.fastest_frame.map_or(taken, |fastest| fastest.min(taken)));
        let queued = taken.saturating_sub(fastest * SLOW_FACTOR).min(MAX_QUEUE_TIME);
        self.queue_time = (self.queue_time * (AVERAGED_FRAMES - 1) + queued) / AVERAGED_FRAMES;
        self.frame_ended = now;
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

    #[test]
    fn large_rounds_wait_for_as_long_as_frames_queue() {
        let (mut pacer, mut now) = (Pacer::default(), Duration::ZERO);
        let mut delay_after = |frames, taken| {
            for _ in 0..frames {
                pacer.on_round(now);
                now += taken;
                pacer.on_frame(now);
            }
            pacer.delay(FULL_ROUND_BYTES, now).as_micros()
        };
        assert_eq!((delay_after(1, WRITE), delay_after(100, WRITE * SLOW_FACTOR)), (0, 0));
        assert_eq!(delay_after(1, Duration::from_secs(5)), 625, "one pause counts little");
        assert!((1_990..=2_000).contains(&delay_after(100, WRITE * SLOW_FACTOR + Duration::from_millis(2))));
        assert_eq!(delay_after(100, WRITE), 0);
    }
}
