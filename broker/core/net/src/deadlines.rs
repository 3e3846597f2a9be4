//! Connection timeouts: idleness, slow frames, slow authentication and unread responses.
//!
//! The module is pure. The connection reports its state on a periodic tick, so no clock is read per request.

use std::time::Duration;

use super::close::CloseReason;

/// Bytes of an incomplete frame that count as progress and restart its timeout. `connections.max.idle.ms`, counted from
/// the first byte, bounds the whole frame.
const FRAME_PROGRESS_BYTES: usize = 1024;

/// Connection timeouts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadlineConfig {
    /// `connections.max.idle.ms`: a connection with no request for this long is closed.
    pub idle: Duration,
    /// How long an incomplete frame may take to grow by 1 KiB.
    pub frame: Duration,
    /// Each time this many bytes of a frame have arrived, it may stall for one second more.
    pub frame_min_rate: u32,
    /// How long responses may wait for a peer that reads nothing.
    pub stalled: Duration,
    /// How long a peer may take to authenticate.
    pub login: Duration,
}

impl Default for DeadlineConfig {
    fn default() -> Self {
        Self {
            idle: Duration::from_secs(600),
            frame: Duration::from_secs(30),
            frame_min_rate: 64 * 1024,
            stalled: Duration::from_secs(60),
            login: Duration::from_secs(10),
        }
    }
}

/// A snapshot of a connection's state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Observation {
    /// Total requests on this connection.
    pub(crate) requests: u64,
    /// Whether requests are in flight.
    pub(crate) in_flight: bool,
    /// Total response bytes written.
    pub(crate) written: u64,
    /// Whether responses are waiting to be written.
    pub(crate) unread: bool,
    /// Bytes received of a partial frame, or 0 if there is none or reading is paused.
    pub(crate) frame: usize,
    /// Whether the peer has authenticated or does not need to.
    pub(crate) proved: bool,
}

/// Compares observations over time.
#[derive(Debug)]
pub(crate) struct Deadlines {
    config: DeadlineConfig,
    opened_at: Duration,
    /// The request count at the latest tick.
    requests: u64,
    active_at: Duration,
    stalled: Option<(u64, Duration)>,
    frame: Option<FrameProgress>,
}

/// The last time that the incomplete frame made progress.
#[derive(Debug, Clone, Copy)]
struct FrameProgress {
    /// Requests before the frame, which identifies it.
    requests: u64,
    bytes: usize,
    since: Duration,
}

impl Deadlines {
    /// Starts at `now` (monotonic).
    pub(crate) fn new(config: DeadlineConfig, now: Duration) -> Self {
        Self { config, opened_at: now, requests: 0, active_at: now, stalled: None, frame: None }
    }

