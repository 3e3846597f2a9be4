//! The settings for detecting silent nodes.

use std::time::Duration;

use goatq_controller::service::SilenceConfig;

use super::LiveConfig;

const TIMEOUT: &str = "node.silence.timeout.ms";

impl LiveConfig {
    /// Returns how this node detects silent nodes, if it does. The default timeout never shortens one that the operator
    /// has set.
    pub fn silence(&self) -> Option<SilenceConfig> {
        let is_set = |key: &str| self.settings().get(key).is_some();
        let precedes = |keys: [&str; 2]| is_set(TIMEOUT) || !keys.into_iter().any(is_set);
        let timeout = Duration::from_millis(self.setting_or_default(TIMEOUT));
        let fences = precedes(["broker.session.timeout.ms", "broker.heartbeat.interval.ms"]);
        let elects = precedes(["controller.quorum.election.timeout.ms", "controller.quorum.fetch.timeout.ms"]);
        (!timeout.is_zero()).then_some(SilenceConfig { timeout, fences, elects })
    }
}
