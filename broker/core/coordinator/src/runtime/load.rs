//! Replays a log into an empty state machine.

use goatq_protocol::record::{self, Batch, Limits, control};
use goatq_storage::log::Batches;

use super::log::{CoordinatorLog, LogReadError, WriteError};
use super::machine::{Position, StateMachine};

/// The reason a load failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum LoadError {
    /// The log is corrupt or unreadable.
    #[error(transparent)]
    Read(#[from] LogReadError),
    /// This node no longer leads the partition.
    #[error(transparent)]
    Log(#[from] WriteError),
}

/// Statistics for one load.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Loaded {
    /// Number of records replayed.
    pub(super) records: u64,
    /// Number of records skipped because they could not be decoded.
    pub(super) corrupt: u64,
    /// The log end offset.
    pub(super) end: i64,
}

/// Waits for the current log end offset to commit, then replays up to it. The wait is needed because uncommitted
/// records from the previous leader will still take effect.
pub(super) async fn load<M: StateMachine>(
    mut machine: M,
    log: &dyn CoordinatorLog,
    max_bytes: usize,
) -> Result<(M, Loaded), LoadError> {
    let end = log.end_offset();
    log.committed(end).await?;
    machine.on_committed(end);
    let mut loader = Loader { machine, loaded: Loaded { records: 0, corrupt: 0, end }, position: log.start_offset() };
    while loader.position < end {
        let read = log.read(loader.position, max_bytes).await;
        if read.is_err() {
            // A read also fails when the epoch ends, which is no fault of the log.
            log.committed(end).await?;
        }
        let batches = read?;
        loader.replay(&batches).map_err(|error| LogReadError(error.to_string()))?;
        // Yield so that a log with millions of records does not starve the thread's other tasks.
        tokio::task::yield_now().await;
    }
    Ok((loader.machine, loader.loaded))
}

struct Loader<M> {
    machine: M,
    loaded: Loaded,
    /// The offset of the next read.
    position: i64,
}

impl<M: StateMachine> Loader<M> {
    fn replay(&mut self, batches: &Batches) -> Result<(), record::BatchError> {
        for span in batches.spans() {
            self.replay_batch(&batches.batch(&span)?)?;
        }
        self.position = batches.next_offset();
        Ok(())
    }

    fn replay_batch(&mut self, batch: &Batch) -> Result<(), record::BatchError> {
        batch.verify_crc()?;
        let header = batch.header();
        if header.is_control() {
            if let Some(marker) = control::end_txn_marker(batch)? {
                self.machine.replay_transaction_end(header.base_offset, header.producer_id, marker.committed);
            }
            return Ok(());
        }
        let producer_id = header.is_transactional().then_some(header.producer_id);
        for record in batch.views(Limits::default(), record::memory_limit(batch.size())) {
            let record = record?;
            if record.offset < self.position {
                continue;
            }
            let at = Position { offset: record.offset, timestamp_ms: record.timestamp, producer_id };
            // Coordinator records always have a key.
            let Some(key) = record.key else { continue };
            match M::decode(&key, record.value.as_ref()) {
                Ok(Some(typed)) => {
                    self.machine.replay(at, typed);
                    self.loaded.records = self.loaded.records.saturating_add(1);
                }
                Ok(None) => {}
                Err(error) => {
                    tracing::warn!(offset = record.offset, %error, "skipping corrupt record while loading coordinator state");
                    self.loaded.corrupt = self.loaded.corrupt.saturating_add(1);
                }
            }
        }
        Ok(())
    }
}
