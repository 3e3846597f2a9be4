//! Tests with a full or nearly full disk.

use std::{path::Path, sync::Arc};

use goatq_storage::commit::journal::JournalLimits;
use goatq_storage::config::{Durability, LogConfig};
use goatq_storage::error::AppendError;
use goatq_storage::io::Disk;
use goatq_storage::io::sim::SimDisk;
use goatq_storage::log::{Log, Origin};
use goatq_storage::log_dir::{LogDir, LogDirConfig, LogRequest};

use super::{DIR, append, append_as, commit, config, open, request};
use crate::bench::wait;

const MIB: u64 = 1 << 20;

/// Appends until space runs out, and returns the number of successful appends.
fn append_until_full(log: &Log, origin: Origin) -> i64 {
    let mut appended = 0;
    let rejection = loop {
        match append_as(log, &[1; 100_000], origin) {
            Ok(_) => appended += 1,
            Err(error) => break error,
        }
    };
    assert!(matches!(rejection, AppendError::OutOfSpace), "{rejection}");
    appended
}

#[test]
fn below_the_reserve_clients_are_refused_and_coordinators_are_not() {
    let disk = SimDisk::new(1);
    disk.set_capacity(40 * MIB);
    let dir = open(&disk);
    let log = dir.open_log(request("t", 0), 0).unwrap();
    let appended = append_until_full(&log, Origin::Client);
    let free = disk.space(Path::new(DIR)).unwrap().available;
    assert!((MIB..2 * MIB).contains(&free), "{free} of the 2 MiB are left");
    append_as(&log, b"offsets", Origin::Coordinator).unwrap();
    assert_eq!(commit(&dir), 1);
    assert_eq!(log.durable_end(), appended + 1);
    // Once space is freed, the directory recovers automatically.
    disk.set_capacity(60 * MIB);
    dir.maintain(0).unwrap();
    append(&log, b"x");
    assert!(!dir.health().is_poisoned());
}

/// Opens a log, optionally with preallocated segments.
fn open_log(dir: &LogDir, preallocate: bool, durability: Durability) -> Arc<Log> {
    let config = LogConfig { segment_bytes: 1 << 20, preallocate, durability, ..LogConfig::default() };
    dir.open_log(LogRequest { config, ..request("t", 0) }, 0).unwrap()
}

/// Returns whether a full disk accepts an append to a log that is new, truncated, or reopened after a kill.
fn accepted_when_full(preallocate: bool, durability: Durability) -> [bool; 3] {
    let disk = SimDisk::new(1);
    let dir = open(&disk);
    let log = open_log(&dir, preallocate, durability);
    let value = [1; 100_000];
    let accepts = |disk: &SimDisk, dir: &LogDir, log: &Log| {
        disk.set_capacity(disk.used());
        let appended = append_as(log, &value, Origin::Coordinator);
        commit(dir);
        // Journaled data needs space when it is written to its segment. There is no space for the checkpoint's own
        // files.
        let _ = dir.checkpoint(0);
        let written = log.staged_bytes() == 0;
        disk.set_capacity(64 * MIB);
        assert!(!dir.health().is_poisoned());
        appended.is_ok() && written
    };
    append(&log, b"x");
    append(&log, b"y");
    commit(&dir);
    let new = accepts(&disk, &dir, &log);
    log.truncate_to(1).unwrap();
    let truncated = accepts(&disk, &dir, &log);
    drop((dir, log));
    let disk = disk.restart();
    let dir = open(&disk);
    let log = open_log(&dir, preallocate, durability);
    [new, truncated, accepts(&disk, &dir, &log)]
}

#[test]
fn a_log_works_when_preallocation_fails() {
    let disk = SimDisk::new(1);
    let dir = open(&disk);
    disk.set_capacity(disk.used() + MIB / 2);
    let log = open_log(&dir, true, Durability::PageCache);
    append(&log, b"x");
    log.truncate_fully_and_start_at(7).unwrap();
    assert_eq!(append(&log, b"y"), 7);
    log.truncate_to(7).unwrap();
    assert_eq!(append(&log, b"z"), 7);
    let accepted = append_until_full(&log, Origin::Coordinator);
    assert!((1..6).contains(&accepted), "{accepted}");
    assert!(!dir.health().is_poisoned());
}

