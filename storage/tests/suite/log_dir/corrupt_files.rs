//! Tests of corruption in the files of a log directory.

use super::*;
use crate::corruption::Corruption;

fn try_open(disk: &SimDisk) -> Result<(Arc<LogDir>, Arc<Log>), String> {
    let journal = JournalLimits { slot_bytes: 64 << 10, patience: 1, ..JournalLimits::default() };
    let dir = LogDir::open(Arc::new(disk.clone()), Path::new(DIR), LogDirConfig { journal, ..config() });
    let dir = dir.map_err(|error| error.to_string())?;
    for found in dir.found() {
        dir.correct_topic_id(found, request("t", 0).topic_id);
    }
    let log = dir.open_log(request("t", 0), 0).unwrap();
    Ok((dir, log))
}

/// Returns a directory whose log has offsets 1 to 9. The last ones are only in the journal.
fn journaled() -> (SimDisk, Arc<LogDir>) {
    let disk = SimDisk::new(1);
    let (dir, log) = try_open(&disk).unwrap();
    dir.record_incarnation(Uuid([3; 16])).unwrap();
    for offset in 0..10 {
        append(&log, b"x");
        commit(&dir);
        if offset == 2 {
            log.advance_start_offset(1, 3).unwrap();
            dir.set_high_watermarks([("t-0", 3)].into_iter());
            dir.maintain(60_000).unwrap();
        }
    }
    assert!(log.staged_bytes() > 0);
    (disk, dir)
}

#[test]
fn no_corrupt_directory_file_loses_a_record() {
    for name in [
        "recovery-point-offset-checkpoint",
        "log-start-offset-checkpoint",
        "cleaner-offset-checkpoint",
        "replication-offset-checkpoint",
        "meta.properties",
        "t-0/partition.metadata",
        ".goatq-journal",
        ".goatq-journal-0",
        ".goatq-lives",
    ] {
        for (corruption, is_running) in Corruption::all([66, 200]).flat_map(|kind| [(kind, false), (kind, true)]) {
            let case = format!("{name} {corruption:?}, running: {is_running}");
            let (disk, dir) = journaled();
            let path = Path::new(DIR).join(name);
            if is_running {
                corruption.apply(&disk, &path);
            }
            dir.close_clean(-1, 0).unwrap();
            let disk = disk.restart();
            disk.clear_faults();
            if !is_running {
                corruption.apply(&disk, &path);
            }
            match try_open(&disk) {
                Ok((_dir, log)) => {
                    assert_eq!((log.log_end_offset(), log.loss()), (10, None), "{case}");
                    let is_start_lost = name.starts_with("log-start") && !is_running;
                    assert_eq!(log.log_start_offset(), i64::from(!is_start_lost), "{case}");
                }
                Err(error) => assert!(!is_running && error.contains("write it again"), "{case}: {error}"),
            }
        }
    }
}

#[test]
fn a_journal_that_is_corrupt_after_a_crash_is_reported() {
    for name in [".goatq-journal", ".goatq-journal-0"] {
        for corruption in Corruption::all([66, 8 * 100, 8 * 4_200]) {
            let (disk, _dir) = journaled();
            let disk = disk.crash();
            corruption.apply(&disk, &Path::new(DIR).join(name));
            let (_dir, log) = try_open(&disk).unwrap_or_else(|error| {
                assert!(error.contains(name) && error.contains("move .goatq-journal to"), "{error}");
                disk.remove_file(&Path::new(DIR).join(".goatq-journal")).unwrap();
                try_open(&disk).unwrap()
            });
            assert!(log.loss().is_some(), "{name} {corruption:?}");
        }
    }
    let (disk, _dir) = journaled();
    let (_dir, log) = try_open(&disk.crash()).unwrap();
    assert_eq!((log.log_end_offset(), log.loss()), (10, None));
}

#[test]
fn a_journal_that_is_missing_as_a_whole_after_a_crash_is_reported_once() {
    let (disk, _dir) = journaled();
    let disk = disk.crash();
    for file in disk.list(Path::new(DIR)).unwrap().iter().filter(|file| file.name.starts_with(".goatq-journal")) {
        disk.remove_file(&Path::new(DIR).join(&file.name)).unwrap();
    }
    let (_dir, log) = try_open(&disk).unwrap();
    assert!(log.loss().is_some());
    log.forget_loss().unwrap();
    assert_eq!(try_open(&disk.crash()).unwrap().1.loss(), None);
}
