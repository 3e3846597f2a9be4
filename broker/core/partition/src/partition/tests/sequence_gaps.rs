//! Batches that overtake an earlier one of their producer during a leader change.

use goatq_storage::error::AppendError as LogAppendError;

use super::*;

impl Fixture {
    fn produce_sequence(&self, producer_epoch: i16, base_sequence: i32) -> Result<i64, AppendError> {
        let options = BatchOptions { producer_id: 7, producer_epoch, base_sequence, ..BatchOptions::default() };
        let mut builder = BatchBuilder::new(options);
        builder.push(NewRecord { timestamp: NOW, value: Some(b"v"), ..NewRecord::default() }).unwrap();
        self.produce(builder.build().unwrap()).map(|appended| appended.base_offset)
    }
}

fn is_out_of_order(result: &Result<i64, AppendError>) -> bool {
    matches!(result, Err(AppendError::Log(LogAppendError::OutOfOrderSequence { .. })))
}

#[test]
fn the_first_gap_of_each_later_epoch_is_retriable() {
    let fixture = fixture(Durability::Fsync);
    fixture.lead(0);
    assert_eq!(fixture.produce_sequence(0, 0).unwrap(), 0);
    assert!(is_out_of_order(&fixture.produce_sequence(0, 2)));
    for leader_epoch in 1..3 {
        fixture.lead(leader_epoch);
        assert_eq!(fixture.produce_sequence(0, 0).unwrap(), 0, "a retry is no gap");
        assert!(matches!(fixture.produce_sequence(0, 2), Err(AppendError::NotLeader)));
        assert!(is_out_of_order(&fixture.produce_sequence(0, 2)));
    }
    assert_eq!(fixture.produce_sequence(0, 1).unwrap(), 1);
}

#[test]
fn an_unknown_producer_may_start_at_any_sequence_after_one_retry() {
    let fixture = leading(Durability::Fsync);
    assert!(matches!(fixture.produce_sequence(0, 9), Err(AppendError::NotLeader)));
    assert_eq!(fixture.produce_sequence(0, 9).unwrap(), 0);
}

#[test]
fn a_new_leader_recognizes_retries_that_newer_batches_have_overtaken() {
    let fixture = leading(Durability::Fsync);
    let produce = |sequence: i32| fixture.produce_sequence(0, sequence);
    (0..6).for_each(|sequence| assert_eq!(produce(sequence).unwrap(), i64::from(sequence)));
    fixture.lead(7);
    (6..30).for_each(|sequence| assert_eq!(produce(sequence).unwrap(), i64::from(sequence)));
    (1..6).for_each(|sequence| assert_eq!(produce(sequence).unwrap(), i64::from(sequence), "a retry"));
    assert!(is_out_of_order(&produce(0)), "it had its response before the last five were sent");
    assert!(is_out_of_order(&produce(6)), "this leader has responded to it");
    assert_eq!(produce(30).unwrap(), 30, "no retry was appended");
    fixture.partition.memory.tick(301);
    fixture.partition.expire_producer_notes();
    assert!(is_out_of_order(&produce(5)));
}

#[test]
fn producer_epochs_restart_the_sequence() {
    let fixture = leading(Durability::Fsync);
    assert_eq!(fixture.produce_sequence(1, 0).unwrap(), 0);
    let fenced = fixture.produce_sequence(0, 9);
    assert!(matches!(fenced, Err(AppendError::Log(LogAppendError::InvalidProducerEpoch { .. }))));
    assert!(matches!(fixture.produce_sequence(2, 1), Err(AppendError::NotLeader)));
    assert_eq!(fixture.produce_sequence(2, 0).unwrap(), 1);
}
