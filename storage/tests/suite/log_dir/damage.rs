//! A log finds damaged and missing batches, never serves them, and takes them from an intact copy.

mod aside;

use std::ops::Range;

use goatq_protocol::record::control::{EndTxnMarker, end_txn_marker};
use goatq_storage::config::Durability;
use goatq_storage::error::ReadError;
use goatq_storage::log::CompactOptions;

use super::*;
use crate::bench::{batches_of, wait};

const END: i64 = 16;
const BATCH_BYTES: u64 = 70;

fn segment(base: i64) -> PathBuf {
    format!("{DIR}/t-0/{base:020}.log").into()
}

fn open_log(disk: &SimDisk) -> (Arc<LogDir>, Arc<Log>) {
    let dir = open(disk);
    let config = LogConfig { retention_ms: 100, ..LogConfig::default() };
    let log = dir.open_log(LogRequest { config, ..request("t", 0) }, 0).unwrap();
    (dir, log)
}

/// Returns a closed log with four batches per segment and three per epoch, and its batches.
fn written() -> (SimDisk, Vec<Batch>) {
    let disk = SimDisk::new(1);
    let (dir, log) = open_log(&disk);
    for offset in 0..END {
        if offset % 4 == 0 {
            log.seal_at(offset, 0).unwrap();
        }
        let options = AppendOptions { leader_epoch: (offset / 3) as i32, origin: Origin::Client, now_ms: 0 };
        log.append(vec![batch(offset, b"ab")], options).unwrap();
    }
    let batches: Vec<_> = (0..END).map(|offset| read(&log, offset).unwrap().remove(0)).collect();
    assert_eq!(batches[0].size() as u64, BATCH_BYTES);
    dir.close_clean(1, 0).unwrap();
    (disk.restart(), batches)
}

fn read(log: &Arc<Log>, offset: i64) -> Result<Vec<Batch>, ReadError> {
    Ok(batches_of(&log.read(offset, 1 << 20, END, true)?.load_now()?))
}

/// Returns the offsets that cannot be read, and checks all others.
fn unreadable(log: &Arc<Log>, good: &[Batch]) -> Vec<i64> {
    let fails = |offset: &i64| {
        let Ok(batches) = read(log, *offset) else { return true };
        assert!(!batches.is_empty());
        batches.iter().zip(&good[*offset as usize..]).for_each(|(read, good)| assert_eq!(read.chunks(), good.chunks()));
        false
    };
    (0..log.log_end_offset()).filter(fails).collect()
}

/// Fills the holes of every damaged segment, except for those that start at `lost`.
fn repair(log: &Arc<Log>, good: &[Batch], lost: Option<i64>) {
    log.set_aside_covered().unwrap();
    for segment in log.inspect(0).unwrap() {
        let mut repair = log.begin_repair(segment.start, 0).unwrap().unwrap();
        while let Some(hole) = repair.keep_intact().unwrap() {
            if Some(hole.start) == lost { repair.leave_hole(hole.end) } else { repair.add(good) }.unwrap();
        }
        repair.set_aside_unplaced().unwrap();
        assert!(repair.finish(0).unwrap());
    }
}

fn assert_found_and_repaired(disk: &SimDisk, good: &[Batch], damaged: Range<i64>, what: &str) {
    let (_dir, log) = open_log(disk);
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (0, END), "{what}");
    assert!(unreadable(&log, good).contains(&damaged.start), "{what}");
    log.inspect(0).unwrap();
    assert_eq!(unreadable(&log, good), Vec::from_iter(damaged), "{what}");
    repair(&log, good, None);
    assert!(unreadable(&log, good).is_empty() && !log.is_damaged(), "{what}");
    assert_eq!(log.loss_reports(), [], "{what}");
    let (_dir, log) = open_log(&disk.crash());
    assert!(unreadable(&log, good).is_empty() && log.log_end_offset() == END, "{what}");
}

