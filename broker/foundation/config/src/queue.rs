//! The typed views of the work queue configs of topics and share groups (docs/use/queues.md).

pub mod filter;
pub mod headers;
pub mod kept_letters;
pub mod pause;
pub mod registry;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::str::FromStr;

pub use goatq_metadata::decide::owners::DEAD_LETTER_TOPIC;
use goatq_metadata::image::{ConfigKind, ConfigResource, MetadataImage};
use goatq_metadata::topic_name;

use super::internal_topic::InternalTopic;
use super::key::Key;
use super::layers::Layers;
use super::{TopicConfig, check, table};
use filter::Filter;

/// The longest delay and backoff: 366 days. It bounds how long one record can hold back retention.
pub(crate) const MAX_DELAY_MS: i64 = 366 * 86_400_000;
/// The topic config that allows share groups to write dead letters to a topic.
pub const DEAD_LETTERS_ENABLE: &str = "errors.deadletterqueue.group.enable";
pub const COPY_RECORD: &str = "errors.deadletterqueue.copy.record.enable";

type Overrides = BTreeMap<String, String>;

/// Reads keys that inherit nothing from the broker. An invalid stored value falls back to the default.
pub(super) struct Values<'a>(pub(super) &'a Overrides, pub(super) fn(&str) -> Option<&'static Key>);

impl Values<'_> {
    fn text(&self, name: &str) -> &str {
        let Some(key) = self.1(name) else { return "" };
        let own = self.0.get(name).map(String::as_str).filter(|text| check::check(key, text).is_ok());
        own.or(key.default).unwrap_or_default().trim()
    }

    pub(super) fn name(&self, name: &str) -> Option<String> {
        Some(self.text(name).to_owned()).filter(|text| !text.is_empty())
    }

    pub(super) fn parse<T: FromStr + Default>(&self, name: &str) -> T {
        self.text(name).parse().unwrap_or_default()
    }

    /// Returns `None` for -1.
    pub(super) fn limit(&self, name: &str) -> Option<i64> {
        Some(self.parse(name)).filter(|number| *number >= 0)
    }

    pub(super) fn flag(&self, name: &str) -> bool {
        self.text(name).eq_ignore_ascii_case("true")
    }
}

/// The settings of a topic with `queue.enable=true`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct TopicQueue {
    /// The delay of records without a delay header.
    pub delay_ms: i64,
    /// How long after its due time a record expires.
    pub ttl_ms: Option<i64>,
    /// 0 turns deduplication off.
    pub deduplication_window_ms: i64,
    /// The window also ends this many offsets before the log end.
    pub deduplication_max_records: i64,
    pub strict_headers: bool,
}

impl TopicQueue {
    /// Returns `None` unless the topic has opted in.
    pub fn of(image: &MetadataImage, topic: &str) -> Option<Self> {
        Self::build(image.config(&ConfigResource::topic(topic))?)
    }

    pub fn build(overrides: &Overrides) -> Option<Self> {
        let values = Values(overrides, table::topic_key);
        values.flag("queue.enable").then(|| Self {
            delay_ms: values.parse("queue.delivery.delay.ms"),
            ttl_ms: values.limit("queue.message.ttl.ms"),
            deduplication_window_ms: values.parse("queue.deduplication.window.ms"),
            deduplication_max_records: values.parse("queue.deduplication.max.records"),
            strict_headers: values.flag("queue.strict.headers"),
        })
    }

    /// Returns the settings as they apply to one group, whose own delay and TTL replace the topic's.
    pub fn for_group(topic: Option<Self>, group: &GroupQueue) -> Option<Self> {
        let topic = topic.or(group.delay_ms.or(group.ttl_ms).map(|_| Self::default()))?;
        Some(Self {
            delay_ms: group.delay_ms.unwrap_or(topic.delay_ms),
            ttl_ms: group.ttl_ms.or(topic.ttl_ms),
            ..topic
        })
    }
}

