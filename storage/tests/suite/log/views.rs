//! Tests reads while the log changes: each is right, or says that the log has changed.

use std::pin::pin;

use futures_util::FutureExt;
use goatq_protocol::record::{Batch, BatchOptions};
use goatq_storage::config::{CacheLimits, CleanupPolicy, LogConfig};
use goatq_storage::io::{Disk, IoClass};
use goatq_storage::log::{CompactOptions, LocatedBatches, LogSlice, Origin, ViewError};

use super::aborted::{abort, records};
use super::bench::{Bench, End, batch, dir, wait};

/// Without the tail cache, and with it.
const TAIL_BYTES: [u64; 2] = [0, 1 << 20];

fn plain() -> Batch {
    batch(BatchOptions::default(), 1_000, &[(Some("key"), Some("value"))])
}

fn append_at(bench: &Bench, offset: i64, mut batch: Batch) {
    batch.assign(offset, 0).unwrap();
    bench.append_as(batch, Origin::Replication).unwrap();
    bench.sync();
}

fn empty_log(tail_bytes: u64) -> Bench {
    let config = LogConfig {
        segment_bytes: 160,
        cleanup_policy: CleanupPolicy::COMPACT,
        delete_retention_ms: 0,
        file_delete_delay_ms: 0,
        ..LogConfig::default()
    };
    Bench::with_limits(1, config, CacheLimits { open_files: 8, index_bytes: 64 << 10, tail_bytes })
}

/// Offsets 0 and 1 have the records of two nested transactions. Their abort markers are in the next segment.
fn log_with_aborts(tail_bytes: u64) -> Bench {
    let bench = empty_log(tail_bytes);
    let batches = [records(7, "outer"), records(8, "inner"), abort(8), abort(7), plain(), plain(), plain()];
    for (offset, batch) in (0..).zip(batches) {
        append_at(&bench, offset, batch);
    }
    bench.checkpoint();
    bench
}

fn delete(bench: &Bench) {
    bench.log.advance_start_offset(6, 7).unwrap();
    bench.log.retain(2_000, 7).unwrap();
    assert_eq!(bench.log.segment_count(), 1);
}

fn compact_twice(bench: &Bench) {
    // The cleaner keeps the last batch of a known producer, and with it the marker.
    assert_eq!(bench.log.expire_producers(i64::MAX), 2);
    for now_ms in [2_000, 3_000] {
        for _ in 0..2 {
            append_at(bench, bench.log.log_end_offset(), plain());
        }
        bench.checkpoint();
        let high_watermark = bench.log.log_end_offset();
        let options = CompactOptions { now_ms, high_watermark, map_bytes: 1 << 16, seed: 1, throttle: &mut |_| true };
        bench.log.compact(options).unwrap();
    }
    assert_eq!(wait(bench.log.aborted_transactions(0, 1)).unwrap(), [], "the index has lost the outer transaction");
}

fn overwrite(bench: &Bench) {
    bench.log.truncate_to(0).unwrap();
    for offset in 0..3 {
        append_at(bench, offset, plain());
    }
}

fn abandon(bench: &Bench) {
    bench.log.abandon();
}

/// Completes a read as Fetch does. Returns its size, and the first offsets of its aborted transactions.
async fn complete(mut slice: LogSlice, uses_sendfile: bool) -> Result<(usize, Vec<i64>), ViewError> {
    slice.include_aborted();
    let located = if uses_sendfile { slice.locate_batches(false).await? } else { LocatedBatches::Uncached(slice) };
    let (len, aborted) = match located {
        LocatedBatches::Cached(range, aborted) => (range.len() as usize, aborted),
        LocatedBatches::Uncached(slice) => {
            let batches = slice.batches().await?;
            assert_eq!(batches.next_offset(), 2);
            assert!(batches.spans().all(|span| !batches.is_deliverable(&span) || span.record_count == 0));
            (batches.len(), batches.aborted().to_vec())
        }
    };
    Ok((len, aborted.iter().map(|txn| txn.first_offset).collect()))
}

/// Changes the log after each step of a read in turn.
fn check_at_every_step(change: fn(&Bench), tail_bytes: u64, uses_sendfile: bool) {
    let expected = (2 * records(7, "outer").size(), vec![0, 1]);
    for polls in 0.. {
        let bench = log_with_aborts(tail_bytes);
        bench.disk.set_slowness(3);
        let mut read = pin!(complete(bench.log.read(0, 1 << 20, 2, true).unwrap(), uses_sendfile));
        if let Some(undisturbed) = (0..polls).find_map(|_| read.as_mut().now_or_never()) {
            return assert_eq!(undisturbed.unwrap(), expected);
        }
        bench.disk.set_slowness(0);
        change(&bench);
        let result = wait(read);
        assert!(matches!(result, Err(ViewError::LogChanged)), "after {polls} polls: {result:?}");
    }
}

#[test]
fn aborted_records_never_come_without_their_transactions() {
    for change in [delete, compact_twice, overwrite, abandon] {
        for tail_bytes in TAIL_BYTES {
            check_at_every_step(change, tail_bytes, false);
            check_at_every_step(change, tail_bytes, true);
        }
    }
}

#[test]
fn a_view_outlasts_appends_and_the_deletion_of_other_offsets() {
    let bench = log_with_aborts(0);
    let view = bench.log.clone().view();
    delete(&bench);
    append_at(&bench, 7, plain());
    assert_eq!(wait(view.read(6..8, 1 << 20, IoClass::Upload)).unwrap().next_offset(), 8);
    assert!(matches!(wait(view.aborted(0..2)), Err(ViewError::LogChanged)));
    bench.log.truncate_to(7).unwrap();
    assert!(matches!(wait(view.read(6..7, 1 << 20, IoClass::Upload)), Err(ViewError::LogChanged)));
}

#[test]
fn storage_states_where_a_gap_ends() {
    for tail_bytes in TAIL_BYTES {
        let bench = empty_log(tail_bytes);
        append_at(&bench, 0, plain());
        append_at(&bench, 10, plain());
        // The upper bound, the size limit, and the expected number of batches and next offset.
        for (upper_bound, max_bytes, expected) in [(11, 1_000, (1, 11)), (5, 1_000, (0, 5)), (11, 1, (0, 10))] {
            let read = wait(bench.log.read(1, max_bytes, upper_bound, false).unwrap().batches()).unwrap();
            assert_eq!((read.spans().count(), read.next_offset()), expected, "{upper_bound} {max_bytes} {tail_bytes}");
        }
    }
}

/// The files at its paths may belong to a new topic of the same name.
#[test]
fn a_read_of_a_deleted_log_neither_uses_nor_rebuilds_files() {
    let bench = log_with_aborts(0).reopen(End::Clean).unwrap();
    let slice = bench.log.read(0, 1 << 20, 7, true).unwrap();
    bench.log.abandon();
    bench.disk.remove_file(&dir().join("00000000000000000000.timeindex")).unwrap();
    let files = bench.files();
    assert!(matches!(wait(slice.batches()), Err(ViewError::LogChanged)));
    assert!(wait(bench.log.offset_for_timestamp(0)).is_err());
    assert_eq!(bench.files(), files);
}

#[test]
fn a_read_leaves_the_indexes_of_a_segment_that_a_truncation_has_made_active() {
    let bench = log_with_aborts(0);
    let slice = bench.log.read(0, 1 << 20, 2, true).unwrap();
    bench.log.truncate_to(2).unwrap();
    assert!(matches!(slice.batches_now(), Err(ViewError::LogChanged)));
    assert_eq!(bench.log.resources().damage_counts().found, 0);
}
