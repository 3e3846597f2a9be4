//! Appends, and waiting for them to become durable or committed.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use goatq_protocol::record::{Batch, BatchHeader, split};
use goatq_protocol::wire::Records;
use goatq_runtime::purgatory::{OffsetGate, Purgatory, Signal};
use goatq_runtime::resources::{Exhausted, Holder};
use goatq_storage::error::AppendError as LogAppendError;
use goatq_storage::log::{AppendOptions, Origin};
use goatq_storage::transaction::VerificationGuard;

use crate::replication::leader::Leader;
use crate::retries::Duplicate;
use crate::validate::{AppendTime, QuickCheck, Reserve, ValidationMode, single_batch, validate_with};
use crate::{AppendError, CommitError, InternalAppendError, Partition};

/// The result of an append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Appended {
    /// Offset of the first record of the batch.
    pub base_offset: i64,
    /// Offset of the last record of the batch.
    pub last_offset: i64,
    /// The broker's time in milliseconds if the topic uses `LogAppendTime`, else -1.
    pub log_append_time_ms: i64,
    /// First offset of the log at the time of the append.
    pub log_start_offset: i64,
    /// The leader epoch of the append, needed to wait for it.
    pub leader_epoch: i32,
}

/// Options for a client append.
#[derive(Debug, Clone, Copy)]
pub struct ClientAppend {
    /// The Produce request version.
    pub version: i16,
    /// Whether the request uses `acks=all`, which enforces `min.insync.replicas`.
    pub all_in_sync: bool,
    /// Permission to begin a transaction on this partition.
    pub admission: Option<VerificationGuard>,
    /// How much time validation may take.
    pub pace: ValidationMode,
}

/// Where a leader's batch comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BatchSource {
    Client,
    /// A client that sends new records with the sequence numbers of an earlier append.
    ClientReusingSequence {
        original: Appended,
    },
    Coordinator,
}

impl BatchSource {
    fn is_client(self) -> bool {
        matches!(self, Self::Client | Self::ClientReusingSequence { .. })
    }

    fn origin(self) -> Origin {
        match self {
            Self::Client => Origin::Client,
            Self::ClientReusingSequence { .. } => Origin::ClientReusingSequence,
            Self::Coordinator => Origin::Coordinator,
        }
    }
}

impl Partition {
    /// Appends the records of a Produce request, the first of produce's two stages. Synchronous. The append may be
    /// acknowledged once [`Self::wait_durable`] (`acks=1`) or [`Self::wait_committed`] (`acks=all`) succeeds. A retry
    /// is compared with the stored batch, which may read the disk if the validation mode allows it.
    ///
    /// `quick_check` is a further check of each record. `reserve` is asked for memory before the batch is rewritten, or
    /// decoded for a comparison.
    ///
    /// # Errors
    /// See [`AppendError`]. Nothing is appended on error.
    pub(crate) fn append(
        &self,
        records: Option<Records>,
        options: ClientAppend,
        time: AppendTime,
        quick_check: Option<QuickCheck<'_>>,
        reserve: Reserve,
    ) -> Result<Appended, AppendError> {
        let ClientAppend { version, all_in_sync, admission: guard, pace: mode } = options;
        let config = self.config();
        let batch = single_batch(records, version)?;
        if all_in_sync {
            self.check_in_sync()?;
        }
        self.check_transaction(batch.header(), guard)?;
        let received_bytes = batch.size() as u64;
        let accepted = validate_with(batch, &config, mode, time, quick_check, reserve)?;
        let now_ms = time.now_ms;
        let header = *accepted.batch.header();
        let sequenced = header.has_producer_id().then(|| accepted.batch.clone());
        let end_before = Cell::new(0);
        let check = || {
            end_before.set(self.log_end_offset());
            // Check again under the lock: a transaction marker may have been written in the meantime.
            self.check_transaction(&header, guard)
        };
        let append = |batch, source| match self.queue_config() {
            Some(queue) => self.append_to_queue(batch, &queue, source, now_ms, check),
            None => self.write_batch(batch, source, now_ms, check),
        };
        let mut appended = append(accepted.batch, BatchSource::Client)
            .map_err(|error| self.classify_sequence_error(&header, error))?;
        if let Some(duplicate) = sequenced
            && appended.base_offset < end_before.get()
            && self.classify_duplicate(&duplicate, &appended, mode, reserve)? == Duplicate::NewRecords
        {
            appended = append(duplicate, BatchSource::ClientReusingSequence { original: appended })?;
        }
        if !all_in_sync {
            self.acknowledged_end.fetch_max(appended.last_offset + 1, Ordering::Relaxed);
        }
        let record_count = u64::try_from(header.record_count).unwrap_or(0);
        self.counts.messages_in.add(record_count);
        self.counts.bytes_in.add(received_bytes);
        if accepted.converted {
            self.counts.produce_conversions.add(record_count);
        }
        Ok(appended)
    }

