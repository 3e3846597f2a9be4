//! Counts how often logs begin or cease to skip the journal. A node's own counter starts again with each restart.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::machine::Machine;

#[derive(Default)]
pub(crate) struct RouteWatch {
    /// Each node's counter when it was last seen.
    seen: BTreeMap<i32, u64>,
    pub(crate) changes: u64,
}

impl RouteWatch {
    pub(crate) fn step(&mut self, machines: &[Arc<Machine>]) {
        for machine in machines {
            let Some((_, node)) = machine.node() else { continue };
            let count: u64 = node.directories.open().iter().map(|dir| dir.commit().route_changes()).sum();
            self.changes += count.saturating_sub(self.seen.insert(machine.id, count).unwrap_or(0));
        }
    }
}
