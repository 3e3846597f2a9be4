//! What makes a partition's writers wait: a full staging memory.

use std::pin::pin;

use goatq_controller::planted::Planted;
use goatq_storage::health::StagedBytes;

use crate::Partition;
use crate::disk::STALL_CHECK_INTERVAL;

#[doc(hidden)]
impl Partition {
    /// Returns whether an append of `bytes` must first [wait](Self::wait_for_room).
    pub fn lacks_room(&self, bytes: usize) -> bool {
        self.is_writing() && !self.log().has_room(bytes as u64) && !self.refuses_when_behind()
    }

    /// Returns whether a refusal is planted in place of that wait.
    pub(crate) fn refuses_when_behind(&self) -> bool {
        self.context.planted.is_some_and(Planted::refuses_when_behind) && self.is_leader()
    }

    /// Waits in turn for memory to stage `bytes`. Keep the result until the append. Returns `None` once the disk frees
    /// no memory any more, which the append then reports. Cancel-safe.
    pub async fn wait_for_room(&self, bytes: usize) -> Option<StagedBytes> {
        let log = self.log();
        let mut reserved = pin!(log.wait_for_room(bytes as u64));
        while self.is_writing() {
            if let Ok(reserved) = tokio::time::timeout(STALL_CHECK_INTERVAL, &mut reserved).await {
                return Some(reserved);
            }
        }
        None
    }

    fn is_writing(&self) -> bool {
        !self.durable.is_closed() && !self.is_stalled() && self.log.read().health().has_space()
    }
}
