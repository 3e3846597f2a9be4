//! Method names of earlier releases, kept so that programs written against them still compile.

use std::time::Duration;

use bytes::Bytes;
use goatq_protocol::record::BatchHeader;
use goatq_protocol::wire::Records;
use goatq_storage::error::LogError;
use goatq_storage::log::{AbortedTxn, Origin};

use crate::fetch::FetchState;
use crate::fetch::planner::Isolation;
use crate::replication::follower::{FetchPosition, FetchRejection, Follower, ReplicaLog, Step};
use crate::replication::leader::{Effects, IsrProposal, IsrResponse, Leader};
use crate::validate::{AppendTime, ValidationMode};
use crate::{AppendError, Appended, ClientAppend, LastAppend, Partition, PartitionReadError};

impl FetchState {
    #[deprecated(note = "use `watcher_count`")]
    pub fn places(&self) -> usize {
        self.watcher_count()
    }

    #[deprecated(note = "use `partition_polls`")]
    pub fn looks(&self) -> u64 {
        self.partition_polls()
    }
}

impl Partition {
    /// Stops client appends until the epoch ends or [`Self::cancel_handover`] is called. Returns `None` and keeps
    /// accepting appends if no replica can take over.
    pub fn hand_over(&self) -> Option<LastAppend> {
        let _order = self.released_appends.write();
        let leader = self.leader.lock();
        let leader_epoch = leader.as_ref().filter(|leader| leader.in_sync() > 1)?.epoch();
        self.permits.lock().handover = Some(leader_epoch);
        Some(LastAppend { offset: self.log_end_offset().saturating_sub(1), leader_epoch })
    }

    /// Resumes client appends because no other replica took over.
    pub fn cancel_handover(&self) {
        self.permits.lock().handover = None;
        self.permits_changed.notify_waiters();
    }
}

impl Partition {
    pub fn append_client(
        &self,
        records: Option<Records>,
        options: ClientAppend,
        now_ms: i64,
    ) -> Result<Appended, AppendError> {
        self.check_not_stalled()?;
        let _order = self.released_appends.read();
        if let Some(leader_epoch) = self.permits.lock().handover.filter(|epoch| self.leads_in(*epoch)) {
            return Err(AppendError::HandsOver { leader_epoch });
        }
        self.log().make_room_without_waiting(Origin::Client)?;
        let header = records.as_ref().and_then(|records| BatchHeader::parse(records.chunks().first()?).ok());
        let may_be_retry = header.is_some_and(|header| self.is_sequence_used(&header));
        let pace = if may_be_retry { ValidationMode::Thorough } else { options.pace };
        self.append(records, ClientAppend { pace, ..options }, AppendTime::at(now_ms), None, |_| true)
    }

    #[deprecated(note = "`read_batches` returns batches together with their aborted transactions")]
    pub async fn aborted_transactions(&self, from: i64, to: i64) -> Result<Vec<AbortedTxn>, PartitionReadError> {
        let mut aborted = self.log().aborted_transactions(from, to).await?;
        if from < self.local_start_offset()
            && let Some(remote) = self.remote()
        {
            aborted.extend(Box::pin(remote.aborted_transactions(from, to)).await?);
        }
        // Afterwards, because a deleted segment lists no aborts.
        self.read(from.min(self.log_end_offset()), None, Isolation::HighWatermark)?;
        aborted.sort_unstable_by_key(|txn| (txn.first_offset, txn.last_offset));
        aborted.dedup_by_key(|txn| txn.last_offset);
        Ok(aborted)
    }

    #[deprecated(note = "use `read_batches`")]
    pub async fn read_committed_batches(
        &self,
        offset: i64,
        max_bytes: usize,
    ) -> Result<Vec<Bytes>, PartitionReadError> {
        loop {
            let leader_epoch = self.leader_epoch();
            match self.read_batches(leader_epoch, offset, max_bytes, Isolation::HighWatermark).await {
                Err(_) if self.leader_epoch() != leader_epoch => {}
                // An offset up to the log end is valid.
                Err(PartitionReadError::OutOfRange { .. }) => {
                    return self.read(offset, None, Isolation::HighWatermark).map(|_| Vec::new());
                }
                read => return Ok(read?.into_wire()),
            }
        }
    }

    #[deprecated(note = "use `report_corruption`")]
    pub fn report_damage(&self, segment: i64) -> bool {
        self.report_corruption(segment)
    }

    #[deprecated(note = "use `cancel_handover`")]
    pub fn lead_on_after_all(&self) {
        self.cancel_handover()
    }

    #[deprecated(note = "use `on_isr_response`")]
    pub fn on_isr_answer(&self, proposal: &IsrProposal, response: IsrResponse) {
        self.on_isr_response(proposal, response)
    }

    #[deprecated(note = "use `on_fetch_rejected`")]
    pub fn on_leader_objection(
        &self,
        requested: &FetchPosition,
        rejection: FetchRejection,
        now: Duration,
    ) -> Result<(), LogError> {
        self.on_fetch_rejected(requested, rejection, now)
    }
}

impl Follower {
    #[deprecated(note = "use `on_rejection`")]
    pub fn on_objection(
        &mut self,
        requested: &FetchPosition,
        rejection: FetchRejection,
        log: &impl ReplicaLog,
        now: Duration,
    ) -> Step {
        self.on_rejection(requested, rejection, log, now)
    }
}

impl Leader {
    #[deprecated(note = "use `on_isr_response`")]
    pub fn on_isr_answer(&mut self, sent: &IsrProposal, response: IsrResponse) -> Effects {
        self.on_isr_response(sent, response)
    }
}
