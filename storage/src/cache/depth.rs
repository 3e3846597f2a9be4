//! Pure logic that sizes a log's tail cache from its readers' lag.
//!
//! Caught-up consumers read only the latest data. Caching more than they need wastes memory, and makes appends land in
//! memory that is cold in the CPU caches or not yet faulted in.

/// The minimum size in bytes, so that a consumer that pauses briefly still hits the cache.
const MIN_BYTES: u64 = 4 << 20;

/// The target size as a multiple of the largest reader lag.
const HEADROOM_FACTOR: u64 = 2;

/// The target is recomputed each time this multiple of it has been appended.
const RESIZE_PERIOD_FACTOR: u64 = 8;

/// Tracks reader lag and derives the target size of the tail cache.
#[derive(Debug)]
pub(super) struct TailSizer {
    target_bytes: u64,
    /// The largest reader lag since the target was last recomputed, in bytes.
    max_lag: u64,
    /// The bytes appended since then.
    appended: u64,
}

impl Default for TailSizer {
    fn default() -> Self {
        TailSizer { target_bytes: MIN_BYTES, max_lag: 0, appended: 0 }
    }
}

impl TailSizer {
    /// Returns how many bytes to cache at the log end.
    pub(super) fn target_bytes(&self) -> u64 {
        self.target_bytes
    }

    /// Records a read that started `lag` bytes before the log end.
    pub(super) fn record_lag(&mut self, lag: u64) {
        self.max_lag = self.max_lag.max(lag);
        self.target_bytes = self.target_bytes.max(lag.saturating_mul(HEADROOM_FACTOR));
    }

    /// Records an append, and periodically shrinks the target to the recent lag.
    pub(super) fn appended(&mut self, bytes: u64) {
        self.appended = self.appended.saturating_add(bytes);
        if self.appended >= self.target_bytes.saturating_mul(RESIZE_PERIOD_FACTOR) {
            let needed = std::mem::take(&mut self.max_lag).saturating_mul(HEADROOM_FACTOR);
            (self.target_bytes, self.appended) = (needed.max(MIN_BYTES), 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn target_follows_reader_lag() {
        let mut sizer = TailSizer::default();
        sizer.record_lag(MIN_BYTES / 4);
        assert_eq!(sizer.target_bytes(), MIN_BYTES);
        sizer.record_lag(MIN_BYTES);
        assert_eq!(sizer.target_bytes(), MIN_BYTES * HEADROOM_FACTOR, "the target grows before a cache miss");
        let period = MIN_BYTES * HEADROOM_FACTOR * RESIZE_PERIOD_FACTOR;
        sizer.appended(period);
        assert_eq!(sizer.target_bytes(), MIN_BYTES * HEADROOM_FACTOR, "a reader lagged during this period");
        sizer.appended(period - 1);
        assert_eq!(sizer.target_bytes(), MIN_BYTES * HEADROOM_FACTOR);
        sizer.appended(1);
        assert_eq!(sizer.target_bytes(), MIN_BYTES, "no reader lagged during this period");
    }
}
