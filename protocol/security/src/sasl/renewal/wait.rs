//! A login's wait for the renewal that it has asked for.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::now;
use super::schedule::Schedule;
use super::task::Task;
use crate::sasl::SaslError;

/// A login does not wait for an attempt that the backoff delays for longer.
const MAX_START_DELAY: Duration = Duration::from_secs(1);

/// Follows the attempts up to the first that begins after the request, for at most the source's timeout.
pub struct Wait {
    task: Arc<Task>,
    /// The number of the last attempt that the caller knows of.
    seen: u64,
    /// The number of the attempt that ends the wait.
    last: u64,
    /// Retries that begin before this time extend the wait.
    retries_until: Option<Instant>,
    deadline: Instant,
    is_over: bool,
}

impl fmt::Debug for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Wait").field("for", &self.task.description.name).finish_non_exhaustive()
    }
}

impl Wait {
    pub(super) fn new(task: &Arc<Task>, request: impl FnOnce(&mut Schedule, Instant)) -> Self {
        let now = now();
        task.update(|schedule| {
            request(schedule, now);
            let is_soon = schedule.next().is_some_and(|time| time <= now + MAX_START_DELAY);
            let awaited = u64::from(schedule.begun_at.is_some()) + u64::from(is_soon);
            Self {
                task: task.clone(),
                seen: schedule.attempts,
                last: schedule.attempts + awaited,
                retries_until: None,
                // The attempt's own timeout comes first, so that its error is known.
                deadline: now + task.description.timing.timeout + Duration::from_millis(200),
                is_over: false,
            }
        })
    }

    /// Also waits for the retries while the source is unavailable.
    pub(super) fn with_retries(self) -> Self {
        let end = now() + self.task.description.timing.retry_time;
        Self { retries_until: Some(end), deadline: self.deadline.max(end), ..self }
    }

    /// Ends the wait `limit` after the running attempt began, so that only the first logins wait for one that hangs.
    pub(super) fn limit_attempt(self, limit: Duration) -> Self {
        let begun_at = self.task.state.lock().schedule.begun_at;
        Self { deadline: begun_at.unwrap_or_else(now) + limit, ..self }
    }

    /// Returns whether an attempt or the wait has ended since the last call.
    fn poll(&mut self, schedule: &Schedule) -> bool {
        let next = schedule.begun_at.or(schedule.next());
        let is_retried = matches!(schedule.error, Some(SaslError::Unavailable(_)))
            && next.zip(self.retries_until).is_some_and(|(next, end)| next < end);
        self.is_over = (schedule.attempts >= self.last && !is_retried) || now() >= self.deadline;
        std::mem::replace(&mut self.seen, schedule.attempts) < schedule.attempts || self.is_over
    }

    /// Returns true when the caller should look for its value again, and false once the wait is over. Holds no thread.
    pub async fn next(&mut self) -> bool {
        if self.is_over {
            return false;
        }
        let task = self.task.clone();
        let mut ended = task.ended.subscribe();
        while !self.poll(&task.state.lock().schedule) {
            let _ = tokio::time::timeout(self.deadline.saturating_duration_since(now()), ended.changed()).await;
        }
        true
    }

    /// Like [`Self::next`], but blocks.
    pub(in crate::sasl) fn next_blocking(&mut self) -> bool {
        if self.is_over {
            return false;
        }
        let task = self.task.clone();
        let mut state = task.state.lock();
        while !self.poll(&state.schedule) {
            task.changed.wait_until(&mut state, self.deadline);
        }
        true
    }

    /// Blocks until the wait is over, and returns the result of the last attempt.
    pub(super) fn finish(mut self) -> Result<(), SaslError> {
        while self.next_blocking() {}
        if self.seen < self.last {
            return Err(self.task.timed_out());
        }
        self.task.state.lock().schedule.error.clone().map_or(Ok(()), Err)
    }
}
