//! Tests of the logs in a directory: which state is persisted, and what survives a crash at any point.

mod corrupt_files;
mod damage;
mod deletion;
mod descriptors;
mod free_space;
mod journal_files;
mod jumps;
mod loss;
mod moves;
mod truncation;
mod write_back;

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use goatq_protocol::{
    Uuid,
    record::{Batch, BatchBuilder, BatchOptions, NewRecord},
};
use goatq_storage::commit::group_commit::NoListener;
use goatq_storage::commit::journal::JournalLimits;
use goatq_storage::config::{CacheLimits, LogConfig};
use goatq_storage::error::AppendError;
use goatq_storage::health::{POISON_MARKER, Reserve};
use goatq_storage::io::sim::SimDisk;
use goatq_storage::io::{Disk, OpenMode, default_disk};
use goatq_storage::log::{AppendOptions, Log, Origin};
use goatq_storage::log_dir::{LastShutdown, LogDir, LogDirConfig, LogRequest, MaintenanceError, OpenLogError};

use crate::hooked_disk;

const DIR: &str = "/data";

fn config() -> LogDirConfig {
    LogDirConfig {
        cluster_id: "cluster".to_owned(),
        node_id: 1,
        fresh_directory_id: Uuid([7; 16]),
        reserve: Reserve::default(),
        caches: CacheLimits::default(),
        recovery_threads: 1,
        journal: JournalLimits::default(),
        journal_options: None,
    }
}

fn open(disk: &SimDisk) -> Arc<LogDir> {
    LogDir::open(Arc::new(disk.clone()), Path::new(DIR), config()).unwrap()
}

fn request(topic: &str, partition: i32) -> LogRequest {
    LogRequest {
        topic: topic.to_owned(),
        partition,
        topic_id: Some(Uuid([9; 16])),
        config: LogConfig::default(),
        listener: Arc::new(NoListener),
    }
}

fn batch(timestamp: i64, value: &[u8]) -> Batch {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.push(NewRecord { timestamp, value: Some(value), ..NewRecord::default() }).unwrap();
    builder.build_batch().unwrap()
}

fn append_as(log: &Log, value: &[u8], origin: Origin) -> Result<i64, AppendError> {
    let options = AppendOptions { leader_epoch: 0, origin, now_ms: 0 };
    log.append(vec![batch(log.log_end_offset(), value)], options).map(|appended| appended.base_offset)
}

fn append(log: &Log, value: &[u8]) -> i64 {
    append_as(log, value, Origin::Client).unwrap()
}

/// Appends a record of an idempotent producer.
fn append_sequence(log: &Log, base_sequence: i32) -> Result<i64, AppendError> {
    let options = BatchOptions { producer_id: 7, producer_epoch: 0, base_sequence, ..BatchOptions::default() };
    let batch = crate::bench::batch(options, 1, &[(Some("key"), Some("value"))]);
    let options = AppendOptions { leader_epoch: 0, origin: Origin::Client, now_ms: 0 };
    log.append(vec![batch], options).map(|appended| appended.base_offset)
}

fn append_many(log: &Log, count: usize, value: &[u8]) {
    for _ in 0..count {
        append(log, value);
    }
}

fn commit(dir: &LogDir) -> usize {
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(dir.commit().commit_round())
}

fn names(disk: &SimDisk) -> Vec<String> {
    let entries = disk.list(Path::new(DIR)).unwrap();
    entries.into_iter().filter(|entry| entry.is_dir).map(|entry| entry.name).collect()
}

#[test]
fn logs_are_created_discovered_and_opened_once() {
    let disk = SimDisk::new(1);
    let dir = open(&disk);
    let opened = dir.open_logs(vec![request("a", 0), request("b", 3), request("a", 0), request("../x", 0)], 0);
    assert!(matches!(
        opened[..],
        [Ok(_), Ok(_), Err(OpenLogError::AlreadyOpen(_)), Err(OpenLogError::UnusableName(_))]
    ));
    assert!(matches!(dir.open_log(request("b", 3), 0), Err(OpenLogError::AlreadyOpen(_))));
    assert!(matches!(dir.open_log(request("a", -1), 0), Err(OpenLogError::UnusableName(_))));
    assert_eq!(dir.logs().len(), 2);
    assert_eq!(dir.log("b", 3).unwrap().name(), "b-3");
    let dir = open(&disk.crash());
    let found: Vec<_> = dir.found().iter().map(|found| (found.topic.as_str(), found.partition)).collect();
    assert_eq!(found, [("a", 0), ("b", 3)], "a created log survives any crash");
}

