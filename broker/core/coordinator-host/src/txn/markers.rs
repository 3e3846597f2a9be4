//! Writes transaction markers to partitions this node leads.

use std::sync::Arc;
use std::time::Duration;

use goatq_config::internal_topic::InternalTopic;
use goatq_coordinator::runtime::log::WriteError;
use goatq_coordinator::runtime::shard::CallError;
use goatq_partition::{CommitError, PartitionRegistry, Writer};
use goatq_storage::transaction::TxnEnd;

use crate::group::GroupCoordinator;
use crate::partition_log::write_error;

/// The reason a marker was not written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum MarkerError {
    /// This node does not lead the partition, or is not ready to.
    #[error("this node does not lead the partition")]
    NotLeader,
    /// The partition has seen a newer producer epoch, so the transaction has already ended.
    #[error("the producer was fenced by a newer epoch")]
    ProducerFenced,
    /// A newer coordinator has taken over the transaction.
    #[error("fenced by a newer transaction coordinator")]
    CoordinatorFenced,
    /// The log directory has failed or is full.
    #[error("the log directory has failed or is full")]
    Storage,
    /// The ISR is below `min.insync.replicas`. Nothing was appended.
    #[error("too few replicas are in sync")]
    NotEnoughReplicas,
    /// Not committed in time.
    #[error("timed out waiting for the marker to commit")]
    TimedOut,
}

impl From<WriteError> for MarkerError {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::NotLeader => Self::NotLeader,
            WriteError::ProducerFenced => Self::ProducerFenced,
            WriteError::CoordinatorFenced => Self::CoordinatorFenced,
            WriteError::Storage | WriteError::TooLarge => Self::Storage,
            WriteError::TimedOut => Self::TimedOut,
        }
    }
}

/// Writes transaction markers to local partitions.
pub struct Markers {
    /// The partitions of this node.
    pub partitions: Arc<PartitionRegistry>,
    /// Handles markers for transactional offset commits.
    pub groups: Arc<GroupCoordinator>,
    /// How long a marker may take to be committed.
    pub timeout: Duration,
}

impl Markers {
    /// Writes a marker with the timestamp `time_ms` and waits for it to commit.
    ///
    /// # Errors
    /// See [`MarkerError`]. All errors except fencing are retriable.
    pub async fn write(&self, topic: &str, index: i32, end: &TxnEnd, time_ms: i64) -> Result<(), MarkerError> {
        let partition = self.partitions.any_by_name(topic, index).ok_or(MarkerError::NotLeader)?;
        let permit = partition.try_permit(Writer::Internal).map_err(|_| MarkerError::Storage)?;
        // The sender retries. A marker that waited could be overtaken by its retry, and end a later transaction.
        let permit = permit.ok_or(MarkerError::TimedOut)?;
        // The marker would hold its sender's connection until the timeout, and each retry would append another.
        if !partition.is_mirrored() && partition.has_too_few_in_sync() {
            return Err(MarkerError::NotEnoughReplicas);
        }
        if topic == InternalTopic::ConsumerOffsets.name() {
            // The coordinator takes its own.
            drop(permit);
            return self.groups.end_transaction(index, end, time_ms).await.map_err(|error| match error {
                CallError::NotCoordinator | CallError::Loading | CallError::Overloaded => MarkerError::NotLeader,
                CallError::Write(error) => error.into(),
            });
        }
        if partition.is_mirrored() && partition.is_leader() {
            // The topic follows a reversed mirror, whose source has ended the transaction.
            return Ok(());
        }
        let appended = permit.end_transaction(end, time_ms).map_err(write_error)?;
        drop(permit);
        let committed = partition.wait_committed(appended.last_offset, appended.leader_epoch);
        match tokio::time::timeout(self.timeout, committed).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(CommitError::NotLeader)) => Err(MarkerError::NotLeader),
            Ok(Err(CommitError::Storage)) => Err(MarkerError::Storage),
            Err(_) => Err(MarkerError::TimedOut),
        }
    }
}