#[test]
fn preallocated_space_is_usable_on_a_full_disk() {
    for durability in [Durability::PageCache, Durability::Fsync] {
        assert_eq!(accepted_when_full(true, durability), [true; 3], "{durability:?}");
        assert_eq!(accepted_when_full(false, durability), [false; 3], "{durability:?}");
    }
}

/// The index entries of the kept batches are still in memory. With 600 batches the disk filled up before the first ones
/// were written.
#[test]
fn truncation_needs_no_space_for_index_entries() {
    for (batches, is_full_throughout) in [(20, false), (600, true)] {
        let disk = SimDisk::new(1);
        let dir = open(&disk);
        let durability = Durability::PageCache;
        let config = LogConfig { segment_bytes: 1 << 20, preallocate: true, durability, ..LogConfig::default() };
        let request =
            || LogRequest { config: LogConfig { index_interval_bytes: 1, ..config.clone() }, ..request("t", 0) };
        let log = dir.open_log(request(), 0).unwrap();
        if is_full_throughout {
            disk.set_capacity(0);
        }
        (0..batches).for_each(|offset| assert_eq!(append_as(&log, b"x", Origin::Coordinator).unwrap(), offset));
        disk.set_capacity(0);
        log.truncate_to(batches - 3).unwrap();
        assert!(!dir.health().is_poisoned());
        // Each record's timestamp is its offset.
        let assert_indexed = |log: &Log| {
            assert_eq!(log.log_end_offset(), batches - 3);
            let found = wait(log.offset_for_timestamp(batches - 4)).unwrap();
            assert_eq!(found.map(|found| found.offset), Some(batches - 4));
        };
        assert_indexed(&log);
        disk.set_capacity(64 * MIB);
        assert_indexed(&open(&disk.crash()).open_log(request(), 0).unwrap());
    }
}

/// Records that are only in the journal are followed by records for which the segment has no space.
#[test]
fn the_journal_keeps_data_that_a_full_disk_kept_from_its_segment() {
    let disk = SimDisk::new(1);
    let journal = JournalLimits {
        slot_bytes: 64 << 10,
        slots: 2,
        file_bytes: 32 << 10,
        direct_bytes: 4 << 10,
        patience: 0,
        ..JournalLimits::default()
    };
    let dir = LogDir::open(Arc::new(disk.clone()), Path::new(DIR), LogDirConfig { journal, ..config() }).unwrap();
    let (log, other) = (
        dir.open_log(request("t", 0), 0).unwrap(),
        dir.open_log(
            LogRequest {
                config: LogConfig { preallocate: true, segment_bytes: 1 << 20, ..LogConfig::default() },
                ..request("p", 0)
            },
            0,
        )
        .unwrap(),
    );
    append(&log, b"names are durable");
    append(&other, b"names are durable");
    commit(&dir);
    dir.maintain(0).unwrap();
    append(&log, &[1; 20_000]);
    commit(&dir);
    assert_eq!(log.durable_end(), 2, "acknowledged");
    disk.set_capacity(disk.used());
    append_as(&log, &[2; 40_000], Origin::Coordinator).unwrap();
    commit(&dir);
    let free = || tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(dir.commit().free_journal());
    for _ in 0..12 {
        append_as(&other, &[3; 10_000], Origin::Coordinator).unwrap();
        commit(&dir);
        free();
    }
    disk.set_capacity(64 * MIB);
    drop((log, other, dir));
    let disk = disk.crash();
    let dir = open(&disk);
    let log = dir.open_log(request("t", 0), 0).unwrap();
    assert!(log.log_end_offset() >= 2, "an acknowledged record was lost: the log ends at {}", log.log_end_offset());
}