#[test]
fn checkpoints_that_are_due_at_once_are_spread_over_rounds() {
    let disk = SimDisk::new(1);
    let dir = open(&disk);
    let requests = (0..150).map(|partition| request("a", partition)).collect();
    let logs: Vec<_> = dir.open_logs(requests, 0).into_iter().map(Result::unwrap).collect();
    logs.iter().for_each(|log| append_many(log, 1, b"x"));
    commit(&dir);
    let checkpointed = || logs.iter().filter(|log| log.recovery_point() == 1).count();
    for expected in [64, 128, 150] {
        dir.maintain(60_000).unwrap();
        assert_eq!(checkpointed(), expected);
    }
    // All logs are due again in every round, and the longest-waiting ones go first.
    for round in 2..5 {
        logs.iter().for_each(|log| append_many(log, 1, b"x"));
        commit(&dir);
        dir.maintain(round * 60_000).unwrap();
    }
    assert_eq!(logs.iter().filter(|log| log.recovery_point() > 1).count(), 150);
}

#[test]
fn startup_after_a_clean_shutdown_does_not_scan_the_logs() {
    let disk = SimDisk::new(1);
    let dir = open(&disk);
    for partition in 0..10 {
        let log = dir.open_log(request("t", partition), 0).unwrap();
        append_many(&log, 300, &[1; 1_000]);
    }
    dir.close_clean(-1, 0).unwrap();
    drop(dir);
    let before = disk.counters();
    let dir = open(&disk);
    for partition in 0..10 {
        let log = dir.open_log(request("t", partition), 0).unwrap();
        assert_eq!((log.log_end_offset(), log.durable_end()), (300, 300));
    }
    let read = disk.counters().read_bytes - before.read_bytes;
    assert!(read < 400_000, "{read} bytes read of 3,000,000");
}

#[test]
fn crash_recovery_scans_only_past_the_recovery_point() {
    let disk = SimDisk::new(1);
    let dir = open(&disk);
    let log = dir.open_log(request("t", 0), 0).unwrap();
    append_many(&log, 500, &[1; 1_000]);
    dir.checkpoint(0).unwrap();
    append_many(&log, 10, &[2; 1_000]);
    commit(&dir);
    let disk = disk.crash();
    let dir = open(&disk);
    let log = dir.open_log(request("t", 0), 0).unwrap();
    assert_eq!(log.log_end_offset(), 510, "all of it was synced");
    let read = disk.counters().read_bytes;
    assert!(read < 100_000, "{read} bytes read of 510,000");
}

#[test]
fn the_log_start_offset_is_persisted() {
    for with_checkpoint in [true, false] {
        let disk = SimDisk::new(1);
        let dir = open(&disk);
        let log = dir.open_log(request("t", 0), 0).unwrap();
        append_many(&log, 10, b"x");
        commit(&dir);
        log.advance_start_offset(4, 10).unwrap();
        let saved = if with_checkpoint { dir.checkpoint(0) } else { dir.save_start_offset(log.name()) };
        saved.unwrap();
        assert_eq!(log.recovery_point() > 0, with_checkpoint);
        let log = open(&disk.crash()).open_log(request("t", 0), 0).unwrap();
        assert_eq!((log.log_start_offset(), log.log_end_offset()), (4, 10));
    }
}

#[test]
fn high_watermarks_are_persisted_and_deleted_with_their_logs() {
    let disk = SimDisk::new(1);
    let dir = open(&disk);
    dir.open_logs(vec![request("t", 0), request("t", 1)], 0);
    assert_eq!(dir.high_watermark("t", 0), None);
    dir.set_high_watermarks([("t-0", 4), ("t-1", 5), ("never-0", 6)].into_iter());
    dir.maintain(0).unwrap();
    let disk = disk.crash();
    let dir = open(&disk);
    let high_watermark = |dir: &LogDir, partition| dir.high_watermark("t", partition);
    assert_eq!(
        (high_watermark(&dir, 0), high_watermark(&dir, 1), dir.high_watermark("never", 0)),
        (Some(4), Some(5), None)
    );
    // A recreated log has no high watermark, regardless of what is still on disk.
    dir.open_logs(vec![request("t", 0), request("t", 1)], 0);
    dir.delete_logs(&[("t", 1)], 0, || Uuid([1; 16])).unwrap();
    dir.set_high_watermarks([("t-1", 5)].into_iter());
    dir.open_log(request("t", 1), 0).unwrap();
    let dir = open(&disk.crash());
    assert_eq!((high_watermark(&dir, 0), high_watermark(&dir, 1)), (Some(4), None));
}

#[test]
fn a_deleted_log_closes_immediately_and_is_removed_after_the_delay() {
    let disk = SimDisk::new(1);
    let dir = open(&disk);
    let log = dir.open_log(request("t", 0), 0).unwrap();
    append(&log, b"x");
    commit(&dir);
    dir.delete_logs(&[("t", 0), ("never", 1)], 1_000, || Uuid([0xab; 16])).unwrap();
    assert!(dir.log("t", 0).is_none());
    assert!(matches!(append_as(&log, b"x", Origin::Client), Err(AppendError::Closed)));
    assert_eq!(names(&disk.crash_image()), ["t-0.abababababababababababababababab-delete"], "durable");
    dir.maintain(60_999).unwrap();
    assert_eq!(names(&disk).len(), 1);
    dir.maintain(61_000).unwrap();
    assert_eq!(names(&disk), [""; 0]);
}

