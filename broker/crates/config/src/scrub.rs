//! The scrubber's settings.

use std::time::Duration;

use super::LiveConfig;

impl LiveConfig {
    /// Returns `log.scrub.bytes.per.second`. 0 means that the scrubber is off.
    #[doc(hidden)]
    pub fn scrub_rate(&self) -> u64 {
        self.setting("log.scrub.bytes.per.second").unwrap_or(0)
    }

    /// Returns `log.scrub.interval.ms`.
    #[doc(hidden)]
    pub fn scrub_interval(&self) -> Duration {
        self.setting("log.scrub.interval.ms").map_or(Duration::MAX, Duration::from_millis)
    }
}