#[test]
fn a_flip_in_any_byte_of_a_batch_costs_only_that_batch() {
    for offset in [0, 5, 6, 7, 12, 14, 15] {
        for (byte, bit) in (0..BATCH_BYTES).flat_map(|byte| [(byte, 0), (byte, 2)]) {
            let (disk, good) = written();
            disk.flip_bit(&segment(offset / 4 * 4), offset as u64 % 4 * BATCH_BYTES + byte, bit).unwrap();
            assert_found_and_repaired(&disk, &good, offset..offset + 1, &format!("{offset}: byte {byte}, bit {bit}"));
        }
    }
}

#[test]
fn missing_and_shortened_segments_are_holes() {
    for missing in [0..4, 0..8, 4..8, 4..12, 6..8] {
        let (disk, good) = written();
        for base in missing.clone().filter(|base| base % 4 == 0) {
            disk.remove_file(&segment(base)).unwrap();
        }
        if missing.start == 6 {
            disk.open(&segment(4), OpenMode::Write).unwrap().truncate(2 * BATCH_BYTES).unwrap();
        }
        assert_found_and_repaired(&disk, &good, missing.clone(), &format!("{missing:?}"));
    }
}

#[test]
fn a_hole_without_a_copy_outlasts_a_repair_until_it_is_skipped() {
    let (disk, good) = written();
    [0, 2].into_iter().for_each(|index| disk.flip_bit(&segment(4), index * BATCH_BYTES + 65, 0).unwrap());
    let (_dir, log) = open_log(&disk);
    assert!(!log.verify(4, u64::MAX, &mut |_| {}).unwrap().is_intact);
    repair(&log, &good, Some(6));
    let (_dir, log) = open_log(&disk.crash());
    assert!(read(&log, 6).is_err());
    log.inspect(0).unwrap();
    assert_eq!(unreadable(&log, &good), [6]);
    let mut repair = log.begin_repair(4, 0).unwrap().unwrap();
    while let Some(hole) = repair.keep_intact().unwrap() {
        repair.skip_to(hole.end).unwrap();
    }
    assert!(repair.finish(0).unwrap() && !log.is_damaged());
    assert_eq!(read(&log, 6).unwrap()[0].header().base_offset, 7);
}

#[test]
fn a_stored_skip_outlasts_a_crash_until_its_offsets_are_deleted() {
    let (disk, _) = written();
    let (_dir, log) = open_log(&disk);
    log.store_skips(&[9..10, 1..3]).unwrap();
    let disk = disk.crash();
    let (dir, log) = open_log(&disk);
    assert_eq!(log.skips(), [1..3, 9..10]);
    log.store_skips(&[12..13, 9..10]).unwrap();
    log.advance_start_offset(4, END).unwrap();
    dir.close_clean(1, 0).unwrap();
    let disk = disk.restart();
    assert_eq!(open_log(&disk).1.skips(), [9..10, 12..13]);
    assert!(!disk.exists(&segment(0).with_file_name("1.3.skipped")).unwrap());
}

#[test]
fn retention_does_not_pass_missing_records_that_may_be_newer() {
    let (disk, _) = written();
    disk.remove_file(&segment(4)).unwrap();
    let (_dir, log) = open_log(&disk);
    assert_eq!(log.retain(105, END).unwrap().segments, 0);
    assert_eq!(log.retain(113, END).unwrap().segments, 2);
    let (_dir, log) = open_log(&disk.crash());
    assert_eq!((log.log_start_offset(), log.is_damaged()), (12, false));
}

#[test]
fn a_truncation_into_a_hole_keeps_the_offsets_below_it() {
    let (disk, good) = written();
    disk.remove_file(&segment(8)).unwrap();
    let (_dir, log) = open_log(&disk);
    log.verify_files().unwrap();
    log.truncate_to(10).unwrap();
    assert_eq!(unreadable(&log, &good), [8, 9]);
    repair(&log, &good, None);
    assert!(unreadable(&log, &good).is_empty() && log.log_end_offset() == 10);
}