    /// Checks that the node has memory for a batch's producer. Call it before the append.
    ///
    /// # Errors
    /// The producer is new to this partition, and its client has no room.
    pub fn admit_producer(&self, header: &BatchHeader, holder: impl FnOnce() -> Holder) -> Result<(), Exhausted> {
        let may_append = header.has_producer_id() && self.is_leader();
        if !may_append || self.log().producer(header.producer_id).is_some() {
            return Ok(());
        }
        self.memory.admit(header, &holder())
    }

    /// Frees the verification guards, sequence gaps and inherited batches of producers that no longer retry.
    pub fn expire_producer_notes(&self) {
        self.verification_guards.lock().expire(&self.memory);
        self.sequence_gaps.lock().expire(&self.memory);
        self.inherited_batches.lock().expire(&self.memory);
    }

    fn check_in_sync(&self) -> Result<(), AppendError> {
        let leader = self.leader.lock();
        let Some(leader) = leader.as_ref() else { return Err(AppendError::NotLeader) };
        let in_sync = leader.in_sync();
        let required = leader.needed_in_sync();
        if in_sync < required { Err(AppendError::NotEnoughReplicas { in_sync, wanted: required }) } else { Ok(()) }
    }

    /// Like [`Self::write_batch`], for a coordinator's batch or marker. As in Kafka, it counts as produced.
    pub(crate) fn append_for_coordinator(
        &self,
        batch: Batch,
        now_ms: i64,
        check: impl FnOnce() -> Result<(), AppendError>,
    ) -> Result<Appended, AppendError> {
        let records = u64::try_from(batch.header().record_count).unwrap_or(0);
        let bytes = batch.size() as u64;
        self.counts.produce_requests.add(1);
        let appended = self.write_batch(batch, BatchSource::Coordinator, now_ms, check)?;
        self.counts.messages_in.add(records);
        self.counts.bytes_in.add(bytes);
        Ok(appended)
    }

    /// Writes a validated batch to the log. `check` runs under the leader lock, which excludes other appends.
    pub(crate) fn write_batch(
        &self,
        batch: Batch,
        source: BatchSource,
        now_ms: i64,
        check: impl FnOnce() -> Result<(), AppendError>,
    ) -> Result<Appended, AppendError> {
        // The disk may have stalled since the permit.
        self.check_not_stalled()?;
        let appends = self.appends.lock();
        let leader = self.leader.lock();
        let Some(state) = leader.as_ref() else { return Err(AppendError::NotLeader) };
        if self.is_mirrored() {
            return Err(AppendError::NotLeader);
        }
        let epoch = state.epoch();
        let alone = state.is_alone();
        debug_assert_eq!(self.leader(), (self.context.node_id, epoch), "only the current leader appends to {self:?}");
        if source.is_client() && batch.header().has_producer_id() && self.awaits_producers() {
            return Err(AppendError::NotLeader);
        }
        check()?;
        if source.is_client() {
            self.check_first_gap(batch.header(), epoch)?;
        }
        if let BatchSource::ClientReusingSequence { original } = source {
            // The comparison ran without the lock. If it is out of date, the producer's retry repeats it.
            if original.leader_epoch != epoch || !self.is_last_batch(batch.header(), &original) {
                return Err(AppendError::NotLeader);
            }
        }
        let origin = source.origin();
        let header = *batch.header();
        if source.is_client() && header.has_producer_id() {
            self.inherited_batches.lock().save(header.producer_id, &self.log(), &self.memory);
        }
        let appended = match self.log().append(vec![batch], AppendOptions { leader_epoch: epoch, origin, now_ms }) {
            Err(error @ LogAppendError::OutOfOrderSequence { .. }) => {
                self.inherited_batches.lock().find(&header, &self.log()).ok_or(error)?
            }
            result => result?,
        };
        if !alone {
            self.log_end.advance(self.log().log_end_offset());
        }
        drop(leader);
        drop(appends);
        // A log that does not sync treats the append as durable at once and sends no notification.
        if self.log().durable_end() > appended.last_offset {
            self.on_durable();
        }
        Ok(Appended {
            base_offset: appended.base_offset,
            last_offset: appended.last_offset,
            log_append_time_ms: appended.log_append_time_ms,
            log_start_offset: self.start_with_remote(appended.log_start_offset),
            leader_epoch: epoch,
        })
    }

    /// Appends one batch built by a local coordinator, assigning its offsets and epoch. With a `guard`, the batch
    /// may begin a transaction. Synchronous; the records are committed once [`Self::wait_committed`] succeeds.
    ///
    /// # Errors
    /// See [`InternalAppendError`]. Nothing is appended on error.
    pub fn append_internal(
        &self,
        batch: Bytes,
        guard: Option<VerificationGuard>,
        now_ms: i64,
    ) -> Result<Appended, InternalAppendError> {
        self.append_internal_within(self.config().max_message_bytes, batch, guard, now_ms)
    }

