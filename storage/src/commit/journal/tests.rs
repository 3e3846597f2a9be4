//! Tests of the journal in isolation. The `crash`, `journal` and `group_commit_model` tests combine it with logs and
//! crashes.

use super::*;
use crate::io::OpenMode;
use crate::io::block_on::block_on;
use crate::io::sim::{Fault, SimDisk};

const DIR: &str = "/d";
const SEGMENT: &str = "00000000000000000000.log";
const LIMITS: JournalLimits = JournalLimits {
    slot_bytes: 8192,
    slots: 2,
    small_bytes: 1000,
    large_bytes: 2000,
    late_bytes: 0,
    direct_bytes: 0,
    file_bytes: usize::MAX,
    frame_bytes: 4096,
    files: 100,
    patience: 2,
};

fn disk_with_logs(names: &[&str]) -> SimDisk {
    let disk = SimDisk::new(1);
    for name in names {
        let dir = Path::new(DIR).join(name);
        disk.create_dir_all(&dir).unwrap();
        disk.open(&dir.join(SEGMENT), OpenMode::CreateNew).unwrap();
        disk.sync_dir(&dir).unwrap();
    }
    disk.sync_dir(Path::new(DIR)).unwrap();
    disk.sync_dir(Path::new("/")).unwrap();
    disk
}

fn open(disk: &SimDisk) -> (Arc<Journal>, Replayed) {
    Journal::open(Arc::new(disk.clone()), Path::new(DIR), LIMITS, false, 1).unwrap()
}

/// Opens a journal with the given number of slots.
fn ready(disk: &SimDisk, slots: usize) -> Arc<Journal> {
    let (journal, _) = open(disk);
    journal.missed(LIMITS.patience as usize);
    journal.prepare().unwrap();
    (1..slots).for_each(|_| block_on(journal.add_slot(None)).unwrap());
    journal
}

fn staged_write(disk: &SimDisk, name: &str, history: u64, position: u64, data: &[u8]) -> StagedWrite {
    let file = disk.open(&Path::new(DIR).join(name).join(SEGMENT), OpenMode::Write).unwrap();
    StagedWrite { name: name.into(), history, segment: 0, position, data: vec![Bytes::copy_from_slice(data)], file }
}

/// Writes one frame. Returns whether the journal accepted the data.
fn commit(journal: &Journal, staged_write: &StagedWrite) -> bool {
    let (routes, frame) = journal.admit(
        &[Offer { owner: 7, staged: std::slice::from_ref(staged_write), journaled_bytes: None }],
        BypassRoom::NONE,
    );
    let Some(frame) = frame else { return false };
    journal.complete_frame(block_on(frame.write()).unwrap());
    routes == [Route::Frame]
}

/// Returns the content of a log's segment after a power loss and a journal replay.
fn after_crash(disk: &SimDisk, name: &str) -> Vec<u8> {
    let disk = disk.crash_image();
    open(&disk);
    let file = disk.crash().open(&Path::new(DIR).join(name).join(SEGMENT), OpenMode::Read).unwrap();
    let mut content = vec![0; file.len().unwrap() as usize];
    file.read_at(&mut content, 0).unwrap();
    content
}

fn names(disk: &SimDisk) -> Vec<String> {
    let entries = disk.list(Path::new(DIR)).unwrap();
    entries.into_iter().map(|entry| entry.name).filter(|name| name.contains("goatq")).collect()
}

#[test]
fn the_journal_is_created_on_demand() {
    let disk = disk_with_logs(&["a-0"]);
    let (journal, replayed) = open(&disk);
    journal.missed(1);
    journal.prepare().unwrap();
    assert_eq!((names(&disk), journal.should_stage(500), replayed), (vec![], false, Replayed::default()));
    journal.missed(1);
    journal.prepare().unwrap();
    assert_eq!(names(&disk), [".goatq-has-journal", ".goatq-journal", ".goatq-journal-0"]);
    assert!(journal.should_stage(500) && journal.should_stage(2000) && !journal.should_stage(2001));
}

