//! Adapts the bytes that a disk may have in flight to the latency that commits see. Does no I/O.

use std::time::Duration;

use super::queue::MAX_BYTES;

/// One operation of the usual size.
pub(super) const MIN_BYTES: u64 = 1 << 20;
/// Bulk I/O may add this much to a commit, or half of the disk's own latency if that is more.
const COMMIT_DELAY: Duration = Duration::from_millis(4);
/// Large commits may add this much to a small one, such as an offset commit or a write of the quorum.
pub(crate) const QUEUE_DELAY: Duration = Duration::from_millis(250);
/// Bulk I/O may queue for this much longer on a disk without commits.
const IDLE_DELAY: Duration = Duration::from_millis(50);
/// A disk counts as one without commits after this long.
const IDLE_AFTER: Duration = Duration::from_secs(5);

/// What the disk had in flight when an operation started, including that operation.
#[derive(Clone, Copy, Debug)]
pub(super) struct Load {
    pub(super) commit_bytes: u64,
    pub(super) bulk_bytes: u64,
}

/// The bytes of commits in flight. More than the disk completes soon would only delay the journal's frames.
#[derive(Debug, Default)]
pub(super) struct CommitLimit {
    /// The limit, less [`MIN_BYTES`].
    extra_bytes: u64,
}

impl CommitLimit {
    pub(super) fn bytes(&self) -> u64 {
        MIN_BYTES + self.extra_bytes
    }

    /// Follows what the disk completes in time. The limit grows only to twice a load that the disk has shown to take.
    /// A late commit takes away only a part of its own `bytes`, so that one slow sync does not empty the disk's queue.
    pub(super) fn on_commit(&mut self, bytes: u64, load: Load, latency: Duration, base_latency: Duration) {
        let factor = (base_latency + QUEUE_DELAY).div_duration_f64(latency).min(2.0);
        if factor < 1.0 {
            self.extra_bytes = self.extra_bytes.saturating_sub((bytes as f64 * (1.0 - factor)) as u64);
        } else {
            let fitting = ((load.commit_bytes as f64 * factor) as u64).min(MAX_BYTES);
            self.extra_bytes = self.extra_bytes.max(fitting.saturating_sub(MIN_BYTES));
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct BulkLimit {
    /// The limit, less [`MIN_BYTES`].
    extra_bytes: u64,
    /// What a small commit takes without bulk I/O.
    pub(super) base_latency: Duration,
    last_commit: Option<Duration>,
    was_late: bool,
}

impl BulkLimit {
    pub(super) fn bytes(&self) -> u64 {
        MIN_BYTES + self.extra_bytes
    }

    fn goal(&self) -> Duration {
        self.base_latency + COMMIT_DELAY.max(self.base_latency / 2)
    }

    /// `is_binding` says that a higher limit would let an operation start.
    pub(super) fn on_commit(&mut self, load: Load, latency: Duration, is_binding: bool, now: Duration) {
        self.last_commit = Some(now);
        let is_late = latency > self.goal();
        let is_unavoidable = load.bulk_bytes == 0 || (is_late && self.extra_bytes == 0);
        if latency < self.base_latency {
            self.base_latency = (self.base_latency + latency) / 2;
        } else if is_unavoidable && load.commit_bytes <= MIN_BYTES {
            // In steps, so that one stall does not count as the disk's latency.
            self.base_latency = latency.min(self.base_latency + self.goal() / 4);
        }
        // One commit that is slightly late may be the disk's own variation.
        let is_congested = std::mem::replace(&mut self.was_late, is_late) || latency > self.goal() * 5 / 4;
        if is_late && is_congested && load.bulk_bytes > 0 {
            self.shrink(load, self.goal(), latency);
        } else if !is_late && is_binding {
            self.extra_bytes += self.bytes() / 8;
        }
    }

    /// Between rare commits, the latency of bulk I/O stands in for theirs.
    pub(super) fn on_bulk(&mut self, load: Load, latency: Duration, is_binding: bool, now: Duration) {
        let since_commit = self.last_commit.map_or(Duration::MAX, |last| now.saturating_sub(last));
        let is_idle = since_commit >= IDLE_AFTER;
        let goal = self.goal() + if is_idle { IDLE_DELAY } else { Duration::ZERO };
        if latency > goal && is_idle {
            self.shrink(load, goal, latency);
        } else if latency <= goal && is_binding && since_commit >= IDLE_DELAY {
            self.extra_bytes += MIN_BYTES / 8;
        }
    }

    /// In a full queue, latency is proportional to the bytes in flight.
    fn shrink(&mut self, load: Load, goal: Duration, latency: Duration) {
        let fitting = (load.bulk_bytes as f64 * goal.div_duration_f64(latency)) as u64;
        self.extra_bytes = self.extra_bytes.min(fitting.saturating_sub(MIN_BYTES));
    }
}