    /// Like [`Self::append_internal`], with `limit` in place of the topic's `max.message.bytes`.
    pub(crate) fn append_internal_within(
        &self,
        limit: usize,
        batch: Bytes,
        guard: Option<VerificationGuard>,
        now_ms: i64,
    ) -> Result<Appended, InternalAppendError> {
        let mut batches = split(&batch);
        let (Some(Ok(batch)), None) = (batches.next(), batches.next()) else {
            return Err(InternalAppendError::Invalid("expected exactly one batch".to_owned()));
        };
        if batch.size() > limit {
            let message = format!("batch of {} bytes exceeds the limit of {limit}", batch.size());
            return Err(InternalAppendError::Invalid(message));
        }
        self.check_not_stalled()?;
        // Records that cannot be committed would pile up, both in the log and in the coordinator's state.
        self.check_in_sync()?;
        let header = *batch.header();
        Ok(self.append_for_coordinator(batch, now_ms, || self.check_transaction(&header, guard))?)
    }

    /// Waits until the record at `offset`, which was appended in `leader_epoch`, is committed (high watermark >
    /// `offset`). Cancel-safe.
    ///
    /// # Errors
    /// See [`CommitError`].
    pub async fn wait_committed(&self, offset: i64, leader_epoch: i32) -> Result<(), CommitError> {
        self.wait_at_gate(&self.high_watermark, self.context.commits.reserve(), offset, leader_epoch, || false).await
    }

    /// Waits until the record at `offset`, which was appended in `leader_epoch`, is on this node's disk. Cancel-safe.
    ///
    /// # Errors
    /// See [`CommitError`].
    pub async fn wait_durable(&self, offset: i64, leader_epoch: i32) -> Result<(), CommitError> {
        self.wait_at_gate(&self.durable, self.context.commits.reserve(), offset, leader_epoch, || false).await
    }

    /// Like [`Self::wait_committed`] with `all_in_sync`, else like [`Self::wait_durable`], but also fails when the disk
    /// of a replicated partition stalls. The producer must then look for the new leader, of which this node may not
    /// learn before the disk is back.
    pub async fn wait_acknowledged(
        &self,
        all_in_sync: bool,
        offset: i64,
        leader_epoch: i32,
    ) -> Result<(), CommitError> {
        let gate = if all_in_sync { &self.high_watermark } else { &self.durable };
        self.wait_at_gate(gate, &self.context.commits, offset, leader_epoch, || {
            self.is_replicated() && self.is_stalled()
        })
        .await
    }

    /// Wakes the callers of [`Self::wait_acknowledged`], without taking the partition's locks.
    pub fn nudge_producers(&self) {
        self.high_watermark.nudge();
        self.durable.nudge();
    }

    /// Returns whether the record appended at `offset` in `leader_epoch` is committed.
    pub fn is_committed(&self, offset: i64, leader_epoch: i32) -> bool {
        self.high_watermark.reached() > offset && self.leads_in(leader_epoch)
    }

    /// Returns whether the record appended at `offset` in `leader_epoch` is on the local disk, or is treated as if it
    /// were.
    pub fn is_durable(&self, offset: i64, leader_epoch: i32) -> bool {
        self.durable.reached() > offset && self.leads_in(leader_epoch)
    }

    /// Returns whether the ISR has become too small for earlier `acks=all` appends.
    pub fn has_too_few_in_sync(&self) -> bool {
        self.leader.lock().as_ref().is_some_and(Leader::has_too_few)
    }

    pub(crate) async fn wait_at_gate(
        &self,
        gate: &Arc<OffsetGate>,
        purgatory: &Arc<Purgatory>,
        offset: i64,
        leader_epoch: i32,
        gives_up: impl Fn() -> bool,
    ) -> Result<(), CommitError> {
        let target = offset.saturating_add(1);
        let signal = Signal::default();
        while let Some(_watcher) = gate.wait_for(target, &signal, purgatory) {
            // The waiter is registered, so an epoch change after this check wakes it.
            if !self.leads_in(leader_epoch) {
                return Err(CommitError::NotLeader);
            }
            if gives_up() {
                return Err(CommitError::Storage);
            }
            signal.woken().await;
        }
        // Check the offset before the epoch: an offset reached in a later epoch may hold a different record.
        let reached = gate.reached() >= target;
        match reached && self.leads_in(leader_epoch) {
            true => Ok(()),
            false if self.is_failed() => Err(CommitError::Storage),
            false => Err(CommitError::NotLeader),
        }
    }

    pub(crate) fn leads_in(&self, leader_epoch: i32) -> bool {
        self.is_leader() && self.leader_epoch() == leader_epoch
    }
}
