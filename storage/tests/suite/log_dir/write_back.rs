//! Runs commits and write-back together under a load that outgrows the memory and the journal.

use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Waker};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join;
use goatq_storage::config::Durability;
use goatq_storage::io::IoClass;
use goatq_storage::log_dir::JournalOptions;
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::*;
use crate::corruption::Corruption;
use crate::seeds;

const SLOT_BYTES: u64 = 1 << 20;
const SLOTS: u64 = 24;
const LOGS: i32 = 40;
const LINK: &str = "/data/.goatq-external-journal";

/// Opens the directory with its journal in `root`. `process` stands for the randomness of one start.
fn open_at(disk: &SimDisk, root: Option<&str>, process: u8) -> Result<Arc<LogDir>, String> {
    let journal = JournalLimits {
        slot_bytes: SLOT_BYTES as u32,
        late_bytes: 64 << 10,
        direct_bytes: 16 << 10,
        patience: 0,
        ..JournalLimits::default()
    };
    open_with_limits(disk, root, process, journal)
}

fn open_with_limits(
    disk: &SimDisk,
    root: Option<&str>,
    process: u8,
    journal: JournalLimits,
) -> Result<Arc<LogDir>, String> {
    let bytes = Some(SLOTS * u64::from(journal.slot_bytes));
    let journal_options = Some(JournalOptions { dir: root.map(PathBuf::from), log_dirs: 1, bytes });
    let config = LogDirConfig { journal, journal_options, fresh_directory_id: Uuid([process; 16]), ..config() };
    LogDir::open(Arc::new(disk.clone()), Path::new(DIR), config).map_err(|error| error.to_string())
}

fn open_all(dir: &LogDir) -> Vec<Arc<Log>> {
    let config = LogConfig { segment_bytes: 700_000, ..LogConfig::default() };
    let open = |partition| dir.open_log(LogRequest { config: config.clone(), ..request("t", partition) }, 0).unwrap();
    (0..LOGS).map(open).collect()
}

fn value(partition: usize, offset: i64) -> Vec<u8> {
    vec![(partition as i64 * 31 + offset) as u8; 6_000 + (offset as usize * 977 + partition) % 12_000]
}

fn assert_content(logs: &[Arc<Log>], acknowledged: &[i64], seed: u64) {
    for (partition, (log, end)) in logs.iter().zip(acknowledged).enumerate() {
        assert!(log.log_end_offset() >= *end, "seed {seed}: {log:?} lacks records below {end}");
        for offset in 0..*end {
            let read = log.read(offset, 1, i64::MAX, true).unwrap().load_now().unwrap().concat();
            let is_equal = read[..read.len() - 1].ends_with(&value(partition, offset));
            assert!(is_equal, "seed {seed}: offset {offset} of {log:?}");
        }
    }
}