#[test]
fn a_truncation_just_after_a_base_offset_that_is_too_high_keeps_the_hole() {
    for offset in [4, 5, 12, 13] {
        let (disk, good) = written();
        disk.flip_bit(&segment(offset / 4 * 4), offset as u64 % 4 * BATCH_BYTES + 7, 1).unwrap();
        let (_dir, log) = open_log(&disk);
        assert_eq!(unreadable(&log, &good).first().map(|first| first / 4), Some(offset / 4));
        log.inspect(0).unwrap();
        log.truncate_to(offset + 1).unwrap();
        assert_eq!(log.log_end_offset(), offset + 1);
        log.inspect(0).unwrap();
        assert_eq!(unreadable(&log, &good), [offset]);
        repair(&log, &good, None);
        assert!(unreadable(&log, &good).is_empty() && log.log_end_offset() == offset + 1, "{offset}");
    }
}

#[test]
fn an_old_epoch_file_is_corrected_from_the_batches() {
    let (disk, good) = written();
    goatq_storage::io::replace_file(&disk, &segment(0).with_file_name("leader-epoch-checkpoint"), b"0\n1\n0 0\n")
        .unwrap();
    let (_dir, log) = open_log(&disk);
    assert!(log.has_doubtful_epochs());
    (0..8).for_each(|_| repair(&log, &good, None));
    assert_eq!(log.epochs(), [(0, 0), (1, 3), (2, 6), (3, 9), (4, 12), (5, 15)]);
    assert!(!log.is_damaged());
}

#[test]
fn an_epoch_file_from_before_the_first_batch_is_completed_at_the_start() {
    let (disk, _) = written();
    goatq_storage::io::replace_file(&disk, &segment(0).with_file_name("leader-epoch-checkpoint"), b"0\n0\n").unwrap();
    let (_dir, log) = open_log(&disk);
    assert_eq!(log.epochs(), [(0, 0), (1, 3), (2, 6), (3, 9), (4, 12), (5, 15)]);
}

#[test]
fn equally_wrong_epochs_do_not_outvote_the_next_segment_for_good() {
    let (disk, good) = written();
    [2, 3].into_iter().for_each(|index| disk.flip_bit(&segment(4), index * BATCH_BYTES + 15, 2).unwrap());
    let (_dir, log) = open_log(&disk);
    assert!(read(&log, 6).is_err());
    (0..30).for_each(|_| repair(&log, &good, None));
    assert!(unreadable(&log, &good).is_empty() && !log.is_damaged());
    assert_eq!(log.epochs(), [(0, 0), (1, 3), (2, 6), (3, 9), (4, 12), (5, 15)]);
}

#[test]
fn a_lowered_epoch_that_the_epoch_file_has_adopted_is_repaired() {
    let (disk, good) = written();
    disk.flip_bit(&segment(8), 2 * BATCH_BYTES + 15, 0).unwrap();
    let epochs = b"0\n6\n0 0\n1 3\n2 6\n3 11\n4 12\n5 15\n";
    goatq_storage::io::replace_file(&disk, &segment(0).with_file_name("leader-epoch-checkpoint"), epochs).unwrap();
    let (_dir, log) = open_log(&disk);
    assert!(read(&log, 9).is_err());
    (0..4).for_each(|_| repair(&log, &good, None));
    assert!(unreadable(&log, &good).is_empty() && !log.is_damaged());
}

#[test]
fn after_a_crash_damage_below_the_high_watermark_costs_no_later_batch() {
    for offset in [1, 3, 5] {
        let (disk, good) = written();
        disk.remove_file(&Path::new(DIR).join(".kafka_cleanshutdown")).unwrap();
        for (file, saved) in [("recovery-point", 0), ("replication", 6)] {
            let path = Path::new(DIR).join(format!("{file}-offset-checkpoint"));
            goatq_storage::io::replace_file(&disk, &path, format!("0\n1\nt 0 {saved}\n").as_bytes()).unwrap();
        }
        disk.flip_bit(&segment(offset / 4 * 4), offset as u64 % 4 * BATCH_BYTES + 65, 0).unwrap();
        assert_found_and_repaired(&disk, &good, offset..offset + 1, &format!("offset {offset}"));
    }
}

