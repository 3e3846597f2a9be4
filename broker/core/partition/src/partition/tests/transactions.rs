//! Markers and leader changes that arrive while a transaction's first batch waits for its coordinator.

use goatq_storage::error::AppendError as LogAppendError;
use goatq_storage::transaction::{ProducerEpoch, TxnEnd, VerificationGuard};

use super::*;

fn producer(epoch: i16) -> ProducerEpoch {
    ProducerEpoch { id: 7, epoch }
}

impl Fixture {
    fn append_admitted(
        &self,
        epoch: i16,
        base_sequence: i32,
        admission: VerificationGuard,
    ) -> Result<Appended, AppendError> {
        let options = BatchOptions {
            producer_id: 7,
            producer_epoch: epoch,
            base_sequence,
            transactional: true,
            ..BatchOptions::default()
        };
        let mut builder = BatchBuilder::new(options);
        builder.push(NewRecord { timestamp: NOW, value: Some(b"v"), ..NewRecord::default() }).unwrap();
        let how = ClientAppend { admission: Some(admission), ..append_options(true) };
        self.partition.append(Some(builder.build().unwrap().into()), how, AppendTime::at(NOW), None, |_| true)
    }

    fn open_transaction(&self, epoch: i16, sequence: i32) -> Result<Appended, AppendError> {
        self.append_admitted(epoch, sequence, self.partition.admit(producer(epoch), sequence))
    }

    fn write_marker(&self, epoch: i16, has_later_epoch: bool) -> Result<Appended, InternalAppendError> {
        let end = TxnEnd { producer: producer(epoch), committed: true, coordinator_epoch: 0, has_later_epoch };
        self.partition.end_transaction(&end, NOW)
    }
}

pub(super) fn leader() -> Fixture {
    leading(goatq_storage::config::LogConfig::default().durability)
}

#[test]
fn markers_of_earlier_transactions_keep_the_admission() {
    for (marker_epoch, bumped) in [(3, true), (2, true), (2, false)] {
        let fixture = leader();
        fixture.open_transaction(1, 0).unwrap();
        let admission = fixture.partition.admit(producer(3), 0);
        fixture.write_marker(marker_epoch, bumped).unwrap();
        assert_eq!(fixture.append_admitted(3, 0, admission).unwrap().base_offset, 2);
    }
}

#[test]
fn a_batch_cannot_reopen_its_transaction_after_the_marker() {
    let fixture = leader();
    let admission = fixture.partition.admit(producer(3), 0);
    fixture.write_marker(3, false).unwrap();
    assert!(matches!(fixture.append_admitted(3, 0, admission), Err(AppendError::NotInTransaction { .. })));
    assert!(!fixture.partition.is_producer_fenced(producer(3)));

    let admission = fixture.partition.admit(producer(3), 0);
    fixture.write_marker(4, true).unwrap();
    let late = fixture.append_admitted(3, 0, admission);
    assert!(matches!(late, Err(AppendError::Log(LogAppendError::InvalidProducerEpoch { current: 4, .. }))));
    assert!(fixture.partition.is_producer_fenced(producer(3)));
}

#[test]
fn a_delayed_duplicate_does_not_block_the_next_transaction() {
    let fixture = leader();
    fixture.open_transaction(3, 0).unwrap();
    fixture.write_marker(3, false).unwrap();
    fixture.partition.admit(producer(3), 0);
    assert_eq!(fixture.open_transaction(3, 1).unwrap().base_offset, 2);
}

#[test]
fn an_unknown_producer_cannot_skip_a_refused_batch() {
    let fixture = leader();
    fixture.partition.admit(producer(3), 0);
    let second = fixture.open_transaction(3, 1);
    assert!(matches!(second, Err(AppendError::Log(LogAppendError::OutOfOrderSequence { expected: 0, .. }))));
}

#[test]
fn a_new_leader_epoch_requires_a_new_admission() {
    let fixture = leader();
    let admission = fixture.partition.admit(producer(3), 0);
    fixture.assign_to(2, 6, &[NODE, 2]);
    assert!(matches!(fixture.append_admitted(3, 0, admission), Err(AppendError::NotLeader)));
    fixture.lead(7);
    assert!(matches!(fixture.append_admitted(3, 0, admission), Err(AppendError::NotInTransaction { .. })));
    assert_eq!(fixture.open_transaction(3, 0).unwrap().base_offset, 0);
}

#[test]
fn a_marker_with_the_open_epoch_is_late_except_at_the_highest_epoch() {
    let fixture = leader();
    fixture.open_transaction(3, 0).unwrap();
    assert!(matches!(fixture.write_marker(3, true), Err(InternalAppendError::ProducerFenced)));
    fixture.open_transaction(i16::MAX, 0).unwrap();
    fixture.write_marker(i16::MAX, true).unwrap();
    assert_eq!(fixture.partition.log().producer(7).unwrap().current_txn_start_offset, -1);
}

