//! Implements the coordinator log on top of a local partition.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use goatq_coordinator::runtime::log::{CoordinatorLog, LogPermit, LogReadError, WriteError};
use goatq_partition::fetch::planner::Isolation;
use goatq_partition::{AppendPermit, CommitError, InternalAppendError, Partition, Writer};
use goatq_storage::log::Batches;
use goatq_storage::transaction::{TxnEnd, VerificationGuard};

/// A coordinator may write a batch of this size even if its topic's `max.message.bytes` is lower. One record holds all
/// subscriptions of a classic group, and this fits 1,000 members on 300 topics with long names.
const MIN_BATCH_LIMIT: usize = 16 << 20;

/// A partition that this node leads in one epoch.
pub(crate) struct PartitionLog {
    partition: Arc<Partition>,
    epoch: i32,
    /// The highest one seen in that epoch.
    high_watermark: AtomicI64,
}

impl PartitionLog {
    /// Wraps the partition, or returns `None` if this node does not lead it in `epoch`.
    pub(crate) fn new(partition: Arc<Partition>, epoch: i32) -> Option<Self> {
        let high_watermark = AtomicI64::new(partition.high_watermark_in(epoch)?);
        Some(Self { partition, epoch, high_watermark })
    }

    fn check_leader(&self) -> Result<(), WriteError> {
        let is_leader = self.partition.is_leader() && self.partition.leader_epoch() == self.epoch;
        if is_leader { Ok(()) } else { Err(WriteError::NotLeader) }
    }
}

pub(crate) fn write_error(error: InternalAppendError) -> WriteError {
    match error {
        InternalAppendError::NotLeader => WriteError::NotLeader,
        InternalAppendError::Invalid(_) => WriteError::TooLarge,
        InternalAppendError::ProducerFenced => WriteError::ProducerFenced,
        InternalAppendError::CoordinatorFenced => WriteError::CoordinatorFenced,
        InternalAppendError::Storage(_) => WriteError::Storage,
    }
}

/// On a stalled disk the partition grants no permit. The coordinator goes on, and only its appends fail.
struct PartitionPermit {
    log: Arc<PartitionLog>,
    granted: Option<AppendPermit>,
}

impl PartitionPermit {
    fn check(&self) -> Result<&AppendPermit, WriteError> {
        self.log.check_leader()?;
        self.granted.as_ref().ok_or(WriteError::Storage)
    }
}

impl LogPermit for PartitionPermit {
    fn append(&self, batch: Bytes, admission: Option<VerificationGuard>, now_ms: i64) -> Result<i64, WriteError> {
        let appended = self.check()?.append_internal_within(self.log.max_batch_bytes(), batch, admission, now_ms);
        Ok(appended.map_err(write_error)?.base_offset)
    }

    fn end_transaction(&self, end: &TxnEnd, now_ms: i64) -> Result<i64, WriteError> {
        Ok(self.check()?.end_transaction(end, now_ms).map_err(write_error)?.base_offset)
    }
}

impl CoordinatorLog for PartitionLog {
    fn try_permit(self: Arc<Self>) -> Option<Box<dyn LogPermit>> {
        let granted = self.partition.try_permit(Writer::Internal).transpose()?.ok();
        Some(Box::new(PartitionPermit { log: self, granted }))
    }

    fn permit(self: Arc<Self>) -> BoxFuture<'static, Box<dyn LogPermit>> {
        Box::pin(async {
            let granted = self.partition.permit(Writer::Internal).await.ok();
            Box::new(PartitionPermit { log: self, granted }) as Box<dyn LogPermit>
        })
    }

    fn start_offset(&self) -> i64 {
        self.partition.log_start_offset()
    }

    fn end_offset(&self) -> i64 {
        self.partition.log_end_offset()
    }

    fn high_watermark(&self) -> i64 {
        if let Some(current) = self.partition.high_watermark_in(self.epoch) {
            self.high_watermark.fetch_max(current, Ordering::Relaxed);
        }
        self.high_watermark.load(Ordering::Relaxed)
    }

    fn committed(&self, end: i64) -> BoxFuture<'_, Result<(), WriteError>> {
        async move {
            self.check_leader()?;
            let Some(last) = end.checked_sub(1).filter(|last| *last >= 0) else { return Ok(()) };
            self.partition.wait_committed(last, self.epoch).await.map_err(|error| match error {
                CommitError::NotLeader => WriteError::NotLeader,
                CommitError::Storage => WriteError::Storage,
            })
        }
        .boxed()
    }

    fn read(&self, offset: i64, max_bytes: usize) -> BoxFuture<'_, Result<Batches, LogReadError>> {
        async move {
            let read = self.partition.read_batches(self.epoch, offset, max_bytes, Isolation::HighWatermark).await;
            read.map_err(|error| LogReadError(error.to_string()))
        }
        .boxed()
    }

    fn max_batch_bytes(&self) -> usize {
        self.partition.config().max_message_bytes.max(MIN_BATCH_LIMIT)
    }
}