#[test]
fn a_corrupt_batch_is_known_by_the_crc_in_its_header() {
    let (disk, good) = written();
    disk.flip_bit(&segment(4), 2 * BATCH_BYTES + 65, 0).unwrap();
    let (_dir, log) = open_log(&disk);
    log.suspect(6);
    log.inspect(0).unwrap();
    let epoch_of = |content: usize, offset| {
        let mut copy = good[content].clone();
        copy.assign(offset, 0).unwrap();
        log.epoch_of_corrupt(copy.header())
    };
    assert_eq!([epoch_of(6, 6), epoch_of(7, 6), epoch_of(6, 7), epoch_of(7, 7)], [Some(2), None, None, None]);
}

/// The saved high watermark lags, so another replica may have the records as committed ones.
#[test]
fn without_recovery_points_a_gap_above_the_high_watermark_stays_a_hole() {
    let (disk, good) = written();
    for file in [".kafka_cleanshutdown", "recovery-point-offset-checkpoint"] {
        disk.remove_file(&Path::new(DIR).join(file)).unwrap();
    }
    let path = Path::new(DIR).join("replication-offset-checkpoint");
    goatq_storage::io::replace_file(&disk, &path, b"0\n1\nt 0 10\n").unwrap();
    for (base, batches) in [(8, 2), (12, 0)] {
        disk.open(&segment(base), OpenMode::Write).unwrap().truncate(batches * BATCH_BYTES).unwrap();
    }
    let (_dir, log) = open_log(&disk);
    assert_eq!((log.log_end_offset(), unreadable(&log, &good)), (12, vec![10, 11]));
}

#[test]
fn a_missing_start_is_no_jump_if_the_log_start_offset_is_lost_too() {
    const START: i64 = 5 << 30 | 8;
    let disk = SimDisk::new(1);
    let (dir, log) = open_log(&disk);
    log.truncate_fully_and_start_at(START).unwrap();
    for offset in [START, START + 1] {
        log.seal_at(offset, 0).unwrap();
        let options = AppendOptions { leader_epoch: 0, origin: Origin::Client, now_ms: 0 };
        log.append(vec![batch(0, b"ab")], options).unwrap();
    }
    dir.close_clean(1, 0).unwrap();
    let disk = disk.restart();
    disk.remove_file(&segment(START)).unwrap();
    // A log that is younger than a checkpoint has saved no epochs.
    for file in ["log-start-offset-checkpoint", "t-0/leader-epoch-checkpoint"] {
        disk.remove_file(&Path::new(DIR).join(file)).unwrap();
    }
    let (_dir, log) = open_log(&disk);
    assert!(log.damaged_offsets().iter().any(|hole| hole.contains(&START)), "{:?}", log.damaged_offsets());
}

#[test]
fn a_copy_from_before_a_compaction_keeps_its_aborted_transactions() {
    let disk = SimDisk::new(1);
    let (dir, log) = open_log(&disk);
    let mut config = LogConfig { delete_retention_ms: 1, min_cleanable_dirty_ratio: 0.0, ..LogConfig::default() };
    config.cleanup_policy.compact = true;
    log.reconfigure(config);
    let append = |options: BatchOptions| {
        let mut data = BatchBuilder::new(options);
        data.push(NewRecord { key: Some(b"k"), value: Some(b"ab"), ..NewRecord::default() }).unwrap();
        let options = AppendOptions { leader_epoch: 0, origin: Origin::Client, now_ms: 0 };
        log.append(vec![data.build_batch().unwrap()], options).unwrap();
    };
    let producer = BatchOptions { producer_id: 7, producer_epoch: 0, base_sequence: 0, ..Default::default() };
    append(BatchOptions { transactional: true, ..producer });
    let abort = EndTxnMarker { committed: false, coordinator_epoch: 0 }.to_batch(7, 0, 0).unwrap();
    log.append(vec![abort], AppendOptions { leader_epoch: 0, origin: Origin::Coordinator, now_ms: 0 }).unwrap();
    append(BatchOptions { base_sequence: 1, ..producer });
    log.seal_at(3, 0).unwrap();
    dir.checkpoint(0).unwrap();
    let copy = disk.inspect(&segment(0)).unwrap();
    for now_ms in [1_000, 2_000, 3_000] {
        append(BatchOptions::default());
        let high_watermark = log.log_end_offset();
        log.seal_at(high_watermark, now_ms).unwrap();
        dir.checkpoint(now_ms).unwrap();
        let throttle = &mut |_| true;
        log.compact(CompactOptions { now_ms, high_watermark, map_bytes: 1 << 20, seed: 1, throttle }).unwrap();
    }
    let aborted = || wait(log.aborted_transactions(0, 1)).map(|found| found.len());
    assert_eq!(aborted().unwrap(), 0);
    disk.overwrite(&segment(0), &copy).unwrap();
    assert!(!matches!(aborted(), Ok(0)));
}

