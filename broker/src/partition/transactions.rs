//! Transactions as a partition sees them (KIP-98, KIP-890): records begin one only if their producer's coordinator knows of it, and the
//! coordinator's marker ends it. What the coordinator did not know of it would not end, and readers with `read_committed` would
//! wait for ever.

use std::collections::BTreeMap;

use goatq_protocol::record::control::EndTxnMarker;
use goatq_protocol::record::{BatchHeader, NO_SEQUENCE};
use goatq_storage::error::AppendError as LogAppendError;
use goatq_storage::log::Origin;

use super::{AppendError, Appended, InternalAppendError, Partition};

/// Producers of one partition whose coordinators are asked at a time.
const MAX_ADMISSIONS: usize = 10_000;

/// A producer in one of its epochs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerEpoch {
    /// Its id.
    pub id: i64,
    /// The epoch.
    pub epoch: i16,
}

/// The end of a transaction, as its coordinator has decided it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TxnEnd {
    /// Whose transaction.
    pub producer: ProducerEpoch,
    /// Committed, or aborted.
    pub committed: bool,
    /// Leader epoch of the coordinator's partition.
    pub coordinator_epoch: i32,
    /// The epoch is later than that of the transaction's records (KIP-890). An end with theirs belongs to the transaction before, and
    /// comes late (KIP-1228).
    pub has_later_epoch: bool,
}

impl TxnEnd {
    /// Whether records with the marker's own epoch belong to the next transaction. The highest epoch cannot be bumped,
    /// so a marker with it always ends what is open.
    fn has_bumped_epoch(&self) -> bool {
        self.has_later_epoch && self.producer.epoch < i16::MAX
    }
}

/// Lets a producer open its transaction in a partition once its coordinator has agreed (Kafka's verification guard).
/// A marker that may have ended that transaction revokes it, and so does a new leader epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Admission(u64);

/// A producer that writes to its transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TxnWriter {
    /// Who it is.
    pub producer: ProducerEpoch,
    /// Leave to begin the transaction here.
    pub admission: Option<Admission>,
}

/// What is known of an admission.
#[derive(Debug)]
struct Admitted {
    admission: Admission,
    /// The lowest sequence that was to begin with.
    sequence: i32,
}

/// Admissions that are not void.
#[derive(Debug, Default)]
pub(super) struct Admissions {
    given: u64,
    /// By producer id and epoch. Epochs are unverified here, so one must not displace another.
    by_producer: BTreeMap<(i64, i16), Admitted>,
}

impl Admissions {
    fn admit(&mut self, producer: ProducerEpoch, sequence: i32) -> Admission {
        if let Some(known) = self.by_producer.get_mut(&(producer.id, producer.epoch)) {
            known.sequence = known.sequence.min(sequence);
            return known.admission;
        }
        if self.by_producer.len() >= MAX_ADMISSIONS {
            // Whoever has the oldest may ask again.
            let oldest = self.by_producer.iter().min_by_key(|(_, known)| known.admission.0).map(|(id, _)| *id);
            oldest.map(|id| self.by_producer.remove(&id));
        }
        self.given += 1;
        let admission = Admission(self.given);
        self.by_producer.insert((producer.id, producer.epoch), Admitted { admission, sequence });
        admission
    }

    /// The sequence that the producer has to begin with, unless the admission is void.
    fn first_sequence(&self, producer: ProducerEpoch, admission: Admission) -> Option<i32> {
        let known = self.by_producer.get(&(producer.id, producer.epoch))?;
        (known.admission == admission).then_some(known.sequence)
    }

    /// Revokes the producer's admissions, except those of a later transaction than the one that `end` closes.
    ///
    /// EndTxn returns before the markers are written, so the next transaction's first batch often arrives ahead of
    /// them. Under KIP-890 that batch has the same epoch as the markers.
    fn end(&mut self, end: &TxnEnd) {
        let ProducerEpoch { id, epoch } = end.producer;
        let last_ended = if end.has_bumped_epoch() { epoch.saturating_sub(1) } else { epoch };
        while let Some((&key, _)) = self.by_producer.range((id, i16::MIN)..=(id, last_ended)).next() {
            self.by_producer.remove(&key);
        }
    }

    /// Another leader may have ended any of the transactions.
    pub(super) fn end_all(&mut self) {
        self.by_producer.clear();
    }
}

impl Partition {
    /// Asks for leave to begin a transaction here with records from a sequence on; to be called before the coordinator is asked.
    pub fn admit(&self, producer: ProducerEpoch, sequence: i32) -> Admission {
        self.admissions.lock().admit(producer, sequence)
    }