#[test]
fn a_sustained_load_stays_within_its_limits_and_survives_crashes() {
    for seed in seeds::chosen(4) {
        let (mut rng, disk) = (StdRng::seed_from_u64(seed), SimDisk::new(seed));
        let (root, memory) = ((seed % 2 == 1).then_some("/fast"), if seed % 4 < 2 { 8 << 20 } else { 64 << 20 });
        disk.set_slowness(3);
        let dir = open_at(&disk, root, 7).unwrap();
        let (logs, journal) = (open_all(&dir), dir.commit().journal().unwrap());
        journal.allow_external();
        dir.commit().limit_staging(memory);
        let mut running = pin!(dir.run(()));
        let mut step = || assert!(running.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        let acknowledged = || Vec::from_iter(logs.iter().map(|log| log.durable_end()));
        let crashes = [0; 2].map(|_| rng.random_range(20..100));
        for round in 0..100 {
            logs.iter().enumerate().for_each(|(partition, log)| _ = append(log, &value(partition, round)));
            if crashes.contains(&round) {
                (0..rng.random_range(0..12)).for_each(|_| step());
                let recovered = open_at(&disk.crash_image(), root, 8).unwrap();
                assert_content(&open_all(&recovered), &acknowledged(), seed);
            }
            let is_committed = (0..10_000).any(|_| {
                step();
                logs.iter().all(|log| log.durable_end() > round)
            });
            assert!(is_committed && dir.commit().staged_bytes() < memory, "seed {seed}, round {round}");
            if round % 40 == 0 {
                dir.maintain(round).unwrap();
            }
        }
        assert_content(&logs, &acknowledged(), seed);
        let stats = dir.commit().stats();
        assert!(stats.journaled >= 98 * LOGS as u64, "seed {seed}: the journal ran full: {stats:?}");
        assert!((2..=6).contains(&stats.journal.checkpoints), "seed {seed}: {stats:?}");
        assert!(journal.size() > 8 * SLOT_BYTES && dir.resources().cache_bytes() > 0, "seed {seed}");
        for second in 0..650 {
            dir.maintain(100 + second).unwrap();
            (0..if second < 60 { 200 } else { 1 }).for_each(|_| step());
        }
        let idle = (dir.commit().staged_bytes(), dir.resources().cache_bytes(), journal.size());
        assert_eq!(idle, (0, 0, 8 * SLOT_BYTES), "seed {seed}");
        let recovered = open_at(&disk.crash_image(), root, 8).unwrap();
        let recovered = open_all(&recovered);
        assert!(recovered.iter().all(|log| log.loss().is_none()), "seed {seed}");
        assert_content(&recovered, &acknowledged(), seed);
    }
}

#[test]
fn logs_that_change_their_route_survive_crashes() {
    for seed in seeds::chosen(2) {
        let mut rng = StdRng::seed_from_u64(seed);
        let disk = SimDisk::new(seed);
        disk.set_slowness(3);
        let dir = open_at(&disk, None, 7).unwrap();
        let logs = open_all(&dir);
        let mut running = pin!(dir.run(()));
        let mut step = || assert!(running.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        for round in 0..30 {
            dir.commit().configure_bypass(Some(round % 6 < 4));
            logs.iter().enumerate().for_each(|(partition, log)| _ = append(log, &value(partition, round)));
            (0..rng.random_range(1..40)).for_each(|_| step());
            dir.commit().journal().unwrap().prepare().unwrap();
            if round % 7 == 6 {
                let acknowledged = Vec::from_iter(logs.iter().map(|log| log.durable_end()));
                assert_content(&open_all(&open_at(&disk.crash_image(), None, 8).unwrap()), &acknowledged, seed);
            }
        }
        (0..10_000).for_each(|_| step());
        assert!(logs.iter().all(|log| log.durable_end() == 30), "seed {seed}");
        assert!(dir.commit().route_changes() >= 4, "seed {seed}");
    }
}

/// Offers 8 MB/s to a disk of 10 MB/s, and then a tenth of that. Returns whether the disk was short of bandwidth.
fn shortage_under_load_and_after(root: Option<&str>) -> [bool; 2] {
    let disk = SimDisk::new(1);
    let dir = open_with_limits(&disk, root, 7, JournalLimits { patience: 0, ..JournalLimits::default() }).unwrap();
    dir.commit().journal().unwrap().allow_external();
    fill(&dir);
    let logs = Vec::from_iter((0..10).map(|partition| dir.open_log(request("u", partition), 0).unwrap()));
    disk.set_bandwidth(Some(10_000_000));
    let time_ms = Arc::new(AtomicU64::new(0));
    let clock_ms = time_ms.clone();
    let clock = move || Duration::from_millis(clock_ms.load(Ordering::Relaxed));
    let mut running = pin!(join(dir.run(()), dir.run_scheduler(Box::new(clock))));
    [4, 40].map(|interval_ms| {
        for ms in 0..7000 {
            let log = &logs[ms / interval_ms % logs.len()];
            if ms % interval_ms == 0 && log.log_end_offset() - log.durable_end() < 3 {
                append(log, &[7; 32_000]);
            }
            time_ms.fetch_add(1, Ordering::Relaxed);
            disk.advance(Duration::from_millis(1));
            for _ in 0..3 {
                assert!(running.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
            }
        }
        dir.commit().is_short_of_bandwidth()
    })
}

#[test]
fn small_commits_skip_a_journal_that_fills_their_disk() {
    assert_eq!(shortage_under_load_and_after(None), [true, false]);
    assert_eq!(shortage_under_load_and_after(Some("/fast")), [false, false]);
}

#[test]
fn evenly_loaded_logs_become_due_for_write_back_at_different_times() {
    let limits = JournalLimits { patience: 0, late_bytes: 128 << 10, ..JournalLimits::default() };
    let dir = open_with_limits(&SimDisk::new(1), None, 7, limits).unwrap();
    fill(&dir);
    let logs = Vec::from_iter((0..12).map(|partition| dir.open_log(request("u", partition), 0).unwrap()));
    let written = Vec::from_iter((0..64).map(|_| {
        logs.iter().for_each(|log| _ = append(log, &[7; 2048]));
        dir.commit().commit_round().now_or_never().unwrap();
        dir.commit().write_deferred().now_or_never().unwrap()
    }));
    assert_eq!(written.iter().sum::<usize>(), logs.len(), "{written:?}");
    assert!(written.iter().all(|logs| *logs <= 2) && written[..45] == [0; 45], "{written:?}");
}

#[test]
fn a_large_commit_does_not_wait_for_the_write_back_of_other_logs() {
    let disk = SimDisk::new(1);
    let dir = open_with_limits(&disk, None, 7, JournalLimits { patience: 0, ..JournalLimits::default() }).unwrap();
    fill(&dir);
    let logs = [0, 1, 2].map(|partition| dir.open_log(request("u", partition), 0).unwrap());
    let mut task = Context::from_waker(Waker::noop());
    // Each log becomes due with more than one piece.
    for log in &logs {
        for _ in 0..12 {
            append(log, &vec![7; 100_000]);
            dir.commit().commit_round().now_or_never().unwrap();
        }
    }
    disk.stall("/u-0/");
    let mut running = pin!(dir.run(()));
    let mut settle = || (0..100).for_each(|_| assert!(running.as_mut().poll(&mut task).is_pending()));
    settle();
    assert_eq!(dir.waiting_io(), 2, "two logs queue behind the first");
    append(&logs[2], &vec![7; 200_000]);
    settle();
    assert_eq!(logs[2].durable_end(), 13);
    assert!(logs[1].staged_bytes() > 1 << 20, "the other log keeps its place");
    disk.resume();
    settle();
    assert!(logs.iter().all(|log| log.staged_bytes() == 0));
}

#[test]
fn an_idle_log_returns_the_space_that_its_commits_allocated() {
    let disk = SimDisk::new(1);
    let dir = open_at(&disk, None, 7).unwrap();
    fill(&dir);
    let log = dir.open_log(request("u", 0), 0).unwrap();
    let available = || disk.space(Path::new(DIR)).unwrap().available;
    let before = available();
    dir.commit().configure_bypass(Some(true));
    append(&log, &[7; 10_000]);
    assert!(pin!(dir.commit().commit_round()).poll(&mut Context::from_waker(Waker::noop())).is_ready());
    assert!(before - available() > 64 << 10);
    (0..2).for_each(|_| _ = goatq_storage::commit::group_commit::Syncable::upkeep(&*log));
    assert!(before - available() <= 64 << 10);
}

#[test]
fn at_the_staging_limit_a_bulk_load_waits_and_a_light_one_passes() {
    let dir = open_at(&SimDisk::new(1), None, 7).unwrap();
    let logs = Vec::from_iter((0..10).map(|partition| dir.open_log(request("t", partition), 0).unwrap()));
    dir.commit().limit_staging(1 << 20);
    for _ in 0..3 {
        append(&logs[0], &vec![7; 500_000]);
    }
    assert!(dir.commit().staged_bytes() > 1 << 20, "an append has written to its segment");
    assert!(!logs[0].has_room(100) && !logs[9].has_room(500_000) && logs[9].has_room(100));
    let mut task = Context::from_waker(Waker::noop());
    let mut room = pin!(logs[0].wait_for_room(500_000));
    assert!(room.as_mut().poll(&mut task).is_pending());
    assert!(pin!(dir.commit().commit_round()).poll(&mut task).is_ready());
    assert!(room.poll(&mut task).is_ready());
}

#[test]
fn throttled_appends_are_written_once_in_the_background_and_one_read_gets_them_all() {
    let disk = SimDisk::new(1);
    let dir = open_at(&disk, None, 7).unwrap();
    fill(&dir);
    let config = LogConfig { durability: Durability::PageCache, ..LogConfig::default() };
    let log = dir.open_log(LogRequest { config, ..request("u", 0) }, 0).unwrap();
    // Every write seems to take 10 ms.
    let time_ms = AtomicU64::new(0);
    let clock = move || Duration::from_millis(time_ms.fetch_add(10, Ordering::Relaxed));
    let mut running = pin!(join(dir.run(()), dir.run_scheduler(Box::new(clock))));
    let mut step = || assert!(running.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    let frames = dir.commit().stats().journal.frames;
    append(&log, &value(0, 0));
    for offset in 1..600 {
        append(&log, &value(0, offset));
        assert_eq!(log.durable_end(), offset, "not acknowledged before it is written");
        step();
        assert_eq!((log.durable_end(), log.staged_bytes()), (offset + 1, 0));
    }
    assert_eq!(dir.commit().stats().journal.frames, frames);

    disk.set_uncached(100);
    let mut load = pin!(log.read(0, 64 << 20, i64::MAX, true).unwrap().scheduled(IoClass::Consumer).load());
    let chunks = (0..100).find_map(|_| {
        step();
        load.as_mut().now_or_never()
    });
    assert_eq!(chunks.unwrap().unwrap().concat().len() as u64, log.size());
    assert_eq!(dir.resources().read_counts().loaded_bytes, log.size());
    let restarted = open_at(&disk.restart(), None, 8).unwrap();
    assert_content(&[restarted.open_log(request("u", 0), 0).unwrap()], &[600], 1);
}

/// Returns a directory with ten records, of which nine are only in its journal, and the journal's folder.
fn with_external_journal(process: u8) -> (SimDisk, Arc<LogDir>, PathBuf) {
    let disk = SimDisk::new(1);
    let dir = open_at(&disk, Some("/fast"), process).unwrap();
    let journal = dir.commit().journal().unwrap().clone();
    journal.allow_external();
    fill(&dir);
    (disk, dir, journal.external_dir().unwrap().to_owned())
}

fn has_folders(disk: &SimDisk, root: &Path) -> bool {
    disk.list(root).unwrap().iter().any(|entry| entry.is_dir)
}

fn fill(dir: &LogDir) {
    let log = dir.open_log(request("t", 0), 0).unwrap();
    for offset in 0..10 {
        append(&log, b"x");
        commit(dir);
        if offset == 0 {
            dir.maintain(0).unwrap();
        }
    }
    assert!(log.staged_bytes() > 0);
}

/// Returns the log's end offset and whether it reports a loss.
fn reopen(disk: &SimDisk, root: Option<&str>) -> Result<(i64, bool), String> {
    let log = open_at(disk, root, 9)?.open_log(request("t", 0), 0).unwrap();
    Ok((log.log_end_offset(), log.loss().is_some()))
}

#[test]
fn an_external_journal_is_found_after_the_setting_or_its_mount_point_changes() {
    for root in [None, Some("/fast"), Some("/other"), Some("/moved")] {
        let (disk, _dir, _) = with_external_journal(7);
        let disk = disk.crash();
        let place = Path::new(root.filter(|root| *root == "/moved").unwrap_or("/fast"));
        if root == Some("/moved") {
            disk.rename(Path::new("/fast"), place).unwrap();
        }
        assert_eq!(reopen(&disk, root), Ok((10, false)), "{root:?}");
        assert!(!has_folders(&disk, place), "{root:?}");
        assert_eq!(reopen(&disk.crash(), None), Ok((10, false)), "{root:?}");
    }
}

#[test]
fn a_missing_or_foreign_journal_is_never_taken_for_an_empty_one() {
    for problem in ["is missing", "belongs to another"] {
        let (disk, _dir, folder) = with_external_journal(7);
        let disk = disk.crash();
        if problem == "is missing" {
            disk.remove_dir_all(Path::new("/fast")).unwrap();
        } else {
            let (other, _dir, foreign) = with_external_journal(8);
            let head = other.inspect(&foreign.join(".goatq-journal")).unwrap();
            goatq_storage::io::replace_file(&disk, &folder.join(".goatq-journal"), &head).unwrap();
        }
        for root in [Some("/fast"), None] {
            let error = reopen(&disk, root).unwrap_err();
            assert!(error.contains(problem) && error.contains(&format!("remove {LINK}")), "{error}");
        }
        disk.remove_file(Path::new(LINK)).unwrap();
        assert_eq!(reopen(&disk, Some("/fast")), Ok((1, true)));
    }
}

#[test]
fn damage_to_an_external_journal_matters_only_after_a_crash() {
    for name in [LINK, ".goatq-journal", ".goatq-journal-0"] {
        for (corruption, is_clean) in Corruption::all([66, 200]).flat_map(|kind| [(kind, false), (kind, true)]) {
            let (disk, dir, folder) = with_external_journal(7);
            if is_clean {
                dir.close_clean(-1, 0).unwrap();
            }
            let disk = disk.crash();
            corruption.apply(&disk, &folder.join(name));
            let (end, has_loss) = reopen(&disk, Some("/fast")).unwrap_or_else(|error| {
                assert!(!is_clean && error.contains(LINK), "{error}");
                disk.remove_file(Path::new(LINK)).unwrap();
                reopen(&disk, Some("/fast")).unwrap()
            });
            assert!(if is_clean { end == 10 && !has_loss } else { has_loss }, "{name} {corruption:?} {is_clean}");
        }
    }
}

#[test]
fn the_metadata_log_does_not_depend_on_a_journal_disk() {
    let (_disk, dir, _) = with_external_journal(7);
    let log = dir.open_log(request("__cluster_metadata", 0), 0).unwrap();
    append(&log, b"x");
    commit(&dir);
    assert_eq!((log.durable_end(), log.staged_bytes()), (1, 0));
}

#[test]
fn the_journal_stays_in_its_log_directory_until_the_format_level_allows_another() {
    let disk = SimDisk::new(1);
    let dir = open_at(&disk, Some("/fast"), 7).unwrap();
    fill(&dir);
    assert!(!has_folders(&disk, Path::new("/fast")) && !disk.exists(Path::new(LINK)).unwrap());
    assert_eq!(reopen(&disk.crash(), Some("/fast")), Ok((10, false)));
}

#[test]
fn a_grown_journal_replays_on_a_disk_that_another_program_has_filled() {
    let disk = SimDisk::new(1);
    let journal = JournalLimits { slot_bytes: 64 << 20, patience: 0, ..JournalLimits::default() };
    let open = |disk: &SimDisk| {
        LogDir::open(Arc::new(disk.clone()), Path::new(DIR), LogDirConfig { journal, ..config() }).unwrap()
    };
    let dir = open(&disk);
    let log = dir.open_log(request("t", 0), 0).unwrap();
    for _ in 0..10 {
        append(&log, &vec![1; 100_000]);
        commit(&dir);
        dir.commit().journal().unwrap().prepare().unwrap();
    }
    assert!(log.staged_bytes() > 900_000);
    let disk = disk.restart();
    disk.set_capacity(disk.used());
    assert_eq!(open(&disk).open_log(request("t", 0), 0).unwrap().log_end_offset(), 10);
}
