//! Transaction verification and markers on a partition (KIP-98, KIP-890). Records may begin a transaction only if the
//! producer's coordinator knows about it, and the coordinator's marker ends it. A transaction unknown to the
//! coordinator would hang and block `read_committed` consumers forever.

use std::collections::BTreeMap;

use goatq_protocol::record::control::EndTxnMarker;
use goatq_protocol::record::{BatchHeader, NO_SEQUENCE, add_sequence};
use goatq_storage::error::AppendError as LogAppendError;
use goatq_storage::producer_account::ProducerAccount;
use goatq_storage::transaction::{ProducerEpoch, TxnEnd, VerificationGuard};

use crate::producer_memory::{Note, ProducerMemory};
use crate::{AppendError, Appended, InternalAppendError, Partition};

/// The verification state of one producer.
#[derive(Debug)]
struct VerificationState {
    guard: VerificationGuard,
    /// The earliest first sequence that the producer has attempted.
    sequence: i32,
    /// The time of its last attempt.
    active_secs: u64,
    _note: Note,
}

/// The valid verification guards of a partition.
#[derive(Debug, Default)]
pub(crate) struct VerificationGuards {
    issued: u64,
    /// By producer id and epoch. Epochs are unverified here, so one must not displace another.
    by_producer: BTreeMap<(i64, i16), VerificationState>,
    by_age: BTreeMap<VerificationGuard, (i64, i16)>,
}

impl VerificationGuards {
    fn admit(&mut self, producer: ProducerEpoch, sequence: i32, memory: &ProducerMemory) -> VerificationGuard {
        if let Some(known) = self.by_producer.get_mut(&(producer.id, producer.epoch)) {
            // Sequences wrap, so the half of them that ends at the known one counts as earlier.
            if add_sequence(known.sequence, sequence.wrapping_neg()) < i32::MAX / 2 {
                known.sequence = sequence;
            }
            known.active_secs = memory.now_secs();
            return known.guard;
        }
        // The oldest guard has most likely been used. Otherwise its producer retries.
        if memory.must_evict_note(self.by_age.len())
            && let Some((_, oldest)) = self.by_age.pop_first()
        {
            self.by_producer.remove(&oldest);
        }
        self.issued += 1;
        let guard = VerificationGuard::new(self.issued);
        let state = VerificationState { guard, sequence, active_secs: memory.now_secs(), _note: memory.note() };
        self.by_producer.insert((producer.id, producer.epoch), state);
        self.by_age.insert(guard, (producer.id, producer.epoch));
        guard
    }

    /// Returns the sequence that the producer must start with, or `None` if the guard is invalid.
    fn first_sequence(&self, producer: ProducerEpoch, guard: VerificationGuard) -> Option<i32> {
        let known = self.by_producer.get(&(producer.id, producer.epoch))?;
        (known.guard == guard).then_some(known.sequence)
    }

    /// Revokes the producer's guards, except those of a later transaction than the one that `end` closes.
    ///
    /// EndTxn returns before the markers are written, so the next transaction's first batch often arrives ahead of
    /// them. Under KIP-890 that batch has the same epoch as the markers.
    fn end(&mut self, end: &TxnEnd) {
        let ProducerEpoch { id, epoch } = end.producer;
        let last_ended = if end.has_bumped_epoch() { epoch.saturating_sub(1) } else { epoch };
        while let Some((&key, known)) = self.by_producer.range((id, i16::MIN)..=(id, last_ended)).next() {
            self.by_age.remove(&known.guard);
            self.by_producer.remove(&key);
        }
    }

    /// Invalidates all guards, because another leader may have ended any of the transactions.
    pub(crate) fn end_all(&mut self) {
        self.by_producer.clear();
        self.by_age.clear();
    }

    /// Drops old guards. No marker revokes that of a producer which its coordinator refused.
    pub(crate) fn expire(&mut self, memory: &ProducerMemory) {
        self.by_producer.retain(|_, known| !memory.is_past_retries(known.active_secs));
        self.by_age.retain(|_, key| self.by_producer.contains_key(key));
    }
}

impl Partition {
    /// Returns a guard for beginning a transaction at `sequence`. Call this before verifying with the coordinator.
    pub fn admit(&self, producer: ProducerEpoch, sequence: i32) -> VerificationGuard {
        self.verification_guards.lock().admit(producer, sequence, &self.memory)
    }

    /// Checks that the batch is non-transactional, belongs to an open transaction, or may begin one.
    pub(crate) fn check_transaction(
        &self,
        header: &BatchHeader,
        guard: Option<VerificationGuard>,
    ) -> Result<(), AppendError> {
        if !header.is_transactional() {
            return Ok(());
        }
        if !self.is_leader() {
            return Err(AppendError::NotLeader);
        }
        let producer = ProducerEpoch { id: header.producer_id, epoch: header.producer_epoch };
        let known = self.log().producer(producer.id);
        match &known {
            Some(known) if known.producer_epoch > producer.epoch => {
                let producer_id = producer.id;
                let got = producer.epoch;
                let current = known.producer_epoch;
                return Err(LogAppendError::InvalidProducerEpoch { producer_id, got, current }.into());
            }
            Some(known) if known.producer_epoch == producer.epoch && known.current_txn_start_offset >= 0 => {
                return Ok(());
            }
            _ => {}
        }
        let got = header.base_sequence;
        let first = guard.and_then(|guard| self.verification_guards.lock().first_sequence(producer, guard));
        match first.ok_or(AppendError::NotInTransaction { producer, sequence: got })? {
            // An earlier batch was refused and will be retried. The log checks the sequence of a producer it knows;
            // there the earliest sequence seen may be that of a delayed duplicate.
            expected if known.is_none() && got >= 0 && got != expected => {
                let producer_id = producer.id;
                let epoch = producer.epoch;
                Err(LogAppendError::OutOfOrderSequence { producer_id, epoch, got, expected }.into())
            }
            _ => Ok(()),
        }
    }