#[test]
fn deleted_logs_are_removed_gradually_unless_space_is_low() {
    for low_space in [false, true] {
        let disk = SimDisk::new(1);
        let dir = open(&disk);
        for partition in 0..40 {
            append(&dir.open_log(request("t", partition), 0).unwrap(), b"x");
        }
        commit(&dir);
        let all: Vec<(&str, i32)> = (0..40).map(|partition| ("t", partition)).collect();
        dir.delete_logs(&all, 0, || Uuid([1; 16])).unwrap();
        if low_space {
            disk.set_capacity(4096);
        }
        let mut left = Vec::new();
        while left.last() != Some(&0) {
            let maintained = dir.maintain(60_000);
            assert!(low_space || maintained.is_ok(), "{maintained:?}");
            left.push(names(&disk).len());
        }
        assert_eq!(left, if low_space { vec![0] } else { vec![24, 8, 0] });
    }
}

#[test]
fn a_log_that_was_never_opened_can_be_deleted() {
    let disk = SimDisk::new(1);
    let dir = open(&disk);
    dir.open_logs(vec![request("t", 0), request("t", 1)], 0);
    drop(dir);
    let disk = disk.crash();
    let dir = open(&disk);
    dir.delete_logs(&[("t", 1)], 0, || Uuid([1; 16])).unwrap();
    dir.maintain(0).unwrap();
    assert_eq!(names(&disk), ["t-0"]);
}

/// A recreated log must not inherit the recovery point of its predecessor.
#[test]
fn a_recreated_log_inherits_nothing_after_a_power_loss() {
    for seed in 0..300 {
        let disk = SimDisk::new(seed);
        let dir = open(&disk);
        let log = dir.open_log(request("t", 0), 0).unwrap();
        append_many(&log, 20, b"old");
        dir.checkpoint(0).unwrap();
        dir.delete_logs(&[("t", 0)], 0, || Uuid([1; 16])).unwrap();
        drop(log);
        let log = dir.open_log(request("t", 0), 0).unwrap();
        append_many(&log, 5, b"new");
        commit(&dir);
        append_many(&log, 5, b"lost");
        let dir = open(&disk.crash());
        let log = dir.open_log(request("t", 0), 0).unwrap();
        assert!((5..=10).contains(&log.log_end_offset()), "seed {seed}: {}", log.log_end_offset());
        assert_eq!(append(&log, b"next"), log.log_end_offset() - 1);
    }
}

#[test]
fn unrecovered_logs_are_not_marked_clean() {
    let disk = SimDisk::new(1);
    let dir = open(&disk);
    dir.open_logs(vec![request("t", 0), request("t", 1)], 0);
    let disk = disk.crash();
    let dir = open(&disk);
    dir.open_log(request("t", 0), 0).unwrap();
    dir.close_clean(-1, 0).unwrap();
    drop(dir);
    let dir = open(&disk);
    assert_eq!(dir.last_shutdown(), LastShutdown::Unclean);
    dir.open_logs(vec![request("t", 0), request("t", 1)], 0);
    dir.close_clean(-1, 0).unwrap();
    drop(dir);
    // After a clean shutdown, a log that is never opened stays clean.
    let dir = open(&disk);
    assert!(matches!(dir.last_shutdown(), LastShutdown::Clean { .. }));
    dir.close_clean(-1, 0).unwrap();
    drop(dir);
    assert!(matches!(open(&disk).last_shutdown(), LastShutdown::Clean { .. }));
}

#[test]
fn a_failed_sync_poisons_the_directory_permanently() {
    let disk = SimDisk::new(1);
    let dir = open(&disk);
    let (a, b) = (dir.open_log(request("a", 0), 0).unwrap(), dir.open_log(request("b", 0), 0).unwrap());
    append(&a, b"x");
    disk.inject(goatq_storage::io::sim::Fault::FailSync("a-0".to_owned()));
    assert_eq!(commit(&dir), 0);
    assert_eq!(a.durable_end(), 0);
    assert!(matches!(append_as(&b, b"x", Origin::Client), Err(AppendError::Poisoned)));
    assert!(matches!(dir.open_log(request("c", 0), 0), Err(OpenLogError::Poisoned)));
    assert!(dir.close_clean(-1, 0).is_err());
    drop(dir);
    let error = LogDir::open(Arc::new(disk.clone()), Path::new(DIR), config()).unwrap_err();
    assert!(error.to_string().contains(POISON_MARKER), "{error}");
}

