//! Decides when and where a group's target assignment is computed (KIP-1263).
//!
//! A heartbeat that finds the target outdated starts the next assignment, unless one is running or the last one is
//! more recent than the group's interval. Until it is done, members keep converging on the previous target.

use std::sync::Arc;
use std::time::Duration;

use bytestring::ByteString;
use goatq_config::group::assignment::AssignmentSettings;

use super::context::EventContext;
use super::request::GroupRequest;
use super::request::assigned::{Assigned, Targets};

/// The largest product of members and partitions that a heartbeat assigns itself, which saves its member a round trip.
/// Tests reach both paths with small groups.
const MAX_INLINE_SIZE: usize = if cfg!(test) { 20 } else { 10_000 };
/// The shortest heartbeat interval of a member that waits for an assignment.
const MIN_POLL_MS: i32 = 100;

/// Where the next assignment is computed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Turn {
    Inline,
    Background,
}

/// Volatile. It starts afresh when the group is empty, so a first member never waits.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    /// When the last assignment finished, or else started.
    last: Option<Duration>,
    /// Dropping this cancels the job.
    job: Option<Arc<()>>,
}

impl Schedule {
    pub(super) fn is_running(&self) -> bool {
        self.job.is_some()
    }

    /// Starts an assignment if one is due. `partitions` may count tasks instead.
    pub(super) fn start(
        &mut self,
        settings: AssignmentSettings,
        now: Duration,
        members: usize,
        partitions: usize,
    ) -> Option<Turn> {
        if self.is_running() || self.last.is_some_and(|last| now < last.saturating_add(settings.interval)) {
            return None;
        }
        self.last = Some(now);
        // The assignment of a single member costs no more than its response.
        let is_large = members > 1 && members.saturating_mul(partitions) > MAX_INLINE_SIZE;
        Some(if settings.offloads && is_large { Turn::Background } else { Turn::Inline })
    }

    /// Runs `assign` in the background. The shard gets the result as [`GroupRequest::Assigned`].
    pub(super) fn offload(
        &mut self,
        cx: &mut EventContext<'_>,
        group: ByteString,
        assign: impl FnOnce() -> Targets + Send + 'static,
    ) {
        let job = Arc::downgrade(self.job.insert(Arc::new(())));
        cx.effects.job = Some(Box::new(move || {
            let targets = (job.strong_count() > 0).then(assign);
            GroupRequest::Assigned(Assigned { group, job, targets })
        }));
    }

    /// Returns a job's result, unless the job was cancelled.
    pub(super) fn finish(&mut self, assigned: Assigned, now: Duration) -> Option<Targets> {
        assigned.job.upgrade()?;
        *self = Self { last: Some(now), job: None };
        assigned.targets
    }

    pub(super) fn cancel(&mut self) {
        self.job = None;
    }

    /// Lets the next assignment start before the interval has passed.
    pub(super) fn skip_interval(&mut self) {
        self.last = None;
    }
}

/// Returns the heartbeat interval of a member that waits for its first target, so that it returns when that is due.
pub(super) fn waiting_interval_ms(settings: AssignmentSettings, heartbeat_interval_ms: i32) -> i32 {
    i32::try_from(settings.interval.as_millis()).unwrap_or(i32::MAX).max(MIN_POLL_MS).min(heartbeat_interval_ms)
}
