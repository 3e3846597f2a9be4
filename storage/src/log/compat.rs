//! Bounds the staged bytes of a program that does not wait for room, as those written against released items do not.

use super::{Log, Origin};
use crate::error::AppendError;

impl Log {
    /// At the staging limit, writes the log's staged data on this thread. If a write is in flight instead, it refuses
    /// a client well above the limit.
    pub(super) fn make_room_without_waiting(&self, origin: Origin) -> Result<(), AppendError> {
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
