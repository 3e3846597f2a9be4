//! Validation of idempotent and transactional producers (KIP-98), following Kafka's rules.
//!
//! - The last five batches of each producer are retained. A retry of one of them is a duplicate; any other batch must
//!   have the next sequence number. Sequences wrap from `i32::MAX` to 0.
//! - A batch with an older epoch is rejected, and a newer epoch starts at sequence 0. An unknown or expired producer
//!   may start at any sequence.
//! - A transaction opens with its first batch and ends with a marker. Offsets from the start of an open transaction on
//!   are unstable.
//!
//! Replicated batches are not validated, because the leader has done that.

mod batches;
mod memory;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use goatq_protocol::record::BatchHeader;

pub(crate) use self::batches::RecentBatches;
use super::account::ProducerAccount;
use super::retained::RetainedBatches;
use crate::error::AppendError;
use crate::types::{AbortedTxn, Appended, Origin, ProducerInfo};

/// The number of batches retained per producer for duplicate detection.
pub(crate) const RETAINED_BATCHES: usize = 5;

/// Beyond this many unreplicated transactions, as in a long replay, the oldest two count as one. That can only hold
/// the last stable offset back.
const MAX_UNREPLICATED: usize = 4096;

/// Metadata of one of a producer's recent batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchMetadata {
    /// -1 if the batch has no sequence, as in a coordinator's transactional offset commits.
    pub(crate) last_sequence: i32,
    pub(crate) last_offset: i64,
    pub(crate) offset_delta: i32,
    pub(crate) timestamp: i64,
}

impl BatchMetadata {
    fn of(header: &BatchHeader) -> BatchMetadata {
        BatchMetadata {
            last_sequence: header.last_sequence(),
            last_offset: header.last_offset(),
            offset_delta: header.last_offset_delta,
            timestamp: header.max_timestamp,
        }
    }

    /// Returns the offset of the first record.
    pub(crate) fn base_offset(&self) -> i64 {
        self.last_offset.saturating_sub(i64::from(self.offset_delta))
    }

    /// Returns the sequence number of the first record.
    pub(crate) fn base_sequence(&self) -> i32 {
        let first = i64::from(self.last_sequence) - i64::from(self.offset_delta);
        // Sequences wrap at 2^31.
        i32::try_from(first.rem_euclid(1 << 31)).unwrap_or(0)
    }
}

/// The state of one producer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Producer {
    /// The latest epoch, or -1 for a producer not seen before.
    pub(crate) epoch: i16,
    /// Epoch of the coordinator of its last marker, -1 for none.
    pub(crate) coordinator_epoch: i32,
    /// Timestamp of its last batch or marker; -1 for none.
    pub(crate) last_timestamp: i64,
    /// First offset of the open transaction.
    pub(crate) txn_first_offset: Option<i64>,
    /// The producer's last batches, oldest first, up to [`RETAINED_BATCHES`].
    pub(crate) batches: RecentBatches,
    /// When this node last wrote or loaded the entry, on the clock of its account.
    pub(crate) active_secs: u64,
    /// The wall time from which the entry expires. A start or the first expiry check after a write sets it.
    pub(crate) idle_since_ms: Option<i64>,
}

impl Producer {
    fn unknown() -> Producer {
        Producer {
            epoch: -1,
            coordinator_epoch: -1,
            last_timestamp: -1,
            txn_first_offset: None,
            batches: RecentBatches::EMPTY,
            active_secs: 0,
            idle_since_ms: None,
        }
    }

    fn describe(&self, id: i64) -> ProducerInfo {
        ProducerInfo {
            producer_id: id,
            producer_epoch: self.epoch,
            last_sequence: self.batches.last().map_or(-1, |batch| batch.last_sequence),
            last_timestamp: self.last_timestamp,
            coordinator_epoch: self.coordinator_epoch,
            current_txn_start_offset: self.txn_first_offset.unwrap_or(-1),
        }
    }

    fn begin_epoch(&mut self, epoch: i16) {
        if self.epoch != epoch {
            self.epoch = epoch;
            self.batches = RecentBatches::EMPTY;
        }
    }

    fn push(&mut self, batch: BatchMetadata) {
        self.batches.push(batch);
        self.last_timestamp = batch.timestamp;
    }

