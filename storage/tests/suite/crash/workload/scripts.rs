//! Cases that the random workload reaches too rarely. Each script fails unless it reaches its case. The seeds vary the
//! records, the timing and what survives a crash.

use goatq_storage::io::{Disk, OpenMode, direct::ALIGNMENT};

use super::*;
use crate::bench::dir;

const SEEDS: u64 = 16;

/// Returns a new log with small segments and no journal.
fn new_log(seed: u64, cleanup_policy: CleanupPolicy) -> Simulation {
    let config = LogConfig {
        segment_bytes: 4000,
        index_interval_bytes: 0,
        retention_bytes: 1,
        retention_ms: -1,
        cleanup_policy,
        ..LogConfig::default()
    };
    Simulation {
        bench: Some(Bench::new(seed, config)),
        model: Model::default(),
        producers: BTreeMap::new(),
        epoch: 0,
        age: Age::default(),
        compacts: cleanup_policy.compact,
        is_follower: false,
        churns: false,
        rng: StdRng::seed_from_u64(seed),
        journal_rng: None,
        big_rng: None,
        values: 0,
        coverage: Coverage::default(),
        verbose: false,
    }
}

/// Returns a follower with the batches 0-2, 3-5 and 10-12.
fn follower_starting_at(seed: u64, start: i64) -> Simulation {
    let mut run = Simulation { is_follower: true, ..new_log(seed, CleanupPolicy::DELETE) };
    for base in [0, 3, 10] {
        let mut batch = batch(BatchOptions::default(), 1_000, &[(None, Some("value")); 3]);
        batch.assign(base, 0).unwrap();
        run.model.append(&batch, base, 0, Kind::Data { transactional: false });
        run.bench().append_as(batch, Origin::Replication).unwrap();
    }
    run.commit_round();
    run.bench().log.advance_start_offset(start, run.model.end).unwrap();
    run.model.max_start = start;
    run.checkpoint();
    assert_eq!(run.bench().log.log_start_offset(), start);
    run
}

/// Appends a record that fills a third of a segment. All have the same key.
fn write(run: &mut Simulation, options: BatchOptions) {
    let batch = batch(options, 1_000 + run.model.end, &[(Some("key"), Some(&"v".repeat(1_200)))]);
    run.produce(batch, None, false);
}

fn fill_three_segments(run: &mut Simulation) {
    (0..9).for_each(|_| write(run, BatchOptions::default()));
    assert!(run.bench().log.segment_count() >= 3);
}

#[test]
fn a_truncation_at_the_log_start_empties_the_log() {
    // The log starts at a batch, inside one, or in a gap.
    for (start, offset) in [(3, 3), (4, 4), (4, 5), (8, 8), (8, 10), (10, 11)] {
        for seed in 0..SEEDS {
            let mut run = follower_starting_at(seed, start);
            assert!(run.truncate_to(offset));
            assert_eq!(run.bench().log.log_end_offset(), start, "truncated to {offset}");
            run.verify();
            run.append();
            run.restart_after(End::Crash);
        }
    }
}

#[test]
fn a_log_recovers_from_a_failed_truncation_of_all_its_records() {
    for fault in [Fault::FailNames(".log".into()), Fault::FailNames("epoch".into()), Fault::FailSync("t-0".into())] {
        for seed in 0..SEEDS {
            let mut run = follower_starting_at(seed, 4);
            run.bench().disk.inject(fault.clone());
            assert!(!run.truncate_to(5), "{fault:?} has not failed the truncation");
            run.restart_after(End::Crash);
            assert_eq!(run.bench().log.log_start_offset(), 4, "{fault:?}, seed {seed}");
        }
    }
}

#[test]
fn a_passing_read_error_does_not_turn_a_gap_into_a_hole() {
    for seed in 0..SEEDS {
        let mut run = follower_starting_at(seed, 0);
        run.bench().disk.inject(Fault::FailReads(".log".into()));
        assert!(!run.truncate_to(8));
        assert!(run.bench().log.is_damaged(), "the segment is not suspect");
        run.bench().disk.clear_faults();
        assert!(run.truncate_to(8));
        assert_eq!((run.bench().log.log_end_offset(), run.bench().log.is_damaged()), (6, false));
        run.restart_after(End::Crash);
    }
}

#[test]
fn recovery_removes_whole_blocks_of_zeros() {
    for seed in 0..SEEDS {
        let mut run = new_log(seed, CleanupPolicy::DELETE);
        write(&mut run, BatchOptions::default());
        run.commit_round();
        // A file's new length can reach the disk without the data.
        let segment = run.bench().disk.open(&dir().join(format!("{:020}.log", 0)), OpenMode::Create).unwrap();
        segment.truncate(3 * ALIGNMENT as u64).unwrap();
        segment.sync_now().unwrap();
        run.restart_after(End::Crash);
    }
}

#[test]
fn a_sync_that_fails_in_a_cancelled_round_acknowledges_nothing() {
    let mut cancelled_rounds = 0;
    for seed in 0..4 * SEEDS {
        let mut run = new_log(seed, CleanupPolicy::DELETE);
        fill_three_segments(&mut run);
        let Bench { disk, commit, .. } = run.bench();
        disk.set_slowness(3);
        disk.inject(Fault::FailSync(format!("{:020}.log", 0)));
        let mut round = Box::pin(commit.commit_round());
        while round.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
            if disk.pending_faults() == 0 {
                cancelled_rounds += 1;
                break;
            }
        }
        drop(round);
        run.commit_round();
        assert_eq!(run.model.acked, 0, "seed {seed}");
        run.restart_after(End::Crash);
    }
    assert!(cancelled_rounds > 0, "no round was still in flight after its sync had failed");
}

#[test]
fn epochs_and_producers_of_removed_batches_survive_a_lost_recovery_point() {
    let sequence =
        |base_sequence| BatchOptions { producer_id: 7, producer_epoch: 0, base_sequence, ..BatchOptions::default() };
    for policy in [CleanupPolicy::COMPACT, CleanupPolicy::DELETE] {
        let mut lost_batches = 0;
        for seed in 0..SEEDS {
            let mut run = new_log(seed, policy);
            write(&mut run, sequence(0));
            run.epoch += 1;
            fill_three_segments(&mut run);
            run.commit_round();
            write(&mut run, sequence(1));
            run.compact();
            run.retain();
            assert!(run.bench().read_all(1)[0].header().base_offset > 0, "{policy:?} has kept the first batch");
            write(&mut run, sequence(2));
            run.bench().checkpoints.recovery_points.lock().clear();
            run.restart_after(End::Crash);
            lost_batches += run.coverage.lost_batches;
        }
        assert!(lost_batches > 0, "no crash has taken the producer's newest batch");
    }
}

#[test]
fn recovery_replaces_a_time_index_full_of_garbage() {
    for seed in 0..SEEDS {
        let mut run = new_log(seed, CleanupPolicy::DELETE);
        fill_three_segments(&mut run);
        run.commit_round();
        let mut garbage = [0; 36];
        run.rng.fill_bytes(&mut garbage);
        let disk = &run.bench().disk;
        disk.overwrite(&dir().join(format!("{:020}.timeindex", 0)), &garbage).unwrap();
        disk.sync_dir(&dir()).unwrap();
        run.restart_after(End::Crash);
    }
}
