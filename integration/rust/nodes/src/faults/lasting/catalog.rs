//! The lasting faults, by name.

use std::path::Path;

use anyhow::ensure;

use super::disks::{DiskFault, SickDisk};
use super::ports::BlockedPort;
use super::{Breakage, Lasting, Target};
use crate::faults::campaign::{self, Outcome, Plan};
use crate::faults::network::{self, Action, Direction, Kind};
use crate::faults::test_node::{CONTROLLER_PORT, PORT};
use crate::faults::volume;

/// A lasting fault.
#[derive(Debug, Clone)]
pub struct LastingFault {
    /// The name that selects it.
    pub name: String,
    cause: Cause,
}

#[derive(Debug, Clone, Copy)]
enum Cause {
    Port(BlockedPort),
    /// The same, in a cluster with dedicated controllers.
    BrokerOnlyPort(BlockedPort),
    Disk(DiskFault),
}

impl LastingFault {
    /// Checks that this machine can inject the fault.
    ///
    /// # Errors
    /// Names the missing prerequisite.
    pub fn check_prerequisites(&self) -> anyhow::Result<()> {
        network::check_prerequisites()?;
        if matches!(self.cause, Cause::Disk(_)) { volume::check_prerequisites() } else { Ok(()) }
    }

    /// Whether the fault freezes a file system.
    pub fn freezes(&self) -> bool {
        matches!(self.cause, Cause::Disk(DiskFault::Stalled(_)))
    }

    /// Runs the fault in `folder`. The process must be in its own namespaces.
    ///
    /// # Errors
    /// Fails if setup fails. Later failures are reported in the outcome.
    pub fn run(&self, plan: &Plan, folder: &Path) -> anyhow::Result<Outcome> {
        let breakage: Box<dyn Breakage> = match self.cause {
            Cause::Port(port) | Cause::BrokerOnlyPort(port) => Box::new(port),
            Cause::Disk(fault) => Box::new(SickDisk::new(fault)),
        };
        let split = matches!(self.cause, Cause::BrokerOnlyPort(_));
        campaign::run_fault(Box::new(Lasting { breakage, summary: String::new() }), Kind::Bridge, split, plan, folder)
    }
}

/// Returns every lasting fault.
pub fn all() -> Vec<LastingFault> {
    let mut faults = Vec::new();
    let mut add = |name: &str, cause| faults.push(LastingFault { name: name.to_owned(), cause });
    for (listener, port) in [("controller", CONTROLLER_PORT), ("broker", PORT)] {
        for (way, direction) in [("in", Direction::Inbound), ("out", Direction::Outbound)] {
            for (verb, action) in [("drop", Action::Drop), ("reject", Action::Reject)] {
                for target in [Target::Active, Target::Other] {
                    let name = format!("{listener}-{way}-{verb}-{}", target.name());
                    add(&name, Cause::Port(BlockedPort { port, direction, action, target }));
                }
            }
        }
    }
    // Only the other brokers' probes find this, because the node polls for its metadata.
    let port = BlockedPort { port: PORT, direction: Direction::Inbound, action: Action::Drop, target: Target::Other };
    add("no-metadata", Cause::BrokerOnlyPort(port));
    for target in [Target::Active, Target::Other] {
        add(&format!("disk-stalled-{}", target.name()), Cause::Disk(DiskFault::Stalled(target)));
        add(&format!("disk-full-{}", target.name()), Cause::Disk(DiskFault::Full(target)));
    }
    add("disk-full-follower", Cause::Disk(DiskFault::FullFollower));
    add("disk-full-restart", Cause::Disk(DiskFault::FullRestart));
    add("disk-below-reserve", Cause::Disk(DiskFault::BelowReserve));
    add("disk-small", Cause::Disk(DiskFault::Small));
    add("disk-small-restart", Cause::Disk(DiskFault::SmallRestart));
    faults
}

/// Returns the faults that the patterns select, or all if there is no pattern. A fault's name selects that fault. Any
/// other pattern selects the faults whose names contain it.
///
/// # Errors
/// Fails if a pattern selects nothing.
pub fn select(patterns: &[String]) -> anyhow::Result<Vec<LastingFault>> {
    let mut faults = all();
    let names: Vec<_> = faults.iter().map(|fault| fault.name.clone()).collect();
    let selects = |pattern: &String, name: &String| {
        if names.contains(pattern) { name == pattern } else { name.contains(pattern) }
    };
    for pattern in patterns {
        let is_known = names.iter().any(|name| selects(pattern, name));
        ensure!(is_known, "no lasting fault matches '{pattern}'; the faults are {}", names.join(", "));
    }
    faults.retain(|fault| patterns.is_empty() || patterns.iter().any(|pattern| selects(pattern, &fault.name)));
    Ok(faults)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_select_by_name_or_by_part() {
        let names = |pattern: &str| -> anyhow::Result<Vec<String>> {
            Ok(select(&[pattern.to_owned()])?.into_iter().map(|fault| fault.name).collect())
        };
        assert_eq!(names("disk-small").unwrap(), ["disk-small"]);
        assert_eq!(names("restart").unwrap(), ["disk-full-restart", "disk-small-restart"]);
        assert!(names("disc").is_err());
    }
}
