//! The setting for comparing the nodes' clocks.

use super::LiveConfig;

impl LiveConfig {
    /// Returns `node.clock.skew.max.ms`, or `None` if this node does not compare its clock.
    pub fn max_clock_skew_ms(&self) -> Option<u64> {
        let config = self.current();
        let max_skew_ms: u64 = self.setting_or_default("node.clock.skew.max.ms");
        (max_skew_ms > 0 && !config.quorum.is_standalone(config.identity.node_id)).then_some(max_skew_ms)
    }
}
