//! Tests that corrupt indexes and snapshots change no result, and are rebuilt.

use goatq_protocol::record::{BatchOptions, control::EndTxnMarker};
use goatq_storage::config::LogConfig;
use goatq_storage::error::ReadError;
use goatq_storage::log::{CompactOptions, Origin, Thinning};

use super::bench::{Bench, End, batch, dir, wait};
use crate::corruption::Corruption;

fn write(bench: &Bench, producer_id: i64) {
    let offset = bench.log.log_end_offset();
    let options = BatchOptions { producer_id, producer_epoch: 0, transactional: true, ..BatchOptions::default() };
    let batch = batch(options, 1_000 + offset / 3, &[(Some(&offset.to_string()), Some("value"))]);
    bench.append_as(batch, Origin::Coordinator).unwrap();
}

fn finish(bench: &Bench, producer_id: i64, committed: bool) {
    let marker = EndTxnMarker { committed, coordinator_epoch: 0 }.to_batch(producer_id, 0, 1_000).unwrap();
    bench.append_as(marker, Origin::Coordinator).unwrap();
}

/// Writes overlapping transactions, some of which span segments.
fn filled(rounds: i64, segment_bytes: u32) -> Bench {
    let mut config = LogConfig { segment_bytes, index_interval_bytes: 100, ..LogConfig::default() };
    config.cleanup_policy.compact = true;
    let bench = Bench::new(1, config);
    for round in 0..rounds {
        [2, 3, 2].into_iter().for_each(|id| write(&bench, id));
        finish(&bench, 3, round % 3 == 0);
        finish(&bench, 2, round % 2 == 0);
    }
    bench.checkpoint();
    bench
}

/// Returns the offsets that a `read_committed` consumer delivers if it fetches so many batches at a time.
fn committed(bench: &Bench, batches: usize) -> Vec<i64> {
    let mut delivered = Vec::new();
    for fetch in bench.read_all(1 << 20).chunks(batches) {
        let (from, upper) = (fetch[0].header().base_offset, fetch.last().unwrap().header().next_offset());
        let mut aborted = wait(bench.log.aborted_transactions(from, upper)).unwrap();
        for header in fetch.iter().map(|batch| batch.header()) {
            aborted.retain(|txn| txn.last_offset >= header.base_offset);
            let is_aborted = aborted
                .iter()
                .any(|txn| txn.producer_id == header.producer_id && txn.first_offset <= header.base_offset);
            delivered
                .extend((!is_aborted && !header.is_control() && header.record_count > 0).then_some(header.base_offset));
        }
    }
    delivered
}

fn results(bench: &Bench) -> String {
    let times: Vec<_> = (999..1_016).map(|time| wait(bench.log.offset_for_timestamp(time)).unwrap()).collect();
    let newest = wait(bench.log.max_timestamp_offset()).unwrap();
    let expired = bench.log.expired_end(100, -1, 1_107, i64::MAX).unwrap();
    format!("{:?}", (committed(bench, 1), committed(bench, 7), times, newest, expired, bench.log.producers()))
}

fn corrupt(bench: &Bench, suffix: &str, corruption: Corruption) {
    for (name, _) in bench.files().iter().filter(|(name, _)| name.ends_with(suffix)) {
        corruption.apply(&bench.disk, &dir().join(name));
    }
}

#[test]
fn no_corruption_of_a_derived_file_changes_a_result() {
    let expected = results(&filled(8, 1_100));
    for end in [None, Some(End::Clean), Some(End::Kill)] {
        let restart = |bench: Bench| end.into_iter().fold(bench, |bench, end| bench.reopen(end).unwrap());
        let txn_bits = [9, 17, 25, 33, 51].into_iter().flat_map(|byte| 8 * byte..8 * byte + 4).collect();
        let time_bits = [2, 7, 11, 19, 23, 43, 47].into_iter().flat_map(|byte| 8 * byte..8 * byte + 3).collect();
        for (suffix, bits) in [
            (".txnindex", txn_bits),
            (".timeindex", time_bits),
            (".index", vec![7, 24, 56, 90]),
            (".snapshot", vec![200]),
            ("leader-epoch-checkpoint", vec![]),
        ] {
            for corruption in Corruption::all(bits) {
                let case = format!("{suffix} {corruption:?} {end:?}");
                let bench = filled(8, 1_100);
                corrupt(&bench, suffix, corruption);
                let bench = restart(bench);
                assert_eq!(results(&bench), expected, "{case}");
                bench.verify_indexes();
                bench.disk.clear_faults();
                assert_eq!(results(&bench), expected, "{case}, rebuilt");
                write(&bench, 2);
                finish(&bench, 2, false);
                assert_eq!(bench.reopen(End::Clean).unwrap().verify_indexes(), [0; 0], "{case}");
            }
        }
    }
}

#[test]
fn a_second_crash_does_not_bring_back_the_index_entry_of_a_lost_abort() {
    let mut lost_aborts = 0;
    for seed in 0..100 {
        let bench = Bench::new(seed, LogConfig::default());
        write(&bench, 2);
        finish(&bench, 2, false);
        write(&bench, 2);
        bench.checkpoint();
        finish(&bench, 2, false);
        let bench = bench.reopen(End::Crash).unwrap();
        let end = bench.log.log_end_offset();
        lost_aborts += u32::from(end == 3);
        bench.log.seal_at(end, bench.now_ms).unwrap();
        write(&bench, 3);
        bench.sync();
        assert_eq!(bench.reopen(End::Crash).unwrap().verify_indexes(), [0; 0], "seed {seed}");
    }
    assert!(lost_aborts > 0);
}