#[test]
fn a_log_stays_damaged_until_its_producer_state_is_complete() {
    let (disk, good) = written();
    let folder = Path::new(DIR).join("t-0");
    let snapshots = disk.list(&folder).unwrap().into_iter().filter(|entry| entry.name.ends_with(".snapshot"));
    snapshots.for_each(|entry| disk.remove_file(&folder.join(entry.name)).unwrap());
    disk.flip_bit(&segment(0), BATCH_BYTES + 16, 0).unwrap();
    let (_dir, log) = open_log(&disk);
    disk.flip_bit(&segment(8), BATCH_BYTES + 16, 0).unwrap();
    repair(&log, &good, None);
    assert!(log.has_incomplete_producers() && log.is_damaged());
    repair(&log, &good, None);
    assert!(!log.has_incomplete_producers() && !log.is_damaged());
}

#[test]
fn a_raised_offset_at_the_end_of_a_shortened_file_is_part_of_the_hole() {
    let (disk, good) = written();
    let content = disk.inspect(&segment(4)).unwrap();
    disk.overwrite(&segment(4), &content[..BATCH_BYTES as usize]).unwrap();
    disk.flip_bit(&segment(4), 7, 0).unwrap();
    let (_dir, log) = open_log(&disk);
    assert!(!log.verify(4, u64::MAX, &mut |_| {}).unwrap().is_intact);
    assert_eq!(unreadable(&log, &good), [4, 5, 6, 7]);
    repair(&log, &good, None);
    assert!(unreadable(&log, &good).is_empty());
}

#[test]
fn the_lost_end_of_an_only_replica_stays_a_hole() {
    for first in [0, 12] {
        let (disk, good) = written();
        (first..END).step_by(4).for_each(|base| disk.remove_file(&segment(base)).unwrap());
        let (_dir, log) = open_log(&disk);
        log.keep_lost_offsets(log.loss().unwrap().until.unwrap(), 0).unwrap();
        let (_dir, log) = open_log(&disk.crash());
        assert_eq!(unreadable(&log, &good), Vec::from_iter(first..END));
        assert_eq!((log.log_start_offset(), append(&log, b"new")), (0, END));
    }
}

#[test]
fn a_folder_that_is_deleted_under_an_open_log_is_filled_again() {
    let (disk, good) = written();
    let (_dir, log) = open_log(&disk);
    disk.remove_dir_all(segment(0).parent().unwrap()).unwrap();
    log.verify_files().unwrap();
    repair(&log, &good, None);
    let (_dir, log) = open_log(&disk.crash());
    assert!(unreadable(&log, &good).is_empty() && log.log_end_offset() == END);
}

/// Writes one producer's data batches (`d`), commit markers (`c`) and abort markers (`a`).
fn with_transactions(script: &str) -> (SimDisk, Arc<LogDir>, Arc<Log>) {
    let disk = SimDisk::new(1);
    let (dir, log) = open_log(&disk);
    for (offset, kind) in (0..).zip(script.chars()) {
        let options = BatchOptions { producer_id: 7, producer_epoch: 3, transactional: true, ..Default::default() };
        let mut data = BatchBuilder::new(BatchOptions { base_sequence: offset, ..options });
        data.push(NewRecord { value: Some(b"ab"), ..NewRecord::default() }).unwrap();
        let marker = EndTxnMarker { committed: kind == 'c', coordinator_epoch: 0 };
        let mut batch = if kind == 'd' { data.build_batch().unwrap() } else { marker.to_batch(7, 3, 0).unwrap() };
        batch.assign(offset.into(), 0).unwrap();
        log.append(vec![batch], AppendOptions { leader_epoch: 0, origin: Origin::Replication, now_ms: 0 }).unwrap();
    }
    dir.checkpoint(0).unwrap();
    (disk, dir, log)
}