#[test]
fn data_lost_in_a_crash_is_replayed() {
    let disk = disk_with_logs(&["a-0", "b-0"]);
    let journal = ready(&disk, 1);
    assert!(commit(&journal, &staged_write(&disk, "a-0", 0, 0, b"first ")));
    assert!(commit(&journal, &staged_write(&disk, "a-0", 0, 6, b"second")));
    assert_eq!(after_crash(&disk, "a-0"), b"first second");
    assert_eq!(after_crash(&disk, "b-0"), b"");
    disk.remove_dir_all(&Path::new(DIR).join("a-0")).unwrap();
    assert_eq!(after_crash(&disk, "b-0"), b"", "a deleted log is skipped");
}

#[test]
fn stale_frames_in_a_reused_slot_are_ignored() {
    let disk = disk_with_logs(&["a-0", "b-0"]);
    let journal = ready(&disk, 2);
    for round in 0..20u8 {
        // Each frame is one page, so a slot holds two. When a slot is reused, its old second frame follows the new
        // first one.
        let data = [round; 10];
        assert!(commit(&journal, &staged_write(&disk, "a-0", 0, 0, &data)), "round {round}");
        assert_eq!(after_crash(&disk, "a-0"), data, "the newest wins");
        while let Some(due) = journal.due(Demand::default()) {
            journal.release(&due);
        }
    }
    // A new incarnation reuses the sequence numbers that the previous one had at the same positions.
    let disk = disk.restart();
    let journal = ready(&disk, 1);
    assert!(commit(&journal, &staged_write(&disk, "b-0", 0, 0, b"new")));
    assert_eq!((after_crash(&disk, "b-0"), after_crash(&disk, "a-0")), (b"new".to_vec(), [19; 10].to_vec()));
}

#[test]
fn an_invalidated_history_is_not_replayed() {
    let disk = disk_with_logs(&["a-0", "b-0"]);
    let journal = ready(&disk, 1);
    assert!(commit(&journal, &staged_write(&disk, "a-0", 3, 0, b"old")));
    assert!(commit(&journal, &staged_write(&disk, "b-0", 4, 0, b"kept")));
    journal.invalidate(["a-0"], 5).unwrap();
    assert_eq!((after_crash(&disk, "a-0"), after_crash(&disk, "b-0")), (b"".to_vec(), b"kept".to_vec()));
    let disk = disk_with_logs(&["a-0"]);
    let journal = ready(&disk, 1);
    journal.invalidate(["a-0"], 5).unwrap();
    // One round was in progress during the invalidation; the other started after it.
    assert!(commit(&journal, &staged_write(&disk, "a-0", 4, 0, b"old")));
    assert!(commit(&journal, &staged_write(&disk, "a-0", 5, 0, b"new")));
    assert_eq!(after_crash(&disk, "a-0"), b"new");
}

#[test]
fn invalidations_are_pruned_when_no_older_frame_remains() {
    let disk = disk_with_logs(&["a-0", "b-0"]);
    let journal = ready(&disk, 2);
    assert!(commit(&journal, &staged_write(&disk, "a-0", 1, 0, b"x")));
    journal.invalidate(["a-0"], 5).unwrap();
    for round in 0..8 {
        assert!(commit(&journal, &staged_write(&disk, "b-0", 4, round, b"y")));
        while let Some(due) = journal.due(Demand::default()) {
            journal.release(&due);
        }
        journal.invalidate(["b-0"], 2).unwrap();
    }
    let head = Head::read(&disk, Path::new(DIR)).unwrap().unwrap();
    assert_eq!(head.min_histories.into_iter().collect::<Vec<_>>(), [("b-0".to_owned(), 2)]);
}

