//! Tests that recovery after a kill reads little more than the uncheckpointed data, regardless of the log's size.

use goatq_protocol::record::BatchOptions;
use goatq_storage::config::LogConfig;

use super::bench::{Bench, End, batch, wait};

/// Bytes that recovery may read in addition to the uncheckpointed batches.
const MAX_OVERHEAD_BYTES: u64 = 160 << 10;

fn grow(bench: &Bench, batches: usize, time_of: impl Fn(usize) -> i64) {
    let value = "x".repeat(2000);
    for number in 0..batches {
        let records = [(Some("k"), Some(value.as_str()))];
        bench.append(batch(BatchOptions::default(), time_of(number), &records)).unwrap();
    }
    bench.sync();
}

/// Returns the bytes that recovery reads from a log with these numbers of batches before and after its checkpoint.
fn read_at_start(checkpointed: usize, uncheckpointed: usize, segment_bytes: u32, time_of: fn(usize) -> i64) -> u64 {
    let bench = Bench::new(1, LogConfig { segment_bytes, ..LogConfig::default() });
    grow(&bench, checkpointed, time_of);
    bench.checkpoint();
    grow(&bench, uncheckpointed, time_of);
    let before = bench.disk.counters().read_bytes;
    let bench = bench.reopen(End::Kill).unwrap();
    assert_eq!(bench.log.log_end_offset(), (checkpointed + uncheckpointed) as i64);
    let read = bench.disk.counters().read_bytes - before;
    // Timestamp lookups must still cover the checkpointed data.
    let newest = wait(bench.log.max_timestamp_offset()).unwrap().unwrap();
    assert_eq!(newest.timestamp, (0..checkpointed.max(uncheckpointed)).map(time_of).max().unwrap());
    read
}

fn constant(_: usize) -> i64 {
    5_000
}

fn increasing(number: usize) -> i64 {
    1_000 + number as i64
}

fn decreasing(number: usize) -> i64 {
    1_000_000 - number as i64
}

#[test]
fn recovery_reads_little_more_than_uncheckpointed_data() {
    for time_of in [constant, increasing, decreasing] {
        for segment_bytes in [1 << 30, 500_000] {
            let baseline = read_at_start(6000, 0, segment_bytes, time_of);
            assert!(baseline <= MAX_OVERHEAD_BYTES, "read {baseline} bytes of a fully checkpointed log");
            let with_tail = read_at_start(6000, 50, segment_bytes, time_of);
            // The batches are read twice, for CRCs and for producer state, with an extra window at each end.
            assert!(
                with_tail <= MAX_OVERHEAD_BYTES + 2 * 50 * 2200,
                "read {with_tail} bytes for 100 KiB of uncheckpointed batches"
            );
        }
    }
}

#[test]
fn a_timestamp_lookup_reads_little_of_a_checkpointed_segment() {
    for time_of in [constant, increasing, decreasing] {
        let bench = Bench::new(1, LogConfig { segment_bytes: 8_000_000, ..LogConfig::default() });
        grow(&bench, 6000, time_of);
        bench.checkpoint();
        let bench = bench.reopen(End::Kill).unwrap();
        let before = bench.disk.counters().read_bytes;
        wait(bench.log.offset_for_timestamp(time_of(0))).unwrap().unwrap();
        wait(bench.log.max_timestamp_offset()).unwrap().unwrap();
        let read = bench.disk.counters().read_bytes - before;
        // Allow a few windows per sampled index entry, in both segments.
        assert!(read <= 1 << 20, "{read} bytes of 12 MB");
    }
}
