//! When a renewal runs: at its own time, after a failure, or for a login. The last two back off.

use std::time::{Duration, Instant};

use crate::sasl::SaslError;

/// The longest wait. It keeps the times that settings and tokens give from overflowing.
const MAX_DELAY: Duration = Duration::from_secs(30 * 86_400);

#[derive(Debug, Clone, Copy)]
pub(in crate::sasl) struct Timing {
    pub(in crate::sasl) min_backoff: Duration,
    pub(in crate::sasl) max_backoff: Duration,
    /// After this time, an attempt counts as failed.
    pub(in crate::sasl) timeout: Duration,
    /// For how long a login waits for retries.
    pub(in crate::sasl) retry_time: Duration,
}

impl Timing {
    pub(in crate::sasl) const FILE: Self = Self {
        min_backoff: Duration::from_millis(100),
        max_backoff: super::FILE_INTERVAL,
        timeout: Duration::from_secs(5),
        retry_time: Duration::ZERO,
    };

    /// Takes a server's backoff from settings, which may be zero or negative. Retries still slow down to one a second.
    pub(in crate::sasl) fn of_server(min_backoff_ms: i64, max_backoff_ms: i64, timeout: Duration) -> Self {
        let duration = |ms: i64| Duration::from_millis(ms.max(1).unsigned_abs()).min(MAX_DELAY);
        Self {
            min_backoff: duration(min_backoff_ms.min(max_backoff_ms)),
            max_backoff: duration(max_backoff_ms.max(1_000)),
            timeout,
            retry_time: duration(max_backoff_ms),
        }
    }
}

pub(super) struct Schedule {
    timing: Timing,
    /// The time of the next renewal or retry that no login has asked for.
    due: Option<Instant>,
    /// The time for which a login has asked.
    requested: Option<Instant>,
    /// The pause that replaces the backoff for the next attempt.
    hurried: Option<Duration>,
    /// The least time between the last attempt and the next.
    backoff: Duration,
    is_for_login: bool,
    /// When the running attempt began.
    pub(super) begun_at: Option<Instant>,
    pub(super) ended_at: Instant,
    /// How many attempts have ended.
    pub(super) attempts: u64,
    /// The error of the last attempt.
    pub(super) error: Option<SaslError>,
    pub(super) has_succeeded: bool,
}

impl Schedule {
    pub(super) fn new(timing: Timing, now: Instant) -> Self {
        Self {
            timing,
            due: None,
            requested: None,
            hurried: None,
            backoff: Duration::ZERO,
            is_for_login: false,
            begun_at: None,
            ended_at: now,
            attempts: 0,
            error: None,
            has_succeeded: false,
        }
    }

    pub(super) fn request(&mut self, now: Instant, delay: Duration) {
        let time = now + delay.min(MAX_DELAY);
        self.requested = Some(self.requested.map_or(time, |other| other.min(time)));
    }

    pub(super) fn hurry(&mut self, pause: Duration) {
        self.hurried = Some(self.hurried.map_or(pause, |other| other.min(pause)));
    }

    /// Returns the time of the next attempt.
    pub(super) fn next(&self) -> Option<Instant> {
        let requested = self.requested.map(|time| time.max(self.ended_at + self.backoff));
        let hurried = self.hurried.map(|pause| self.ended_at + pause.min(self.backoff));
        [self.due, requested, hurried].into_iter().flatten().min()
    }

    pub(super) fn begin(&mut self, now: Instant) {
        debug_assert!(self.begun_at.is_none());
        self.is_for_login = self.requested.is_some() || self.hurried.is_some();
        self.due = None;
        self.requested = None;
        self.hurried = None;
        self.begun_at = Some(now);
    }

    /// The backoff doubles while failures or requests follow each other closely, so that neither floods a provider.
    pub(super) fn end(&mut self, now: Instant, result: Result<Duration, SaslError>, is_retried: bool) {
        let Timing { min_backoff, max_backoff, .. } = self.timing;
        let idle = self.begun_at.take().unwrap_or(now).saturating_duration_since(self.ended_at);
        let is_repeated = idle <= max_backoff * 2 && (self.is_for_login || result.is_err());
        self.backoff = if is_repeated { (self.backoff * 2).max(min_backoff).min(max_backoff) } else { min_backoff };
        self.due = match &result {
            Ok(interval) => Some(now + (*interval).min(MAX_DELAY)),
            Err(_) => is_retried.then(|| now + self.backoff),
        };
        self.ended_at = now;
        self.attempts += 1;
        self.has_succeeded |= result.is_ok();
        self.error = result.err();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    /// Runs the next attempt, and returns how many milliseconds after the last it began.
    fn run(schedule: &mut Schedule, result: Result<Duration, SaslError>) -> u128 {
        let time = schedule.next().unwrap();
        let pause = time - schedule.ended_at;
        schedule.begin(time);
        schedule.end(time, result, true);
        pause.as_millis()
    }

    #[test]
    fn failures_and_requests_back_off() {
        let mut schedule = Schedule::new(Timing::of_server(100, 1_000, HOUR), super::super::now());
        assert_eq!(schedule.next(), None);
        let requested = [(); 6].map(|()| {
            schedule.request(schedule.ended_at, Duration::ZERO);
            run(&mut schedule, Ok(HOUR))
        });
        assert_eq!(requested, [0, 100, 200, 400, 800, 1_000]);
        schedule.hurry(Duration::from_millis(100));
        assert_eq!(run(&mut schedule, Ok(HOUR)), 100);
        let failed = [(); 6].map(|()| run(&mut schedule, Err(SaslError::Unavailable(String::new()))));
        assert_eq!(failed, [HOUR.as_millis(), 100, 200, 400, 800, 1_000]);
        assert_eq!(run(&mut schedule, Ok(Duration::MAX)), 1_000);
        assert_eq!(run(&mut schedule, Ok(HOUR)), MAX_DELAY.as_millis());
    }
}
