//! Offsets may jump by billions. A log keeps such batches, and still finds those that are missing.

use goatq_storage::config::CleanupPolicy;
use goatq_storage::io::replace_file;
use goatq_storage::log::{CompactOptions, LossKind, LossReport};
use rand::{Rng, RngExt, SeedableRng, rngs::StdRng};

use super::*;
use crate::age::wide_gap;
use crate::bench::batches_of;
use crate::seeds;

const BILLION: i64 = 1_000_000_000;
const REPLICATED: AppendOptions = AppendOptions { leader_epoch: 0, origin: Origin::Replication, now_ms: 0 };

fn segment(base: i64) -> PathBuf {
    format!("{DIR}/t-0/{base:020}.log").into()
}

fn open_log(disk: &SimDisk) -> (Arc<LogDir>, Arc<Log>) {
    let dir = open(disk);
    let config = LogConfig { cleanup_policy: CleanupPolicy::COMPACT, segment_bytes: 400, ..LogConfig::default() };
    let log = dir.open_log(LogRequest { config, ..request("t", 0) }, 0).unwrap();
    (dir, log)
}

fn keyed(base_offset: i64, key: &str, value: &str) -> Batch {
    let options = BatchOptions { base_offset, partition_leader_epoch: 0, ..BatchOptions::default() };
    crate::bench::batch(options, 1, &[(Some(key), Some(value))])
}

fn unique(offset: i64) -> Batch {
    keyed(offset, &offset.to_string(), "v")
}

fn compact(log: &Log) {
    let high_watermark = log.log_end_offset();
    log.compact(CompactOptions { now_ms: 0, high_watermark, map_bytes: 1 << 16, seed: 1, throttle: &mut |_| true })
        .unwrap();
}

/// Returns the offsets of all records, and checks that nothing counts as damaged or lost.
fn intact_offsets(log: &Arc<Log>) -> Vec<i64> {
    let mut offsets = Vec::new();
    let mut next = log.log_start_offset();
    while next < log.log_end_offset() {
        assert!(log.verify(next, u64::MAX, &mut |_| {}).unwrap().is_intact, "at {next}");
        let batch = batches_of(&log.read(next, 1, i64::MAX, true).unwrap().load_now().unwrap()).remove(0);
        offsets.extend(batch.records(Default::default()).map(|record| record.unwrap().offset));
        next = batch.header().next_offset();
    }
    log.verify_files().unwrap();
    assert!(!log.is_damaged() && log.loss().is_none() && !log.has_incomplete_producers());
    assert_eq!(log.loss_reports(), []);
    offsets
}

/// Returns a closed copy of an old log, the offsets of its records, and the base offsets of its segments.
fn copied(seed: u64) -> (SimDisk, Vec<i64>, Vec<i64>) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut offsets = vec![0];
    for index in 0..24 {
        offsets.push(offsets[index] + if rng.random_bool(0.4) { wide_gap(rng.next_u64()) } else { 1 });
    }
    let disk = SimDisk::new(seed);
    let (dir, log) = open_log(&disk);
    for fetched in offsets.chunks(rng.random_range(1..10)) {
        log.append(fetched.iter().copied().map(unique).collect(), REPLICATED).unwrap();
    }
    if rng.random_bool(0.5) {
        compact(&log);
    }
    let bases = log.segment_spans().into_iter().map(|(offsets, _)| offsets.start).collect();
    dir.close_clean(1, 0).unwrap();
    (disk.restart(), offsets, bases)
}

