//! The journal holds segment files open until it has synced them, up to a limit.

use goatq_storage::commit::group_commit::CommitStats;

use super::*;
use crate::hooked_disk::HookedDisk;

fn limited(files: usize) -> LogDirConfig {
    let journal = JournalLimits { slot_bytes: 512 << 10, files, patience: 1, ..JournalLimits::default() };
    LogDirConfig { journal, ..config() }
}

/// Opens a directory with `partitions` logs.
fn with_logs(partitions: i32, config: LogDirConfig) -> (SimDisk, Arc<LogDir>) {
    let disk = SimDisk::new(1);
    let dir = LogDir::open(Arc::new(disk.clone()), Path::new(DIR), config).unwrap();
    for partition in 0..partitions {
        append(&dir.open_log(request("a", partition), 0).unwrap(), b"the names of a new log are synced");
    }
    (disk, dir)
}

/// Appends to the logs round-robin for ten rounds, committing each append before the next.
fn append_round_robin((_, dir): &(SimDisk, Arc<LogDir>)) -> CommitStats {
    let logs = &dir.logs();
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
        let run = tokio::spawn({
            let dir = dir.clone();
            async move { dir.run(()).await }
        });
        for round in 0..10 {
            for log in logs {
                append(log, b"x");
                while log.durable_end() < log.log_end_offset() {
                    tokio::task::yield_now().await;
                }
                // Give the disk time for many more syncs.
                for _ in 0..100 {
                    tokio::task::yield_now().await;
                }
            }
            dir.maintain(round).unwrap();
        }
        run.abort();
    });
    dir.commit().stats()
}

#[tokio::test]
async fn a_busy_round_or_an_old_slot_starts_the_journal_at_once() {
    for (partitions, journaled) in [(3, 0), (4, 4)] {
        let journal = JournalLimits { slot_bytes: 512 << 10, ..JournalLimits::default() };
        let (disk, dir) = with_logs(partitions, LogDirConfig { journal, ..config() });
        dir.commit().commit_round().await;
        for log in &dir.logs() {
            append(log, b"x");
        }
        dir.commit().commit_round().await;
        assert_eq!(dir.commit().stats().journaled, journaled);
        let recovered =
            LogDir::open(Arc::new(disk.crash_image()), Path::new(DIR), LogDirConfig { journal, ..config() }).unwrap();
        let log = recovered.open_log(request("a", 0), 0).unwrap();
        assert_eq!(log.log_end_offset(), 2);
        for _ in 0..2 {
            append(&log, b"x");
            recovered.commit().commit_round().await;
        }
        assert_eq!(recovered.commit().stats().journaled, journaled.min(1));
    }
}

#[test]
fn the_journal_is_freed_at_its_open_file_limit() {
    let stats = append_round_robin(&with_logs(20, limited(8)));
    // All commits are journaled except the first (no journal yet) and those while the only slot is being freed.
    assert!(stats.journaled >= 160, "{stats:?}");
    // After every six new files, the earlier ones are synced.
    assert!(stats.journal.checkpoints >= 23 && stats.journal.files <= 7 * stats.journal.checkpoints, "{stats:?}");
}

#[test]
fn more_logs_than_the_file_limit_still_use_the_journal() {
    let stats = append_round_robin(&with_logs(300, limited(171)));
    assert!(stats.journaled >= 2_400 && stats.journal.files > 1_500, "{stats:?}");
}

#[test]
fn a_raised_limit_saves_the_syncs_until_it_is_lowered() {
    let fixture = with_logs(
        20,
        LogDirConfig { journal: JournalLimits { slot_bytes: 1 << 20, ..limited(8).journal }, ..config() },
    );
    let dir = &fixture.1;
    let journal = dir.commit().journal().unwrap();
    journal.allow_files(28);
    let stats = append_round_robin(&fixture);
    assert_eq!((stats.journaled, stats.journal.files), (199, 0));
    let free = || tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(dir.commit().free_journal());
    assert_eq!(free(), 0);
    journal.allow_files(0);
    assert_eq!((free(), journal.stats().files), (1, 20), "the files are released without another append");
}

#[test]
fn a_replay_holds_no_more_files_open_than_the_limit() {
    let fixture = with_logs(100, limited(8));
    fixture.1.commit().journal().unwrap().allow_files(200);
    append_round_robin(&fixture);
    for crashed in [fixture.0.crash_image(), fixture.0.restart()] {
        let disk = HookedDisk::new(crashed, |_, _| {});
        let dir = LogDir::open(Arc::new(disk.clone()), Path::new(DIR), limited(8)).unwrap();
        // The slot file and the head file are open too.
        assert!((8..=10).contains(&disk.peak_open_files()), "{}", disk.peak_open_files());
        for partition in 0..100 {
            assert_eq!(dir.open_log(request("a", partition), 0).unwrap().log_end_offset(), 11);
        }
    }
}
