//! The static settings whose values the metadata stores for all nodes.

use std::sync::Arc;

use goatq_metadata::decide::settings::{
    self, DURABILITY, FileSettings, RETENTION, SETTINGS, STATE_MIN_ISRS, Setting, UNSET,
};
use goatq_metadata::image::{ConfigResource, MetadataImage};

use super::LiveConfig;
use crate::describe::canonical;
use crate::key::Key;
use crate::layers::{Dynamic, Layers};
use crate::table;

const DELETED_RETENTION: &str = "deleted.topic.retention.ms";

/// Returns the topic config whose default is this key of [`RETENTION`].
fn topic_key(name: &str) -> Option<&'static Key> {
    table::topic_key(name.strip_prefix("log.")?)
}

impl LiveConfig {
    /// Returns what this node reports of its static configuration.
    pub fn file_settings(&self) -> FileSettings {
        let names = SETTINGS
            .iter()
            .map(|setting| setting.key)
            .chain(STATE_MIN_ISRS.map(|(_, key)| key))
            .chain([DELETED_RETENTION]);
        let set = names
            .filter_map(table::broker_key)
            .filter_map(|key| Some((key.name.to_owned(), canonical(key, self.settings.get(key.name)?))));
        let mut file: FileSettings = set.collect();
        for setting in RETENTION {
            file.remove(setting.key);
            if self.current().quorum.is_broker {
                file.extend(self.own_retention(setting.key).map(|value| (setting.key.to_owned(), value)));
            }
        }
        file
    }

    /// Returns the static value of one of [`RETENTION`] in any unit, in a form that equal values share.
    fn own_retention(&self, name: &str) -> Option<String> {
        let key = topic_key(name)?;
        let value = Layers { settings: &self.settings, dynamic: &Dynamic::default() }.topic_default(key)?.into_owned();
        if let Ok(number) = value.trim().parse::<i64>() {
            return Some(number.max(-1).to_string());
        }
        Some(Vec::from_iter(["compact", "delete"].into_iter().filter(|policy| value.contains(policy))).join(","))
    }

    /// Returns what replaces this node's static value, if anything. The records that a file's line of [`RETENTION`]
    /// keeps are kept at once, so an operator can save those that are about to expire.
    fn overrule<'a>(&self, key: &str, stored: &'a str) -> Option<&'a str> {
        let synonyms = topic_key(key).map(|key| table::topic_synonyms(key.name)).unwrap_or_default();
        match Setting::retention(key) {
            Some(setting) if synonyms.iter().any(|(name, _)| self.settings.get(name).is_some()) => {
                self.own_retention(key).map_or(Some(stored), |own| setting.overrule(&own, stored))
            }
            _ => Some(stored),
        }
    }

    /// Returns this broker's dynamic configs that would delete records too early, each with the value that applies.
    pub fn overruled_retention(&self) -> Vec<(&'static str, String)> {
        self.with_layers(|layers| {
            let overruled = RETENTION.iter().map(|setting| setting.key).filter(|key| {
                layers.dynamic.broker.get(*key).is_some_and(|value| layers.overrule(key, value).is_some())
            });
            overruled.filter_map(|key| Some((key, layers.topic_default(topic_key(key)?)?.into_owned()))).collect()
        })
    }

    /// Returns the longest `deleted.topic.retention.ms` of any broker, so that it does not matter which one deletes.
    pub fn deleted_topic_retention_ms(&self, image: &MetadataImage) -> i64 {
        let files = settings::reported(image);
        let dynamic = |resource| image.configs.value(&resource, DELETED_RETENTION);
        let values = image.brokers.iter().filter_map(|broker| {
            let file = || Some(files.get(&broker.id)?.get(DELETED_RETENTION)?.as_str());
            dynamic(ConfigResource::broker(broker.id)).or(dynamic(ConfigResource::all_brokers())).or_else(file)
        });
        values.filter_map(|value| value.trim().parse().ok()).fold(self.keeps_for_ms(DELETED_RETENTION), i64::max)
    }

    /// Puts the stored values in the place of this node's own, where they differ.
    pub fn apply_stored(&self, image: &MetadataImage) {
        let file = self.file_settings();
        let mut settings = self.settings.clone();
        for setting in SETTINGS {
            let Some(stored) = setting.stored(image) else { continue };
            let own = setting.in_file(&file, image.features.format_level());
            // The stored value can become fsync while this broker is down. The controller then trusts its logs.
            let must_sync = setting.key == DURABILITY.key && [UNSET, "fsync"].contains(&own);
            if stored == UNSET {
                settings.remove(setting.key);
            } else if stored != own && !must_sync {
                settings.stored.extend(self.overrule(setting.key, stored).map(|value| (setting.key, value.to_owned())));
            }
        }
        for setting in RETENTION.into_iter().filter(|setting| setting.stored(image).is_some()) {
            settings.shared_retention.extend(setting.cluster_wide(image).map(|value| (setting.key, value.to_owned())));
        }
        self.current.write().settings = Arc::new(settings);
    }
}
