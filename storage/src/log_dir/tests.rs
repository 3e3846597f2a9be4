//! Tests of directory identity and discovery. The `log_dir` integration test covers the logs.

use std::io::IoSlice;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};

use super::*;
use crate::commit::group_commit::{NoListener, Syncable, WriteScope};
use crate::commit::journal::JournalLimits;
use crate::config::LogConfig;
use crate::io::block_on::block_on;
use crate::io::sim::SimDisk;
use crate::io::{DirectMode, Disk, OpenMode};
use crate::log::{AppendOptions, Origin};

const DIR: &str = "/data/logs";
const META: &str =
    "#\n#Sat Nov 21 11:48:22 UTC 2026\nnode.id=1\ndirectory.id=rGEy-fKaQXzR7Q-7pLFgkQ\nversion=1\ncluster.id=cluster\n";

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

fn open(disk: &SimDisk) -> Result<Arc<LogDir>, LogDirError> {
    LogDir::open(Arc::new(disk.clone()), Path::new(DIR), config())
}

fn write(disk: &SimDisk, name: &str, content: &str) {
    let path = Path::new(DIR).join(name);
    disk.create_dir_all(path.parent().unwrap()).unwrap();
    let file = disk.open(&path, OpenMode::Create).unwrap();
    file.truncate(0).unwrap();
    file.write_at(&[IoSlice::new(content.as_bytes())], 0).unwrap();
}

#[track_caller]
fn assert_rejected(disk: &SimDisk, advice: &str) {
    let error = open(disk).expect_err("opening should fail").to_string();
    assert!(error.contains(DIR) && error.contains(advice), "{error}");
}

#[test]
fn a_new_directory_gets_an_identity_that_survives_any_crash() {
    for seed in 0..100 {
        let disk = SimDisk::new(seed);
        let dir = open(&disk).unwrap();
        assert_eq!((dir.directory_id(), dir.last_shutdown()), (Uuid([7; 16]), LastShutdown::Unclean));
        let disk = disk.crash();
        let again = LogDirConfig { fresh_directory_id: Uuid([8; 16]), ..config() };
        let dir = LogDir::open(Arc::new(disk), Path::new(DIR), again).unwrap();
        assert_eq!(dir.directory_id(), Uuid([7; 16]), "seed {seed}");
    }
}

#[test]
fn one_process_at_a_time() {
    let disk = SimDisk::new(1);
    let dir = open(&disk).unwrap();
    assert_rejected(&disk, "stop that process");
    drop(dir);
    let _again = open(&disk).unwrap();
    open(&disk.restart()).unwrap();
}

#[test]
fn a_foreign_directory_is_rejected_with_advice() {
    let disk = SimDisk::new(1);
    write(&disk, "meta.properties", &META.replace("cluster.id=cluster", "cluster.id=other"));
    assert_rejected(&disk, "belongs to cluster other");
    write(&disk, "meta.properties", &META.replace("node.id=1", "node.id=2"));
    assert_rejected(&disk, "set node.id=2");
    write(&disk, "meta.properties", "version=1\n");
    assert_rejected(&disk, "has no node.id");
    disk.remove_file(&Path::new(DIR).join("meta.properties")).unwrap();
    disk.create_dir_all(&Path::new(DIR).join("orders-0")).unwrap();
    assert_rejected(&disk, "restore that file");
    assert!(LogDir::identity(&disk, Path::new(DIR)).unwrap().is_none());
    write(&disk, "meta.properties", META);
    open(&disk).unwrap();
    assert_eq!(LogDir::identity(&disk, Path::new(DIR)).unwrap().unwrap().node_id, 1);
}

#[test]
fn a_directory_without_an_id_of_its_own_gets_one() {
    let disk = SimDisk::new(1);
    write(&disk, "meta.properties", "version=1\nnode.id=1\ncluster.id=cluster\n");
    assert_eq!(open(&disk).unwrap().directory_id(), Uuid([7; 16]));
    let id = LogDir::identity(&disk, Path::new(DIR)).unwrap().unwrap().directory_id;
    assert_eq!(id, Some(Uuid([7; 16])));
}

#[test]
fn a_failed_directory_is_rejected_until_the_marker_is_removed() {
    let disk = SimDisk::new(1);
    let dir = open(&disk).unwrap();
    dir.health().poison("a sync failed: EIO");
    dir.commit().close();
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(dir.run(()));
    drop(dir);
    assert_rejected(&disk, "a sync failed: EIO");
    assert_rejected(&disk, "remove the file .goatq-poisoned");
    disk.remove_file(&Path::new(DIR).join(POISON_MARKER)).unwrap();
    open(&disk).unwrap();
    // An unreadable marker also counts.
    disk.create_dir_all(&Path::new(DIR).join(POISON_MARKER)).unwrap();
    assert_rejected(&disk, "Repair or replace");
}

