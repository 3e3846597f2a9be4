//! Registered queues: share groups whose `queue.topics` names the topics that they read.
//!
//! The metadata therefore says which queues a topic has, before any consumer has joined.

use std::collections::{BTreeMap, BTreeSet};

use goatq_metadata::image::{ConfigKind, ConfigResource, MetadataImage};

use super::{DEAD_LETTER_TOPIC, Overrides};
use crate::check::list_items;

/// The group config that registers a queue.
pub const TOPICS: &str = "queue.topics";
/// The configs of a topic that is created for a queue.
pub const NEW_TOPIC_CONFIGS: [(&str, &str); 3] =
    [("queue.enable", "true"), ("queue.strict.headers", "true"), ("message.timestamp.type", "LogAppendTime")];
/// Kafka's group configs whose range is wider in a registered queue, whatever the broker's bounds are.
const RANGES: [(&str, i64, i64); 3] = [
    ("share.delivery.count.limit", 1, NO_DELIVERY_LIMIT as i64),
    ("share.partition.max.record.locks", 100, MAX_LOCKS),
    ("share.record.lock.duration.ms", 1_000, 12 * 3_600_000),
];
/// The value of `share.delivery.count.limit` that turns the limit off.
pub const NO_DELIVERY_LIMIT: i16 = i16::MAX;
/// Also the default. The locks of workers that have died last until their deadlines, and must not stop the others.
pub(crate) const MAX_LOCKS: i64 = 100_000;

pub fn topics(overrides: &Overrides) -> impl Iterator<Item = &str> {
    overrides.get(TOPICS).into_iter().flat_map(|names| list_items(names))
}

/// Returns the range of a group config, if it is wider for this group than Kafka's.
pub(crate) fn wider_range(name: &str, overrides: &Overrides) -> Option<(i64, i64)> {
    let (_, min, max) = RANGES.into_iter().find(|(key, ..)| *key == name)?;
    topics(overrides).next().map(|_| (min, max))
}

/// Returns whether a group config has a wider range in a registered queue.
pub fn has_wider_range(name: &str) -> bool {
    RANGES.iter().any(|(key, ..)| *key == name)
}

fn groups(image: &MetadataImage) -> impl Iterator<Item = (&str, &Overrides)> {
    let groups = image.configs.of_kind(ConfigKind::Group);
    groups.map(|(group, overrides)| (group.name.as_str(), overrides))
}

/// Iterates over the pairs of a registered queue and one of its topics, which need not exist.
pub fn all(image: &MetadataImage) -> impl Iterator<Item = (&str, &str)> {
    groups(image).flat_map(|(group, overrides)| topics(overrides).map(move |topic| (group, topic)))
}

/// Returns whether `group` is a registered queue. Only memory bounds the number of its workers.
pub fn is_registered(image: &MetadataImage, group: &str) -> bool {
    image.config(&ConfigResource::group(group)).is_some_and(|it| topics(it).next().is_some())
}

/// Returns whether `group` is a registered queue that does not read `topic`.
pub fn is_elsewhere(image: &MetadataImage, group: &str, topic: &str) -> bool {
    let overrides = image.config(&ConfigResource::group(group));
    overrides.is_some_and(|it| topics(it).next().is_some() && topics(it).all(|name| name != topic))
}

/// Returns whether a registered queue reads the topic of its own name.
pub fn has_own_topic(image: &MetadataImage, name: &str) -> bool {
    image.config(&ConfigResource::group(name)).is_some_and(|it| topics(it).any(|topic| topic == name))
}

/// Refuses a dead-letter topic from which the group's dead letters could return to it.
pub(crate) fn check_loop(image: &MetadataImage, group: &str, overrides: &Overrides) -> Result<(), String> {
    let Some(first) = overrides.get(DEAD_LETTER_TOPIC).map(|name| name.trim()) else { return Ok(()) };
    let mut routes: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (_, other) in groups(image).filter(|(name, _)| *name != group) {
        let target = other.get(DEAD_LETTER_TOPIC).map(|name| name.trim());
        topics(other).for_each(|topic| routes.entry(topic).or_default().extend(target));
    }
    let mut next = vec![first];
    let mut seen = BTreeSet::from([first]);
    while let Some(topic) = next.pop() {
        if topics(overrides).any(|own| own == topic) {
            return Err(format!(
                "Dead letters in {first} would return to the queue through its topic {topic}, for ever. Choose another \
                 dead-letter topic; to retry, set queue.retry.backoff.ms."
            ));
        }
        next.extend(routes.get(topic).into_iter().flatten().filter(|target| seen.insert(**target)));
    }
    Ok(())
}
