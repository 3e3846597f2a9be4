//! The fault matrix.

use super::network::Kind;
use super::row::clocks::ClockJump;
use super::row::disks::{DiskFull, FailedDisk, Failure, SlowDisk};
use super::row::files::{BadDerivedFiles, WrongDisk};
use super::row::held_disk::HeldDisk;
use super::row::limits::{FileLimit, MemoryLimit, NoIoUring};
use super::row::members::Members;
use super::row::network_faults::{Blackhole, Flap, NetworkPartition, OneWay, Reset};
use super::row::power::{CrashImage, PowerCut};
use super::row::signals::{Kill, Pause, Stop};
use super::row::{Fault, clocks, disks, limits};
use super::volume;

/// A row of the fault matrix.
#[derive(Debug, Clone, Copy)]
pub struct Row {
    /// Its number.
    pub number: u8,
    /// A description of the fault.
    pub name: &'static str,
    /// Expectations beyond the common ones: no acknowledged record lost, no duplicates, identical replicas, clients
    /// recover, and writes resume within ten seconds of healing.
    pub expects: &'static str,
    /// How nodes are connected.
    pub network: Kind,
    /// Whether brokers and controllers run as separate processes.
    pub split: bool,
    /// The only durability with which the row runs, if it needs one.
    pub durability: Option<&'static str>,
    /// Checks that this machine can inject the fault.
    pub prerequisites: fn() -> anyhow::Result<()>,
    /// The fault.
    pub fault: fn() -> Box<dyn Fault>,
}

const fn row(number: u8, name: &'static str, expects: &'static str, fault: fn() -> Box<dyn Fault>) -> Row {
    Row {
        number,
        name,
        expects,
        network: Kind::Bridge,
        split: false,
        durability: None,
        prerequisites: || Ok(()),
        fault,
    }
}

/// All rows.
pub const ROWS: &[Row] = &[
    row(1, "kill -9: leader, follower, active controller, all", "", || Box::<Kill>::default()),
    row(2, "SIGTERM, rolling restart", "clean shutdowns", || Box::<Stop>::default()),
    row(3, "pause: 5, 14 and 60 s", "", || Box::<Pause>::default()),
    row(4, "partitions: isolated, ring, all", "", || Box::<NetworkPartition>::default()),
    row(5, "one-way partitions", "at most 3 quorum terms each", || Box::<OneWay>::default()),
    Row { network: Kind::Loopback, ..row(6, "blackholed address", "", || Box::<Blackhole>::default()) },
    row(7, "connections reset and refused", "", || Box::<Reset>::default()),
    row(10, "link flaps", "", || Box::<Flap>::default()),
    Row {
        prerequisites: volume::check_prerequisites,
        ..row(11, "power cuts: shutdown ioctl, ext4 and XFS", "", || Box::<PowerCut>::default())
    },
    Row {
        prerequisites: volume::check_prerequisites,
        ..row(12, "power cuts: images of running nodes", "", || Box::<CrashImage>::default())
    },
    Row {
        durability: Some("default"),
        prerequisites: volume::check_prerequisites,
        ..row(13, "power cuts: all nodes, one disk held back", "two nodes recover", || Box::<HeldDisk>::default())
    },
    Row {
        split: true,
        prerequisites: volume::check_prerequisites,
        ..row(14, "thin device exhausted: sync fails once", "the broker exits, leadership moves", || {
            Box::new(FailedDisk::new(Failure::Thin))
        })
    },
    Row {
        split: true,
        prerequisites: volume::check_prerequisites,
        ..row(15, "disk read errors", "", || Box::new(FailedDisk::new(Failure::Read)))
    },
    Row {
        prerequisites: volume::check_prerequisites,
        ..row(16, "disk full: one node, all nodes", "no process exits", || Box::<DiskFull>::default())
    },
    Row {
        split: true,
        prerequisites: volume::check_prerequisites,
        ..row(17, "write errors: file size limit", "the broker exits, leadership moves", || {
            Box::new(FailedDisk::new(Failure::Limit))
        })
    },
    Row {
        prerequisites: || volume::check_prerequisites().and_then(|()| disks::can_throttle()),
        ..row(18, "a slow disk: 256 KiB/s", "a stalled leader hands over within 30 s", || Box::<SlowDisk>::default())
    },
    row(20, "indexes and checkpoints missing, padded, stale", "", || Box::<BadDerivedFiles>::default()),
    Row {
        split: true,
        ..row(21, "disks swapped, empty, older", "swapped disks are rejected", || Box::<WrongDisk>::default())
    },
    Row {
        prerequisites: clocks::can_jump,
        ..row(22, "wall clock jumps: +1 hour, -1 hour, +1 day", "no election", || Box::<ClockJump>::default())
    },
    Row {
        prerequisites: limits::can_limit_memory,
        ..row(23, "192 MiB of memory, 500 slow consumers", "no process exits", || Box::<MemoryLimit>::default())
    },
    row(24, "512 open files, 1,000 connections", "no process exits", || Box::<FileLimit>::default()),
    Row {
        prerequisites: limits::can_refuse_calls,
        ..row(25, "no io_uring, with kill -9", "nodes log the fallback", || Box::<NoIoUring>::default())
    },
    row(28, "membership: brokers and voters added, removed, replaced", "one change at a time", || {
        Box::<Members>::default()
    }),
];

/// Looks up a row by number.
pub fn find_row(number: u8) -> Option<&'static Row> {
    ROWS.iter().find(|row| row.number == number)
}
