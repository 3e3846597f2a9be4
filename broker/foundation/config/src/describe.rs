//! Describes configs as Kafka's DescribeConfigs does: value, source, synonyms, type and documentation.

use std::collections::BTreeMap;

use super::check::list_items;
use super::key::{Key, Kind, Scope, Status};
use super::layers::{Layered, Layers, Source};
use super::{overrides, table};

/// A key's value in one layer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Synonym {
    /// The key name used in that layer.
    pub name: &'static str,
    /// The value, or `None` for secrets.
    pub value: Option<String>,
    /// The layer.
    pub source: Source,
}

/// The description of one config key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Described {
    /// Name.
    pub name: &'static str,
    /// The effective value, or `None` if it is unset or secret.
    pub value: Option<String>,
    /// The source of the effective value.
    pub source: Source,
    /// Whether it can only be changed by a restart.
    pub read_only: bool,
    /// Whether it is a secret.
    pub sensitive: bool,
    /// The key's values in all layers, in order of precedence.
    pub synonyms: Vec<Synonym>,
    /// Type.
    pub kind: Kind,
    /// The key's documentation, or the reason it has no effect in goatQ.
    pub doc: String,
}

/// Returns a value in canonical form, as Kafka prints it after parsing.
pub fn canonical(key: &Key, text: &str) -> String {
    let text = text.trim();
    match key.kind {
        Kind::Boolean => text.to_ascii_lowercase(),
        Kind::List => list_items(text).collect::<Vec<_>>().join(","),
        Kind::Short | Kind::Int | Kind::Long => text.parse::<i64>().map_or(text.to_owned(), |n| n.to_string()),
        Kind::Double => match text.parse::<f64>() {
            // The range in which Java prints no exponent.
            Ok(number) if number == 0.0 || (1e-3..1e7).contains(&number) => format!("{number:?}"),
            _ => text.to_owned(),
        },
        Kind::Text | Kind::Class | Kind::Password => text.to_owned(),
    }
}

/// Returns a key's documentation.
pub fn documentation(key: &Key) -> String {
    match key.status {
        Status::Honoured => key.doc.to_owned(),
        Status::Inert => format!("Has no effect in goatQ. {}", key.doc),
        Status::Refused => format!("Not supported. {}", key.doc),
    }
}

fn described(key: &'static Key, value: Option<&str>, values: Vec<Layered<'_>>, read_only: bool) -> Described {
    let sensitive = key.kind == Kind::Password;
    let show = |layered: &Layered<'_>| match layered.source {
        _ if sensitive => None,
        Source::Topic | Source::Group => Some(canonical(key, layered.value)),
        _ => Some(layered.value.to_owned()),
    };
    Described {
        name: key.name,
        value: value.filter(|_| !sensitive).map(|text| canonical(key, text)),
        source: values.first().map_or(Source::Default, |layered| layered.source),
        read_only,
        sensitive,
        synonyms: values
            .into_iter()
            .map(|layered| Synonym { name: layered.name, value: show(&layered), source: layered.source })
            .collect(),
        kind: key.kind,
        doc: documentation(key),
    }
}

/// Describes the configs of a topic with the given `overrides`.
pub fn topic(
    overrides: &BTreeMap<String, String>,
    layers: &Layers<'_>,
    include: impl Fn(&str) -> bool,
) -> Vec<Described> {
    let describe = |key: &'static Key| {
        let own = overrides.get(key.name);
        let own_layer = own.map(|value| Layered { name: key.name, value, source: Source::Topic });
        let values: Vec<_> = own_layer.into_iter().chain(layers.topic_synonyms(key.name)).collect();
        let inherited = layers.topic_default(key);
        described(key, own.map(String::as_str).or(inherited.as_deref()), values, false)
    };
    table::topic_keys().filter(|key| include(key.name)).map(describe).collect()
}

/// Describes the configs of a group with the given `overrides`.
pub fn group(
    overrides: &BTreeMap<String, String>,
    layers: &Layers<'_>,
    include: impl Fn(&str) -> bool,
) -> Vec<Described> {
    let describe = |key: &'static Key| {
        let own = overrides.get(key.name).map(|value| Layered { name: key.name, value, source: Source::Group });
        let inherited = match table::broker_key(&format!("group.{}", key.name)) {
            Some(broker_key) => layers.synonyms(broker_key),
            None => Vec::from_iter(key.default.map(|value| Layered { name: key.name, value, source: Source::Default })),
        };
        let values: Vec<_> = own.into_iter().chain(inherited).collect();
        let bounded = super::group::bounded_override(key.name, overrides, layers).map(|number| number.to_string());
        let value = bounded.as_deref().or(values.first().map(|layered| layered.value)).or(key.default);
        described(key, value, values, false)
    };
    table::group_keys().filter(|key| include(key.name)).map(describe).collect()
}

/// Describes this broker's configs.
pub fn broker(layers: &Layers<'_>, include: impl Fn(&str) -> bool) -> Vec<Described> {
    let describe = |key: &'static Key| {
        let read_only = key.scope == Scope::ReadOnly;
        described(key, layers.value(key.name), layers.synonyms(key), read_only)
    };
    table::broker_keys().filter(|key| include(key.name)).map(describe).collect()
}

/// Describes only the cluster-wide dynamic defaults.
pub fn all_brokers(layers: &Layers<'_>, include: impl Fn(&str) -> bool) -> Vec<Described> {
    let set = layers.dynamic.cluster.iter().filter_map(|(name, value)| Some((table::broker_key(name)?, value)));
    let describe = |(key, value): (&'static Key, &String)| {
        let mut values = layers.synonyms(key);
        values.retain(|layered| layered.source == Source::DynamicDefault);
        described(key, Some(value), values, key.scope == Scope::ReadOnly)
    };
    set.filter(|(key, _)| include(key.name)).map(describe).collect()
}

/// Describes the settings with a listener prefix, by full name. With each comes the number of leading synonyms that
/// have the full name too; the others are the values of the plain key.
pub fn listener_overrides(layers: &Layers<'_>, only_cluster_wide: bool) -> Vec<(String, Described, usize)> {
    let is_included = |source| !only_cluster_wide || source == Source::DynamicDefault;
    let mut found = BTreeMap::new();
    for (name, value, source) in layers.explicit().filter(|(_, _, source)| is_included(*source)) {
        let Some(overrides::Override { key, .. }) = overrides::split(name) else { continue };
        found.entry(name).or_insert((key, Vec::new())).1.insert(0, Layered { name: key.name, value, source });
    }
    let entries = found.into_iter().map(|(name, (key, mut values))| {
        let own = values.len();
        let value = values.first().map(|layered| layered.value);
        values.extend(layers.synonyms(key).into_iter().filter(|layered| is_included(layered.source)));
        (name.to_owned(), described(key, value, values, key.scope == Scope::ReadOnly), own)
    });
    entries.collect()
}
