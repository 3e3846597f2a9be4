//! Tests a crash at each disk operation of a truncation, and of the restart of a log at a new offset.
//! Also tests what goes on meanwhile.

use futures_util::FutureExt;
use goatq_storage::config::CleanupPolicy;
use goatq_storage::io::replace_file;
use goatq_storage::log::{CompactOptions, ViewError};
use parking_lot::Mutex;

use super::*;
use crate::bench;
use crate::log::compaction::trip_disk::CrashImageDisk;

const START: i64 = 3;
const END: i64 = 20;

fn open_on(disk: Arc<dyn Disk>) -> (Arc<LogDir>, Arc<Log>) {
    let dir = LogDir::open(disk, Path::new(DIR), config()).unwrap();
    let config = LogConfig { segment_bytes: 400, cleanup_policy: CleanupPolicy::COMPACT, ..LogConfig::default() };
    let log = dir.open_log(LogRequest { config, ..request("t", 0) }, 0).unwrap();
    (dir, log)
}

/// Appends a producer's records up to `end`, each with its own key, and in a new leader epoch every five offsets.
fn fill(dir: &LogDir, log: &Log, end: i64) {
    for offset in log.log_end_offset()..end {
        let base_sequence = i32::try_from(offset).unwrap();
        let options = BatchOptions { producer_id: 7, producer_epoch: 0, base_sequence, ..BatchOptions::default() };
        let batch = bench::batch(options, 1, &[(Some(&offset.to_string()), Some("value"))]);
        let options = AppendOptions { leader_epoch: base_sequence / 5, origin: Origin::Client, now_ms: 0 };
        log.append(vec![batch], options).unwrap();
    }
    commit(dir);
}

fn compacted(disk: Arc<dyn Disk>) -> (Arc<LogDir>, Arc<Log>) {
    let (dir, log) = open_on(disk);
    fill(&dir, &log, END);
    let throttle = &mut |_| true;
    log.compact(CompactOptions { now_ms: 0, high_watermark: END, map_bytes: 1 << 16, seed: 1, throttle }).unwrap();
    log.advance_start_offset(START, END).unwrap();
    dir.checkpoint(0).unwrap();
    assert!(log.first_dirty_offset() > END / 2);
    (dir, log)
}

fn describe(log: &Log) -> String {
    let offsets = (log.log_start_offset(), log.first_dirty_offset().max(log.log_start_offset()));
    format!("{:?}", (offsets, log.segment_spans(), log.epochs(), log.producers(), log.loss(), log.is_damaged()))
}

#[test]
fn a_crash_during_a_restart_leaves_the_old_log_or_the_new_one() {
    for (offset, has_producers) in [(START, false), (0, false), (50, false), (50, true)] {
        let disk = CrashImageDisk::new(SimDisk::new(1));
        let (_dir, log) = compacted(disk.disk());
        let old = describe(&log);
        disk.arm();
        if has_producers {
            log.restart_with_producers(offset, &log.producer_snapshot_at(END).unwrap()).unwrap();
        } else {
            log.truncate_fully_and_start_at(offset).unwrap();
        }
        let new = describe(&log);
        let images = disk.disarm();
        let middle = images.len() / 2;
        for (step, image) in images.into_iter().enumerate() {
            let image = CrashImageDisk::new(image);
            if step == middle {
                // Recovery crashes too.
                image.arm();
            }
            let found = describe(&open_on(image.disk()).1);
            assert!(found == new || (found == old && step < middle), "step {step} to {offset}: {found}");
            for image in image.disarm() {
                assert_eq!(describe(&open_on(Arc::new(image)).1), new, "recovery to {offset}");
            }
        }
    }
}

/// The cleaner would let their tombstones expire without removing the older values.
#[test]
fn records_that_replace_truncated_ones_do_not_count_as_compacted() {
    for offset in [0, 7] {
        let disk = CrashImageDisk::new(SimDisk::new(1));
        let (dir, log) = compacted(disk.disk());
        disk.arm();
        log.truncate_to(offset).unwrap();
        let images = disk.disarm();
        let refill_and_crash = |disk: &SimDisk, dir: &LogDir, log: &Log| {
            let kept_end = log.log_end_offset();
            fill(dir, log, END);
            let (_dir, log) = open_on(Arc::new(disk.crash()));
            assert_eq!((log.log_end_offset(), log.loss()), (END, None));
            assert!(offset <= kept_end && log.first_dirty_offset() <= kept_end, "{kept_end}: {}", describe(&log));
        };
        refill_and_crash(&disk.sim, &dir, &log);
        for image in images {
            let (dir, log) = open_on(Arc::new(image.clone()));
            refill_and_crash(&image, &dir, &log);
        }
    }
}

#[test]
fn a_restart_that_fails_on_a_full_disk_does_not_happen_later() {
    let disk = SimDisk::new(1);
    let (dir, log) = compacted(Arc::new(disk.clone()));
    let old = describe(&log);
    disk.set_capacity(0);
    log.truncate_fully_and_start_at(50).unwrap_err();
    assert!(!dir.health().is_poisoned());
    disk.set_capacity(1 << 40);
    assert_eq!(describe(&open_on(Arc::new(disk.crash())).1), old);
}

