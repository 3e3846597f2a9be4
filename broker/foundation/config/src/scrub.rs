//! The scrubber's settings.

use std::time::Duration;

use super::build::{BuildResult, ConfigBuilder};
use super::layers::Source;

const RATE: &str = "log.scrub.bytes.per.second";
/// The default rate covers the stored bytes in this time. A pass takes about twice as long, as it compares replicas too.
const READ_SECONDS: u64 = 7 * 24 * 3600;
/// Lowers the default's minimum, which only makes the passes over small logs end sooner.
const BUSY_DIVISOR: u64 = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ScrubConfig {
    /// `log.scrub.bytes.per.second`. 0 means that the scrubber is off.
    pub rate: u64,
    is_rate_set: bool,
    /// `log.scrub.interval.ms`.
    pub interval: Duration,
}

impl ConfigBuilder<'_> {
    pub(super) fn scrub(&self) -> BuildResult<ScrubConfig> {
        Ok(ScrubConfig {
            rate: self.layers.get(RATE)?,
            is_rate_set: self.layers.values(&[RATE]).iter().any(|it| it.source != Source::Default),
            interval: self.ms("log.scrub.interval.ms")?,
        })
    }
}

impl ScrubConfig {
    /// Returns the rate of a broker that stores this much. `is_busy` says that producers need all of a disk's
    /// bandwidth. Only the default depends on either.
    pub fn rate_for(&self, stored_bytes: u64, is_busy: bool) -> u64 {
        if self.is_rate_set {
            return self.rate;
        }
        let least = if is_busy { self.rate / BUSY_DIVISOR } else { self.rate };
        least.max(stored_bytes / READ_SECONDS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layers::Dynamic;
    use crate::machine::Machine;
    use crate::settings::{Entry, Origin};
    use crate::{LiveConfig, Settings};

    #[test]
    fn only_the_default_rate_follows_the_stored_bytes() {
        let rates = |value: Option<&str>| {
            let entry = value.map(|value| Entry { name: RATE.into(), value: value.into(), origin: Origin::Program });
            let live = LiveConfig::new(Settings::new(entry).unwrap(), Machine::default()).unwrap();
            [1 << 30, 10 << 40]
                .map(|stored| [false, true].map(|is_busy| live.current().log.scrub.rate_for(stored, is_busy) >> 20))
        };
        assert_eq!([None, Some("4194304"), Some("0")].map(rates), [[[4, 0], [17, 17]], [[4; 2]; 2], [[0; 2]; 2]]);
    }

    #[test]
    fn an_unreadable_rate_leaves_the_scrubber_on() {
        let live = LiveConfig::new(Settings::new(None).unwrap(), Machine::default()).unwrap();
        live.apply_usable(Dynamic { cluster: [(RATE.into(), "fast".into())].into(), ..Dynamic::default() });
        assert_eq!(live.current().log.scrub.rate, 4 << 20);
    }
}