#[test]
fn retention_rebuilds_the_index_that_a_reader_missed() {
    let bench = filled(8, 1_100);
    let files = bench.files();
    corrupt(&bench, "txnindex", Corruption::Deleted);
    let bench = bench.reopen(End::Clean).unwrap();
    committed(&bench, 1);
    bench.log.retain(1_000, 0).unwrap();
    assert_eq!(bench.files(), files);
}

#[test]
fn the_cleaner_needs_no_transaction_index() {
    let bench = filled(8, 1_100);
    let expected = committed(&bench, 1);
    corrupt(&bench, "index", Corruption::Deleted);
    let bench = bench.reopen(End::Clean).unwrap();
    let options =
        CompactOptions { now_ms: 2_000, high_watermark: 40, map_bytes: 1 << 16, seed: 1, throttle: &mut |_| true };
    let done = bench.log.compact(options).unwrap();
    assert!(done.records_after < done.records_before);
    assert_eq!(committed(&bench, 3), expected);
}

#[test]
fn a_tail_reader_scans_only_what_it_reads_and_only_once() {
    let bench = filled(1_000, 1 << 30).reopen(End::Clean).unwrap();
    let cost = |from| {
        let before = bench.disk.counters().read_bytes;
        assert!(!wait(bench.log.aborted_transactions(from, from + 10)).unwrap().is_empty());
        bench.disk.counters().read_bytes - before
    };
    assert!(cost(4_990) < 30_000);
    assert!(cost(100) > 10 * cost(100));
}

#[test]
fn producer_state_that_missed_a_marker_is_rebuilt_after_the_repair() {
    let bench = filled(1, 1_100);
    bench.log.seal_at(5, 1_000).unwrap();
    let batches = bench.read_all(1 << 20);
    corrupt(&bench, "0.log", Corruption::Flip(8 * bench.log.size() - 1));
    bench.checkpoint();
    corrupt(&bench, ".snapshot", Corruption::Deleted);
    // The second start must not take the state of the first for complete.
    let bench = bench.reopen(End::Clean).unwrap().reopen(End::Clean).unwrap();
    assert_eq!(bench.log.last_stable_offset(5), 0);
    assert!(matches!(wait(bench.log.aborted_transactions(0, 1)), Err(ReadError::Corrupt { .. })));
    let mut repair = bench.log.begin_repair(0, 1_000).unwrap().unwrap();
    repair.add(&batches).unwrap();
    assert!(repair.finish(1_000).unwrap());
    assert_eq!(bench.log.last_stable_offset(5), 5);
    assert_eq!(committed(&bench, 1), [0, 1, 2]);
}

#[test]
fn the_index_decides_where_a_marker_was_skipped() {
    // Offset 4 commits and offset 9 aborts a transaction of producer 2, whose next one ends the other way.
    for skipped in [4, 9] {
        let bench = filled(8, 1_100);
        let expected = committed(&bench, 1);
        let mut batches = bench.read_all(1 << 20);
        batches.remove(skipped);
        let mut repair = bench.log.begin_repair(0, 1_000).unwrap().unwrap();
        repair.add(&batches).unwrap();
        assert!(repair.finish(1_000).unwrap());
        assert_eq!(committed(&bench, 1), expected);
        assert_eq!(bench.verify_indexes(), [0; 0]);
    }
}

#[test]
fn a_timestamp_lookup_does_not_skip_corrupt_or_missing_records() {
    for corruption in [Corruption::Zeros, Corruption::Emptied, Corruption::Deleted] {
        for loses_indexes in [false, true] {
            let bench = filled(8, 1_100);
            let base = bench.log.segment_spans()[1].0.start;
            corrupt(&bench, &format!("0{base}.log"), corruption);
            if loses_indexes {
                corrupt(&bench, "index", Corruption::Deleted);
            }
            let bench = bench.reopen(End::Clean).unwrap();
            assert_eq!(wait(bench.log.offset_for_timestamp(0)).unwrap().unwrap().offset, 0);
            let found = wait(bench.log.offset_for_timestamp(1_001 + base / 3));
            assert!(matches!(found, Err(ReadError::Corrupt { .. })), "{corruption:?} {loses_indexes}: {found:?}");
        }
    }
}

#[test]
fn a_scrub_rebuilds_and_counts_wrong_indexes_only() {
    let bench = filled(8, 1_100);
    let scrub = || {
        let mut offset = 0;
        while offset < 40 {
            offset = bench.log.verify(offset, 200, &mut |_| {}).unwrap().next_offset;
        }
        bench.resources.damage_counts().repaired
    };
    assert_eq!(scrub(), 0);
    let files = bench.files();
    corrupt(&bench, "index", Corruption::Deleted);
    assert_eq!((scrub(), scrub()), (3, 3));
    assert_eq!(bench.files(), files);
}

#[test]
fn thinning_raises_no_false_alarm() {
    let bench = filled(8, 1_100).reopen(End::Clean).unwrap();
    let mut expected = committed(&bench, 1);
    let span = bench.log.segment_spans()[1].0.clone();
    bench.log.thin(span.clone(), &Thinning::new(&|record| record.offset % 2 == 1, 2_000, 40)).unwrap().unwrap();
    expected.retain(|offset| offset % 2 == 1 || !span.contains(offset));
    assert_eq!(committed(&bench, 2), expected);
    assert_eq!(bench.verify_indexes(), [0; 0]);
}
