//! Limits crashes to those that page-cache durability must survive.

use super::machine::CrashKind;

/// The crashes since the cluster was last fully replicated. Page-cache durability holds while fewer than
/// `min.insync.replicas` (two) replicas lose their cache, and the controller must assume that a killed node has lost
/// it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CrashBudget {
    /// Only clean shutdowns, if any.
    Unused,
    /// Processes were killed.
    Killed,
    /// This node lost its page cache.
    CacheLost(i32),
}

impl CrashBudget {
    /// Records a crash and returns the kind allowed, which may be milder than requested. Returns `None` if the node
    /// must not crash.
    pub fn allow(&mut self, id: i32, kind: CrashKind) -> Option<CrashKind> {
        let (next, allowed) = match (*self, kind) {
            (Self::CacheLost(lost), _) if lost != id => return None,
            (Self::CacheLost(_), _) | (Self::Unused, CrashKind::PowerCut) => (Self::CacheLost(id), kind),
            (Self::Unused | Self::Killed, _) => (Self::Killed, CrashKind::Kill),
        };
        *self = next;
        Some(allowed)
    }
}
