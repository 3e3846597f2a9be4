//! Limits crashes to those that page-cache durability must survive.

use super::machine::End;

/// The crashes since the cluster was last fully replicated. Page-cache durability holds while fewer than
/// `min.insync.replicas` (two) replicas lose their cache, and the controller must assume that a killed node has lost
/// it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Worn {
    /// Only clean shutdowns, if any.
    Not,
    /// Processes were killed.
    Killed,
    /// This node lost its page cache.
    Torn(i32),
}

impl Worn {
    /// Records a crash and returns the kind allowed, which may be milder than requested. Returns `None` if the node
    /// must not crash.
    pub fn bears(&mut self, id: i32, how: End) -> Option<End> {
        let (next, instead) = match (*self, how) {
            (Self::Torn(torn), _) if torn != id => return None,
            (Self::Torn(_), _) | (Self::Not, End::PowerCut) => (Self::Torn(id), how),
            (Self::Not | Self::Killed, _) => (Self::Killed, End::Kill),
        };
        *self = next;
        Some(instead)
    }
}