#[test]
fn opens_a_directory_written_by_kafka() {
    let disk = SimDisk::new(1);
    write(&disk, "meta.properties", META);
    write(&disk, ".kafka_cleanshutdown", "{\"version\":0,\"brokerEpoch\":17}");
    write(&disk, "cleaner-offset-checkpoint", "");
    write(&disk, "recovery-point-offset-checkpoint", "0\n1\na.b-c_1 1 0\n");
    write(&disk, "bootstrap.checkpoint", "binary");
    write(&disk, "a.b-c_1-10/partition.metadata", "version: 0\ntopic_id: 5Bc7sS2lQZmaQVzSUcR8Zg");
    write(&disk, "a.b-c_1-9/partition.metadata", "damaged");
    write(&disk, "__cluster_metadata-0/00000000000000000000.log", "");
    write(&disk, "gone-0.6943267a3e7a4eb78a1c3ef58c70bc41-delete/00000000000000000000.log", "");
    write(&disk, "moved-0.6943267a3e7a4eb78a1c3ef58c70bc41-future/00000000000000000000.log", "");
    write(&disk, "lost+found/x", "");
    let dir = open(&disk).unwrap();
    assert_eq!(dir.directory_id().to_string(), "rGEy-fKaQXzR7Q-7pLFgkQ");
    assert_eq!(dir.last_shutdown(), LastShutdown::Clean { broker_epoch: Some(17) });
    let partition = |partition, id: Option<&str>| FoundPartition {
        topic: "a.b-c_1".to_owned(),
        partition,
        topic_id: id.map(|id| id.parse().unwrap()),
    };
    assert_eq!(dir.found(), [partition(9, None), partition(10, Some("5Bc7sS2lQZmaQVzSUcR8Zg"))]);
    dir.maintain(0).unwrap();
    let left: Vec<String> = disk.list(Path::new(DIR)).unwrap().into_iter().map(|entry| entry.name).collect();
    assert!(!left.iter().any(|name| name.ends_with("-delete")), "{left:?}");
    assert!(left.iter().any(|name| name.ends_with("-future")), "the future log must be left alone: {left:?}");
}

#[test]
fn a_clean_shutdown_marker_applies_to_one_startup() {
    for seed in 0..20 {
        let disk = SimDisk::new(seed);
        open(&disk).unwrap().close_clean(5, 0).unwrap();
        let clean = open(&disk).unwrap();
        assert_eq!(clean.last_shutdown(), LastShutdown::Clean { broker_epoch: Some(5) });
        let disk = disk.crash();
        let after = open(&disk).unwrap();
        assert_eq!(after.last_shutdown(), LastShutdown::Unclean, "seed {seed}");
        after.close_clean(-1, 0).unwrap();
        let disk = disk.crash();
        assert_eq!(open(&disk).unwrap().last_shutdown(), LastShutdown::Clean { broker_epoch: None });
    }
}

#[test]
fn a_directory_records_its_incarnations() {
    let disk = SimDisk::new(3);
    let first = open(&disk).unwrap();
    assert!(first.is_new() && first.incarnations().is_empty());
    first.record_incarnation(Uuid([1; 16])).unwrap();
    drop(first);
    let disk = disk.crash();
    let second = open(&disk).unwrap();
    assert!(!second.is_new());
    assert_eq!(second.incarnations(), [Uuid([1; 16])]);
    second.record_incarnation(Uuid([2; 16])).unwrap();
    drop(second);
    for incarnation in 3..100 {
        let next = open(&disk).unwrap();
        assert_eq!(next.incarnations().last(), Some(&Uuid([incarnation - 1; 16])));
        assert!(next.incarnations().len() <= 64);
        next.record_incarnation(Uuid([incarnation; 16])).unwrap();
    }
    write(&disk, ".goatq-lives", "nonsense");
    assert!(open(&disk).unwrap().incarnations().is_empty());
}

#[test]
fn a_failed_directory_gets_no_clean_shutdown_marker() {
    let disk = SimDisk::new(1);
    let dir = open(&disk).unwrap();
    dir.health().poison("a write failed");
    dir.close_clean(5, 0).unwrap_err();
    assert!(!disk.exists(&Path::new(DIR).join(clean_shutdown::FILE_NAME)).unwrap());
}