    /// Whether this partition has seen a later epoch of the producer.
    pub fn is_producer_fenced(&self, producer: ProducerEpoch) -> bool {
        self.log().producer(producer.id).is_some_and(|known| known.producer_epoch > producer.epoch)
    }

    /// Returns the producer's epoch if it has an open transaction on this partition.
    fn transaction_epoch(&self, producer_id: i64) -> Option<i16> {
        let known = self.log().producer(producer_id)?;
        (known.current_txn_start_offset >= 0).then_some(known.producer_epoch)
    }

    /// Appends a transaction marker. Synchronous; the marker is committed once [`Self::wait_committed`] succeeds. If no
    /// transaction is open here, it only updates the producer's epoch.
    ///
    /// # Errors
    /// See [`InternalAppendError`]. Nothing is appended on error.
    pub fn end_transaction(&self, end: &TxnEnd, now_ms: i64) -> Result<Appended, InternalAppendError> {
        let TxnEnd { producer, committed, coordinator_epoch, .. } = *end;
        let marker = EndTxnMarker { committed, coordinator_epoch }.to_batch(producer.id, producer.epoch, now_ms);
        let marker = marker.map_err(|error| InternalAppendError::Invalid(error.to_string()))?;
        let check = || {
            let is_late = end.has_bumped_epoch() && self.transaction_epoch(producer.id) == Some(producer.epoch);
            if is_late {
                return Err(AppendError::NotInTransaction { producer, sequence: NO_SEQUENCE });
            }
            self.verification_guards.lock().end(end);
            Ok(())
        };
        Ok(self.track_marker(end, || self.append_for_coordinator(marker, now_ms, check))?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX_GUARDS: usize = 500;
    const SEVEN: ProducerEpoch = ProducerEpoch { id: 7, epoch: 3 };

    #[test]
    fn guard_is_invalidated_when_the_transaction_ends() {
        let memory = ProducerMemory::with_room_for_notes(MAX_GUARDS);
        let mut guards = VerificationGuards::default();
        let first = guards.admit(SEVEN, 0, &memory);
        assert_eq!(guards.admit(SEVEN, 0, &memory), first);
        assert_eq!(guards.first_sequence(SEVEN, first), Some(0));
        assert_eq!(guards.first_sequence(ProducerEpoch { id: 8, epoch: 3 }, first), None);
        guards.end(&TxnEnd { producer: SEVEN, committed: true, coordinator_epoch: 0, has_later_epoch: false });
        assert_eq!(guards.first_sequence(SEVEN, first), None);
        let second = guards.admit(SEVEN, 0, &memory);
        assert_eq!((guards.first_sequence(SEVEN, first), guards.first_sequence(SEVEN, second)), (None, Some(0)));
        guards.end_all();
        assert_eq!(guards.first_sequence(SEVEN, second), None);
        assert_ne!(guards.admit(SEVEN, 0, &memory), second);
    }

    #[test]
    fn lowest_attempted_sequence_must_come_first() {
        let memory = ProducerMemory::with_room_for_notes(MAX_GUARDS);
        let mut guards = VerificationGuards::default();
        let guard = guards.admit(SEVEN, 10, &memory);
        assert_eq!(guards.admit(SEVEN, 20, &memory), guard);
        assert_eq!(guards.first_sequence(SEVEN, guard), Some(10));
        let next = ProducerEpoch { epoch: 4, ..SEVEN };
        let later = guards.admit(next, 20, &memory);
        assert_eq!((guards.first_sequence(SEVEN, guard), guards.first_sequence(next, later)), (Some(10), Some(20)));
    }

    #[test]
    fn guard_count_is_bounded() {
        let memory = ProducerMemory::with_room_for_notes(MAX_GUARDS);
        let mut guards = VerificationGuards::default();
        let producers = (0..=MAX_GUARDS as i64).map(|id| ProducerEpoch { id, epoch: 0 });
        let all: Vec<_> = producers.map(|producer| (producer, guards.admit(producer, 0, &memory))).collect();
        let valid = all.iter().filter(|(producer, guard)| guards.first_sequence(*producer, *guard).is_some());
        assert_eq!(valid.count(), MAX_GUARDS);
        assert_eq!(guards.first_sequence(all[0].0, all[0].1), None);
        memory.tick(301);
        guards.expire(&memory);
        assert!(guards.by_producer.is_empty() && guards.by_age.is_empty());
    }

    #[test]
    fn the_earliest_sequence_may_precede_a_wrap() {
        let memory = ProducerMemory::with_room_for_notes(MAX_GUARDS);
        for [first, second] in [[i32::MAX - 1, 3], [3, i32::MAX - 1]] {
            let mut guards = VerificationGuards::default();
            guards.admit(SEVEN, first, &memory);
            let guard = guards.admit(SEVEN, second, &memory);
            assert_eq!(guards.first_sequence(SEVEN, guard), Some(i32::MAX - 1));
        }
    }
}
