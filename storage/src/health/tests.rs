use std::path::Path;

use super::*;
use crate::io::{OpenMode, sim::SimDisk};

const MIB: u64 = 1 << 20;

#[test]
fn the_reserve_is_the_smaller_limit() {
    let reserve = Reserve::default();
    let space = |total| Space { total, available: 0 };
    assert_eq!(reserve.on(space(1 << 40)), 1 << 30);
    assert_eq!(reserve.on(space(100 * MIB)), 5 * MIB);
    assert_eq!(Reserve { bytes: u64::MAX, percent: 200 }.on(space(u64::MAX)), u64::MAX / 100 * 100);
    assert_eq!(Reserve { bytes: 0, percent: 5 }.on(space(1 << 40)), 0);
    // The bytes appended between two checks are a small fraction of the reserve, except on tiny disks.
    assert_eq!(reserve.check_interval(space(1 << 40)), 16 * MIB);
    assert_eq!(reserve.check_interval(space(40 * MIB)), 40 * MIB / 100 * 5 / 8);
}

/// Fills and empties a 100 MiB disk with a 5 MiB reserve. While it fills, only appends trigger the space checks.
#[test]
fn space_runs_out_below_the_reserve_and_recovers_a_quarter_above_it() {
    let disk = SimDisk::new(1);
    disk.set_capacity(100 * MIB);
    disk.create_dir_all(Path::new("/d")).unwrap();
    let health = DirHealth::new(Arc::new(disk.clone()), Path::new("/d"), Reserve::default());
    let file = disk.open(Path::new("/d/log"), OpenMode::Create).unwrap();
    let chunk = vec![1; MIB as usize];
    let mut written = 0;
    while health.has_space() {
        file.write_at(&[io::IoSlice::new(&chunk)], written).unwrap();
        written += MIB;
        health.appended(MIB);
    }
    assert_eq!(written, 96 * MIB, "one step below 5 MiB");
    file.truncate(95 * MIB).unwrap();
    health.check_space().unwrap();
    assert!(!health.has_space(), "exactly the reserve is not enough to recover");
    file.truncate(93 * MIB).unwrap();
    assert!(!health.has_space(), "free space has not been checked yet");
    let space = health.check_space().unwrap();
    assert_eq!((health.has_space(), space.available), (true, 7 * MIB));
}

#[test]
fn a_failed_space_check_keeps_the_state() {
    let disk = SimDisk::new(1);
    let health = DirHealth::new(Arc::new(disk), Path::new("/missing"), Reserve::default());
    health.appended(1 << 40);
    assert!(health.has_space());
    health.check_space().unwrap_err();
}
