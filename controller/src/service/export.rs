//! Hands this node's metadata to `goatq cluster recover` on another node. It needs no quorum.

use openraft::async_runtime::watch::WatchReceiver;
use serde::{Deserialize, Serialize};

use super::{Controller, SubmitError, calls::LeaderRequest};
use crate::raft::history::Position;

/// Snapshot bytes per response.
const CHUNK_BYTES: usize = 256 << 10;

/// Reads a part of any node's newest snapshot. At offset 0, the node first takes one of all that it has applied.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ReadSnapshot {
    pub(crate) offset: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SnapshotChunk {
    /// The snapshot's last entry, which identifies it.
    pub(crate) last: Option<Position>,
    /// The snapshot's size in bytes.
    pub(crate) total: u64,
    pub(crate) bytes: Vec<u8>,
}

impl LeaderRequest for ReadSnapshot {
    const NAME: &'static str = "ReadSnapshot";
    type Answer = SnapshotChunk;

    async fn answer(self, controller: &Controller) -> Result<SnapshotChunk, SubmitError> {
        let raft = &controller.running.raft;
        let mut metrics = raft.metrics();
        let applied = metrics.borrow_watched().last_applied;
        if self.offset == 0 && metrics.borrow_watched().snapshot < applied {
            raft.trigger().snapshot().await.map_err(|_| SubmitError::Stopped)?;
            while metrics.borrow_watched().snapshot < applied {
                metrics.changed().await.map_err(|_| SubmitError::Stopped)?;
            }
        }
        let current = raft.get_snapshot().await.map_err(|_| SubmitError::Stopped)?.ok_or(SubmitError::Unknown)?;
        let bytes = current.snapshot.read(self.offset, CHUNK_BYTES).await.map_err(|_| SubmitError::Unknown)?;
        let last = current.meta.last_log_id.map(Position::from);
        Ok(SnapshotChunk { last, total: current.snapshot.len(), bytes: bytes.into() })
    }
}
