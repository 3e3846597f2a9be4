//! No broker serves, or is even registered, before its cluster has raised itself to the lowest served format level.
//!
//! Half of the runs form their cluster below that level.

use goatq_metadata::format::MIN_FORMAT_LEVEL;

use super::{Invariant, NodeView};

pub(crate) struct NothingBeforeMigration;

impl Invariant for NothingBeforeMigration {
    fn check(&mut self, nodes: &[NodeView]) -> Result<(), String> {
        for view in nodes {
            let image = view.node.controller.image();
            let level = image.features.format_level();
            let has_brokers = view.node.config.current().quorum.is_broker || image.brokers.iter().next().is_some();
            if level < MIN_FORMAT_LEVEL && has_brokers {
                return Err(format!("node {} is or knows a broker at format level {level}", view.id));
            }
        }
        Ok(())
    }
}