    /// Whether the batch is in no transaction, or in one that is open here or may begin.
    pub(super) fn check_transaction(
        &self,
        header: &BatchHeader,
        admission: Option<Admission>,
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
                let (producer_id, got, current) = (producer.id, producer.epoch, known.producer_epoch);
                return Err(LogAppendError::InvalidProducerEpoch { producer_id, got, current }.into());
            }
            Some(known) if known.producer_epoch == producer.epoch && known.current_txn_start_offset >= 0 => {
                return Ok(());
            }
            _ => {}
        }
        let got = header.base_sequence;
        let first = admission.and_then(|admission| self.admissions.lock().first_sequence(producer, admission));
        match first.ok_or(AppendError::NotInTransaction { producer, sequence: got })? {
            // An earlier batch was refused and will be retried. The log checks the sequence of a producer it knows;
            // there the lowest sequence seen may be that of a delayed duplicate.
            expected if known.is_none() && got > expected => {
                let (producer_id, epoch) = (producer.id, producer.epoch);
                Err(LogAppendError::OutOfOrderSequence { producer_id, epoch, got, expected }.into())
            }
            _ => Ok(()),
        }
    }

    /// Whether this partition has seen a later epoch of the producer.
    pub(crate) fn is_producer_fenced(&self, producer: ProducerEpoch) -> bool {
        self.log().producer(producer.id).is_some_and(|known| known.producer_epoch > producer.epoch)
    }

    /// The epoch of the producer, if a transaction of it is open here.
    fn transaction_epoch(&self, producer_id: i64) -> Option<i16> {
        let known = self.log().producer(producer_id)?;
        (known.current_txn_start_offset >= 0).then_some(known.producer_epoch)
    }

    /// Ends a transaction. Synchronous; it counts once [`Self::wait_committed`] says so. Of a transaction that is not open here nothing but
    /// the producer's epoch is learned.
    ///
    /// # Errors
    /// See [`InternalAppendError`]; nothing was appended then.
    pub fn end_transaction(&self, end: &TxnEnd, now_ms: i64) -> Result<Appended, InternalAppendError> {
        let TxnEnd { producer, committed, coordinator_epoch, .. } = *end;
        let marker = EndTxnMarker { committed, coordinator_epoch }.to_batch(producer.id, producer.epoch, now_ms);
        let marker = marker.map_err(|error| InternalAppendError::Invalid(error.to_string()))?;
        let permit = || {
            let is_late = end.has_bumped_epoch() && self.transaction_epoch(producer.id) == Some(producer.epoch);
            if is_late {
                return Err(AppendError::NotInTransaction { producer, sequence: NO_SEQUENCE });
            }
            self.admissions.lock().end(end);
            Ok(())
        };
        Ok(self.append(marker, Origin::Coordinator, now_ms, permit)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEVEN: ProducerEpoch = ProducerEpoch { id: 7, epoch: 3 };

    #[test]
    fn an_admission_ends_with_a_transaction_of_its_producer() {
        let mut admissions = Admissions::default();
        let first = admissions.admit(SEVEN, 0);
        assert_eq!(admissions.admit(SEVEN, 0), first);
        assert_eq!(admissions.first_sequence(SEVEN, first), Some(0));
        assert_eq!(admissions.first_sequence(ProducerEpoch { id: 8, epoch: 3 }, first), None);
        admissions.end(&TxnEnd { producer: SEVEN, committed: true, coordinator_epoch: 0, has_later_epoch: false });
        assert_eq!(admissions.first_sequence(SEVEN, first), None);
        let second = admissions.admit(SEVEN, 0);
        assert_eq!(
            (admissions.first_sequence(SEVEN, first), admissions.first_sequence(SEVEN, second)),
            (None, Some(0))
        );
        admissions.end_all();
        assert_eq!(admissions.first_sequence(SEVEN, second), None);
        assert_ne!(admissions.admit(SEVEN, 0), second);
    }

    #[test]
    fn who_was_refused_first_comes_first() {
        let mut admissions = Admissions::default();
        let admission = admissions.admit(SEVEN, 10);
        assert_eq!(admissions.admit(SEVEN, 20), admission);
        assert_eq!(admissions.first_sequence(SEVEN, admission), Some(10));
        let next = ProducerEpoch { epoch: 4, ..SEVEN };
        let later = admissions.admit(next, 20);
        assert_eq!(
            (admissions.first_sequence(SEVEN, admission), admissions.first_sequence(next, later)),
            (Some(10), Some(20))
        );
    }

    #[test]
    fn there_are_so_many_and_no_more() {
        let mut admissions = Admissions::default();
        let producers = (0..=MAX_ADMISSIONS as i64).map(|id| ProducerEpoch { id, epoch: 0 });
        let all: Vec<_> = producers.map(|producer| (producer, admissions.admit(producer, 0))).collect();
        let valid =
            all.iter().filter(|(producer, admission)| admissions.first_sequence(*producer, *admission).is_some());
        assert_eq!(valid.count(), MAX_ADMISSIONS);
        assert_eq!(admissions.first_sequence(all[0].0, all[0].1), None);
    }
}
