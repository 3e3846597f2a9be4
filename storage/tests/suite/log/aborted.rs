//! Tests of the aborted transaction index.

use goatq_protocol::record::{Batch, BatchOptions, control::EndTxnMarker};
use goatq_storage::{
    config::LogConfig,
    error::AppendError,
    log::{AppendOptions, Origin},
};

use super::bench::{Bench, batch, wait};

const PRODUCER: i64 = 7;

pub(super) fn records(producer_id: i64, value: &str) -> Batch {
    let options = BatchOptions {
        producer_id,
        producer_epoch: 0,
        base_sequence: 0,
        transactional: true,
        ..BatchOptions::default()
    };
    batch(options, 1_000, &[(None, Some(value))])
}

pub(super) fn abort(producer_id: i64) -> Batch {
    EndTxnMarker { committed: false, coordinator_epoch: 0 }.to_batch(producer_id, 0, 1_000).unwrap()
}

/// A follower appends many batches at once. A consumer that fetches from it up to the end of the inner transaction must
/// also receive the outer aborted one.
#[test]
fn nested_transactions_are_indexed_alike_in_single_and_bulk_appends() {
    let (outer, inner) = (7, 8);
    let batches = || [records(outer, "a"), records(inner, "b"), abort(inner), abort(outer)];
    for together in [false, true] {
        let bench = Bench::new(1, LogConfig::default());
        let mut run = batches().to_vec();
        for (batch, offset) in run.iter_mut().zip(0..) {
            batch.assign(offset, 0).unwrap();
        }
        let options = AppendOptions { leader_epoch: 0, origin: Origin::Replication, now_ms: 1_000 };
        let count = if together { run.len() } else { 1 };
        for part in run.chunks(count) {
            bench.log.append(part.to_vec(), options).unwrap();
        }
        for end in 2..=4 {
            let aborted = wait(bench.log.aborted_transactions(0, end)).unwrap();
            assert!(
                aborted.iter().any(|txn| txn.producer_id == outer),
                "together {together}, up to {end}: {aborted:?}"
            );
        }
        let stable: Vec<_> = wait(bench.log.aborted_transactions(0, 4)).unwrap();
        let stable: Vec<_> = stable.iter().map(|txn| (txn.producer_id, txn.last_stable_offset)).collect();
        assert_eq!(stable, [(inner, 0), (outer, 4)], "together {together}");
    }
}

/// The disk allocates 4 KiB blocks. The index entry needs one and the marker another, since the first batch fills its
/// own. If either allocation fails, the append must have no effect.
#[test]
fn a_marker_rejected_by_a_full_disk_leaves_the_transaction_open() {
    for blocks in 0..3 {
        let bench = Bench::new(blocks, LogConfig::default());
        bench.append(records(PRODUCER, &"v".repeat(4_000))).unwrap();
        let before = bench.disk.used();
        bench.disk.set_capacity(before + blocks * 4_096);
        let appended = bench.append_as(abort(PRODUCER), Origin::Coordinator);
        if blocks < 2 {
            assert!(matches!(appended, Err(AppendError::OutOfSpace)), "{blocks}: {appended:?}");
            assert_eq!((bench.disk.used(), bench.log.last_stable_offset(1)), (before, 0), "{blocks}");
            bench.disk.set_capacity(1 << 20);
            bench.append_as(abort(PRODUCER), Origin::Coordinator).unwrap();
        }
        let aborted = wait(bench.log.aborted_transactions(0, 2)).unwrap();
        assert_eq!(aborted.len(), 1, "{blocks}: {aborted:?}");
        assert_eq!((aborted[0].first_offset, aborted[0].last_offset, aborted[0].last_stable_offset), (0, 1, 2));
    }
}

#[test]
fn a_lookup_reads_little_of_a_large_index() {
    const COUNT: i64 = 3_000;
    let bench = Bench::new(1, LogConfig::default());
    let mut run: Vec<_> = (0..COUNT).flat_map(|id| [records(id, "a"), abort(id)]).collect();
    run.iter_mut().zip(0..).for_each(|(batch, offset)| batch.assign(offset, 0).unwrap());
    bench.log.append(run, AppendOptions { leader_epoch: 0, origin: Origin::Replication, now_ms: 1_000 }).unwrap();
    for from in (0..2 * COUNT).step_by(37).chain(2 * COUNT - 140..2 * COUNT) {
        let before = bench.disk.counters().read_bytes;
        let found = wait(bench.log.aborted_transactions(from, from + 1)).unwrap();
        assert_eq!(found.iter().map(|txn| txn.producer_id).collect::<Vec<_>>(), [from / 2]);
        assert!(bench.disk.counters().read_bytes - before < 5_000);
    }
}
