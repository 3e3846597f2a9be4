//! Config layers and their precedence.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::str::FromStr;

use goatq_metadata::decide::settings::Setting;

use super::check::{InvalidValue, list_items};
use super::key::Key;
use super::settings::Settings;
use super::table;

/// The source of a value, numbered as in DescribeConfigs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(i8)]
pub enum Source {
    /// A topic override.
    Topic = 1,
    /// A per-broker dynamic config.
    DynamicBroker = 2,
    /// A cluster-wide dynamic default.
    DynamicDefault = 3,
    /// Set in the node's file, environment or command line, or stored for the cluster from those of its nodes.
    Static = 4,
    /// The built-in default.
    Default = 5,
    /// A group override.
    Group = 8,
}

/// A key's value in one layer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Layered<'a> {
    /// The name used in that layer: the key or one of its synonyms.
    pub name: &'static str,
    /// The raw value.
    pub value: &'a str,
    /// The layer.
    pub source: Source,
}

/// Dynamic broker configs, as stored in the metadata image.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Dynamic {
    /// Cluster-wide defaults.
    pub cluster: BTreeMap<String, String>,
    /// Overrides for this broker.
    pub broker: BTreeMap<String, String>,
}

/// The layers that determine a broker key's value.
#[derive(Debug, Clone, Copy)]
pub struct Layers<'a> {
    /// The static configuration.
    pub settings: &'a Settings,
    /// The dynamic configuration.
    pub dynamic: &'a Dynamic,
}

impl<'a> Layers<'a> {
    /// Returns all values of a broker key and its synonyms, effective value first. As in Kafka, they are ordered by
    /// layer and then by synonym, and entries before the first one with the key's own name are omitted.
    pub fn synonyms(&self, key: &'static Key) -> Vec<Layered<'a>> {
        let mut found = self.values(&table::broker_synonyms(key.name));
        let first = found.iter().position(|layered| layered.name == key.name).unwrap_or(found.len());
        found.drain(..first);
        found
    }

    /// Returns all values of these keys, ordered by layer and then by position in `names`.
    pub(super) fn values(&self, names: &[&'static str]) -> Vec<Layered<'a>> {
        let layers = [(&self.dynamic.broker, Source::DynamicBroker), (&self.dynamic.cluster, Source::DynamicDefault)];
        let mut found = Vec::new();
        for (map, source) in layers {
            for &name in names {
                found.extend(map.get(name).map(|value| Layered { name, value, source }));
            }
        }
        for &name in names {
            let values = self.settings.stored.get(name).map(String::as_str).into_iter().chain(self.settings.get(name));
            found.extend(values.map(|value| Layered { name, value, source: Source::Static }));
        }
        for &name in names {
            found.extend(self.settings.default_of(name).map(|value| Layered { name, value, source: Source::Default }));
        }
        found
    }

    /// Returns the effective value of exactly this name, ignoring synonyms.
    pub fn value(&self, name: &'static str) -> Option<&'a str> {
        self.values(&[name]).first().map(|layered| layered.value)
    }

    /// Parses a required value.
    ///
    /// # Errors
    /// Fails if the value is missing or unparsable, which happens only if it was stored without validation.
    pub fn get<T: FromStr>(&self, name: &'static str) -> Result<T, InvalidValue> {
        self.optional(name)?.ok_or_else(|| invalid(name, "null", "must be set"))
    }

    /// Like [`Self::get`], but for an optional value.
    ///
    /// # Errors
    /// Fails if the value is unparsable.
    pub(crate) fn optional<T: FromStr>(&self, name: &'static str) -> Result<Option<T>, InvalidValue> {
        let Some(text) = self.value(name).map(str::trim) else { return Ok(None) };
        text.parse().map(Some).map_err(|_| invalid(name, text, "the value has the wrong type for this key"))
    }

    /// Parses a case-insensitive boolean.
    ///
    /// # Errors
    /// See [`Self::get`].
    pub fn flag(&self, name: &'static str) -> Result<bool, InvalidValue> {
        let text = self.value(name).unwrap_or_default().trim().to_ascii_lowercase();
        text.parse().map_err(|_| invalid(name, &text, "Expected value to be either true or false"))
    }

    /// Returns the items of a list value, or nothing if it is unset.
    pub fn list(&self, name: &'static str) -> impl Iterator<Item = &'a str> {
        list_items(self.value(name).unwrap_or_default())
    }

    /// Returns what replaces a value of this broker that would delete records earlier than the cluster's value does.
    pub(crate) fn overrule(&self, name: &str, value: &str) -> Option<&'a str> {
        Setting::retention(name)?.overrule(value, self.settings.shared_retention.get(name)?)
    }

    /// Like [`Self::values`], but with a config of its own, this broker deletes only the records that both that config
    /// and the cluster's value delete.
    fn topic_values(&self, names: &[&'static str]) -> Vec<Layered<'a>> {
        let limit = |own: Layered<'a>| match self.overrule(own.name, own.value) {
            // The layers below have the cluster's value, but not the empty policy.
            Some(value) if own.source == Source::DynamicBroker => value.is_empty().then_some(Layered { value, ..own }),
            _ => Some(own),
        };
        self.values(names).into_iter().filter_map(limit).collect()
    }

    /// Returns the broker values that a topic key inherits when it has no override. See [`Self::synonyms`].
    pub(crate) fn topic_synonyms(&self, topic_key: &str) -> Vec<Layered<'a>> {
        let names: Vec<_> = table::topic_synonyms(topic_key).iter().map(|(name, _)| *name).collect();
        let mut found = self.topic_values(&names);
        let first = found.iter().position(|layered| layered.name == names[0]).unwrap_or(found.len());
        found.drain(..first);
        found
    }

    /// Returns a topic key's inherited default: the first broker synonym set in any layer, converted to the topic key's
    /// unit, or else the key's own default. Synonym order outranks layer order, so dynamic minutes do not override
    /// static milliseconds.
    pub fn topic_default(&self, key: &'static Key) -> Option<Cow<'a, str>> {
        for &(name, factor) in table::topic_synonyms(key.name) {
            let Some(&Layered { value, .. }) = self.topic_values(&[name]).first() else { continue };
            if factor == 1 {
                return Some(Cow::Borrowed(value));
            }
            let number = value.trim().parse::<i64>().ok()?;
            // A negative number of hours means "no limit" as it does in milliseconds.
            let converted = if number < 0 { -1 } else { number.saturating_mul(factor) };
            return Some(Cow::Owned(converted.to_string()));
        }
        key.default.map(Cow::Borrowed)
    }
}

fn invalid(name: &str, value: &str, reason: &str) -> InvalidValue {
    InvalidValue { key: name.to_owned(), value: value.to_owned(), why: reason.to_owned() }
}