/// Repairs the log from `source`, or gives up its holes. The power fails after the first round and the last.
fn repair(mut disk: SimDisk, source: Option<&[Batch]>) -> Vec<i64> {
    let mut opened = open_log(&disk);
    for round in 0..30 {
        let (_, log) = &opened;
        log.verify_files().unwrap();
        let damaged = log.inspect(0).unwrap();
        if damaged.is_empty() {
            let offsets = intact_offsets(log);
            assert_eq!(intact_offsets(&open_log(&disk.crash()).1), offsets);
            return offsets;
        }
        for offsets in damaged {
            let mut repair = log.begin_repair(offsets.start, 0).unwrap().unwrap();
            while let Some(hole) = repair.keep_intact().unwrap() {
                match source {
                    Some(batches) => repair.add(batches).unwrap(),
                    None => repair.skip_to(hole.end).unwrap(),
                }
            }
            assert!(repair.finish(0).unwrap());
        }
        if round == 0 {
            disk = disk.crash();
            opened = open_log(&disk);
        }
    }
    panic!("the repair does not end");
}

#[test]
fn missing_batches_are_found_among_jumps_and_are_repaired_or_skipped() {
    for seed in seeds::chosen(48) {
        println!("GOATQ_SEED={seed}");
        let (disk, offsets, bases) = copied(seed);
        let mut rng = StdRng::seed_from_u64(!seed);
        let first = rng.random_range(0..bases.len() - 1);
        let end = (first + rng.random_range(1..4)).min(bases.len() - 1);
        let mut lost: Vec<_> = offsets.iter().copied().filter(|at| (bases[first]..bases[end]).contains(at)).collect();
        bases[first + 1..end].iter().for_each(|base| disk.remove_file(&segment(*base)).unwrap());
        let path = segment(bases[first]);
        match rng.random_range(0..3) {
            0 => disk.remove_file(&path).unwrap(),
            1 => replace_file(&disk, &path, &[]).unwrap(),
            _ => replace_file(&disk, &path, &unique(lost.remove(0)).to_bytes()).unwrap(),
        }
        disk.sync_dir(path.parent().unwrap()).unwrap();
        let (_dir, log) = open_log(&disk);
        log.verify_files().unwrap();
        let holes = log.damaged_offsets();
        let (found, kept): (Vec<i64>, Vec<i64>) =
            offsets.iter().copied().partition(|at| holes.iter().any(|hole| hole.contains(at)));
        assert_eq!(found, lost);
        if seed.is_multiple_of(2) {
            let source: Vec<_> = offsets.iter().copied().map(unique).collect();
            assert_eq!(repair(disk.crash(), Some(&source)), offsets);
        } else {
            assert_eq!(repair(disk.crash(), None), kept);
        }
    }
}

#[test]
fn a_wrong_epoch_in_the_last_batch_before_a_jump_is_repaired() {
    let disk = SimDisk::new(1);
    let (dir, log) = open_log(&disk);
    let source = [0, 3 * BILLION].map(unique);
    log.append(source.to_vec(), REPLICATED).unwrap();
    dir.close_clean(1, 0).unwrap();
    let disk = disk.restart();
    let mut mislabeled = unique(0);
    mislabeled.assign(0, 2).unwrap();
    replace_file(&disk, &segment(0), &mislabeled.to_bytes()).unwrap();
    let (_dir, log) = open_log(&disk);
    assert!(!log.verify(0, u64::MAX, &mut |_| {}).unwrap().is_intact);
    assert_eq!(log.inspect(0).unwrap().len(), 1);
    let mut repair = log.begin_repair(0, 0).unwrap().unwrap();
    assert_eq!(repair.keep_intact().unwrap(), Some(0..1));
    repair.add(&source[..1]).unwrap();
    assert_eq!(repair.keep_intact().unwrap(), None);
    assert!(repair.finish(0).unwrap());
    assert_eq!(intact_offsets(&log), [0, 3 * BILLION]);
}

#[test]
fn a_truncation_into_a_jump_before_the_first_batch_empties_the_log() {
    let disk = SimDisk::new(1);
    let (dir, log) = open_log(&disk);
    log.append(vec![unique(3 * BILLION)], REPLICATED).unwrap();
    log.truncate_to(BILLION).unwrap();
    assert_eq!(log.log_end_offset(), 0);
    log.append(vec![unique(BILLION)], REPLICATED).unwrap();
    crate::bench::wait(dir.commit().commit_round());
    assert_eq!(intact_offsets(&open_log(&disk.crash()).1), [BILLION]);
}

