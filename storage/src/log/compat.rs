//! Serves the released [`Log::append`], whose callers do not wait for room.

use super::{AppendOptions, AppendSource, Log, Origin, WriteOptions};
use crate::error::AppendError;

impl From<AppendOptions> for WriteOptions {
    fn from(AppendOptions { leader_epoch, origin, now_ms }: AppendOptions) -> Self {
        let origin = match origin {
            Origin::Client => AppendSource::Client,
            Origin::Coordinator => AppendSource::Coordinator,
            Origin::Replication => AppendSource::Replication,
        };
        Self { leader_epoch, origin, now_ms }
    }
}

impl Log {
    /// At the staging limit, writes the log's staged data on this thread. If a write is in flight instead, it refuses
    /// a client well above the limit.
    pub fn make_room_without_waiting(&self, origin: Origin) -> Result<(), AppendError> {
        let staged = self.health().staged();
        if self.mark.writers_wait() || staged.bytes() < self.mark.staging_limit() {
            return Ok(());
        }
        let mut state = self.state.lock();
        // A failed write leaves the log full or offline, which the append reports.
        let is_busy = !state.closed && matches!(self.try_write_staged(&mut state), Ok(false));
        let is_overrun = is_busy && staged.bytes() >= self.mark.staging_limit() / 4 * 5;
        if is_overrun && origin == Origin::Client { Err(AppendError::Behind) } else { Ok(()) }
    }
}
