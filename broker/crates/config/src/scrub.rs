//! The scrubber's settings.

use std::time::Duration;

use super::LiveConfig;
use super::layers::Source;

const RATE: &str = "log.scrub.bytes.per.second";
/// The default rate covers the stored bytes in this time. A pass takes about twice as long, as it compares replicas too.
const READ_SECONDS: u64 = 7 * 24 * 3600;
/// Lowers the default's minimum, which only makes the passes over small logs end sooner.
const BUSY_DIVISOR: u64 = 16;

impl LiveConfig {
    /// Returns `log.scrub.bytes.per.second`. 0 means that the scrubber is off.
    pub fn scrub_rate(&self) -> u64 {
        self.setting_or_default(RATE)
    }

    /// Returns the rate of a broker that stores this much. Only the default depends on that.
    pub fn scrub_rate_for(&self, stored_bytes: u64) -> u64 {
        self.scaled_scrub_rate(stored_bytes, 1)
    }

    /// Like [`Self::scrub_rate_for`], while producers need all of a disk's bandwidth.
    pub fn busy_scrub_rate_for(&self, stored_bytes: u64) -> u64 {
        self.scaled_scrub_rate(stored_bytes, BUSY_DIVISOR)
    }

    fn scaled_scrub_rate(&self, stored_bytes: u64, divisor: u64) -> u64 {
        let is_set = self.with_layers(|layers| layers.values(&[RATE]).iter().any(|it| it.source != Source::Default));
        if is_set { self.scrub_rate() } else { (self.scrub_rate() / divisor).max(stored_bytes / READ_SECONDS) }
    }

    /// Returns `log.scrub.interval.ms`.
    pub fn scrub_interval(&self) -> Duration {
        Duration::from_millis(self.setting_or_default("log.scrub.interval.ms"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Settings;
    use crate::layers::Dynamic;
    use crate::machine::Machine;
    use crate::settings::{Entry, Origin};

    #[test]
    fn only_the_default_rate_follows_the_stored_bytes() {
        let rates = |value: Option<&str>| {
            let entry = value.map(|value| Entry { name: RATE.into(), value: value.into(), origin: Origin::Program });
            let live = LiveConfig::new(Settings::new(entry).unwrap(), Machine::default()).unwrap();
            [1 << 30, 10 << 40]
                .map(|stored| [live.scrub_rate_for(stored) >> 20, live.busy_scrub_rate_for(stored) >> 20])
        };
        assert_eq!([None, Some("4194304"), Some("0")].map(rates), [[[4, 0], [17, 17]], [[4; 2]; 2], [[0; 2]; 2]]);
    }

    #[test]
    fn an_unreadable_rate_leaves_the_scrubber_on() {
        let live = LiveConfig::new(Settings::new(None).unwrap(), Machine::default()).unwrap();
        live.apply(Dynamic { cluster: [(RATE.into(), "fast".into())].into(), ..Dynamic::default() }).unwrap();
        assert_eq!(live.scrub_rate(), 4 << 20);
    }
}
