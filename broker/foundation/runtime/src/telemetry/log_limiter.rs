//! Rate limiting for log lines that a peer or a retry loop can repeat.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Allows one log line per label and period, and counts the suppressed ones.
#[derive(Debug, Default)]
pub struct LogLimiter {
    /// One entry per label: the label, the start of its period and the number of suppressed lines.
    entries: Vec<(&'static str, Duration, u64)>,
}

/// Minimum interval between lines with the same label.
const LOG_PERIOD: Duration = Duration::from_secs(10);

impl LogLimiter {
    /// Returns `None` to suppress this line, or else the number of lines suppressed since the last one logged.
    pub fn on_line(&mut self, label: &'static str, now: Duration) -> Option<u64> {
        let Some(entry) = self.entries.iter_mut().find(|entry| entry.0 == label) else {
            self.entries.push((label, now, 0));
            return Some(0);
        };
        if now.saturating_sub(entry.1) < LOG_PERIOD {
            entry.2 = entry.2.saturating_add(1);
            return None;
        }
        entry.1 = now;
        Some(std::mem::take(&mut entry.2))
    }
}

/// A [`LogLimiter`] for shared use, on the runtime's clock.
#[derive(Debug)]
pub struct SharedLogLimiter {
    origin: Instant,
    limiter: Mutex<LogLimiter>,
}

impl Default for SharedLogLimiter {
    fn default() -> Self {
        Self { origin: Instant::now(), limiter: Mutex::default() }
    }
}

impl SharedLogLimiter {
    /// See [`LogLimiter::on_line`].
    pub fn on_line(&self, label: &'static str) -> Option<u64> {
        self.limiter.lock().on_line(label, self.origin.elapsed())
    }
}

/// Logs a line at most once per period of a [`SharedLogLimiter`], with the number of lines that it stands for:
/// `log_limited!(limiter, warn, %error, "text")`.
#[macro_export]
macro_rules! log_limited {
    ($limiter:expr, $level:ident, $($line:tt)+) => {
        if let Some(suppressed) = $limiter.on_line(concat!(file!(), ":", line!())) {
            tracing::$level!(suppressed, $($line)+);
        }
    };
}
pub use log_limited;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_line_per_reason_and_period() {
        let mut limiter = LogLimiter::default();
        let at = Duration::from_secs;
        assert_eq!(limiter.on_line("idle", at(1)), Some(0));
        assert_eq!(limiter.on_line("broken", at(1)), Some(0));
        assert_eq!(limiter.on_line("idle", at(2)), None);
        assert_eq!(limiter.on_line("idle", at(10)), None);
        assert_eq!(limiter.on_line("idle", at(11)), Some(2));
        assert_eq!(limiter.on_line("idle", at(12)), None);
    }
}