#[test]
fn maintenance_continues_when_one_log_fails() {
    let disk = SimDisk::new(1);
    let dir = open(&disk);
    dir.open_logs(vec![request("a", 0), request("b", 0)], 0);
    append(&dir.log("a", 0).unwrap(), b"x");
    disk.inject(goatq_storage::io::sim::Fault::FailSync("a-0".to_owned()));
    let error = dir.checkpoint(0).unwrap_err();
    assert!(
        matches!(&error, MaintenanceError::Logs { failed } if failed.0.iter().any(|(name, _)| name == "a-0")),
        "{error}"
    );
}

/// Recovers logs after a kill, on the real disk with several threads. Every record must be present, and covered by the
/// next checkpoint.
#[test]
fn logs_are_recovered_and_checkpointed_in_parallel_on_the_real_disk() {
    let temp_dir = tempfile::tempdir().unwrap();
    let path: PathBuf = temp_dir.path().join("deep/er");
    let config = LogDirConfig { recovery_threads: 4, ..config() };
    let requests = || (0..20).map(|partition| request("t", partition)).collect::<Vec<_>>();
    {
        let dir = LogDir::open(default_disk(), &path, config.clone()).unwrap();
        for (index, log) in dir.open_logs(requests(), 0).into_iter().enumerate() {
            let log = log.unwrap();
            append_many(&log, index + 1, &[3; 500]);
        }
        assert_eq!(commit(&dir), 20);
        assert!(LogDir::open(default_disk(), &path, config.clone()).is_err(), "it is locked");
    }
    let dir = LogDir::open(default_disk(), &path, config).unwrap();
    assert_eq!(dir.found().len(), 20);
    for (index, log) in dir.open_logs(requests(), 0).into_iter().enumerate() {
        let log = log.unwrap();
        assert_eq!(log.log_end_offset(), index as i64 + 1);
        append(&log, b"y");
    }
    dir.checkpoint(1).unwrap();
    for partition in 0..20 {
        let log = dir.log("t", partition).unwrap();
        assert_eq!(log.recovery_point(), i64::from(partition) + 2);
    }
    dir.close_clean(3, 2).unwrap();
    assert!(dir.disk().open(&path.join(".kafka_cleanshutdown"), OpenMode::Read).is_ok());
}

/// External tools read the files of a running broker and treat zeros after the last batch as corruption. After a clean
/// shutdown, not even a power loss may bring the padding back.
#[test]
fn an_idle_log_has_no_padding() {
    for seed in 0..20 {
        let disk = SimDisk::new(seed);
        let journal = JournalLimits { patience: 0, ..JournalLimits::default() };
        let dir = LogDir::open(Arc::new(disk.clone()), Path::new(DIR), LogDirConfig { journal, ..config() }).unwrap();
        let log = dir.open_log(request("a", 0), 0).unwrap();
        append(&log, b"x");
        commit(&dir);
        dir.maintain(0).unwrap();
        let len = |disk: &SimDisk| {
            let files = disk.list(log.dir()).unwrap();
            files.iter().find(|entry| entry.name.ends_with(".log")).map(|entry| entry.len)
        };
        for round in 0..2 {
            append(&log, &[round; 200_000]);
            commit(&dir);
            assert_ne!(len(&disk), Some(log.size()), "whole blocks are written");
            dir.checkpoint(0).unwrap();
            dir.maintain(0).unwrap();
            assert_ne!(len(&disk), Some(log.size()), "the log is not idle yet");
            dir.maintain(0).unwrap();
            assert_eq!(len(&disk), Some(log.size()));
        }
        dir.close_clean(-1, 0).unwrap();
        assert_eq!(len(&disk.crash()), Some(log.size()), "seed {seed}");
    }
}

#[test]
fn a_recent_producer_with_old_timestamps_survives_a_crash() {
    const TEN_DAYS_MS: i64 = 864_000_000;
    let disk = SimDisk::new(1);
    let dir = open(&disk);
    let log = dir.open_log(request("t", 0), TEN_DAYS_MS).unwrap();
    let mut builder = BatchBuilder::new(BatchOptions {
        producer_id: 7,
        producer_epoch: 0,
        base_sequence: 0,
        ..BatchOptions::default()
    });
    builder.push(NewRecord { timestamp: 1, value: Some(b"of long ago"), ..NewRecord::default() }).unwrap();
    let options = AppendOptions { leader_epoch: 0, origin: Origin::Client, now_ms: TEN_DAYS_MS };
    log.append(vec![builder.build_batch().unwrap()], options).unwrap();
    commit(&dir);
    let dir = open(&disk.crash());
    let log = dir.open_log(request("t", 0), TEN_DAYS_MS).unwrap();
    assert_eq!(log.producers().len(), 1, "the producer may retry the batch");
}
