//! Bounds a directory's staged bytes: at the limit, writers wait before they append.

use crate::health::StagedBytes;
use crate::log::Log;

impl Log {
    /// Returns whether an append of `bytes` need not [wait](Self::wait_for_room). In a full directory, each log may
    /// still use its small share, so that a light load does not queue behind a bulk load.
    pub fn has_room(&self, bytes: u64) -> bool {
        if self.health().staged().has_room(self.mark.staging_limit()) {
            return true;
        }
        let share = self.mark.staging_share();
        let state = self.state.lock();
        let is_written_at_once = !state.waits_for_syncs() && state.staging.is_idle() && !self.is_throttled();
        is_written_at_once || state.staging.unjournaled_bytes() + bytes <= share
    }

    /// Waits in turn until the directory has room. Keep the result until the append. The caller must keep polling, and
    /// give up if the disk hangs, fills up or fails. Cancel-safe.
    pub async fn wait_for_room(&self, bytes: u64) -> StagedBytes {
        self.health().staged().reserve(bytes, self.mark.staging_limit()).await
    }
}
