//! Compares the defaults by which brokers delete or refuse records. Each broker takes them from its own file.

use std::collections::BTreeMap;

/// The topic keys. Apart from the policy, a lower number keeps or accepts less, and a negative one is no limit.
pub const TOPIC_KEYS: [&str; 9] = [
    "retention.ms",
    "retention.bytes",
    "cleanup.policy",
    "delete.retention.ms",
    "min.compaction.lag.ms",
    "max.message.bytes",
    "max.decompressed.message.bytes",
    "message.timestamp.before.max.ms",
    "message.timestamp.after.max.ms",
];

/// The broker keys by which a coordinator deletes its state, each with the topic that holds that state.
pub const COORDINATOR_KEYS: [(&str, &str); 2] =
    [("offsets.retention.minutes", "__consumer_offsets"), ("transactional.id.expiration.ms", "__transaction_state")];

/// A default with which one broker keeps or accepts less than another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stricter {
    pub(crate) key: String,
    pub(crate) value: String,
    pub(crate) other_value: String,
}

impl Stricter {
    /// Compares the keys that both brokers report.
    pub(super) fn between(own: &BTreeMap<String, String>, other: &BTreeMap<String, String>) -> Vec<Self> {
        let shared = own.iter().filter_map(|(key, value)| Some((key, value, other.get(key)?)));
        shared
            .filter(|(_, value, other)| is_stricter(value, other))
            .map(|(key, value, other)| Self { key: key.clone(), value: value.clone(), other_value: other.clone() })
            .collect()
    }

    /// Whether it governs a topic with these configs of its own.
    pub(super) fn governs(&self, topic: &str, overrides: Option<&BTreeMap<String, String>>) -> bool {
        match COORDINATOR_KEYS.iter().find(|(key, _)| *key == self.key) {
            Some((_, internal)) => topic == *internal,
            None => overrides.is_none_or(|overrides| !overrides.contains_key(&self.key)),
        }
    }
}

fn is_stricter(value: &str, other: &str) -> bool {
    let limit = |text: &str| text.parse::<i64>().map(|number| u64::try_from(number).unwrap_or(u64::MAX));
    match (limit(value), limit(other)) {
        (Ok(value), Ok(other)) => value < other,
        // Each cleanup policy deletes records that the other one keeps.
        _ => value.split(',').any(|policy| !other.contains(policy.trim())),
    }
}