#[test]
fn a_truncation_leaves_no_saved_recovery_point_in_a_compacted_gap() {
    let disk = SimDisk::new(1);
    let (dir, log) = open_log(&disk);
    let append = |offset| log.append(vec![keyed(offset, "k", "v")], REPLICATED).unwrap();
    append(0);
    dir.checkpoint(0).unwrap();
    while log.segment_count() == 1 {
        append(log.log_end_offset());
    }
    compact(&log);
    let active_base = log.log_end_offset() - 1;
    log.truncate_to(active_base).unwrap();
    assert_eq!(intact_offsets(&open_log(&disk.crash()).1), [active_base - 1]);
}

#[test]
fn the_cleaner_leaves_a_batch_before_a_jump() {
    let disk = SimDisk::new(1);
    let (_dir, log) = open_log(&disk);
    log.append([0, 3, 6, 9].map(|at| keyed(at * BILLION, "k", "v")).into(), REPLICATED).unwrap();
    compact(&log);
    assert!(log.segment_spans().iter().all(|(_, bytes)| *bytes > 0), "release 0.6 takes an empty file for damage");
    assert_eq!(intact_offsets(&open_log(&disk.crash()).1), [6 * BILLION, 9 * BILLION]);
}

#[test]
fn a_batch_with_more_offsets_than_its_segment_has_left_follows_a_narrow_gap() {
    let disk = SimDisk::new(1);
    let (dir, log) = open_log(&disk);
    let options = BatchOptions { base_offset: BILLION, last_offset: Some(3 * BILLION), ..BatchOptions::default() };
    let wide = crate::bench::batch(BatchOptions { partition_leader_epoch: 0, ..options }, 1, &[(Some("k"), None)]);
    log.append(vec![unique(0), wide], REPLICATED).unwrap();
    commit(&dir);
    assert_eq!(intact_offsets(&open_log(&disk.crash()).1), [0, BILLION]);
}

#[test]
fn an_emptied_segment_that_a_jump_replaces_does_not_return() {
    let disk = SimDisk::new(1);
    let (_dir, log) = open_log(&disk);
    log.append(vec![unique(0), unique(3 * BILLION)], REPLICATED).unwrap();
    log.truncate_to(0).unwrap();
    log.append(vec![unique(6 * BILLION)], REPLICATED).unwrap();
    log.checkpoint(0).unwrap();
    assert!(!disk.exists(&segment(0)).unwrap());
    assert_eq!(intact_offsets(&open_log(&disk.crash()).1), [6 * BILLION]);
}

/// Base offsets, each with the offsets of its records.
type Layout = &'static [(i64, &'static [i64])];

/// What release 0.6 made of a restore: each segment starts at its first batch, after a narrow gap.
const RESTORED: Layout = &[
    (0, &[0, 2 * BILLION]),
    (2_200_000_000, &[2_200_000_000, 4_300_000_000]),
    (4_400_000_000, &[4_400_000_000, 6_500_000_000]),
];

/// What its cleaner left of a log with jumps.
const CLEANED: Layout =
    &[(0, &[]), (3 * BILLION, &[3 * BILLION + 5]), (6 * BILLION, &[]), (9 * BILLION, &[9 * BILLION])];

fn left_by_release_0_6(layout: Layout, is_clean: bool) -> SimDisk {
    let disk = SimDisk::new(1);
    let (dir, log) = open_log(&disk);
    if is_clean {
        dir.close_clean(1, 0).unwrap();
    }
    let disk = disk.restart();
    for (base, offsets) in layout {
        let batches: Vec<_> = offsets.iter().map(|at| unique(*at).to_bytes()).collect();
        replace_file(&disk, &segment(*base), &batches.concat()).unwrap();
    }
    replace_file(&disk, &log.dir().join("leader-epoch-checkpoint"), b"0\n1\n0 0\n").unwrap();
    disk
}