    fn check_epoch(&self, header: &BatchHeader) -> Result<(), AppendError> {
        if header.producer_epoch < self.epoch {
            return Err(AppendError::InvalidProducerEpoch {
                producer_id: header.producer_id,
                got: header.producer_epoch,
                current: self.epoch,
            });
        }
        Ok(())
    }

    fn check_sequence(&self, header: &BatchHeader) -> Result<(), AppendError> {
        let got = header.base_sequence;
        let expected = if self.epoch == -1 {
            return Ok(());
        } else if header.producer_epoch != self.epoch {
            0
        } else {
            match self.batches.last() {
                Some(last) if last.last_sequence == i32::MAX => 0,
                Some(last) => last.last_sequence + 1,
                None => 0,
            }
        };
        if got != expected {
            let producer_id = header.producer_id;
            let epoch = header.producer_epoch;
            return Err(AppendError::OutOfOrderSequence { producer_id, epoch, got, expected });
        }
        Ok(())
    }
}

/// The marker that ends a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EndMarker {
    pub(crate) commit: bool,
    pub(crate) coordinator_epoch: i32,
}

/// A transaction that a marker ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct CompletedTxn {
    producer_id: i64,
    first_offset: i64,
    last_offset: i64,
    aborted: bool,
}

/// The state changes of a pending append; see [`ProducerState::stage`].
#[derive(Debug, Default)]
pub(crate) struct Changes {
    producers: BTreeMap<i64, Box<Producer>>,
    completed: Vec<CompletedTxn>,
}

/// The producer state of one log.
#[derive(Debug, Default)]
pub(crate) struct ProducerState {
    producers: BTreeMap<i64, Box<Producer>>,
    /// Open transactions: first offset to producer ID.
    open: BTreeMap<i64, i64>,
    /// Completed transactions whose marker may still be above the high watermark: first offset and marker offset.
    /// Both ascend, because a transaction that lies within another is left out.
    unreplicated: VecDeque<(i64, i64)>,
    /// No producer's `idle_since_ms` is lower.
    min_idle_since_ms: Option<i64>,
    account: Option<Arc<dyn ProducerAccount>>,
    /// The first offset that a replay could not read. The state may then be wrong.
    pub(crate) missed_from: Option<i64>,
}

/// Validates batches against the state and collects their changes, without applying them.
pub(crate) struct AppendValidator<'a> {
    state: &'a ProducerState,
    origin: Origin,
    changes: Changes,
}

impl AppendValidator<'_> {
    /// Returns the append of the latest batch with this one's sequence numbers, if any.
    pub(crate) fn duplicate(&self, header: &BatchHeader, log_start_offset: i64) -> Option<Appended> {
        self.state.retained_batches(header.producer_id)?.find(header, log_start_offset)
    }

    /// Validates the next batch, whose offsets must be assigned, and records its changes.
    pub(crate) fn add(&mut self, header: &BatchHeader, marker: Option<EndMarker>) -> Result<(), AppendError> {
        let emptied = header.is_control() && header.record_count == 0;
        if !header.has_producer_id() || (header.is_control() && marker.is_none() && !emptied) {
            return Ok(());
        }
        let id = header.producer_id;
        let current = || self.state.producers.get(&id).cloned().unwrap_or_else(|| Box::new(Producer::unknown()));
        let producer = self.changes.producers.entry(id).or_insert_with(current);
        match marker {
            Some(marker) => {
                let completed = end_txn(producer, header, marker, self.origin)?;
                self.changes.completed.extend(completed);
                Ok(())
            }
            // Compaction leaves an empty marker batch if it is the producer's last trace. Its epoch still applies.
            None if emptied => {
                producer.begin_epoch(header.producer_epoch);
                producer.last_timestamp = header.max_timestamp;
                Ok(())
            }
            None => add_data(producer, header, self.origin),
        }
    }

    /// Returns the combined changes of all batches.
    pub(crate) fn finish(self) -> Changes {
        let epoch_before = |id: &i64| self.state.producers.get(id).map(|producer| producer.epoch);
        debug_assert!(
            !self.origin.is_client()
                || self.changes.producers.iter().all(|(id, new)| epoch_before(id) <= Some(new.epoch)),
            "a client never lowers a producer's epoch"
        );
        self.changes
    }
}

