//! Tests compaction together with the other changes of a log.

use goatq_storage::log::Compacted;

use super::*;

const END: i64 = 30;

/// Returns a log in which the last third of the records replaces the middle third.
fn filled() -> Bench {
    let bench = Bench::new(1, config());
    for offset in 0..END {
        let key = if offset < 20 { offset } else { offset - 10 };
        bench.append(batch(BatchOptions::default(), 1_000, &[(Some(&key.to_string()), Some("value"))])).unwrap();
    }
    bench.log.seal_at(END, 1_000).unwrap();
    bench.sync();
    bench
}

fn compact(log: &Log, throttle: &mut dyn FnMut(u64) -> bool) -> Compacted {
    log.compact(CompactOptions { now_ms: 2_000, high_watermark: END, map_bytes: 1 << 16, seed: 1, throttle }).unwrap()
}

/// Compacts, and calls `change` at the throttle's call with this number.
fn compact_with_change(log: &Log, mut number: i64, mut change: impl FnMut()) {
    compact(log, &mut |_| {
        if number == 0 {
            change();
        }
        number -= 1;
        true
    });
    assert!(number < 0, "the run ended before the change");
}

fn offsets(bench: &Bench) -> Vec<i64> {
    let headers = bench.read_all(1 << 20).into_iter().map(|batch| *batch.header());
    headers.filter(|header| header.record_count > 0).map(|header| header.base_offset).collect()
}

/// Otherwise a log is never compacted if a run takes longer than its oldest segment lasts.
#[test]
fn a_run_continues_when_retention_deletes_its_oldest_segments() {
    for segment_bytes in [400, 1_200] {
        for number in 0..2 * END {
            let bench = filled();
            bench.log.reconfigure(LogConfig { segment_bytes, ..config() });
            compact_with_change(&bench.log, number, || {
                bench.log.advance_start_offset(10, END).unwrap();
                bench.log.retain(2_000, END).unwrap();
            });
            assert_eq!(offsets(&bench), Vec::from_iter(20..END), "at batch {number}");
            assert_eq!(bench.log.first_dirty_offset(), END);
        }
    }
}

#[test]
fn no_record_is_removed_once_compaction_is_turned_off() {
    for number in 0..2 * END {
        let bench = filled();
        let mut expected = Vec::new();
        compact_with_change(&bench.log, number, || {
            bench.log.reconfigure(LogConfig::default());
            expected = offsets(&bench);
        });
        assert_eq!(offsets(&bench), expected, "at batch {number}");
    }
}

#[test]
fn the_throttle_counts_reads_and_writes() {
    let mut counted = 0;
    let done = compact(&filled().log, &mut |bytes| {
        counted += bytes;
        true
    });
    assert_eq!(counted, 2 * done.bytes_before + done.bytes_after);
}

#[test]
fn a_copy_knows_that_it_is_compacted_although_no_cleaner_has_run_on_it() {
    let bench = filled();
    assert!(!bench.log.may_lose_values_at(15));
    compact(&bench.log, &mut |_| true);
    let copy = Bench::new(2, LogConfig { segment_bytes: 1 << 20, ..config() });
    for batch in bench.read_all(1 << 20) {
        copy.append_as(batch, Origin::Replication).unwrap();
    }
    copy.sync();
    assert_eq!(copy.log.segment_count(), 1);
    for log in [&bench.log, &copy.log] {
        assert_eq!([0, 10, 11, 20].map(|offset| log.may_lose_values_at(offset)), [false, false, true, true]);
    }
}
