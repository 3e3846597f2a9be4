//! The typed view of one group's configuration.

pub(crate) mod streams;

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use super::check;
use super::layers::Layers;
use super::table;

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
            _ => text.strip_prefix("by_duration:").and_then(iso_duration).map(Self::Since).ok_or(()),
        }
    }
}

/// Parses an ISO 8601 duration, `PnDTnHnMn.nS`. Each component is optional, but at least one is required.
fn iso_duration(text: &str) -> Option<Duration> {
    let (days, time) =
        text.strip_prefix('P')?.split_once('T').map_or((text.get(1..)?, None), |(days, time)| (days, Some(time)));
    if time == Some("") || (days.is_empty() && time.is_none()) {
        return None;
    }
    let mut seconds = 0.0;
    let mut part = |rest: &mut &str, unit: char, unit_seconds: f64| {
        let Some((number, after)) = rest.split_once(unit) else { return Some(()) };
        let number =
            number.parse::<f64>().ok().filter(|_| number.bytes().all(|byte| b"0123456789.".contains(&byte)))?;
        (seconds, *rest) = (seconds + number * unit_seconds, after);
        Some(())
    };
    let (mut days, mut time) = (days, time.unwrap_or_default());
    part(&mut days, 'D', 86_400.0)?;
    part(&mut time, 'H', 3_600.0)?;
    part(&mut time, 'M', 60.0)?;
    part(&mut time, 'S', 1.0)?;
    if !days.is_empty() || !time.is_empty() {
        return None;
    }
    Duration::try_from_secs_f64(seconds).ok()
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

impl GroupSettings {
    /// Resolves a group's `overrides` against the broker's config layers.
    pub fn build(overrides: &BTreeMap<String, String>, layers: &Layers<'_>) -> Self {
        let values = Values { overrides, layers };
        Self {
            consumers: values.times("consumer.session.timeout.ms", "consumer.heartbeat.interval.ms"),
            sharers: values.times("share.session.timeout.ms", "share.heartbeat.interval.ms"),
            share: ShareRules {
                start: values.text("share.auto.offset.reset").parse().unwrap_or(ShareStart::Latest),
                read_committed: values.text("share.isolation.level") == "read_committed",
                lock: Duration::from_millis(values.number("share.record.lock.duration.ms")),
                max_deliveries: values.number("share.delivery.count.limit"),
                max_records: values.number("share.partition.max.record.locks"),
                renews: values.text("share.renew.acknowledge.enable").eq_ignore_ascii_case("true"),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_durations_like_java() {
        let start = |text: &str| format!("by_duration:{text}").parse::<ShareStart>();
        let since = |seconds| Ok(ShareStart::Since(Duration::from_secs_f64(seconds)));
        assert_eq!(start("P1DT2H3M4.5S"), since(93_784.5));
        assert_eq!((start("PT15M"), start("P2D")), (since(900.0), since(172_800.0)));
        for text in ["", "P", "PT", "1D", "P1H", "PT1D", "PT-5S", "PTS", "PT1S2", "P1DT"] {
            assert_eq!(start(text), Err(()), "{text}");
        }
    }
}
