//! Copies the state of a queue out of the share coordinator and into it, for backups and standbys.

use goatq_coordinator::share::error::ShareStateError;
use goatq_coordinator::share::state::ShareKey;
use goatq_rpc::queue_backlog::QueueSnapshot;

use super::Shares;
use super::scheduler::ledger::Ledger;

/// Passes the share coordinator's check of the leader epoch. The load still fences the leader.
const NO_LEADER_EPOCH: i32 = -1;

impl Shares {
    /// Reads the committed ledger without disturbing its leader. Returns `None` if the group has not started.
    pub(crate) async fn peek(&self, key: ShareKey) -> Result<Option<Ledger>, ShareStateError> {
        let (progress, mut queue) = match self.coordinator.peek_state(key).await {
            Err(ShareStateError::NotInitialized) => return Ok(None),
            found => found?,
        };
        if progress.start_offset < 0 {
            return Ok(None);
        }
        queue.head.get_or_insert_default();
        self.offload
            .run(move || Ledger::restore(&progress, &queue, 0))
            .await
            .map(Some)
            .ok_or(ShareStateError::Unexpected)
    }

    /// Returns which records a share partition has finished, unless it has not started.
    pub async fn export(&self, key: ShareKey) -> Result<Option<QueueSnapshot>, ShareStateError> {
        let Some(ledger) = self.peek(key).await? else { return Ok(None) };
        Ok(Some(self.offload.run(move || ledger.into_snapshot()).await))
    }

    /// Replaces the state of an initialized share partition, as far as the log reaches. Returns whether it differed.
    pub async fn import(&self, key: ShareKey, snapshot: QueueSnapshot, log_end: i64) -> Result<bool, ShareStateError> {
        let decode = move || {
            let mut ledger = Ledger::from_snapshot(snapshot)?;
            // Otherwise the records that producers append here later would count as finished.
            ledger.truncate(log_end);
            Some(ledger)
        };
        let ledger = self.offload.run(decode).await.ok_or(ShareStateError::InvalidBatch)?;
        let (_, stored) = self.coordinator.peek_state(key.clone()).await?;
        if ledger.equals(&stored) {
            return Ok(false);
        }
        let (progress, stored) = self.coordinator.read_state(&key, NO_LEADER_EPOCH, true).await?;
        let change = ledger.replacing(&progress, &stored).ok_or(ShareStateError::Unexpected)?;
        self.coordinator.write_queue(key, NO_LEADER_EPOCH, change).await.map(|()| true)
    }
}