fn add_data(producer: &mut Producer, header: &BatchHeader, origin: Origin) -> Result<(), AppendError> {
    if origin != Origin::Replication {
        producer.check_epoch(header)?;
    }
    if origin == Origin::Client {
        if header.base_sequence < 0 || header.producer_epoch < 0 {
            return Err(AppendError::Malformed("producer ID is set but the epoch or sequence is missing"));
        }
        producer.check_sequence(header)?;
    }
    if origin != Origin::Replication && producer.txn_first_offset.is_some() && !header.is_transactional() {
        return Err(AppendError::InvalidTxnState { producer_id: header.producer_id });
    }
    producer.begin_epoch(header.producer_epoch);
    producer.push(BatchMetadata::of(header));
    if header.is_transactional() && producer.txn_first_offset.is_none() {
        producer.txn_first_offset = Some(header.base_offset);
    }
    Ok(())
}

fn end_txn(
    producer: &mut Producer,
    header: &BatchHeader,
    marker: EndMarker,
    origin: Origin,
) -> Result<Option<CompletedTxn>, AppendError> {
    let producer_id = header.producer_id;
    if origin != Origin::Replication {
        producer.check_epoch(header)?;
        if marker.coordinator_epoch < producer.coordinator_epoch {
            let got = marker.coordinator_epoch;
            let current = producer.coordinator_epoch;
            return Err(AppendError::CoordinatorFenced { producer_id, got, current });
        }
    }
    producer.begin_epoch(header.producer_epoch);
    producer.coordinator_epoch = marker.coordinator_epoch;
    producer.last_timestamp = header.max_timestamp;
    let completed = producer.txn_first_offset.take().map(|first_offset| CompletedTxn {
        producer_id,
        first_offset,
        last_offset: header.last_offset(),
        aborted: !marker.commit,
    });
    Ok(completed)
}

impl ProducerState {
    /// Builds the state from snapshot entries.
    pub(crate) fn from_producers(producers: impl IntoIterator<Item = (i64, Box<Producer>)>) -> ProducerState {
        let mut state = ProducerState::default();
        for (id, producer) in producers {
            if let Some(first) = producer.txn_first_offset {
                state.open.insert(first, id);
            }
            state.producers.insert(id, producer);
        }
        state
    }

    /// Forgets which transactions are open, but keeps their producers.
    pub(crate) fn forget_transactions(&mut self) {
        self.open.clear();
        self.producers.values_mut().for_each(|producer| producer.txn_first_offset = None);
    }

    /// Returns a copy that no account is charged for.
    pub(crate) fn uncharged_copy(&self) -> ProducerState {
        ProducerState {
            producers: self.producers.clone(),
            open: self.open.clone(),
            unreplicated: self.unreplicated.clone(),
            min_idle_since_ms: self.min_idle_since_ms,
            account: None,
            missed_from: self.missed_from,
        }
    }

