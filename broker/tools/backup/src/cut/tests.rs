//! A seeded model of producers, coordinators with different clocks, delayed and repeated markers, and an online backup.
//! The invariant: a restore has exactly the records of the transactions that were decided by its time.

use std::collections::BTreeSet;

use goatq_protocol::record::NewRecord;
use goatq_protocol::record::control::EndTxnMarker;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;

const PARTITIONS: usize = 3;
const MAX_SKEW_MS: i64 = 15;

#[derive(Clone, Copy, PartialEq)]
enum Defect {
    /// Markers carry the time of their append.
    LeaderTimes,
    /// The backup does not wait for markers.
    NoSettling,
}

/// A partition and an offset.
type Place = (usize, i64);

#[derive(Default)]
struct Producer {
    records: Vec<Place>,
    /// The partitions that still need a marker, with its time and outcome.
    markers: Vec<(usize, i64, bool)>,
}

struct Model {
    rng: StdRng,
    defect: Option<Defect>,
    now_ms: i64,
    logs: [Vec<Batch>; PARTITIONS],
    producers: [Producer; 4],
    decided: Vec<(i64, Place)>,
}

fn batch(options: BatchOptions, timestamps: &[i64]) -> Batch {
    let mut builder = BatchBuilder::new(options);
    for &timestamp in timestamps {
        builder.push(NewRecord { timestamp, ..NewRecord::default() }).unwrap();
    }
    builder.build_batch().unwrap()
}

impl Model {
    fn step(&mut self) {
        self.now_ms += self.rng.random_range(0..2);
        let id = self.rng.random_range(0..self.producers.len());
        let producer = &mut self.producers[id];
        let (partition, mut batch) = if let Some(&(partition, decided_ms, committed)) = producer.markers.last() {
            producer.markers.pop_if(|_| self.rng.random_bool(0.8));
            let time_ms = if self.defect == Some(Defect::LeaderTimes) { self.now_ms } else { decided_ms };
            (partition, EndTxnMarker { committed, coordinator_epoch: 0 }.to_batch(id as i64, 0, time_ms).unwrap())
        } else if self.rng.random_bool(0.3) {
            let (time_ms, committed) = (self.now_ms + self.rng.random_range(0..=MAX_SKEW_MS), self.rng.random());
            let partitions: BTreeSet<_> = producer.records.iter().map(|(partition, _)| *partition).collect();
            producer.markers = partitions.into_iter().map(|partition| (partition, time_ms, committed)).collect();
            return self.decided.extend(producer.records.drain(..).map(|place| (time_ms, place)));
        } else {
            let partition = self.rng.random_range(0..PARTITIONS);
            producer.records.push((partition, self.logs[partition].len() as i64));
            let options = BatchOptions { producer_id: id as i64, transactional: true, ..BatchOptions::default() };
            (partition, batch(options, &[self.rng.random_range(0..200)]))
        };
        batch.assign(self.logs[partition].len() as i64, 0).unwrap();
        self.logs[partition].push(batch);
    }

    fn is_settled(&self, time_ms: i64) -> bool {
        let mut pending = self.producers.iter().flat_map(|producer| &producer.markers);
        self.now_ms > time_ms && (self.defect == Some(Defect::NoSettling) || pending.all(|marker| marker.1 > time_ms))
    }
}

/// Returns the offsets of the data batches that a restore keeps.
fn restore(log: &[Batch], segment_batches: usize, time_ms: i64) -> Vec<i64> {
    let mut cut = Cut::new(RestorePoint { time_ms, filters_records: true });
    let mut recorded = Transactions::default();
    for segment in log.chunks(segment_batches) {
        recorded = recorded.next();
        segment.iter().for_each(|batch| _ = recorded.observe(batch.header()));
        if cut.must_scan(&recorded) {
            segment.iter().for_each(|batch| cut.scan(batch.header()));
        }
        cut.end_segment(&recorded);
    }
    let mut restored = Transactions::default();
    let kept = log.iter().filter_map(|batch| Some(*cut.apply(batch.clone()).unwrap()?.header()));
    let offsets = kept.filter(|header| restored.observe(header).is_none()).map(|header| header.base_offset).collect();
    assert!(restored.open.is_empty(), "a restored transaction has no marker");
    offsets
}

fn holds(seed: u64, defect: Option<Defect>) -> bool {
    let (logs, producers, decided) = Default::default();
    let mut model = Model { rng: StdRng::seed_from_u64(seed), defect, now_ms: 0, logs, producers, decided };
    (0..150).for_each(|_| model.step());
    let backup_ms = model.now_ms + MAX_SKEW_MS;
    while !model.is_settled(backup_ms) {
        model.step();
    }
    let backup: [_; PARTITIONS] = std::array::from_fn(|partition| {
        (0..model.rng.random_range(0..20)).for_each(|_| model.step());
        model.logs[partition].clone()
    });
    let segment_batches = model.rng.random_range(1..20);
    [backup_ms, model.rng.random_range(0..backup_ms)].into_iter().all(|time_ms| {
        let restored = backup.iter().enumerate().flat_map(|(partition, log)| {
            restore(log, segment_batches, time_ms).into_iter().map(move |offset| (partition, offset))
        });
        let expected = model.decided.iter().filter(|(decided_ms, _)| *decided_ms <= time_ms);
        restored.eq(expected.map(|(_, place)| *place).collect::<BTreeSet<_>>())
    })
}

#[test]
fn a_restore_has_exactly_the_transactions_decided_by_its_time() {
    assert_eq!((0..1000).find(|seed| !holds(*seed, None)), None);
}

#[test]
fn the_invariant_needs_both_marker_times_and_settling() {
    for defect in [Defect::LeaderTimes, Defect::NoSettling] {
        assert!((0..200).any(|seed| !holds(seed, Some(defect))));
    }
}

#[test]
fn other_records_are_kept_by_their_own_timestamps() {
    let batch = batch(BatchOptions { base_offset: 7, ..BatchOptions::default() }, &[10, 99, 20, 21]);
    let kept = |time_ms, filters_records| {
        let kept = Cut::new(RestorePoint { time_ms, filters_records }).apply(batch.clone()).unwrap()?;
        let offsets: Vec<_> = kept.records(Limits::default()).map(|record| record.unwrap().offset).collect();
        Some((offsets, kept.header().next_offset()))
    };
    assert_eq!(kept(20, true), Some((vec![7, 9], 10)));
    assert_eq!(kept(9, true), None);
    assert_eq!(kept(9, false), Some((vec![7, 8, 9, 10], 11)));
}
