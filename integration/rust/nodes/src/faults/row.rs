//! Faults, one file for each family.

pub mod clocks;
pub mod disks;
pub mod files;
pub mod held_disk;
pub mod limits;
pub mod members;
pub mod network_faults;
pub mod power;
pub mod signals;

use super::test_node::TestNode;
use super::testbed::Testbed;

/// A fault that is injected repeatedly.
pub trait Fault {
    /// Configures the nodes before they start.
    ///
    /// # Errors
    /// Fails if a prerequisite is missing.
    fn prepare(&mut self, nodes: &mut [TestNode]) -> anyhow::Result<()> {
        let _ = nodes;
        Ok(())
    }

    /// Injects the fault for `round`, holds it and returns its description.
    ///
    /// # Errors
    /// Fails if the fault cannot be injected or has a forbidden effect.
    fn inject(&mut self, testbed: &mut Testbed, round: usize) -> anyhow::Result<String>;

    /// Ends the fault. Writes must resume within ten seconds of this call, or of a later `mark_healed`.
    ///
    /// # Errors
    /// Fails if the fault cannot be removed or has a forbidden effect.
    fn heal(&mut self, testbed: &mut Testbed) -> anyhow::Result<()>;

    /// Runs fault-specific checks once the cluster has recovered.
    ///
    /// # Errors
    /// Fails if a check does.
    fn verify(&mut self, testbed: &mut Testbed) -> anyhow::Result<()> {
        let _ = testbed;
        Ok(())
    }

    /// Describes what the fault measured.
    fn summary(&self) -> String {
        String::new()
    }
}