    /// Starts validating the batches of one append.
    pub(crate) fn stage(&self, origin: Origin) -> AppendValidator<'_> {
        AppendValidator { state: self, origin, changes: Changes::default() }
    }

    /// Returns the transactions that the pending changes abort, with their last stable offsets, for the transaction
    /// index.
    pub(crate) fn aborted(&self, changes: &Changes) -> Vec<AbortedTxn> {
        let ended: BTreeSet<i64> = changes.completed.iter().map(|txn| txn.first_offset).collect();
        let begun = changes.producers.values().filter_map(|producer| producer.txn_first_offset);
        let before = self.open.keys().find(|first| !ended.contains(first)).copied();
        let mut first_open = begun.chain(before).min().unwrap_or(i64::MAX);
        let mut aborted = Vec::new();
        // Iterate backwards, because each transaction was still open when the earlier ones ended.
        for txn in changes.completed.iter().rev() {
            if txn.aborted {
                aborted.push(AbortedTxn {
                    producer_id: txn.producer_id,
                    first_offset: txn.first_offset,
                    last_offset: txn.last_offset,
                    last_stable_offset: first_open.min(txn.last_offset.saturating_add(1)),
                });
            }
            first_open = first_open.min(txn.first_offset);
        }
        aborted.reverse();
        aborted
    }

    /// Applies pending changes.
    pub(crate) fn apply(&mut self, changes: Changes) {
        for (id, producer) in changes.producers {
            if let Some(first) = producer.txn_first_offset {
                self.open.entry(first).or_insert(id);
            }
            self.store(id, producer);
        }
        for txn in changes.completed {
            self.open.remove(&txn.first_offset);
            self.add_unreplicated(txn);
        }
    }

    fn add_unreplicated(&mut self, txn: CompletedTxn) {
        self.unreplicated.truncate(self.unreplicated.partition_point(|(first, _)| *first < txn.first_offset));
        if self.unreplicated.len() == MAX_UNREPLICATED {
            self.unreplicated[1].0 = self.unreplicated[0].0;
            self.unreplicated.pop_front();
        }
        debug_assert!(self.unreplicated.len() < MAX_UNREPLICATED, "unreplicated transactions are bounded");
        self.unreplicated.push_back((txn.first_offset, txn.last_offset));
    }

    /// Applies a batch from the log during recovery. Returns the transaction that it aborts, if any.
    pub(crate) fn replay(&mut self, header: &BatchHeader, marker: Option<EndMarker>) -> Option<AbortedTxn> {
        let mut stage = self.stage(Origin::Replication);
        // Replicated batches are never rejected.
        stage.add(header, marker).ok()?;
        let changes = stage.finish();
        let aborted = self.aborted(&changes).pop();
        self.apply(changes);
        aborted
    }

    /// Forgets the batches from `end` on, none of which may belong to a transaction. Returns false, and changes
    /// nothing, if only a replay can tell a producer's last batch before them.
    ///
    /// Fewer batches remain to detect duplicates. But the producer had the responses for the older ones when it sent
    /// those that are now forgotten.
    pub(crate) fn rewind(&mut self, end: i64) -> bool {
        let is_removed = |batch: &BatchMetadata| batch.last_offset >= end;
        if self.missed_from.is_some() || self.iter().any(|(_, it)| it.batches.first().is_some_and(is_removed)) {
            return false;
        }
        for producer in self.producers.values_mut().filter(|it| it.batches.last().is_some_and(is_removed)) {
            let batches = std::mem::replace(&mut producer.batches, RecentBatches::EMPTY);
            batches.iter().filter(|batch| !is_removed(batch)).for_each(|batch| producer.push(*batch));
        }
        true
    }

    /// Returns the first offset of the earliest transaction that is open or whose marker is not below the high
    /// watermark.
    pub(crate) fn first_unstable_offset(&mut self, high_watermark: i64) -> Option<i64> {
        let replicated = self.unreplicated.partition_point(|(_, last)| *last < high_watermark);
        self.unreplicated.drain(..replicated);
        if self.unreplicated.is_empty() {
            self.unreplicated.shrink_to(4);
        }
        let open = self.open.first_key_value().map(|(first, _)| *first);
        let unreplicated = self.unreplicated.front().map(|(first, _)| *first);
        open.into_iter().chain(unreplicated).min()
    }

    /// Returns whether no transaction is open or unreplicated, so that everything below the high watermark is stable.
    pub(crate) fn all_stable(&self) -> bool {
        self.open.is_empty() && self.unreplicated.is_empty()
    }

    /// Iterates over all producers in ID order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (i64, &Producer)> {
        self.producers.iter().map(|(id, producer)| (*id, &**producer))
    }

    /// Returns the number of producers.
    pub(crate) fn len(&self) -> usize {
        self.producers.len()
    }

    /// Describes all producers, for DescribeProducers.
    pub(crate) fn describe(&self) -> Vec<ProducerInfo> {
        self.iter().map(|(id, producer)| producer.describe(id)).collect()
    }

    /// Describes the producers with an open transaction, oldest transaction first.
    pub(crate) fn describe_open(&self) -> Vec<ProducerInfo> {
        self.open.values().filter_map(|id| self.describe_one(*id)).collect()
    }

    /// Returns the base offset of a producer's last batch in its current epoch.
    pub(crate) fn last_batch_offset(&self, id: i64) -> Option<i64> {
        self.producers.get(&id)?.batches.last().map(BatchMetadata::base_offset)
    }

    /// Returns a copy of a producer's last batches.
    pub(crate) fn retained_batches(&self, id: i64) -> Option<RetainedBatches> {
        self.producers.get(&id).map(|producer| RetainedBatches::of(producer))
    }

    /// Describes one producer, if it is known.
    pub(crate) fn describe_one(&self, id: i64) -> Option<ProducerInfo> {
        self.producers.get(&id).map(|producer| producer.describe(id))
    }
}

#[cfg(test)]
mod tests;
