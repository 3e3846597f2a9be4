//! Tests moving a log between directories. After a crash at any point, one of them holds the complete log.

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use goatq_protocol::{
    Uuid,
    record::{BatchOptions, control::EndTxnMarker, split},
};
use goatq_storage::{
    io::{Disk, sim::SimDisk},
    log::{AppendOptions, Log, Origin},
    log_dir::{LogDir, LogDirConfig},
};
use parking_lot::Mutex;

use super::{append_many, append_sequence, config, hooked_disk::HookedDisk, request};

const RECORDS: usize = 40;

fn open_both(disk: &Arc<dyn Disk>) -> [Arc<LogDir>; 2] {
    [("/a", 1), ("/b", 2)].map(|(path, id)| {
        let config = LogDirConfig { fresh_directory_id: Uuid([id; 16]), ..config() };
        LogDir::open(disk.clone(), Path::new(path), config).unwrap()
    })
}

fn bytes_of(log: &Arc<Log>) -> Vec<u8> {
    let (mut next, mut all) = (log.log_start_offset(), Vec::new());
    while next < log.log_end_offset() {
        let chunks = log.read(next, 4096, log.log_end_offset(), true).unwrap().load_now().unwrap();
        let bytes = chunks.concat();
        next = split(&bytes.clone().into()).map(|batch| batch.unwrap().header().next_offset()).last().unwrap();
        all.extend(bytes);
    }
    all
}

fn copy(from: &Arc<Log>, to: &Log) {
    let options = AppendOptions { leader_epoch: -1, origin: Origin::Replication, now_ms: 0 };
    let batches = split(&bytes_of(from).into()).collect::<Result<Vec<_>, _>>().unwrap();
    to.append(batches, options).unwrap();
    to.advance_start_offset(from.log_start_offset(), i64::MAX).unwrap();
}

/// Moves `t-0` from one directory to the other. Returns the moved log and its content.
fn move_log(from: &LogDir, to: &LogDir) -> (Arc<Log>, Vec<u8>) {
    let log = from.log("t", 0).unwrap();
    let future = to.begin_future(request("t", 0), Uuid([5; 16]), 0).unwrap();
    copy(&log, future.log());
    future.log().inherit_state(&log);
    let moved = to.promote_future(&future, from.moves("t", 0) + 1, request("t", 0), 0).unwrap();
    from.delete_logs(&[("t", 0)], 0, || Uuid([6; 16])).unwrap();
    to.write_checkpoint_files().unwrap();
    let bytes = bytes_of(&moved);
    (moved, bytes)
}

/// Returns the directory with the authoritative copy: the one with the higher move count.
fn current_dir(dirs: &[Arc<LogDir>; 2]) -> &Arc<LogDir> {
    let has = |dir: &&Arc<LogDir>| dir.found().iter().any(|found| found.topic == "t" && found.partition == 0);
    dirs.iter().filter(has).max_by_key(|dir| dir.moves("t", 0)).expect("the log is gone")
}

#[test]
fn a_crash_at_any_point_leaves_the_log_intact() {
    let sim = SimDisk::new(11);
    let (images, armed) = (Arc::new(Mutex::new(Vec::new())), Arc::new(AtomicBool::new(false)));
    let (captured, is_armed, source) = (images.clone(), armed.clone(), sim.clone());
    let hook = move |_, _: &Path| {
        if is_armed.load(Ordering::Relaxed) {
            captured.lock().push(source.crash_image());
        }
    };
    let disk: Arc<dyn Disk> = Arc::new(HookedDisk::new(sim, hook));
    let dirs = open_both(&disk);
    let log = dirs[0].open_log(request("t", 0), 0).unwrap();
    append_many(&log, RECORDS, b"before it moves");
    log.advance_start_offset(3, 3).unwrap();
    dirs[0].checkpoint(0).unwrap();
    let before = bytes_of(&log);
    armed.store(true, Ordering::Relaxed);
    let (_, moved) = move_log(&dirs[0], &dirs[1]);
    let (log, back) = move_log(&dirs[1], &dirs[0]);
    armed.store(false, Ordering::Relaxed);
    assert!(moved == before && back == before);
    append_many(&log, 1, b"where it is now");
    assert_eq!(log.log_end_offset(), i64::try_from(RECORDS).unwrap() + 1);

    let images = std::mem::take(&mut *images.lock());
    assert!(images.len() > 20, "{}", images.len());
    for (at, image) in images.into_iter().enumerate() {
        let disk: Arc<dyn Disk> = Arc::new(image);
        let dirs = open_both(&disk);
        let log = current_dir(&dirs).open_log(request("t", 0), 0).unwrap();
        assert!(bytes_of(&log) == before && log.log_start_offset() == 3, "crash {at}: {log:?}");
    }
}