#[test]
fn a_reader_gets_the_transactions_before_one_that_ends_in_a_hole() {
    let (disk, dir, log) = with_transactions("dadcdcdc");
    log.seal_at(8, 0).unwrap();
    let marker: usize = read(&log, 0).unwrap()[..5].iter().map(Batch::size).sum();
    dir.close_clean(1, 0).unwrap();
    let disk = disk.restart();
    disk.flip_bit(&segment(0), marker as u64 + 65, 0).unwrap();
    let (_dir, log) = open_log(&disk);
    let mut next = 0;
    let mut aborted = Vec::new();
    loop {
        let mut slice = log.read(next, 1 << 20, 8, true).unwrap();
        slice.include_aborted();
        let Ok(batches) = slice.batches_now() else { break };
        aborted.extend(batches.aborted().iter().map(|txn| txn.first_offset));
        next = batches.next_offset();
    }
    assert_eq!((next, aborted), (4, vec![0]));
}

/// Skips the second batch of a script, and returns whether a commit or an abort marker takes its place.
fn marker_after_skip(script: &str) -> Option<bool> {
    let (disk, _dir, log) = with_transactions(script);
    disk.flip_bit(&segment(0), BATCH_BYTES + 65, 0).unwrap();
    log.suspect(0);
    log.inspect(0).unwrap();
    let mut repair = log.begin_repair(0, 0).unwrap().unwrap();
    assert_eq!(repair.keep_intact().unwrap(), Some(1..2));
    repair.skip_to(2).unwrap();
    assert!(repair.keep_intact().unwrap().is_none() && repair.finish(0).unwrap());
    let batches = read(&log, 1).unwrap();
    let marker = batches.iter().find(|batch| batch.header().base_offset == 1 && batch.header().is_control())?;
    let ended = end_txn_marker(marker).unwrap().unwrap();
    assert_eq!((ended.coordinator_epoch, marker.header().producer_epoch), (0, 3));
    Some(ended.committed)
}

#[test]
fn a_skipped_marker_is_written_again() {
    for (expected, scripts) in [
        (Some(false), &["da", "dadc"][..]),
        (Some(true), &["dc", "dcd", "dcda"]),
        (None, &["dd", "dda", "ddc", "ddcda"]),
    ] {
        scripts.iter().for_each(|script| assert_eq!(marker_after_skip(script), expected, "{script}"));
    }
}

/// Appends offset [`END`] and crashes. The batch then gets one more bit in a byte of its header.
fn crashed_with_flip(byte: u64, before_crash: impl Fn(&LogDir, &Log)) -> (Arc<LogDir>, Arc<Log>) {
    let (disk, _) = written();
    let (dir, log) = open_log(&disk);
    log.reconfigure(LogConfig { durability: Durability::PageCache, ..LogConfig::default() });
    log.append(vec![batch(END, b"ab")], AppendOptions { leader_epoch: 5, origin: Origin::Client, now_ms: 0 }).unwrap();
    before_crash(&dir, &log);
    let disk = disk.restart();
    disk.flip_bit(&segment(12), 4 * BATCH_BYTES + byte, 1).unwrap();
    open_log(&disk)
}

#[test]
fn a_crash_does_not_hide_a_base_offset_that_is_too_high() {
    let (_dir, log) = crashed_with_flip(7, |dir, _| {
        dir.set_high_watermarks([("t-0", END + 1)].into_iter());
        dir.maintain(0).unwrap();
    });
    assert!(log.log_end_offset() == END && log.loss().is_some());
    let (_dir, log) = crashed_with_flip(7, |_, log| log.seal_at(END + 1, 0).unwrap());
    assert!(log.log_end_offset() == END && log.loss().is_some());
    let (_dir, log) = crashed_with_flip(7, |_, _| {});
    assert_eq!(log.unconfirmed_from(), Some(END));
}