#[test]
fn a_copied_file_of_an_earlier_restart_removes_no_records() {
    let disk = SimDisk::new(1);
    let (_dir, log) = compacted(Arc::new(disk.clone()));
    replace_file(&disk, &log.dir().join(format!("{:020}.snapshot.swap", 0)), b"").unwrap();
    assert_eq!(describe(&open_on(Arc::new(disk.crash())).1), describe(&log));
}

#[test]
fn a_truncation_into_a_gap_around_the_log_start_survives_a_crash() {
    let disk = CrashImageDisk::new(SimDisk::new(1));
    let (dir, log) = open_on(disk.disk());
    fill(&dir, &log, 7);
    let options = BatchOptions { base_offset: 12, partition_leader_epoch: 2, ..BatchOptions::default() };
    let after_gap = bench::batch(options, 1, &[(Some("key"), Some("value"))]);
    log.append(vec![after_gap], AppendOptions { leader_epoch: 2, origin: Origin::Replication, now_ms: 0 }).unwrap();
    dir.checkpoint(0).unwrap();
    // This offset is not saved, so a crash may bring back the records below it, but not just some of them.
    log.advance_start_offset(9, 13).unwrap();
    disk.arm();
    log.truncate_to(10).unwrap();
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (9, 9));
    for (step, image) in disk.disarm().into_iter().enumerate() {
        let (_dir, log) = open_on(Arc::new(image));
        let offsets = (log.log_start_offset(), log.log_end_offset());
        assert!(matches!(offsets, (0, 7 | 13) | (9, 9)), "step {step}: {}", describe(&log));
        assert!(!log.is_damaged() && log.loss().is_none(), "step {step}: {}", describe(&log));
    }
}

type Slot = Arc<Mutex<Option<Arc<Log>>>>;

/// Calls `visit` before the first write or truncation of a segment file, once a log is in the returned slot.
fn interrupted_by(sim: &SimDisk, visit: impl Fn(Arc<Log>) + Send + Sync + 'static) -> (Arc<dyn Disk>, Slot) {
    let slot = Slot::default();
    let armed = slot.clone();
    let disk = hooked_disk::HookedDisk::new(sim.clone(), move |change, path| {
        if change == hooked_disk::Change::Content && path.extension().is_some_and(|it| it == "log") {
            let log = armed.lock().take();
            log.into_iter().for_each(&visit);
        }
    });
    (Arc::new(disk), slot)
}

#[test]
fn a_read_waits_for_a_truncation_without_blocking_its_thread() {
    let (sender, reads) = std::sync::mpsc::channel();
    // After a restart, no record is in memory.
    let sim = SimDisk::new(1);
    drop(compacted(Arc::new(sim.clone())));
    let (disk, slot) = interrupted_by(&sim.restart(), move |log| {
        assert!(!log.is_locked_for(std::time::Duration::ZERO));
        assert_eq!((log.log_end_offset(), log.latest_epoch()), (END, Some(3)));
        // This segment is already deleted.
        let mut read = log.read(12, 1 << 20, END, true).unwrap().batches().boxed();
        assert!((0..100).all(|_| read.as_mut().now_or_never().is_none()));
        sender.send(read).unwrap();
    });
    let (_dir, log) = open_on(disk);
    *slot.lock() = Some(log.clone());
    log.truncate_to(7).unwrap();
    assert!(matches!(bench::wait(reads.try_recv().unwrap()), Err(ViewError::LogChanged)));
    assert!(!log.is_damaged());
}

#[test]
fn an_append_during_the_trim_of_an_idle_log_survives() {
    for seed in 0..10 {
        let sim = SimDisk::new(seed);
        let (dir, log) = open_on(Arc::new(sim.clone()));
        fill(&dir, &log, 1);
        sim.open(&log.dir().join(format!("{:020}.log", 0)), OpenMode::Write).unwrap().truncate(4096).unwrap();
        let sim = sim.restart();
        let (disk, slot) = interrupted_by(&sim, |log| assert_eq!(append(&log, b"meanwhile"), 1));
        let (dir, log) = open_on(disk);
        *slot.lock() = Some(log.clone());
        dir.maintain(0).unwrap();
        dir.maintain(0).unwrap();
        commit(&dir);
        assert_eq!(log.durable_end(), 2);
        assert_eq!(open_on(Arc::new(sim.crash())).1.log_end_offset(), 2);
    }
}

#[test]
fn producer_state_is_replayed_only_if_its_recent_batches_are_all_truncated() {
    for (end, is_replayed) in [(16, false), (15, true)] {
        let disk = SimDisk::new(1);
        let dir = open(&disk);
        let config = LogConfig { index_interval_bytes: 1, ..LogConfig::default() };
        let log = dir.open_log(LogRequest { config, ..request("t", 0) }, 0).unwrap();
        fill(&dir, &log, END);
        // Only a replay checks the records of the first batch.
        let file = disk.open(&log.dir().join(format!("{:020}.log", 0)), OpenMode::Write).unwrap();
        file.write_at(&[std::io::IoSlice::new(b"??")], 68).unwrap();
        log.truncate_to(end.into()).unwrap();
        assert_eq!(log.has_incomplete_producers(), is_replayed);
        assert_eq!(append_sequence(&log, end - 1).unwrap(), i64::from(end - 1), "a duplicate");
        assert!(matches!(append_sequence(&log, end + 1), Err(AppendError::OutOfOrderSequence { .. })));
        append_sequence(&log, end).unwrap();
        assert_eq!(log.log_end_offset(), i64::from(end + 1));
    }
}
