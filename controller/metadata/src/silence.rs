//! The setting with which nodes detect each other's silence. The quorum has the rules.

use std::time::Duration;

/// How this node takes part in detecting silent nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SilenceConfig {
    /// `node.silence.timeout.ms`.
    pub timeout: Duration,
    /// Whether this node fences, and may be fenced, before the session timeout.
    pub fences: bool,
    /// Whether this node replaces the quorum leader, and may be replaced, before the election timeout.
    pub elects: bool,
}
