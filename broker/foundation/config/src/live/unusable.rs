//! Stored configs that this node cannot use. Each affects only itself, and none lets a default delete records.

use std::collections::BTreeMap;

use super::{LiveConfig, build};
use crate::layers::Dynamic;
use crate::{TopicConfig, check, overrides, table};

/// The topic configs that decide which records retention and compaction delete.
const DELETION_KEYS: [&str; 6] = [
    "cleanup.policy",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
];

type Values = BTreeMap<String, String>;
type Layer = fn(&mut Dynamic) -> &mut Values;

const LAYERS: [Layer; 2] = [|dynamic| &mut dynamic.broker, |dynamic| &mut dynamic.cluster];

/// One dynamic config.
struct Entry {
    layer: Layer,
    name: String,
    /// The value, or why it cannot be read.
    value: Result<String, String>,
}

impl LiveConfig {
    /// Applies the dynamic configs that this node can use. The others keep the value that they had.
    ///
    /// It reads no file, because the metadata waits for it. A password keeps its references to config providers, which
    /// each load of a keystore resolves.
    pub fn apply_usable(&self, stored: Dynamic) {
        let mut left = self.read_entries(stored);
        let mut usable = Dynamic::default();
        for Entry { layer, name, value } in &left {
            layer(&mut usable).extend(value.iter().map(|value| (name.clone(), value.clone())));
        }
        if build(&self.settings, &usable, &self.machine).is_ok() {
            left.retain(|entry| entry.value.is_err());
        } else {
            usable = Dynamic::default();
            // A value may be valid only together with a later one.
            while left.extract_if(.., |entry| self.add(&mut usable, entry).is_ok()).count() > 0 {}
        }
        let mut previous = Dynamic::clone(&self.dynamic());
        let mut unusable = Values::new();
        for entry in left {
            let Err(reason) = self.add(&mut usable, &entry) else { continue };
            unusable.insert(entry.name.clone(), reason);
            if let Some(value) = (entry.layer)(&mut previous).remove(&entry.name) {
                self.add(&mut usable, &Entry { value: Ok(value), ..entry }).ok();
            }
        }
        // This cannot fail: the static settings were valid at the start, and each addition was tried.
        let config = build(&self.settings, &usable, &self.machine).map_or_else(|_| self.current(), Into::into);
        self.publish(usable, config, unusable);
    }

    fn read_entries(&self, mut stored: Dynamic) -> Vec<Entry> {
        let mut entries = Vec::new();
        for layer in LAYERS {
            for (name, value) in std::mem::take(layer(&mut stored)) {
                entries.push(Entry { layer, value: self.read_value(&name, value), name });
            }
        }
        entries
    }

    fn read_value(&self, name: &str, stored: String) -> Result<String, String> {
        if let Some(key) = overrides::definition(name) {
            check::check(key, &stored).map_err(|error| error.why)?;
        }
        let mut alone = Dynamic::default();
        alone.broker.insert(name.to_owned(), stored);
        self.settings.references.decrypt_dynamic(&mut alone).map_err(|problem| problem.what)?;
        Ok(alone.broker.remove(name).unwrap_or_default())
    }

    /// Adds an entry, unless it conflicts with the others or with the static settings.
    fn add(&self, usable: &mut Dynamic, entry: &Entry) -> Result<(), String> {
        let mut trial = usable.clone();
        (entry.layer)(&mut trial).insert(entry.name.clone(), entry.value.clone()?);
        build(&self.settings, &trial, &self.machine).map_err(|errors| errors.to_string().replace('\n', "; "))?;
        *usable = trial;
        Ok(())
    }

    /// Returns the names of the dynamic configs that are not in effect, each with the reason.
    pub fn unusable(&self) -> Values {
        self.current.read().unusable.clone()
    }

    /// Returns for how long a broker key keeps something. If its value is unknown, that is forever.
    pub(super) fn keeps_for_ms(&self, key: &'static str) -> i64 {
        let is_known = !self.current.read().unusable.contains_key(key);
        self.with_layers(|layers| layers.get(key)).ok().filter(|_| is_known).unwrap_or(i64::MAX)
    }

    /// Returns whether this node can tell which records a topic with these overrides must keep.
    pub fn knows_retention(&self, overrides: &Values) -> bool {
        knows_retention(overrides, &self.current.read().unusable)
    }
}

pub(super) fn knows_retention(overrides: &Values, unusable: &Values) -> bool {
    DELETION_KEYS.into_iter().all(|name| match overrides.get(name) {
        Some(value) => table::topic_key(name).is_some_and(|key| check::check(key, value).is_ok()),
        None => table::topic_synonyms(name).iter().all(|(default, _)| !unusable.contains_key(*default)),
    })
}

/// Suspends retention and compaction. The policy stays, because it also says whether offsets may have gaps.
pub(super) fn keep_all(config: &mut TopicConfig) {
    config.log.retention_ms = -1;
    config.log.retention_bytes = -1;
    config.log.delete_retention_ms = i64::MAX;
    config.log.min_compaction_lag_ms = i64::MAX;
    config.log.max_compaction_lag_ms = i64::MAX;
}
