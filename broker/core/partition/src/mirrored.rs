//! A partition of a mirrored topic: its leader appends another cluster's batches, and nothing else.

use std::sync::atomic::Ordering;

use goatq_metadata::decide::mirrors::reversal::Rewind;
use goatq_metadata::image::ProducerIdRanges;
use goatq_protocol::record::{Batch, BatchHeader};
use goatq_storage::error::{AppendError as LogAppendError, LogError};
use goatq_storage::log::{AppendOptions, Origin, ProducerInfo};
use goatq_storage::transaction::{ProducerEpoch, TxnEnd};

use crate::fetch::planner::Isolation;
use crate::replication::leader::Leader;
use crate::{AppendError, AppendPermit, InternalAppendError, Partition, PartitionReadError};

impl Partition {
    /// Returns whether the topic is mirrored and not promoted.
    pub fn is_mirrored(&self) -> bool {
        self.mirrored.load(Ordering::Acquire)
    }

    /// Set before the first assignment, and cleared after the assignment that promotes the topic.
    pub fn set_mirrored(&self, mirrored: bool) {
        self.mirrored.store(mirrored, Ordering::Release);
    }

    /// Sets aside the records that a reversed mirror's source lacks, committed or not. Call before [`Self::assign`].
    /// Blocks.
    ///
    /// # Errors
    /// The disk lacks room. The replica neither leads nor follows, and must not be assigned until a retry succeeds.
    pub fn rewind(&self, Rewind { leader_epoch, offset }: Rewind) -> Result<(), LogError> {
        if self.leader_epoch() >= leader_epoch {
            return Ok(());
        }
        let mut follower = self.follower.lock();
        self.is_leader.store(false, Ordering::Release);
        (*follower, *self.leader.lock()) = (None, None);
        let log = self.log();
        if log.log_end_offset() <= offset || log.latest_epoch().is_none_or(|latest| latest >= leader_epoch) {
            return Ok(());
        }
        let set_aside = || -> Result<_, LogError> {
            self.high_watermark.restart(self.high_watermark().min(offset));
            let file = log.save_diverged(offset)?;
            log.give_up_committed(offset)?;
            self.truncate_to(offset).map(|()| file)
        };
        match set_aside() {
            Ok(file) => {
                tracing::warn!(partition = ?self, offset, ?file, "set aside the records that the mirror's source lacks")
            }
            Err(error) if self.may_retry_after(&error) => return Err(error),
            Err(error) => {
                tracing::error!(partition = ?self, offset, %error, "partition halted on this node: cannot set aside its diverged records; check the disk and restart the node");
                self.on_poisoned();
                return Ok(());
            }
        }
        self.high_watermark.restart(self.high_watermark().min(log.log_end_offset()));
        Ok(())
    }

    fn mirrors_in(&self, leader: Option<&Leader>, leader_epoch: i32) -> bool {
        self.is_mirrored() && leader.is_some_and(|leader| leader.epoch() == leader_epoch)
    }

    /// Reads the header of the batch that ends at `end`, unless it has been deleted.
    pub async fn batch_before(&self, end: i64) -> Result<Option<BatchHeader>, PartitionReadError> {
        if end <= self.local_start_offset() {
            return Ok(None);
        }
        match self.read_batches(self.leader_epoch(), end - 1, 1, Isolation::LogEnd).await {
            Err(PartitionReadError::OutOfRange { start, .. }) if end <= start => Ok(None),
            read => Ok(BatchHeader::parse(&read?.to_bytes()).ok()),
        }
    }

    /// Returns the source's producers that have an open transaction.
    pub fn mirrored_transactions(&self, ids: ProducerIdRanges) -> Vec<ProducerInfo> {
        let mut producers = self.log().open_transactions();
        producers.retain(|producer| ids.is_mirrored(producer.producer_id));
        producers
    }
}

impl AppendPermit {
    /// Appends batches at their own offsets, if this node leads in `leader_epoch` and the log ends at `expected_end`.
    pub fn append_mirrored(
        &self,
        batches: Vec<Batch>,
        leader_epoch: i32,
        expected_end: i64,
        now_ms: i64,
    ) -> Result<(), AppendError> {
        let _appends = self.appends.lock();
        let leader = self.leader.lock();
        if !self.mirrors_in(leader.as_ref(), leader_epoch) {
            return Err(AppendError::NotLeader);
        }
        let log = self.log();
        if log.log_end_offset() != expected_end {
            return Err(LogAppendError::UnexpectedOffset { got: expected_end, end: log.log_end_offset() }.into());
        }
        // A failure may come after some of the batches.
        let appended = log.append(batches, AppendOptions { leader_epoch, origin: Origin::Replication, now_ms });
        self.log_end.advance(log.log_end_offset());
        drop(leader);
        self.on_durable();
        Ok(appended.map(drop)?)
    }

    /// Advances the log start offset to the source's, as far as the records are committed and durable here.
    pub fn follow_log_start(&self, leader_epoch: i32, source_start: i64) -> Result<(), LogError> {
        let _appends = self.appends.lock();
        let leader = self.leader.lock();
        let start = source_start.min(self.durable_high_watermark());
        if self.is_tiered() {
            self.tier.source_start.store(start, Ordering::Relaxed);
        } else if self.mirrors_in(leader.as_ref(), leader_epoch) && start > self.log_start_offset() {
            self.log().advance_start_offset(start, start)?;
            drop(leader);
            self.nudge_readers();
        }
        Ok(())
    }

    /// Aborts open transactions that no coordinator will end.
    pub fn abort_transactions(&self, transactions: Vec<ProducerInfo>, now_ms: i64) -> Result<(), InternalAppendError> {
        for open in transactions {
            let producer = ProducerEpoch { id: open.producer_id, epoch: open.producer_epoch };
            let coordinator_epoch = open.coordinator_epoch.max(0);
            self.end_transaction(
                &TxnEnd { producer, committed: false, coordinator_epoch, has_later_epoch: false },
                now_ms,
            )?;
            tracing::info!(
                partition = ?**self, producer_id = producer.id, first_offset = open.current_txn_start_offset,
                "aborted a transaction that was open when its mirror was promoted"
            );
        }
        Ok(())
    }
}