/// A share group's dead-letter queue (KIP-1191).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadLetterConfig {
    pub topic: String,
    /// Whether a dead letter has the key, value and headers of its record.
    pub copy_record: bool,
}

/// Returns whether share groups may write dead letters to an existing topic.
pub fn accepts_dead_letters(image: &MetadataImage, topic: &str) -> bool {
    image.config(&ConfigResource::topic(topic)).is_some_and(kept_letters::is_enabled)
}

/// The broker's rules for dead-letter topics.
#[derive(Debug)]
pub struct DeadLetterPolicy {
    pub auto_create: bool,
    pub name_prefix: String,
}

impl DeadLetterPolicy {
    pub fn build(layers: &Layers<'_>) -> Self {
        Self {
            auto_create: layers.flag("errors.deadletterqueue.auto.create.topics.enable").unwrap_or_default(),
            name_prefix: layers.get("errors.deadletterqueue.topic.name.prefix").unwrap_or_default(),
        }
    }

    /// Returns whether a topic of this name may get dead letters. In SQS, a dead-letter queue is an ordinary queue with
    /// any name.
    pub fn allows_name(&self, image: &MetadataImage, topic: &str) -> bool {
        topic.starts_with(&self.name_prefix) || registry::has_own_topic(image, topic)
    }
}

/// The wait between a failed delivery and the next.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct RetryBackoff {
    pub(crate) initial_ms: i64,
    pub(crate) max_ms: i64,
    pub(crate) multiplier: f64,
    /// The largest fraction that is added at random.
    pub(crate) jitter: f64,
}

impl RetryBackoff {
    /// Returns the wait after `deliveries` failed deliveries. `random` is uniform over all 64 bits. The jitter comes
    /// on top of the maximum, so that records which have reached it still spread out.
    pub fn delay_ms(&self, deliveries: i16, random: u64) -> i64 {
        let grown = (1..deliveries).fold(self.initial_ms as f64, |delay, _| delay * self.multiplier);
        let capped = grown.min(self.max_ms.max(self.initial_ms) as f64);
        (capped * (1.0 + self.jitter * (random as f64 / u64::MAX as f64))) as i64
    }
}

/// The work queue settings of a share group.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct GroupQueue {
    pub dead_letters: Option<DeadLetterConfig>,
    pub backoff: Option<RetryBackoff>,
    pub key_order: bool,
    pub single_active_consumer: bool,
    /// The header whose value names a record's tenant.
    pub fairness_header: Option<String>,
    pub filter: Filter,
    /// See [`registry`].
    pub topics: Vec<String>,
    pub(crate) delay_ms: Option<i64>,
    pub ttl_ms: Option<i64>,
    /// Per partition.
    pub max_depth: Option<i64>,
    /// Whether a full queue dead-letters its oldest records. Otherwise it rejects producers.
    pub sheds_oldest: bool,
    /// See [`pause`].
    pub is_paused: bool,
}

impl GroupQueue {
    pub fn of(image: &MetadataImage, group: &str) -> Self {
        let overrides = image.config(&ConfigResource::group(group));
        overrides
            .filter(|overrides| overrides.keys().any(|name| is_queue_key(name)))
            .map(Self::build)
            .unwrap_or_default()
    }

    pub fn build(overrides: &Overrides) -> Self {
        let values = Values(overrides, table::group_key);
        let copy_record = values.flag(COPY_RECORD);
        let initial_ms = values.parse("queue.retry.backoff.ms");
        Self {
            dead_letters: values.name(DEAD_LETTER_TOPIC).map(|topic| DeadLetterConfig { topic, copy_record }),
            backoff: (initial_ms > 0).then(|| RetryBackoff {
                initial_ms,
                max_ms: values.parse("queue.retry.backoff.max.ms"),
                multiplier: values.parse("queue.retry.backoff.multiplier"),
                jitter: values.parse("queue.retry.backoff.jitter"),
            }),
            key_order: values.text("queue.ordering") == "key",
            single_active_consumer: values.flag("queue.single.active.consumer"),
            fairness_header: values.name("queue.fairness.header"),
            filter: values.parse("queue.filter"),
            topics: registry::topics(overrides).map(str::to_owned).collect(),
            delay_ms: values.limit("queue.delay.ms"),
            ttl_ms: values.limit("queue.ttl.ms"),
            max_depth: values.limit("queue.max.depth"),
            sheds_oldest: values.text("queue.overflow") == "dead-letter",
            is_paused: pause::is_set(overrides),
        }
    }