#[test]
fn an_epoch_that_no_leader_had_is_damage_unless_the_epoch_file_has_it() {
    let (_dir, log) = crashed_with_flip(15, |_, _| {});
    log.suspect_epochs_above(7);
    assert_eq!((log.is_damaged(), log.latest_epoch(), log.unconfirmed_from()), (false, Some(7), Some(END)));
    log.suspect_epochs_above(0);
    log.inspect(0).unwrap();
    assert_eq!((log.damaged_offsets().pop(), log.latest_epoch()), (Some(END..END + 1), Some(5)));
}

#[test]
fn a_repair_sets_aside_batches_past_the_end_of_a_sealed_segment() {
    let (disk, good) = written();
    let [first, second] = [0, 4].map(|base| disk.inspect(&segment(base)).unwrap());
    let (_dir, log) = open_log(&disk);
    disk.overwrite(&segment(0), &[first.clone(), second.clone()].concat()).unwrap();
    assert!(!log.verify(0, u64::MAX, &mut |_| {}).unwrap().is_intact);
    repair(&log, &good, None);
    assert_eq!(disk.inspect(&segment(0)).unwrap(), first);
    assert_eq!(aside::contents(&disk, log.dir()), [second]);
}

#[test]
fn thinning_leaves_no_empty_batch_beside_a_record() {
    let disk = SimDisk::new(1);
    let (_dir, log) = open_log(&disk);
    append_many(&log, END as usize, b"ab");
    log.seal_at(END, 0).unwrap();
    let thinning = goatq_storage::log::Thinning::new(&|record| record.offset == 6, 0, END);
    assert_eq!(log.thin(0..END, &thinning).unwrap().unwrap().records_after, 1);
    let first_offset = |from| read(&log, from).unwrap()[0].header().base_offset;
    assert_eq!(first_offset(0), 6);
    assert!(first_offset(7) > 7);
}

#[test]
fn segments_that_retention_deletes_on_a_full_disk_are_not_missing() {
    let (mut disk, _) = written();
    let has_marker = |disk: &SimDisk, base| disk.exists(&segment(base).with_extension("snapshot.cleaned")).unwrap();
    for start in [4, 8] {
        let (_dir, log) = open_log(&disk);
        log.checkpoint(0).unwrap();
        disk.set_capacity(0);
        assert_eq!(log.retain(1_000, start).unwrap().segments, 1);
        assert!(has_marker(&disk, start) && !has_marker(&disk, start - 4));
        disk.set_capacity(1 << 40);
        // The second crash comes before a checkpoint too.
        for _ in 0..2 {
            disk = disk.crash();
            let (_dir, log) = open_log(&disk);
            assert_eq!((log.log_start_offset(), log.is_damaged()), (start, false));
        }
        disk = disk.crash();
    }
    disk.remove_file(&segment(8)).unwrap();
    assert!(open_log(&disk).1.is_damaged(), "a marker does not cover its own segment");
}

#[test]
fn a_snapshot_that_misses_deleted_batches_refuses_no_producer() {
    let disk = SimDisk::new(1);
    let (dir, log) = open_log(&disk);
    let no_producers = log.producer_snapshot_at(0).unwrap();
    for sequence in 0..2 {
        append_sequence(&log, sequence).unwrap();
        log.checkpoint(0).unwrap();
    }
    assert_eq!(log.retain(1_000, 2).unwrap().segments, 1);
    dir.close_clean(1, 0).unwrap();
    let disk = disk.restart();
    assert!(disk.exists(&segment(1).with_extension("snapshot")).unwrap());
    disk.flip_bit(&segment(2).with_extension("snapshot"), 3, 0).unwrap();
    let (_dir, log) = open_log(&disk);
    assert_eq!(log.producer_snapshot_at(2).unwrap(), no_producers);
    assert_eq!(append_sequence(&log, 2).unwrap(), 2);
}