#[test]
fn uncheckpointed_bytes_are_bounded_across_logs() {
    let disk = SimDisk::new(1);
    let mut dir = open(&disk).unwrap();
    Arc::get_mut(&mut dir).unwrap().max_uncheckpointed_bytes = 10_000;
    let logs: Vec<Arc<Log>> = (0..10).map(|partition| dir.open_log(request(partition), 0).unwrap()).collect();
    let mut now_ms = 0;
    for round in 1..30 {
        for (index, log) in logs.iter().enumerate() {
            append(log, 100 * index * (round % 4));
        }
        now_ms += 10;
        dir.maintain(now_ms).unwrap();
        let uncheckpointed: u64 = logs.iter().map(|log| log.uncheckpointed_bytes()).sum();
        assert!(uncheckpointed <= 10_000, "{uncheckpointed} bytes in round {round}");
    }
    let never_checkpointed = logs.iter().filter(|log| log.recovery_point() == 0).count();
    assert!(
        (1..9).contains(&never_checkpointed),
        "logs with the most data are checkpointed first: {never_checkpointed}"
    );
}

#[test]
fn a_rename_that_fails_at_any_step_leaves_whole_logs_after_a_crash() {
    let steps = ["recovery-point", "log-start", "replication-offset", "t-0", "u-0", "t-1", "u-1", "nothing"];
    for (seed, step) in (0..80).zip(steps.into_iter().cycle()) {
        let disk = SimDisk::new(seed);
        let dir = open(&disk).unwrap();
        for partition in 0..2 {
            let log = dir.open_log(request(partition), 0).unwrap();
            (0..5).for_each(|_| append(&log, 100));
            log.checkpoint(0).unwrap();
            log.advance_start_offset(2, 5).unwrap();
            dir.set_high_watermarks([(log.name(), 5)].into_iter());
        }
        dir.checkpoint(0).unwrap();
        disk.inject(crate::io::sim::Fault::FailNames(step.to_owned()));
        let mut images = Vec::new();
        let renamed = dir.rename_logs(("t", "u"), &[0, 1], 0, |_| images.push(disk.crash_image()));
        assert_eq!(renamed.is_ok(), disk.pending_faults() == 1, "{step}: {renamed:?}");
        assert!(renamed.is_err() || dir.high_watermark("u", 1) == Some(5));
        for image in images.into_iter().chain([disk.crash()]) {
            let dir = open(&image).unwrap();
            for partition in 0..2 {
                let mut logs = ["t", "u"].map(|topic| {
                    let log = dir.open_log(LogRequest { topic: topic.to_owned(), ..request(partition) }, 0).unwrap();
                    (log.log_start_offset(), log.log_end_offset(), log.loss().is_some())
                });
                logs.sort_unstable();
                assert_eq!(logs, [(0, 0, false), (2, 5, false)], "seed {seed}, {step}");
            }
        }
    }
}

fn request(partition: i32) -> LogRequest {
    LogRequest {
        topic: "t".to_owned(),
        partition,
        topic_id: None,
        config: crate::config::LogConfig::default(),
        listener: Arc::new(crate::commit::group_commit::NoListener),
    }
}

fn append(log: &Log, size: usize) {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.push(NewRecord { value: Some(&vec![0; size]), ..NewRecord::default() }).unwrap();
    let options = AppendOptions { leader_epoch: 0, origin: Origin::Client, now_ms: 0 };
    log.append(vec![builder.build_batch().unwrap()], options).unwrap();
}

#[test]
fn retention_needs_few_reads_for_a_segment_that_ends_in_a_large_batch() {
    let disk = SimDisk::new(1);
    let dir = open(&disk).unwrap();
    let config = LogConfig { retention_bytes: 0, ..LogConfig::default() };
    let log = dir.open_log(LogRequest { config, topic_id: Some(Uuid([9; 16])), ..request(0) }, 0).unwrap();
    append(&log, 1_000_000);
    log.checkpoint(0).unwrap();
    let before = disk.counters().reads;
    assert_eq!(log.retain(0, 1).unwrap().segments, 1);
    let reads = disk.counters().reads - before;
    assert!((1..20).contains(&reads), "{reads} reads, each of which would queue at a busy disk");
}

