//! The figures of share partitions.

/// The state of one share partition on its leader.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct QueueStats {
    /// Unfinished records, including those in flight and delayed.
    pub depth: i64,
    pub in_flight: i64,
    pub delayed: i64,
    /// Records whose dead letters are not written yet.
    pub archiving: i64,
    pub(crate) dead_lettered: i64,
    /// Since when the oldest unfinished record has been due.
    pub(crate) oldest_ms: Option<i64>,
    pub(crate) is_full: bool,
    /// Whether waiting records fill the window.
    pub(crate) is_blocked: bool,
    /// Whether records wait because they cannot be read.
    pub(crate) has_unreadable: bool,
    /// The records that were recently deleted while unfinished.
    pub(crate) lost: u64,
}