#[test]
fn a_refused_batch_with_a_higher_epoch_does_not_block_the_producer() {
    let fixture = leader();
    fixture.partition.admit(producer(900), 0);
    assert_eq!(fixture.open_transaction(3, 0).unwrap().base_offset, 0);
}

#[test]
fn aborts_come_by_first_offset_and_never_go_missing_with_their_segment() {
    let fixture = leader();
    let partition = &fixture.partition;
    for id in [7, 8] {
        let options = BatchOptions {
            producer_id: id,
            producer_epoch: 0,
            base_sequence: 0,
            transactional: true,
            ..BatchOptions::default()
        };
        let mut builder = BatchBuilder::new(options);
        builder.push(NewRecord { timestamp: NOW, ..NewRecord::default() }).unwrap();
        let admission = Some(partition.admit(ProducerEpoch { id, epoch: 0 }, 0));
        partition.append_internal(builder.build().unwrap(), admission, NOW).unwrap();
    }
    for id in [8, 7] {
        let producer = ProducerEpoch { id, epoch: 0 };
        let end = TxnEnd { producer, committed: false, coordinator_epoch: 0, has_later_epoch: false };
        partition.end_transaction(&end, NOW).unwrap();
    }
    fixture.sync();
    let read = || {
        partition
            .read_batches(partition.leader_epoch(), 0, 1 << 20, Isolation::LastStableOffset)
            .now_or_never()
            .unwrap()
    };
    assert_eq!(Vec::from_iter(read().unwrap().aborted().iter().map(|txn| txn.producer_id)), [7, 8]);
    partition.log().advance_start_offset(4, 4).unwrap();
    assert_eq!(partition.log().retain(NOW, 4).unwrap().segments, 1);
    assert!(matches!(read(), Err(PartitionReadError::OutOfRange { start: 4, .. })));
}

#[test]
fn a_transaction_stays_unstable_across_a_move_until_its_marker_is_committed() {
    let fixture = leader();
    fixture.open_transaction(1, 0).unwrap();
    fixture.sync();
    fixture.assign_to(NODE, 6, &[NODE, 2]);
    fixture.write_marker(1, false).unwrap();
    fixture.sync();
    let partition = &fixture.partition;
    // Like a moved log, this one starts from a snapshot at its end.
    fixture.dir.checkpoint(NOW).unwrap();
    let reopened = fixture_on(fixture.disk.crash_image(), Durability::Fsync, usize::MAX);
    assert_eq!(reopened.partition.log().last_stable_offset(1), 1);
    let replaced = partition.replace_log(|_| Ok::<_, ()>(reopened.partition.log()), |_| ());
    assert_eq!(replaced, Some(Ok(())));
    assert_eq!((partition.high_watermark(), partition.last_stable_offset()), (1, 0));
    assert_eq!(partition.log().last_stable_offset(2), 2);
}

#[test]
fn a_transaction_is_unstable_again_once_a_restarted_replica_truncates_its_marker() {
    let fixture = leader();
    fixture.open_transaction(1, 0).unwrap();
    fixture.write_marker(1, false).unwrap();
    fixture.sync();
    fixture.dir.checkpoint(NOW).unwrap();
    let restarted = fixture_on(fixture.disk.crash_image(), Durability::Fsync, usize::MAX);
    let partition = &restarted.partition;
    partition.remember_committed(1, true);
    restarted.assign_to(2, 6, &[NODE, 2]);
    assert_eq!(partition.last_stable_offset(), 1);
    let position = partition.next_fetch(Duration::ZERO).unwrap();
    let diverged = FetchRejection::Diverging { epoch: 5, end_offset: 1 };
    partition.on_fetch_rejected(&position, diverged, Duration::ZERO).unwrap();
    assert_eq!((partition.log_end_offset(), partition.high_watermark(), partition.last_stable_offset()), (1, 1, 0));
    assert_eq!(restarted.read(0, Isolation::LastStableOffset).unwrap(), 0);
}

#[test]
fn the_log_start_offset_advances_across_a_move() {
    let fixture = leader();
    fixture.open_transaction(1, 0).unwrap();
    fixture.write_marker(1, false).unwrap();
    fixture.sync();
    let copy = fixture_on(fixture.disk.crash_image(), Durability::Fsync, usize::MAX).partition.log();
    let partition = &fixture.partition;
    std::thread::scope(|scope| {
        let replace = |old: &Arc<goatq_storage::log::Log>| {
            scope.spawn(|| partition.advance_start_offset(2).unwrap());
            // As retention does.
            old.advance_start_offset(1, 2).map(|_| copy.clone())
        };
        partition.replace_log(replace, |_| assert_eq!(copy.log_start_offset(), 1)).unwrap().unwrap();
    });
    assert_eq!(partition.log_start_offset(), 2);
}
