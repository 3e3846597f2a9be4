//! Tests of the zero padding that direct writes leave in a segment's last block, and of when it is trimmed.

use std::{
    future::Future,
    pin::pin,
    task::{Context, Waker},
};

use goatq_protocol::record::BatchOptions;
use goatq_storage::commit::group_commit::Syncable;
use goatq_storage::commit::journal::JournalLimits;
use goatq_storage::config::{CacheLimits, LogConfig};
use goatq_storage::io::direct::ALIGNMENT;
use goatq_storage::io::{Disk, OpenMode};

use super::bench::{Bench, End, batch, wait};

const LIMITS: CacheLimits = CacheLimits { open_files: 8, index_bytes: 64 << 10, tail_bytes: 16 << 10 };

/// A log's data for one commit round is written with direct I/O if it is at least 5,000 bytes.
pub(crate) const JOURNAL: JournalLimits = JournalLimits {
    slot_bytes: 64 << 10,
    slots: 2,
    small_bytes: 0,
    large_bytes: 100_000,
    late_bytes: 100_000,
    direct_bytes: 5_000,
    file_bytes: 5_000,
    frame_bytes: 32 << 10,
    files: 10,
    patience: 0,
};

/// Creates a log with one batch and a ready journal.
fn setup(config: LogConfig) -> Bench {
    let bench = Bench::with_journal(1, config, LIMITS, JOURNAL);
    append(&bench, 10);
    bench.commit.journal().unwrap().prepare().unwrap();
    bench
}

/// Appends a record of `len` bytes and commits it.
fn append(bench: &Bench, len: usize) {
    let value = "x".repeat(len);
    bench.append(batch(BatchOptions::default(), 1_000, &[(Some("k"), Some(value.as_str()))])).unwrap();
    bench.sync();
    assert_eq!(bench.log.durable_end(), bench.log.log_end_offset(), "acknowledged");
}

/// Returns the length of each segment file, and the total size of the batches.
fn lengths(bench: &Bench) -> (Vec<u64>, u64) {
    let files = bench.files().into_iter().filter(|(name, _)| name.ends_with(".log"));
    let batches = bench.read_all(1 << 20).iter().map(|batch| batch.size() as u64).sum();
    (files.map(|(_, len)| len).collect(), batches)
}

#[test]
fn a_long_run_is_durable_with_one_operation_of_whole_blocks() {
    let bench = setup(LogConfig::default());
    // This append continues a block that was written through the page cache, so it needs a sync.
    append(&bench, 6_000);
    for _ in 0..3 {
        let before = bench.disk.counters();
        append(&bench, 6_000);
        let after = bench.disk.counters();
        assert_eq!(after.direct_writes - before.direct_writes, 1);
        assert_eq!((after.syncs, after.dir_syncs), (before.syncs, before.dir_syncs), "the write was durable");
        let (files, batches) = lengths(&bench);
        assert_eq!(files, [batches.next_multiple_of(ALIGNMENT as u64)]);
    }
}

#[test]
fn the_zeros_with_which_older_releases_extended_a_segment_are_no_corruption() {
    for seed in 0..20 {
        let config = LogConfig { segment_bytes: 600_000, ..LogConfig::default() };
        let bench = Bench::with_journal(seed, config, LIMITS, JOURNAL);
        append(&bench, 10);
        bench.commit.journal().unwrap().prepare().unwrap();
        (0..50).for_each(|_| append(&bench, 20_000));
        for (name, len) in bench.files().into_iter().filter(|(name, _)| name.ends_with(".log")) {
            let file = bench.disk.open(&bench.log.dir().join(name), OpenMode::Write).unwrap();
            file.truncate((len + 50_000).next_multiple_of(ALIGNMENT as u64)).and_then(|()| file.sync_now()).unwrap();
        }
        let bench = bench.reopen(End::Crash).unwrap();
        assert_eq!(bench.log.log_end_offset(), 51);
        assert!(bench.files().iter().all(|(name, _)| !name.contains("loss")));
        append(&bench, 20_000);
        let (files, batches) = lengths(&bench.reopen(End::Clean).unwrap());
        assert_eq!((files.len(), files.iter().sum::<u64>()), (2, batches));
    }
}

#[test]
fn a_clean_shutdown_trims_the_padding() {
    let bench = setup(LogConfig::default());
    append(&bench, 6_000);
    let bench = bench.reopen(End::Clean).unwrap();
    let (files, batches) = lengths(&bench);
    assert_eq!(files, [batches]);
}

#[test]
fn maintenance_a_checkpoint_or_recovery_trims_a_sealed_segment() {
    let steps: [fn(Bench) -> Bench; 4] = [
        |bench| {
            bench.log.upkeep();
            bench
        },
        |bench| {
            bench.checkpoint();
            bench.reopen(End::Crash).unwrap()
        },
        |bench| bench.reopen(End::Crash).unwrap(),
        |bench| bench.reopen(End::Kill).unwrap(),
    ];
    for step in steps {
        let bench = setup(LogConfig { segment_bytes: 10_000, ..LogConfig::default() });
        append(&bench, 6_000);
        // The first segment ends exactly at the recovery point.
        bench.checkpoint();
        append(&bench, 6_000);
        append(&bench, 6_000);
        let sizes = Vec::from_iter(bench.log.segment_spans().into_iter().map(|(_, size)| size));
        assert_eq!(lengths(&bench).0, [2 * ALIGNMENT as u64; 3], "a roll does not wait for a trim");
        let bench = step(bench);
        assert_eq!(lengths(&bench).0, [sizes[0], sizes[1], 2 * ALIGNMENT as u64]);
        assert_eq!((bench.log.log_end_offset(), bench.log.loss(), bench.log.is_damaged()), (4, None, false));
    }
}

#[test]
fn recovery_treats_padding_as_the_log_end() {
    for end in [End::Kill, End::Crash] {
        let bench = setup(LogConfig::default());
        append(&bench, 6_000);
        let before = lengths(&bench);
        let bench = bench.reopen(end).unwrap();
        assert_eq!(lengths(&bench), before, "{end:?}: nothing is truncated");
        assert_eq!(bench.log.loss(), None);
        append(&bench, 10);
        append(&bench, 6_000);
        let bench = bench.reopen(end).unwrap();
        assert_eq!(bench.log.log_end_offset(), 4);
        assert_eq!(bench.read_all(1 << 20).len(), 4);
    }
}

/// The segment is sealed during a direct write, leaving two more runs to write through the page cache. The file must be
/// trimmed only after both are written.
#[test]
fn a_segment_sealed_during_a_write_loses_no_data() {
    for end in [End::Clean, End::Kill] {
        let bench = setup(LogConfig { segment_bytes: 30_000, ..LogConfig::default() });
        bench.disk.set_slowness(50);
        let append_unsynced = |len: usize| {
            let value = "x".repeat(len);
            bench.append(batch(BatchOptions::default(), 1_000, &[(Some("k"), Some(value.as_str()))])).unwrap();
        };
        append_unsynced(6_000);
        {
            let mut writing = pin!(bench.commit.commit_round());
            assert!(writing.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
            assert!(bench.log.has_write_in_flight());
            append_unsynced(2_000);
            // This journals the current run, so the next append starts a new one.
            bench.sync();
            append_unsynced(2_000);
            append_unsynced(25_000);
            assert_eq!(bench.log.segment_count(), 2);
            assert!(bench.log.has_write_in_flight());
            wait(writing);
        }
        bench.checkpoint();
        let bench = bench.reopen(end).unwrap();
        assert_eq!((bench.log.loss(), bench.read_all(1 << 20).len()), (None, 5), "{end:?}");
    }
}
