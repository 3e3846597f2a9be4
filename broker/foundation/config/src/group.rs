//! The typed view of one group's configuration.

pub mod assignment;
pub mod streams;

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use goatq_text::typed::iso_duration;

use super::layers::Layers;
use super::queue::registry;
use super::{check, table};

const MAX_LOCKS: &str = "share.partition.max.record.locks";

/// Member liveness settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemberTimes {
    /// A member that sends no heartbeat for this long is removed from the group.
    pub session_timeout: Duration,
    /// The heartbeat interval sent to members, in milliseconds.
    pub heartbeat_interval_ms: i32,
}

/// A share group's initial position in a partition (`share.auto.offset.reset`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShareStart {
    /// Start at the end of the log.
    Latest,
    /// Start at the log start offset.
    Earliest,
    /// Start at the first record no older than this.
    Since(Duration),
}

impl FromStr for ShareStart {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        match text {
            "latest" => Ok(Self::Latest),
            "earliest" => Ok(Self::Earliest),
            _ => text.strip_prefix("by_duration:").and_then(iso_duration::parse).map(Self::Since).ok_or(()),
        }
    }
}

/// Parses a stored start. Earlier releases also accepted a fraction in any unit, as in `PT1.5H`.
fn stored_start(text: &str) -> Option<ShareStart> {
    let seconds = |part: &str| {
        let units = [('D', 86_400.0), ('H', 3_600.0), ('M', 60.0), ('S', 1.0)];
        units.into_iter().find_map(|(unit, seconds)| Some(part.strip_suffix(unit)?.parse::<f64>().ok()? * seconds))
    };
    text.parse().ok().or_else(|| {
        let parts = text.strip_prefix("by_duration:P")?.split_inclusive(char::is_alphabetic);
        let total = parts.filter(|part| *part != "T").map(seconds).sum::<Option<f64>>()?;
        Duration::try_from_secs_f64(total).ok().map(ShareStart::Since)
    })
}

/// A share group's record delivery settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShareRules {
    /// `share.auto.offset.reset`.
    pub start: ShareStart,
    /// `share.isolation.level` is `read_committed`.
    pub read_committed: bool,
    /// `share.record.lock.duration.ms`.
    pub lock: Duration,
    /// `share.delivery.count.limit`.
    pub max_deliveries: i16,
    /// `share.partition.max.record.locks`.
    pub max_records: i64,
    /// `share.renew.acknowledge.enable`.
    pub renews: bool,
}

/// A group's effective configuration: its overrides, clamped to the broker's bounds, then the broker's values, then
/// Kafka's defaults.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GroupSettings {
    /// Timeouts for consumer group members.
    pub consumers: MemberTimes,
    /// Timeouts for share group members.
    pub sharers: MemberTimes,
    /// Record delivery settings for share groups.
    pub share: ShareRules,
}

struct Values<'a> {
    overrides: &'a BTreeMap<String, String>,
    layers: &'a Layers<'a>,
}

impl Values<'_> {
    /// Returns the effective value. As with topics, an invalid stored value falls back to the default.
    fn text(&self, name: &str) -> &str {
        let Some(key) = table::group_key(name) else { return "" };
        let own = self.overrides.get(name).map(String::as_str).filter(|text| check::check(key, text).is_ok());
        let inherited = || table::group_bounds(name).and_then(|bounds| self.layers.value(bounds.default));
        own.or_else(inherited).or(key.default).unwrap_or_default().trim()
    }

    fn number<T: TryFrom<i64> + Default>(&self, name: &str) -> T {
        if let Some((min, max)) = registry::wider_range(name, self.overrides) {
            let own = self.overrides.get(name).and_then(|text| text.trim().parse::<i64>().ok());
            if let Some(number) = own.or((name == MAX_LOCKS).then_some(registry::MAX_LOCKS)) {
                return T::try_from(number.clamp(min, max)).unwrap_or_default();
            }
        }
        let number: i64 = self.text(name).parse().unwrap_or_default();
        // Clamp overrides, because the bounds may have changed since they were set. Defaults may be out of bounds.
        let bounded = match table::group_bounds(name).filter(|_| self.overrides.contains_key(name)) {
            Some(bounds) => {
                let upper = self.layers.get(bounds.max).unwrap_or(i64::MAX);
                number.min(upper).max(self.layers.get(bounds.min).unwrap_or(i64::MIN).min(upper))
            }
            None => number,
        };
        T::try_from(bounded).unwrap_or_default()
    }

    fn times(&self, session: &str, heartbeat: &str) -> MemberTimes {
        let session_timeout = Duration::from_millis(self.number(session));
        MemberTimes { session_timeout, heartbeat_interval_ms: self.number(heartbeat) }
    }
}

/// Returns a group's numeric override as it applies, if the broker's bounds limit it.
pub(super) fn bounded_override(name: &str, overrides: &BTreeMap<String, String>, layers: &Layers<'_>) -> Option<i64> {
    let is_numeric = matches!(table::group_key(name)?.kind, super::key::Kind::Int);
    let is_own = overrides.contains_key(name) || registry::wider_range(name, overrides).is_some();
    (is_numeric && table::group_bounds(name).is_some() && is_own).then(|| Values { overrides, layers }.number(name))
}

impl GroupSettings {
    /// Resolves a group's `overrides` against the broker's config layers.
    pub(crate) fn build(overrides: &BTreeMap<String, String>, layers: &Layers<'_>) -> Self {
        let values = Values { overrides, layers };
        Self {
            consumers: values.times("consumer.session.timeout.ms", "consumer.heartbeat.interval.ms"),
            sharers: values.times("share.session.timeout.ms", "share.heartbeat.interval.ms"),
            share: ShareRules {
                start: overrides
                    .get("share.auto.offset.reset")
                    .and_then(|text| stored_start(text.trim()))
                    .unwrap_or(ShareStart::Latest),
                read_committed: values.text("share.isolation.level") == "read_committed",
                lock: Duration::from_millis(values.number("share.record.lock.duration.ms")),
                max_deliveries: values.number("share.delivery.count.limit"),
                max_records: values.number(MAX_LOCKS),
                renews: values.text("share.renew.acknowledge.enable").eq_ignore_ascii_case("true"),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layers::Dynamic;
    use crate::{Settings, describe};

    #[test]
    fn a_stored_fraction_that_java_rejects_still_applies() {
        let text = "by_duration:P1DT1.5H";
        assert_eq!(text.parse::<ShareStart>(), Err(()));
        assert_eq!(stored_start(text), Some(ShareStart::Since(Duration::from_secs(91_800))));
        assert_eq!(stored_start("by_duration:P1W"), None);
    }

    #[test]
    fn an_override_beyond_the_bounds_is_described_as_it_applies() {
        let overrides = BTreeMap::from([("share.delivery.count.limit".to_owned(), "20".to_owned())]);
        let layers = Layers { settings: &Settings::default(), dynamic: &Dynamic::default() };
        let described = describe::group(&overrides, &layers, |name| overrides.contains_key(name));
        assert_eq!(GroupSettings::build(&overrides, &layers).share.max_deliveries, 10);
        assert_eq!(described[0].value.as_deref(), Some("10"));
    }
}