#[test]
fn retention_outlasts_a_write_for_which_a_checkpoint_gives_up() {
    let journal = JournalLimits { slot_bytes: 1 << 20, patience: 1, ..JournalLimits::default() };
    let dir = LogDir::open(Arc::new(SimDisk::new(1)), Path::new(DIR), LogDirConfig { journal, ..config() }).unwrap();
    let config = LogConfig { segment_bytes: 1_000, ..LogConfig::default() };
    let log = dir.open_log(LogRequest { config, ..request(0) }, 0).unwrap();
    for _ in 0..2 {
        append(&log, 600);
        block_on(dir.commit().commit_round());
    }
    dir.maintain(0).unwrap();
    append(&log, 100);
    log.advance_start_offset(1, 1).unwrap();
    log.begin_write(WriteScope::All).unwrap().unwrap();
    assert_eq!(log.checkpoint(0).unwrap(), 0);
    let writing = Arc::downgrade(&log);
    let ticks = AtomicU64::new(0);
    let _reads = log.health().scheduler().run(Box::new(move || {
        let now = Duration::from_millis(100 * ticks.fetch_add(1, Ordering::Relaxed));
        if now == Duration::from_secs(2) {
            writing.upgrade().unwrap().complete_write(Ok(DirectMode::Plain)).unwrap();
        }
        now
    }));
    assert_eq!(log.retain(0, 1).unwrap().segments, 1);
}

#[test]
fn unwritten_unjournaled_data_is_not_durable() {
    let disk = SimDisk::new(1);
    let journal = JournalLimits { slot_bytes: 1 << 20, patience: 1, ..JournalLimits::default() };
    let dir = LogDir::open(Arc::new(disk), Path::new(DIR), LogDirConfig { journal, ..config() }).unwrap();
    let request = LogRequest {
        topic: "t".to_owned(),
        partition: 0,
        topic_id: None,
        config: LogConfig::default(),
        listener: Arc::new(NoListener),
    };
    let log = dir.open_log(request, 0).unwrap();
    let append = |size: usize| {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.push(NewRecord { value: Some(&vec![1; size]), ..NewRecord::default() }).unwrap();
        let options = AppendOptions { leader_epoch: 0, origin: Origin::Client, now_ms: 0 };
        log.append(vec![builder.build_batch().unwrap()], options).unwrap();
    };
    append(10);
    block_on(dir.commit().commit_round());
    dir.maintain(0).unwrap();
    append(1_000);
    let journaled = log.begin_sync().unwrap();
    assert_eq!(journaled.staged.len(), 1, "the journal is ready");
    log.complete_sync(&journaled);
    // A write of both journaled and unjournaled data fails with a full disk. It is retried while the next round starts.
    append(2_000);
    log.begin_write(WriteScope::All).unwrap().unwrap();
    append(3_000);
    log.complete_write(Err(io::ErrorKind::StorageFull.into())).unwrap_err();
    log.begin_write(WriteScope::Journaled).unwrap().unwrap();
    let next = log.begin_sync().unwrap();
    assert_eq!((next.staged.len(), next.end), (1, 1), "in-flight data is not durable until its write completes");
}

#[test]
fn maintenance_visits_a_log_only_while_it_has_work() {
    let dir = open(&SimDisk::new(1)).unwrap();
    let logs: Vec<_> = (0..20).map(|partition| dir.open_log(request(partition), 0).unwrap()).collect();
    let active_at = |now_ms| {
        for _ in 0..3 {
            dir.maintain(now_ms).unwrap();
        }
        dir.active_logs().len()
    };
    assert_eq!(active_at(0), 0);
    append(&logs[7], 10);
    block_on(dir.commit().commit_round());
    assert_eq!([active_at(1), active_at(100_000)], [1, 0], "active until its checkpoint");
    assert_eq!(dir.checkpoints.offsets("t-7").recovery_point, Some(1));
    logs[7].advance_start_offset(1, 1).unwrap();
    assert_eq!((active_at(100_000), logs[7].saved_start_offset()), (0, 1));
    assert_eq!(logs[7].retain(100_000, 1).unwrap().segments, 1);
    dir.checkpoint(100_000).unwrap();
    assert_eq!(active_at(100_000), 1, "active until its deleted segment is removed");
    logs[7].purge(i64::MAX).unwrap();
    assert_eq!(active_at(100_000), 0);
}

#[test]
fn staged_appends_leave_the_index_files_to_maintenance() {
    let disk = SimDisk::new(1);
    let journal = JournalLimits { direct_bytes: 4096, ..JournalLimits::default() };
    let dir = LogDir::open(Arc::new(disk.clone()), Path::new(DIR), LogDirConfig { journal, ..config() }).unwrap();
    let log = dir.open_log(request(0), 0).unwrap();
    let index = log.dir().join("00000000000000000000.index");
    let entries = || disk.open(&index, OpenMode::Read).map_or(0, |file| file.len().unwrap() / 8);
    for _ in 0..3 {
        (0..100).for_each(|_| append(&log, 5_000));
        block_on(dir.commit().commit_round());
    }
    assert_eq!(entries(), 0);
    log.upkeep();
    assert_eq!(entries(), 299);
}