#[test]
fn appends_after_a_move_are_not_lost_to_the_old_copy() {
    for seed in 0..50 {
        let sim = SimDisk::new(seed);
        let disk: Arc<dyn Disk> = Arc::new(sim.clone());
        let dirs = open_both(&disk);
        append_many(&dirs[0].open_log(request("t", 0), 0).unwrap(), RECORDS, b"before it moves");
        let (log, _) = move_log(&dirs[0], &dirs[1]);
        append_many(&log, RECORDS, b"afterwards");
        dirs[1].checkpoint(0).unwrap();
        let all = bytes_of(&log);
        let disk: Arc<dyn Disk> = Arc::new(sim.crash());
        let dirs = open_both(&disk);
        assert!(dirs[0].found().is_empty(), "seed {seed}");
        assert!(bytes_of(&dirs[1].open_log(request("t", 0), 0).unwrap()) == all, "seed {seed}");
    }
}

#[test]
fn an_unfinished_future_log_is_ignored() {
    let sim = SimDisk::new(1);
    let disk: Arc<dyn Disk> = Arc::new(sim.clone());
    let dirs = open_both(&disk);
    let log = dirs[0].open_log(request("t", 0), 0).unwrap();
    append_many(&log, RECORDS, b"it stays");
    dirs[0].checkpoint(0).unwrap();
    let future = dirs[1].begin_future(request("t", 0), Uuid([5; 16]), 0).unwrap();
    copy(&log, future.log());
    let disk: Arc<dyn Disk> = Arc::new(sim.crash());
    let dirs = open_both(&disk);
    assert!(dirs[1].found().is_empty());
    assert_eq!(dirs[1].found_futures(), [("t".to_owned(), 0)]);
    // The move restarts from scratch and can be cancelled.
    let future = dirs[1].begin_future(request("t", 0), Uuid([4; 16]), 0).unwrap();
    assert_eq!(future.log().log_end_offset(), 0);
    dirs[1].discard_future(&future).unwrap();
    assert!(disk.list(Path::new("/b")).unwrap().iter().all(|entry| !entry.name.contains("future")));
}

#[test]
fn a_move_keeps_the_first_dirty_offset_and_the_producers_of_deleted_batches() {
    let sim = SimDisk::new(1);
    let disk: Arc<dyn Disk> = Arc::new(sim.clone());
    let dirs = open_both(&disk);
    let log = dirs[0].open_log(request("t", 0), 0).unwrap();
    append_sequence(&log, 0).unwrap();
    append_many(&log, RECORDS, b"without a producer");
    log.advance_start_offset(3, 3).unwrap();
    move_log(&dirs[0], &dirs[1]);
    let disk: Arc<dyn Disk> = Arc::new(sim.crash());
    let dirs = open_both(&disk);
    let moved = dirs[1].open_log(request("t", 0), 0).unwrap();
    assert_eq!(moved.first_dirty_offset(), 3);
    assert_eq!(moved.last_batch_offset(7), Some(0));
}

#[test]
fn a_transaction_that_began_before_the_copied_batches_is_no_damage() {
    let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(1));
    let dirs = open_both(&disk);
    let log = dirs[0].open_log(request("t", 0), 0).unwrap();
    let append =
        |log: &Log, batch, origin| log.append(vec![batch], AppendOptions { leader_epoch: 0, origin, now_ms: 0 });
    for base_sequence in 0..2 {
        let options = BatchOptions {
            producer_id: 7,
            producer_epoch: 0,
            base_sequence,
            transactional: true,
            ..Default::default()
        };
        append(&log, crate::bench::batch(options, 1, &[(Some("key"), Some("value"))]), Origin::Client).unwrap();
    }
    log.advance_start_offset(1, 2).unwrap();
    let future = dirs[1].begin_future(request("t", 0), Uuid([5; 16]), 0).unwrap();
    future.log().truncate_fully_and_start_at(1).unwrap();
    future.log().checkpoint(0).unwrap();
    copy(&log, future.log());
    future.log().inherit_state(&log);
    let moved = dirs[1].promote_future(&future, 1, request("t", 0), 0).unwrap();
    let abort = EndTxnMarker { committed: false, coordinator_epoch: 0 }.to_batch(7, 0, 1).unwrap();
    append(&moved, abort, Origin::Coordinator).unwrap();
    moved.checkpoint(0).unwrap();
    assert!(!moved.verify_indexes(1).unwrap(), "the index is right");
}