#[test]
fn the_gaps_of_release_0_6_open_whole() {
    for (layout, is_clean) in [(RESTORED, true), (RESTORED, false), (CLEANED, true), (CLEANED, false)] {
        let expected: Vec<i64> = layout.iter().flat_map(|(_, offsets)| *offsets).copied().collect();
        let mut disk = left_by_release_0_6(layout, is_clean);
        for _ in 0..2 {
            let (_dir, log) = open_log(&disk);
            assert_eq!(intact_offsets(&log), expected);
            compact(&log);
            assert_eq!(intact_offsets(&log), expected);
            disk = disk.crash();
        }
        open_log(&disk).0.close_clean(1, 0).unwrap();
        let disk = disk.restart();
        disk.remove_file(&segment(layout[1].0)).unwrap();
        let (_dir, log) = open_log(&disk);
        log.verify_files().unwrap();
        assert!(log.damaged_offsets().iter().any(|hole| hole.contains(&layout[1].1[0])));
    }
}

#[test]
fn a_segment_that_went_missing_under_release_0_6_is_not_taken_for_its_gap() {
    const SHORT: Layout = &[(0, &[0, 2 * BILLION]), (2_200_000_000, &[2_200_000_000, 3 * BILLION])];
    for (layout, evidence) in [
        (SHORT, None),
        (RESTORED, Some(segment(2_200_000_000).with_extension("snapshot"))),
        (RESTORED, Some(segment(2 * BILLION + 1).with_extension("timeindex"))),
        (CLEANED, Some(segment(0).with_extension("timeindex"))),
    ] {
        let disk = left_by_release_0_6(layout, true);
        evidence.iter().for_each(|path| replace_file(&disk, path, &[1; 12]).unwrap());
        let (_dir, log) = open_log(&disk);
        log.verify_files().unwrap();
        assert!(log.damaged_offsets().iter().any(|hole| hole.contains(&2_100_000_000)), "{evidence:?}");
    }
}

#[test]
fn only_the_false_report_of_release_0_6_is_withdrawn() {
    let disk = left_by_release_0_6(CLEANED, true);
    for name in ["missing-start.0.3000000000.report", "missing-start.0.7.report"] {
        replace_file(&disk, &segment(0).with_file_name(name), &[]).unwrap();
    }
    let reports = [7, 3 * BILLION].map(|end| LossReport::new(LossKind::MissingStart, 0..end));
    let (_dir, log) = open_log(&disk);
    assert_eq!(log.loss_reports(), reports[..1]);
    log.report_loss(reports[1]).unwrap();
    assert_eq!(open_log(&disk.crash()).1.loss_reports(), reports);
}

/// `scripts/test --long` runs these.
mod long_searches {
    use super::*;

    #[test]
    fn a_segment_past_2_gib_is_repaired() {
        let folder = tempfile::tempdir().unwrap();
        let dir = LogDir::open(default_disk(), folder.path(), config()).unwrap();
        let log = dir.open_log(request("t", 0), 0).unwrap();
        log.append(vec![unique(0), unique(100)], REPLICATED).unwrap();
        let file = std::fs::File::options().write(true).open(log.dir().join(format!("{:020}.log", 0))).unwrap();
        dir.checkpoint(0).unwrap();
        std::os::unix::fs::FileExt::write_all_at(&file, b"damage", 30).unwrap();
        log.suspect(0);
        log.inspect(0).unwrap();
        let mut large = keyed(0, "k", &"v".repeat(21 << 20));
        // The first repair grows the segment, and the second rewrites it.
        for _ in 0..2 {
            let mut repair = log.begin_repair(0, 0).unwrap().unwrap();
            while let Some(hole) = repair.keep_intact().unwrap() {
                large.assign(hole.start, 0).unwrap();
                repair.add(std::slice::from_ref(&large)).unwrap();
            }
            assert!(repair.finish(0).unwrap() && log.size() > 1 << 31);
        }
        assert!(log.verify(0, u64::MAX, &mut |_| {}).unwrap().is_intact);
        assert_eq!(batches_of(&log.read(100, 1, 101, true).unwrap().load_now().unwrap()), [unique(100)]);
    }
}
