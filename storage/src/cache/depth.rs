//! Pure logic that sizes a log's tail cache from its readers' lag.
//!
//! Caught-up consumers read only the latest data. Caching more than they need wastes memory, and makes appends land in
//! memory that is cold in the CPU caches or not yet faulted in.

/// The minimum size in bytes, so that a consumer that pauses briefly still hits the cache.
const LEAST: u64 = 4 << 20;

/// The target size as a multiple of the largest reader lag.
const SLACK: u64 = 2;

/// The target is recomputed each time this multiple of it has been appended.
const LOOKS: u64 = 8;

/// Tracks reader lag and derives the target size of the tail cache.
#[derive(Debug)]
pub(super) struct Depth {
    kept: u64,
    /// The largest reader lag since the target was last recomputed, in bytes.
    max_lag: u64,
    /// The bytes appended since then.
    appended: u64,
}

impl Default for Depth {
    fn default() -> Self {
        Depth { kept: LEAST, max_lag: 0, appended: 0 }
    }
}

impl Depth {
    /// Returns how many bytes to cache at the log end.
    pub(super) fn kept(&self) -> u64 {
        self.kept
    }

    /// Records a read that started `lag` bytes before the log end.
    pub(super) fn reached(&mut self, behind: u64) {
        self.max_lag = self.max_lag.max(behind);
        self.kept = self.kept.max(behind.saturating_mul(SLACK));
    }

    /// Records an append, and periodically shrinks the target to the recent lag.
    pub(super) fn appended(&mut self, bytes: u64) {
        self.appended = self.appended.saturating_add(bytes);
        if self.appended >= self.kept.saturating_mul(LOOKS) {
            let needed = std::mem::take(&mut self.max_lag).saturating_mul(SLACK);
            (self.kept, self.appended) = (needed.max(LEAST), 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_readers_need_is_kept_as_long_as_they_need_it() {
        let mut depth = Depth::default();
        depth.reached(LEAST / 4);
        assert_eq!(depth.kept(), LEAST);
        depth.reached(LEAST);
        assert_eq!(depth.kept(), LEAST * SLACK, "the target grows before a cache miss");
        let all = LEAST * SLACK * LOOKS;
        depth.appended(all);
        assert_eq!(depth.kept(), LEAST * SLACK, "a reader lagged during this period");
        depth.appended(all - 1);
        assert_eq!(depth.kept(), LEAST * SLACK);
        depth.appended(1);
        assert_eq!(depth.kept(), LEAST, "no reader lagged during this period");
    }
}