    /// Returns a close reason if a deadline has passed.
    pub(crate) fn on_tick(&mut self, observed: Observation, now: Duration) -> Option<CloseReason> {
        if observed.requests != self.requests || observed.in_flight || observed.unread {
            self.requests = observed.requests;
            self.active_at = now;
        }
        self.stalled = match self.stalled {
            _ if !observed.unread => None,
            Some((written, since)) if written == observed.written => Some((written, since)),
            _ => Some((observed.written, now)),
        };
        let progress = FrameProgress { requests: observed.requests, bytes: observed.frame, since: now };
        self.frame = match self.frame.filter(|last| last.requests == observed.requests) {
            _ if observed.frame == 0 => None,
            Some(last) if observed.frame.saturating_sub(last.bytes) < FRAME_PROGRESS_BYTES => Some(last),
            Some(_) => Some(progress),
            None => {
                self.active_at = now;
                Some(progress)
            }
        };
        if self.stalled.is_some_and(|(_, since)| now.saturating_sub(since) >= self.config.stalled) {
            return Some(CloseReason::StalledReader(self.config.stalled));
        }
        if let Some(FrameProgress { since, .. }) = self.frame {
            let earned = Duration::from_secs_f64(observed.frame as f64 / f64::from(self.config.frame_min_rate.max(1)));
            if now.saturating_sub(since) >= self.config.frame.saturating_add(earned) {
                return Some(CloseReason::SlowFrame(now.saturating_sub(since)));
            }
        }
        if !observed.proved && now.saturating_sub(self.opened_at) >= self.config.login {
            return Some(CloseReason::SlowLogin(self.config.login));
        }
        (now.saturating_sub(self.active_at) >= self.config.idle).then_some(CloseReason::Idle)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUIET: Observation =
        Observation { requests: 0, in_flight: false, written: 0, unread: false, frame: 0, proved: true };

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn deadlines() -> Deadlines {
        Deadlines::new(DeadlineConfig { frame: at(10), ..DeadlineConfig::default() }, Duration::ZERO)
    }

    #[test]
    fn idle_counts_from_the_last_request() {
        let mut deadlines = deadlines();
        assert_eq!(deadlines.on_tick(QUIET, at(599)), None);
        let one = Observation { requests: 1, ..QUIET };
        assert_eq!(deadlines.on_tick(one, at(600)), None);
        assert_eq!(deadlines.on_tick(one, at(1199)), None);
        assert_eq!(deadlines.on_tick(one, at(1200)), Some(CloseReason::Idle));
    }

    #[test]
    fn authentication_times_out_after_ten_seconds() {
        let mut deadlines = deadlines();
        let unauthenticated = |requests| Observation { requests, in_flight: true, proved: false, ..QUIET };
        assert_eq!(deadlines.on_tick(unauthenticated(1), at(9)), None);
        assert_eq!(deadlines.on_tick(unauthenticated(2), at(10)), Some(CloseReason::SlowLogin(at(10))));
        assert_eq!(deadlines.on_tick(Observation { proved: true, ..unauthenticated(3) }, at(11)), None);
    }

    #[test]
    fn a_long_poll_is_not_idle() {
        let mut deadlines = deadlines();
        let waiting = Observation { in_flight: true, requests: 1, ..QUIET };
        assert_eq!(deadlines.on_tick(waiting, at(5000)), None);
    }

    #[test]
    fn a_slow_frame_ends_after_ten_seconds_however_large_it_claims_to_be() {
        let mut deadlines = deadlines();
        assert_eq!(deadlines.on_tick(Observation { frame: 4, ..QUIET }, at(1)), None);
        assert_eq!(deadlines.on_tick(Observation { frame: 9, ..QUIET }, at(10)), None);
        assert!(matches!(
            deadlines.on_tick(Observation { frame: 14, ..QUIET }, at(12)),
            Some(CloseReason::SlowFrame(_))
        ));
    }

    #[test]
    fn received_bytes_extend_deadline_and_new_frame_resets_it() {
        let mut deadlines = deadlines();
        assert_eq!(deadlines.on_tick(Observation { frame: 4, ..QUIET }, at(0)), None);
        assert_eq!(deadlines.on_tick(Observation { frame: 1 << 20, ..QUIET }, at(25)), None);
        assert_eq!(deadlines.on_tick(Observation { frame: 4, requests: 1, ..QUIET }, at(30)), None);
        assert_eq!(deadlines.on_tick(Observation { frame: 4, requests: 1, ..QUIET }, at(39)), None);
        assert!(deadlines.on_tick(Observation { frame: 4, requests: 1, ..QUIET }, at(41)).is_some());
    }

    #[test]
    fn stalled_reader_is_closed_after_a_minute() {
        let mut deadlines = deadlines();
        let unread = |written| Observation { unread: true, written, in_flight: true, ..QUIET };
        assert_eq!(deadlines.on_tick(unread(10), at(0)), None);
        assert_eq!(deadlines.on_tick(unread(10), at(59)), None);
        assert_eq!(deadlines.on_tick(unread(11), at(60)), None);
        assert_eq!(deadlines.on_tick(unread(11), at(119)), None);
        assert!(matches!(deadlines.on_tick(unread(11), at(120)), Some(CloseReason::StalledReader(_))));
    }

    /// Sends a frame from second `start` on. Returns when and why the connection is closed.
    fn upload(start: u64, received: impl Fn(usize) -> usize) -> Option<(usize, CloseReason)> {
        let mut deadlines = deadlines();
        (0..1000).find_map(|second| {
            let observed = Observation { frame: 4 + received(second), ..QUIET };
            Some((second, deadlines.on_tick(observed, at(start + second as u64))?))
        })
    }

    #[test]
    fn a_slow_uplink_has_the_whole_idle_timeout_for_one_frame() {
        for (start, bytes_per_second) in [(0, 16_000), (0, 200), (595, 16_000)] {
            assert_eq!(upload(start, |second| second * bytes_per_second), Some((600, CloseReason::Idle)));
        }
    }

    #[test]
    fn an_upload_that_stalls_is_closed() {
        assert_eq!(upload(0, |second| second.min(20) * 2_000), Some((31, CloseReason::SlowFrame(at(11)))));
    }
}
