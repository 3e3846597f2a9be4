//! The default retention of a dead-letter topic: none, so that a letter stays until someone trims the topic.
//!
//! The default is derived from the metadata and never stored, so no tool can remove it. It replaces the broker's and
//! the cluster's value of each limit that the topic does not set itself.

use std::borrow::Cow;

use goatq_metadata::format::Gate;
use goatq_metadata::image::{ConfigKind, ConfigResource, MetadataImage};

use super::{DEAD_LETTER_TOPIC, DEAD_LETTERS_ENABLE, DeadLetterPolicy, Overrides, Values};
use crate::describe::{Described, Synonym};
use crate::layers::Source;
use crate::{LiveConfig, sqs, table};

/// The topic configs whose default is [`UNLIMITED`].
pub const LIMITS: [&str; 2] = ["retention.bytes", "retention.ms"];
pub const UNLIMITED: &str = "-1";

/// Returns whether the cluster's format level has this default.
pub fn is_on(image: &MetadataImage) -> bool {
    image.features.format_level() >= Gate::KeptDeadLetters.level()
}

/// Returns whether a topic with these overrides accepts dead letters.
pub fn is_enabled(overrides: &Overrides) -> bool {
    Values(overrides, table::topic_key).flag(DEAD_LETTERS_ENABLE)
}

fn target_of(group: &Overrides) -> Option<&str> {
    group.get(DEAD_LETTER_TOPIC).map(|name| name.trim())
}

fn is_sqs_queue(image: &MetadataImage, name: &str) -> bool {
    let group = image.config(&ConfigResource::group(name));
    group.is_some_and(|overrides| Values(overrides, table::group_key).limit(sqs::CREATED).is_some())
}

/// Returns the topics whose default may change with the configs of a group.
pub fn affected_topics(before: &MetadataImage, after: &MetadataImage, group: &ConfigResource) -> Vec<String> {
    let mut topics = Vec::new();
    let old = before.config(group).and_then(target_of);
    let new = after.config(group).and_then(target_of);
    if old != new {
        topics.extend(old.into_iter().chain(new).map(str::to_owned));
    }
    if is_sqs_queue(before, &group.name) != is_sqs_queue(after, &group.name) {
        topics.push(group.name.clone());
    }
    topics
}

/// Adds the default to a topic's overrides.
pub fn add_limits(overrides: &mut Overrides) {
    for key in LIMITS {
        overrides.entry(key.to_owned()).or_insert_with(|| UNLIMITED.to_owned());
    }
}

impl LiveConfig {
    /// Returns whether the default applies to a topic that has these overrides, or will have them.
    ///
    /// It also applies while a group names the topic, because Terraform and Strimzi remove an undeclared
    /// [`DEAD_LETTERS_ENABLE`]. The retention of an SQS queue follows its attributes instead.
    pub fn keeps_dead_letters(&self, image: &MetadataImage, topic: &str, overrides: Option<&Overrides>) -> bool {
        let is_named = || {
            topic.starts_with(&self.with_layers(DeadLetterPolicy::build).name_prefix)
                && image.configs.of_kind(ConfigKind::Group).any(|(_, group)| target_of(group) == Some(topic))
        };
        is_on(image) && (overrides.is_some_and(is_enabled) || is_named()) && !is_sqs_queue(image, topic)
    }

    /// Returns a topic's overrides, with the default if it applies.
    pub fn with_kept_letters<'a>(&self, image: &'a MetadataImage, topic: &str) -> Option<Cow<'a, Overrides>> {
        let own = image.config(&ConfigResource::topic(topic));
        if !self.keeps_dead_letters(image, topic, own) {
            return own.map(Cow::Borrowed);
        }
        let mut overrides = own.cloned().unwrap_or_default();
        add_limits(&mut overrides);
        Some(Cow::Owned(overrides))
    }

    /// Shows the default among a topic's described configs, if it applies.
    pub fn describe_kept_letters(
        &self,
        image: &MetadataImage,
        topic: &str,
        overrides: &Overrides,
        entries: &mut [Described],
    ) {
        if !self.keeps_dead_letters(image, topic, Some(overrides)) {
            return;
        }
        for entry in entries.iter_mut().filter(|entry| LIMITS.contains(&entry.name)) {
            let value = Some(UNLIMITED.to_owned());
            entry.synonyms.retain(|synonym| synonym.source == Source::Topic);
            entry.synonyms.push(Synonym { name: entry.name, value: value.clone(), source: Source::Default });
            if entry.source != Source::Topic {
                entry.value = value;
                entry.source = Source::Default;
            }
        }
    }
}
