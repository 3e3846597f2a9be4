//! Lasting faults: one node stays half broken, and the cluster is checked while the fault lasts.
//!
//! - [`catalog`]: the faults by name. `ports` and `disks` inject them.
//! - `watch`: the checks on writes, leaders, probes and logs. `diagnosis`: the checks on doctor and status.
//! - `writes`: writes to partitions that the load leaves idle. [`thaw`]: thaws disks after a killed run.

pub mod catalog;
mod diagnosis;
mod disks;
mod ports;
pub mod thaw;
mod watch;
pub(super) mod writes;

use std::time::Duration;

use anyhow::{Context, ensure};

use super::row::Fault;
use super::test_node::TestNode;
use super::testbed::Testbed;

/// Every partition must take writes within this time after a fault begins. Leaders must not change after it.
pub const SETTLE_LIMIT: Duration = Duration::from_secs(15);
/// The port of the nodes' HTTP servers.
const HTTP_PORT: u16 = 9644;

/// Breaks a part of one node until it is repaired.
trait Breakage {
    /// Configures the nodes before they start.
    fn prepare(&mut self, _nodes: &mut [TestNode]) -> anyhow::Result<()> {
        Ok(())
    }

    /// Breaks a node and returns its id.
    fn apply(&mut self, testbed: &mut Testbed) -> anyhow::Result<i32>;

    /// Ends the fault. It is also called when the fault has ended or was never applied.
    fn repair(&mut self, testbed: &mut Testbed) -> anyhow::Result<()>;
}

/// The node that a fault is aimed at.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Target {
    /// The active controller.
    Active,
    /// A broker that leads a load partition and is not the active controller.
    Other,
}

impl Target {
    fn name(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Other => "other",
        }
    }

    fn find(self, testbed: &Testbed) -> anyhow::Result<i32> {
        let (controller, _) = testbed.controller()?;
        if self == Self::Active {
            return Ok(controller);
        }
        let leaders = (0..crate::traffic::PARTITIONS).map(|partition| testbed.leader(partition));
        let leaders = leaders.collect::<anyhow::Result<Vec<_>>>()?;
        leaders.into_iter().find(|leader| *leader != controller).context("the active controller leads every partition")
    }
}

/// Applies a breakage once, and watches the cluster for the plan's duration.
struct Lasting {
    breakage: Box<dyn Breakage>,
    summary: String,
}

impl Fault for Lasting {
    fn prepare(&mut self, nodes: &mut [TestNode]) -> anyhow::Result<()> {
        nodes.iter_mut().for_each(|node| node.settings.push(format!("http.listener={}:{HTTP_PORT}", node.address)));
        self.breakage.prepare(nodes)
    }

    fn inject(&mut self, testbed: &mut Testbed, _round: usize) -> anyhow::Result<String> {
        testbed.traffic.reset_gap();
        let sick = self.breakage.apply(testbed)?;
        let mut observed = watch::watch(testbed, sick)?;
        for node in &mut testbed.nodes {
            if !node.is_running() {
                observed.violations.push(format!("node {} exited", node.id));
            }
        }
        self.summary = format!("node {sick}: {observed}");
        ensure!(observed.violations.is_empty(), "while node {sick} was sick:\n  {}", observed.violations.join("\n  "));
        Ok(self.summary.clone())
    }

    fn heal(&mut self, testbed: &mut Testbed) -> anyhow::Result<()> {
        self.breakage.repair(testbed)
    }

    fn summary(&self) -> String {
        self.summary.clone()
    }
}
