//! Tests compaction against a naive model, and with a power loss at each of its disk operations.

mod changes;
mod checks;
mod model;
mod simulation;
pub(crate) mod trip_disk;

use goatq_protocol::record::BatchOptions;
use goatq_storage::{
    config::{CleanupPolicy, LogConfig},
    log::{AppendOptions, CompactOptions, Log, Origin},
};
use proptest::prelude::*;

use super::bench::{Bench, End, batch, batches_of, wait};
use crate::age::{Age, wide_gap};
use simulation::{Simulation, Step};

fn config() -> LogConfig {
    LogConfig {
        cleanup_policy: CleanupPolicy::COMPACT,
        segment_bytes: 400,
        index_interval_bytes: 150,
        delete_retention_ms: 50,
        producer_id_expiration_ms: i64::MAX,
        file_delete_delay_ms: 20,
        ..LogConfig::default()
    }
}

fn records() -> impl Strategy<Value = Vec<(Option<u8>, Option<u8>)>> {
    let key = prop_oneof![12 => (0..6_u8).prop_map(Some), 1 => Just(None)];
    let value = prop_oneof![3 => any::<u8>().prop_map(Some), 1 => Just(None)];
    proptest::collection::vec((key, value), 1..6)
}

fn step() -> impl Strategy<Value = Step> {
    let skew = -30..30_i64;
    prop_oneof![
        6 => (records(), 0..3_u8, skew.clone()).prop_map(|(records, codec, skew)| Step::Append { records, codec, skew }),
        5 => (0..3_i64, records(), any::<bool>(), skew)
            .prop_map(|(id, records, txn, skew)| Step::Produce { id, records, txn, skew }),
        4 => (0..3_i64, any::<bool>(), prop::bool::weighted(0.2))
            .prop_map(|(id, commit, bump)| Step::End { id, commit, bump }),
        2 => (records(), any::<u64>()).prop_map(|(records, seed)| Step::Copy { records, gap: wide_gap(seed) }),
        4 => Just(Step::Sync),
        1 => Just(Step::Checkpoint),
        2 => (1..60_i64).prop_map(Step::Wait),
        6 => (prop_oneof![Just(1 << 16), Just(0)], proptest::option::weighted(0.15, 0..6_u32))
            .prop_map(|(map_bytes, stop_after)| Step::Compact { map_bytes, stop_after }),
        1 => (0..100_u8).prop_map(Step::AdvanceStart),
        1 => Just(Step::Retain),
        1 => (prop_oneof![Just(End::Clean), Just(End::Kill), Just(End::Crash)], any::<bool>())
            .prop_map(|(end, lose)| Step::Reopen { end, lose_snapshots: lose }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_compacted_log_matches_the_model(seed: u64, steps in proptest::collection::vec(step(), 1..120)) {
        let mut simulation = Simulation::aged(seed, config(), Age::of(seed));
        for step in steps {
            simulation.step(step);
        }
        simulation.step(Step::Sync);
        simulation.step(Step::Compact { map_bytes: 1 << 16, stop_after: None });
        simulation.step(Step::Reopen { end: End::Crash, lose_snapshots: true });
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 12, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_power_cut_at_any_operation_loses_nothing(seed: u64, steps in proptest::collection::vec(step(), 20..60)) {
        let mut simulation = Simulation::aged(seed, config(), Age::of(seed));
        for step in steps {
            simulation.step(step);
        }
        simulation.step(Step::Sync);
        let images = simulation.compact_with_crashes();
        for image in images {
            simulation.fork(image).check();
        }
    }
}

#[test]
fn deleting_a_log_aborts_its_compaction() {
    let mut simulation = Simulation::new(1, config());
    for value in 0..60 {
        simulation.step(Step::Append { records: vec![(Some(1), Some(value))], codec: 0, skew: 0 });
    }
    simulation.step(Step::Sync);
    let log = simulation.log().clone();
    let mut calls = 0;
    let outcome = simulation.compact_raw(1 << 16, &mut |_| {
        calls += 1;
        // Close the log only once. A deleting thread would block here until the run ends.
        if calls == 1 {
            std::thread::scope(|scope| {
                scope.spawn(|| close(&log));
            })
        }
        true
    });
    assert!(matches!(outcome, Err(goatq_storage::error::LogError::Closed)), "{outcome:?}");
}

fn close(log: &Log) {
    log.close(1_000).unwrap();
}

/// After an unclean election, a follower may be truncated below its high watermark during a compaction. Superseded
/// records then become the latest again.
#[test]
fn a_record_made_latest_by_truncation_is_retained() {
    // Truncate at every step until the segment with offset 9 has been replaced.
    for calls in 1..=65 {
        let mut simulation = Simulation::new(1, config());
        for offset in 0..60 {
            let key = if offset == 30 { 9 } else { offset };
            simulation.step(Step::Append { records: vec![(Some(key), Some(1))], codec: 0, skew: 0 });
        }
        simulation.step(Step::Sync);
        let log = simulation.log().clone();
        let mut left = calls;
        let _stopped = simulation.compact_raw(1 << 16, &mut |_| {
            left -= 1;
            if left == 0 {
                log.truncate_to(12).unwrap();
            }
            true
        });
        assert!(left <= 0, "{left}");
        let slice = log.read(9, 1 << 20, i64::MAX, true).unwrap();
        let found = batches_of(&wait(slice.load()).unwrap());
        let header = found[0].header();
        assert_eq!((header.base_offset, header.record_count), (9, 1), "truncated at call {calls}");
    }
}

/// A replica that copies a compacted log must learn where each epoch ended, because returning followers query that.
#[test]
fn a_copy_of_a_compacted_log_knows_its_epochs() {
    let bench = Bench::new(1, config());
    for (leader_epoch, count) in [(3, 30), (5, 3), (6, 40)] {
        for _ in 0..count {
            let options = AppendOptions { leader_epoch, origin: Origin::Client, now_ms: bench.now_ms };
            let batch = batch(BatchOptions::default(), 1_000, &[(Some("key"), Some("value"))]);
            bench.log.append(vec![batch], options).unwrap();
        }
    }
    bench.sync();
    let high_watermark = bench.log.durable_end();
    let options =
        CompactOptions { now_ms: bench.now_ms, high_watermark, map_bytes: 1 << 16, seed: 1, throttle: &mut |_| true };
    let done = bench.log.compact(options).unwrap();
    assert!(done.records_after * 5 < done.records_before, "{done:?}");
    let copy = Bench::new(2, config());
    for batch in bench.read_all(1 << 20) {
        copy.append_as(batch, Origin::Replication).unwrap();
    }
    for (epoch, end) in [(3, 30), (5, 33), (6, 73)] {
        assert_eq!(copy.log.end_offset_for_epoch(epoch), Some((epoch, end)));
    }
}

/// Regression test: the header of a batch that straddles the log start offset also covers deleted records.
#[test]
fn max_timestamp_ignores_deleted_records() {
    let mut simulation = Simulation::new(0, config());
    let record = |key, value| (Some(key), Some(value));
    let first = vec![record(2, 3), (Some(0), None), record(5, 10), record(0, 110)];
    let second = vec![record(5, 0), record(0, 0), record(0, 10), record(0, 0), record(0, 0)];
    let third = vec![record(0, 0), record(0, 0), record(0, 10)];
    for (records, skew) in [(first, 0), (second, -5), (third, -4)] {
        simulation.step(Step::Append { records, codec: 0, skew });
    }
    simulation.step(Step::Compact { map_bytes: 1 << 16, stop_after: None });
    simulation.step(Step::AdvanceStart(25));
    simulation.step(Step::Sync);
    simulation.step(Step::Compact { map_bytes: 1 << 16, stop_after: None });
    simulation.step(Step::Reopen { end: End::Crash, lose_snapshots: true });
}

/// Regression test: a marker batch that compaction has emptied still restores its producer's state.
#[test]
fn an_emptied_marker_restores_producer_state() {
    let mut simulation = Simulation::new(0, config());
    let record = |value| vec![(Some(0), Some(value))];
    simulation.step(Step::Produce { id: 0, records: record(0), txn: false, skew: 0 });
    simulation.step(Step::End { id: 0, commit: false, bump: true });
    for value in 0..6 {
        simulation.step(Step::Append { records: vec![(Some(0), Some(value)); 5], codec: 0, skew: 0 });
        simulation.step(Step::Sync);
        simulation.step(Step::Wait(30));
        simulation.step(Step::Compact { map_bytes: 1 << 16, stop_after: None });
        simulation.step(Step::Checkpoint);
    }
    simulation.step(Step::Reopen { end: End::Crash, lose_snapshots: true });
}

/// Regression test: rebuilding producer state from the batches must not rewrite durable transaction index entries,
/// which a power loss could then drop.
#[test]
fn an_aborted_transaction_stays_aborted_when_snapshots_are_lost_twice() {
    for seed in 0..30 {
        let mut simulation = Simulation::new(seed, config());
        let record = |key| vec![(Some(key), Some(0))];
        simulation.step(Step::Produce { id: 2, records: record(1), txn: true, skew: 0 });
        simulation.step(Step::End { id: 2, commit: false, bump: false });
        simulation.step(Step::Append { records: record(3), codec: 0, skew: 0 });
        simulation.step(Step::Reopen { end: End::Clean, lose_snapshots: true });
        simulation.step(Step::Reopen { end: End::Crash, lose_snapshots: true });
    }
}

/// Skipping the batch would keep its value after the cleaner removed the tombstone.
#[test]
fn a_batch_that_is_too_large_to_decode_makes_the_log_uncleanable() {
    let bench = Bench::new(1, LogConfig { max_decompressed_bytes: 1_000, ..config() });
    let options = BatchOptions { compression: goatq_protocol::record::Compression::Gzip, ..BatchOptions::default() };
    bench.append(batch(options, 1_000, &[(Some("key"), Some(&"0".repeat(2_000)))])).unwrap();
    for _ in 0..10 {
        bench.append(batch(BatchOptions::default(), 1_000, &[(Some("key"), None)])).unwrap();
    }
    bench.sync();
    let before = bench.read_all(1 << 20);
    let throttle = &mut |_| true;
    let options = CompactOptions { now_ms: 2_000, high_watermark: 11, map_bytes: 1 << 16, seed: 1, throttle };
    assert!(bench.log.compact(options).is_err());
    assert!(bench.log.uncleanable().unwrap().contains("offset 0 decompresses to more than 1000 bytes"));
    assert_eq!(bench.read_all(1 << 20), before);
}

#[test]
fn a_tombstone_outlasts_its_horizon_while_a_replica_needs_it() {
    check_tombstones([(2_000, Some(0), 1), (3_000, None, 1), (4_000, Some(0), 0)]);
}

#[test]
fn a_horizon_from_a_clock_that_was_behind_does_not_come_early() {
    check_tombstones([(2_000, Some(5_000), 1), (7_000, Some(0), 1), (9_000, Some(0), 0)]);
}

/// Compacts at each time and delay, and checks how many tombstones are left.
fn check_tombstones(runs: [(i64, Option<i64>, i32); 3]) {
    let bench = Bench::new(1, config());
    bench.append(batch(BatchOptions::default(), 1_000, &[(Some("deleted"), None)])).unwrap();
    for (now_ms, delay_ms, tombstones) in runs {
        for _ in 0..10 {
            bench.append(batch(BatchOptions::default(), 1_000, &[(Some("other"), Some("value"))])).unwrap();
        }
        bench.sync();
        let (high_watermark, throttle) = (bench.log.log_end_offset(), &mut |_| true);
        let options = CompactOptions { now_ms, high_watermark, map_bytes: 1 << 16, seed: 1, throttle };
        bench.log.compact_delayed(options, 0, delay_ms).unwrap();
        let batches = batches_of(&wait(bench.log.read(0, 1 << 20, i64::MAX, true).unwrap().load()).unwrap());
        let at_start = batches.iter().map(|batch| batch.header()).filter(|header| header.base_offset == 0);
        assert_eq!(at_start.map(|header| header.record_count).sum::<i32>(), tombstones, "at {now_ms}");
    }
}
