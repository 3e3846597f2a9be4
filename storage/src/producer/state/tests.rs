//! Sequence, epoch, transaction and expiry rules of [`ProducerState`].

use super::*;

const TRANSACTIONAL: i16 = 0x10;
const CONTROL: i16 = 0x20;

impl PartialEq for ProducerState {
    fn eq(&self, other: &Self) -> bool {
        self.producers == other.producers && self.open == other.open && self.unreplicated == other.unreplicated
    }
}

/// A batch of two records.
fn batch(producer_id: i64, producer_epoch: i16, base_sequence: i32, base_offset: i64) -> BatchHeader {
    BatchHeader {
        base_offset,
        batch_length: 100,
        partition_leader_epoch: 0,
        magic: 2,
        crc: 0,
        attributes: 0,
        last_offset_delta: 1,
        base_timestamp: 1_000,
        max_timestamp: 1_000,
        producer_id,
        producer_epoch,
        base_sequence,
        record_count: 2,
    }
}

fn transactional(producer_id: i64, base_offset: i64) -> BatchHeader {
    BatchHeader { attributes: TRANSACTIONAL, ..batch(producer_id, 0, 0, base_offset) }
}

fn marker(producer_id: i64, offset: i64) -> BatchHeader {
    BatchHeader {
        attributes: TRANSACTIONAL | CONTROL,
        last_offset_delta: 0,
        record_count: 1,
        ..batch(producer_id, 0, -1, offset)
    }
}

fn append(state: &mut ProducerState, header: BatchHeader) -> Result<(), AppendError> {
    let mut stage = state.stage(Origin::Client);
    stage.add(&header, None)?;
    let changes = stage.finish();
    state.apply(changes);
    Ok(())
}

fn duplicate_offset(state: &ProducerState, header: BatchHeader) -> Option<i64> {
    state.stage(Origin::Client).duplicate(&header, 0).map(|original| original.base_offset)
}

#[test]
fn only_the_last_five_batches_are_deduplicated() {
    let mut state = ProducerState::default();
    for sequence in [0, 2, 4, 6, 8, 10] {
        append(&mut state, batch(1, 0, sequence, 100 + i64::from(sequence))).unwrap();
    }
    let offsets = [0, 2, 3, 10].map(|sequence| duplicate_offset(&state, batch(1, 0, sequence, 112)));
    assert_eq!(offsets, [None, Some(102), None, Some(110)]);
    for sequence in [0, 13] {
        let result = append(&mut state, batch(1, 0, sequence, 112));
        assert!(matches!(result, Err(AppendError::OutOfOrderSequence { expected: 12, .. })), "{result:?}");
    }
}

#[test]
fn sequences_wrap_between_and_within_batches() {
    for (first, next) in [(i32::MAX - 1, 0), (i32::MAX, 1)] {
        let mut state = ProducerState::default();
        append(&mut state, batch(1, 0, first, 0)).unwrap();
        append(&mut state, batch(1, 0, next, 2)).unwrap();
        assert_eq!(duplicate_offset(&state, batch(1, 0, first, 4)), Some(0));
    }
}

#[test]
fn an_epoch_bump_resets_the_sequence_and_fences_the_old_epoch() {
    let mut state = ProducerState::default();
    append(&mut state, batch(1, 0, 0, 0)).unwrap();
    assert!(matches!(append(&mut state, batch(1, 1, 2, 2)), Err(AppendError::OutOfOrderSequence { expected: 0, .. })));
    assert_eq!(duplicate_offset(&state, batch(1, 1, 0, 2)), None);
    append(&mut state, batch(1, 1, 0, 2)).unwrap();
    assert!(matches!(append(&mut state, batch(1, 0, 2, 4)), Err(AppendError::InvalidProducerEpoch { current: 1, .. })));
}

#[test]
fn the_sequence_is_checked_before_the_transaction_state() {
    let mut state = ProducerState::default();
    append(&mut state, transactional(1, 0)).unwrap();
    assert!(matches!(append(&mut state, batch(1, 0, 9, 2)), Err(AppendError::OutOfOrderSequence { .. })));
    assert!(matches!(append(&mut state, batch(1, 0, 2, 2)), Err(AppendError::InvalidTxnState { .. })));
}

#[test]
fn a_transaction_is_unstable_until_its_marker_is_below_the_high_watermark() {
    let mut state = ProducerState::default();
    append(&mut state, transactional(1, 0)).unwrap();
    append(&mut state, transactional(2, 2)).unwrap();
    let aborted = state.replay(&marker(1, 4), Some(EndMarker { commit: false, coordinator_epoch: 0 }));
    assert_eq!(aborted, Some(AbortedTxn { producer_id: 1, first_offset: 0, last_offset: 4, last_stable_offset: 2 }));
    assert_eq!(state.replay(&marker(2, 5), Some(EndMarker { commit: true, coordinator_epoch: 0 })), None);
    assert_eq!([4, 5, 6].map(|high_watermark| state.first_unstable_offset(high_watermark)), [Some(0), Some(2), None]);
}

#[test]
fn idle_producers_expire_unless_a_transaction_is_open() {
    let mut state = ProducerState::default();
    append(&mut state, batch(1, 0, 0, 0)).unwrap();
    append(&mut state, transactional(2, 2)).unwrap();
    append(&mut state, batch(3, 0, 0, 4)).unwrap();
    assert_eq!(state.expire(5_100, 5_000, 500), 0);
    append(&mut state, batch(3, 0, 2, 6)).unwrap();
    assert_eq!([5_499, 5_500, 5_699, 5_700].map(|now_ms| state.expire(now_ms, 5_200, 500)), [0, 1, 0, 1]);
    assert_eq!(state.iter().map(|(id, _)| id).collect::<Vec<_>>(), [2]);
}

#[test]
fn a_long_replay_keeps_few_transactions_and_exposes_none_early() {
    let mut state = ProducerState::default();
    let end = 6 * MAX_UNREPLICATED as i64;
    for offset in (0..end).step_by(3) {
        state.replay(&transactional(1, offset), None);
        state.replay(&marker(1, offset + 2), Some(EndMarker { commit: true, coordinator_epoch: 0 }));
    }
    assert_eq!(state.unreplicated.len(), MAX_UNREPLICATED);
    assert_eq!([2, end - 1, end].map(|offset| state.first_unstable_offset(offset)), [Some(0), Some(end - 3), None]);
}

#[test]
fn a_full_log_evicts_producers_of_one_batch_first() {
    let mut state = ProducerState::default();
    for header in [transactional(0, 0), batch(1, 0, 0, 2), batch(1, 0, 2, 4)] {
        append(&mut state, header).unwrap();
    }
    (2..110_000).for_each(|id| append(&mut state, batch(id, 0, 0, 3 * id)).unwrap());
    assert_eq!(state.iter().map(|(id, _)| id).take(3).collect::<Vec<_>>(), [0, 1, 10_002]);
}