#[test]
fn a_full_journal_takes_nothing_until_its_files_are_synced() {
    let disk = disk_with_logs(&["a-0"]);
    let journal = ready(&disk, 2);
    (0..4).for_each(|at| assert!(commit(&journal, &staged_write(&disk, "a-0", 0, at, b"x"))));
    assert!(!commit(&journal, &staged_write(&disk, "a-0", 0, 4, b"x")));
    let due = journal.due(Demand::default()).unwrap();
    assert_eq!((due.slots.len(), Vec::from_iter(due.files.keys()), journal.release(&due)), (2, vec![&7], 2));
    assert!(commit(&journal, &staged_write(&disk, "a-0", 0, 4, b"x")));
}

#[test]
fn a_clean_shutdown_by_any_program_empties_the_journal() {
    let disk = disk_with_logs(&["a-0"]);
    let journal = ready(&disk, 1);
    let bytes = staged_write(&disk, "a-0", 0, 0, b"bytes");
    bytes.file.write_at(&[io::IoSlice::new(b"bytes")], 0).unwrap();
    assert!(commit(&journal, &bytes));
    let crashed = disk.crash_image();
    journal.close().unwrap();
    assert!(!commit(&journal, &bytes), "no frames after close");
    let disk = disk.crash();
    assert_eq!(open(&disk).1, Replayed::default());
    assert_eq!(after_crash(&disk, "a-0"), b"bytes", "it was synced");
    let clean = Journal::open(Arc::new(crashed.clone()), Path::new(DIR), LIMITS, true, 1).unwrap();
    assert_eq!(clean.1, Replayed::default());
    assert_eq!(open(&crashed).1, Replayed::default());
}

#[test]
fn a_slot_gets_zeros_unless_the_rounds_wait_for_it() {
    for (logs, is_awaited) in [(2, false), (4, true)] {
        let disk = disk_with_logs(&["a-0"]);
        let (journal, _) = open(&disk);
        let writes_zeros = || {
            let before = disk.counters().written_bytes;
            journal.prepare().unwrap();
            disk.counters().written_bytes - before >= u64::from(LIMITS.slot_bytes)
        };
        journal.missed(logs);
        assert_eq!((journal.request_slot(), writes_zeros()), (is_awaited, !is_awaited));
        for position in 0..2 {
            assert!(!journal.request_slot());
            assert!(commit(&journal, &staged_write(&disk, "a-0", 0, position, b"x")));
        }
        assert!(journal.request_slot() && !writes_zeros() && !journal.request_slot());
    }
}

#[test]
fn a_corrupt_head_is_an_error() {
    let disk = disk_with_logs(&["a-0"]);
    ready(&disk, 1);
    disk.flip_bit(&Path::new(DIR).join(head::FILE_NAME), 3, 1).unwrap();
    let error = Journal::open(Arc::new(disk.restart()), Path::new(DIR), LIMITS, false, 1).unwrap_err();
    assert!(error.to_string().contains("Restore"), "{error}");
}

#[test]
fn removing_the_head_invalidates_all_frames() {
    let disk = disk_with_logs(&["a-0"]);
    let journal = ready(&disk, 2);
    // Frames take 4,096 bytes: the third one begins the second slot.
    (0..3).for_each(|_| assert!(commit(&journal, &staged_write(&disk, "a-0", 0, 0, b"old"))));
    let disk = disk.crash_image();
    disk.remove_file(&Path::new(DIR).join(head::FILE_NAME)).unwrap();
    let journal = ready(&disk, 1);
    assert!(commit(&journal, &staged_write(&disk, "a-0", 0, 0, b"new")));
    assert_eq!(after_crash(&disk, "a-0"), b"new");
}

#[test]
fn a_full_disk_results_in_a_smaller_journal() {
    let disk = disk_with_logs(&["a-0"]);
    disk.set_capacity(9000);
    let journal = ready(&disk, 1);
    assert!(!journal.is_ready());
    disk.set_capacity(1 << 20);
    disk.inject(Fault::FailNames("goatq-journal-0".to_owned()));
    assert!(journal.prepare().is_err());
    journal.missed(4);
    assert!(!journal.request_slot(), "rounds do not wait for a journal that cannot grow");
    journal.prepare().unwrap();
    assert!(commit(&journal, &staged_write(&disk, "a-0", 0, 0, b"x")));
}