    /// Returns whether the group is registered for a topic.
    pub fn reads(&self, topic: &str) -> bool {
        self.topics.iter().any(|name| name == topic)
    }

    /// Returns whether the group uses no work queue feature.
    pub fn is_plain(&self) -> bool {
        *self == Self::default()
    }

    /// Returns whether the broker refuses to delete the group while it reads a topic. Dead letters do not count,
    /// because Kafka's share groups have them too (KIP-1191).
    pub fn keeps_group(&self) -> bool {
        !Self { dead_letters: None, ..self.clone() }.is_plain()
    }
}

/// Returns how many records a queue of the group chooses among. This key alone does not make a queue.
pub fn lookahead_records(overrides: Option<&Overrides>) -> usize {
    Values(overrides.unwrap_or(&Overrides::new()), table::group_key).parse("queue.lookahead.records")
}

/// Returns whether any topic or group has a work queue config.
pub fn has_queues(image: &MetadataImage) -> bool {
    image.configs.iter().any(|(_, overrides)| overrides.keys().any(|name| is_queue_key(name)))
}

/// Returns whether a topic or group key configures a queue.
fn is_queue_key(name: &str) -> bool {
    name.starts_with("queue.") || name.starts_with("errors.deadletterqueue.") && name != DEAD_LETTERS_ENABLE
}

/// Checks the rules that the key table cannot express. `values` are a resource's overrides after a change.
pub(super) fn validate(kind: ConfigKind, values: &Overrides, layers: &Layers<'_>) -> Result<(), String> {
    let lookup = match kind {
        ConfigKind::Topic => table::topic_key,
        ConfigKind::Group => table::group_key,
        _ => return Ok(()),
    };
    // Tools that write back all they have described send default values, which turn nothing on.
    let is_set = |name: &str, value: &str| lookup(name).is_some_and(|key| !check::is_default(key, value));
    let Some((name, _)) = values.iter().find(|(name, value)| is_queue_key(name) && is_set(name, value)) else {
        return Ok(());
    };
    if kind == ConfigKind::Group {
        validate_group(&Values(values, lookup))
    } else if TopicQueue::build(values).is_none() {
        Err(format!("{name} needs queue.enable=true on the topic."))
    } else if TopicConfig::build(values, layers).compact {
        Err("queue.enable needs cleanup.policy=delete, because compaction would remove waiting records.".to_owned())
    } else {
        Ok(())
    }
}

fn validate_group(values: &Values<'_>) -> Result<(), String> {
    if let Some(topic) = values.name(DEAD_LETTER_TOPIC) {
        if topic.starts_with("__") {
            return Err(format!("{DEAD_LETTER_TOPIC}: DLQ topic name must not start with '__'"));
        }
        topic_name::check(&topic).map_err(|error| format!("{DEAD_LETTER_TOPIC}: {error}"))?;
    }
    for topic in registry::topics(values.0) {
        topic_name::check(topic).map_err(|error| format!("{}: {error}", registry::TOPICS))?;
        if InternalTopic::from_name(topic).is_some() {
            return Err(format!("{}: {topic} is an internal topic.", registry::TOPICS));
        }
    }
    values.text("queue.filter").parse::<Filter>().map(drop).map_err(|error| format!("queue.filter: {error}"))
}
