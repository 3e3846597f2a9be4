//! A firewall rule that blocks one port of one node in one direction. Clients still reach the node.

use super::{Breakage, Target};
use crate::faults::network::{Action, Direction};
use crate::faults::testbed::Testbed;

#[derive(Debug, Clone, Copy)]
pub(super) struct BlockedPort {
    pub(super) port: u16,
    pub(super) direction: Direction,
    pub(super) action: Action,
    pub(super) target: Target,
}

impl Breakage for BlockedPort {
    fn apply(&mut self, testbed: &mut Testbed) -> anyhow::Result<i32> {
        let sick = self.target.find(testbed)?;
        testbed.network.block_port(sick, self.port, self.direction, self.action)?;
        Ok(sick)
    }

    fn repair(&mut self, testbed: &mut Testbed) -> anyhow::Result<()> {
        testbed.network.heal()
    }
}
