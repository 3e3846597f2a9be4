//! Chooses the kind, target, time and duration of faults from the seed.

use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;

use super::machine::{CrashKind, DiskMode};

/// Space reserved for the broker's internal writes (`log.dir.reserve.bytes`).
pub const RESERVE: u64 = 256 << 10;

/// Probability that a node crashes right after bit rot is injected.
const CRASH_AFTER_CORRUPTION: f64 = 0.7;

/// A fault to inject.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// A node crashes and restarts later.
    Crash(i32, CrashKind),
    /// All nodes crash at once.
    CrashAll(CrashKind),
    /// A node shuts down cleanly and restarts later.
    Stop(i32),
    /// Drops all traffic to and from a node, including client traffic.
    Isolate(i32),
    /// Drops the traffic between two nodes. Others can still reach both.
    Partition(i32, i32),
    /// Drops the traffic from one node to another.
    OneWay(i32, i32),
    /// Delays the traffic between two nodes.
    Hold(i32, i32),
    /// Delays all of a node's traffic, so that it appears paused.
    HoldAll(i32),
    /// The network is slow.
    Slow(Duration),
    /// Shifts a node's wall clock by this many milliseconds.
    ClockJump(i32, i64),
    /// Injects a disk fault on a node.
    Disk(i32, DiskFault),
}

/// A disk fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskFault {
    /// Only this many bytes are free.
    Full(u64),
    /// Syncs take this many steps, or hang if it is 0.
    Slow(u32),
    /// The next sync fails permanently, and the disk is replaced by an empty one.
    FailSync,
    /// The next write fails permanently.
    FailWrite,
    /// Bits flip in a sealed segment.
    BitRot,
}

/// A fault, and how long it lasts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Injection {
    /// The fault.
    pub fault: Fault,
    /// Its duration.
    pub duration: Duration,
}

/// Nodes that faults target more often.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Roles {
    /// The active controller.
    pub controller: Option<i32>,
    /// The leader of a load partition.
    pub leader: Option<i32>,
}

/// A family of faults. Each simulation enables only some: with all enabled, faults of one family would rarely overlap.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Family {
    Crashes,
    Network,
    Delays,
    Clocks,
    Disks,
}

impl Family {
    /// The relative weight of each family.
    const WEIGHTED: [(Self, u32); 5] =
        [(Self::Crashes, 7), (Self::Network, 5), (Self::Delays, 4), (Self::Clocks, 1), (Self::Disks, 4)];
    /// Probability that a family is enabled.
    const PRESENT: f64 = 0.7;

    /// Picks the families of a simulation, including at least one that causes failovers.
    fn draw(rng: &mut StdRng) -> Vec<(Self, u32)> {
        let mut drawn = Self::WEIGHTED.to_vec();
        drawn.retain(|_| rng.random_bool(Self::PRESENT));
        if !drawn.iter().any(|(family, _)| matches!(family, Self::Crashes | Self::Network | Self::Delays)) {
            drawn.push(Self::WEIGHTED[rng.random_range(0..3)]);
        }
        drawn
    }
}

/// The random fault generator.
#[derive(Debug)]
pub struct Nemesis {
    rng: StdRng,
    machines: i32,
    disks: DiskMode,
    families: Vec<(Family, u32)>,
    /// The node on which bit rot was just injected.
    corrupted: Option<i32>,
}

impl Nemesis {
    /// Creates the generator for one simulation.
    pub fn new(mut rng: StdRng, machines: i32, disks: DiskMode) -> Self {
        let families = Family::draw(&mut rng);
        Self { rng, machines, disks, families, corrupted: None }
    }

    /// Adds a machine to the possible targets.
    pub fn add_machine(&mut self) {
        self.machines += 1;
    }

    /// Picks the pause before the next fault.
    pub fn pause(&mut self) -> Duration {
        let longest = if self.rng.random_bool(0.25) { 3_000 } else { 900 };
        Duration::from_millis(self.rng.random_range(50..longest))
    }

    /// Picks the next fault.
    pub fn choose(&mut self, roles: Roles) -> Injection {
        let any = self.rng.random_range(1..=self.machines);
        let node = match self.rng.random_range(0..4) {
            0 => roles.controller.unwrap_or(any),
            1 => roles.leader.unwrap_or(any),
            _ => any,
        };
        let other = (node + self.rng.random_range(1..self.machines) - 1) % self.machines + 1;
        let corrupted = self.corrupted.take().filter(|_| self.rng.random_bool(CRASH_AFTER_CORRUPTION));
        let fault = match (corrupted, self.family()) {
            // Crash the node so that recovery runs into the corruption.
            (Some(corrupted), _) => {
                Fault::Crash(corrupted, if self.rng.random_bool(0.5) { CrashKind::Kill } else { CrashKind::PowerCut })
            }
            (None, Family::Crashes) => self.crash(node),
            (None, Family::Network) => self.partition(node, other),
            (None, Family::Delays) => self.delay(node, other),
            (None, Family::Clocks) => Fault::ClockJump(node, self.rng.random_range(-10_000_000..10_000_000)),
            (None, Family::Disks) => self.disk_fault(node),
        };
        if let Fault::Disk(target, DiskFault::BitRot) = fault {
            self.corrupted = Some(target);
        }
        let longest = if self.rng.random_bool(0.2) { 5_000 } else { 1_500 };
        Injection { fault, duration: Duration::from_millis(self.rng.random_range(20..longest)) }
    }

    fn family(&mut self) -> Family {
        let mut drawn = self.rng.random_range(0..self.families.iter().map(|(_, weight)| weight).sum());
        let found = self.families.iter().find(|(_, weight)| {
            let selected = drawn < *weight;
            drawn = drawn.saturating_sub(*weight);
            selected
        });
        found.map_or(Family::Crashes, |(family, _)| *family)
    }

    fn crash(&mut self, node: i32) -> Fault {
        match self.rng.random_range(0..7) {
            0..=1 => Fault::Crash(node, CrashKind::Kill),
            2..=4 => Fault::Crash(node, CrashKind::PowerCut),
            5 => Fault::CrashAll(CrashKind::PowerCut),
            _ => Fault::Stop(node),
        }
    }

    fn partition(&mut self, node: i32, other: i32) -> Fault {
        match self.rng.random_range(0..5) {
            0..=1 => Fault::Isolate(node),
            2 => Fault::Partition(node, other),
            _ => Fault::OneWay(node, other),
        }
    }

    fn delay(&mut self, node: i32, other: i32) -> Fault {
        match self.rng.random_range(0..4) {
            0 => Fault::Hold(node, other),
            1..=2 => Fault::HoldAll(node),
            _ => Fault::Slow(Duration::from_millis(self.rng.random_range(20..150))),
        }
    }

    fn disk_fault(&mut self, node: i32) -> Fault {
        match (self.disks, self.rng.random_range(0..4)) {
            (DiskMode::Failing, 0) => Fault::Disk(node, DiskFault::FailSync),
            (DiskMode::Failing, 1) => Fault::Disk(node, DiskFault::FailWrite),
            (DiskMode::Corrupting(target), 0..=1) => Fault::Disk(target, DiskFault::BitRot),
            (_, 0..=1) => Fault::Disk(node, DiskFault::Full(self.rng.random_range(0..2 * RESERVE))),
            (_, 2) => Fault::Disk(node, DiskFault::Slow(0)),
            _ => Fault::Disk(node, DiskFault::Slow(self.rng.random_range(2..40))),
        }
    }
}
