//! Annotations: small facts that features keep in the metadata, each under a subject and a key.
//!
//! `decide/subjects.rs` has the table of subjects, through which the controller reads and writes them.

use serde::de::DeserializeOwned;

use super::ordered::OrderedMap;

/// All annotations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AnnotationsImage {
    by_subject: OrderedMap<String, OrderedMap<String, String>>,
}

impl AnnotationsImage {
    /// Returns one value.
    pub fn get(&self, subject: &str, key: &str) -> Option<&str> {
        self.by_subject.get(subject)?.get(key).map(String::as_str)
    }

    /// Parses a value whose type only brokers know. An unreadable one is an error, so that it cannot pass for absent.
    pub fn read<T: DeserializeOwned>(&self, subject: &str, key: &str) -> serde_json::Result<Option<T>> {
        self.get(subject, key).map(serde_json::from_str).transpose()
    }

    /// Returns `SUBJECT/KEY` for each value that [`Self::read`] refuses.
    pub fn unreadable<T: DeserializeOwned>(&self, subject: &str) -> Vec<String> {
        let unreadable = self.of(subject).filter(|(_, value)| serde_json::from_str::<T>(value).is_err());
        unreadable.map(|(key, _)| format!("{subject}/{key}")).collect()
    }

    /// Iterates over the keys and values of a subject, in the order of the keys.
    pub(crate) fn of<'a>(&'a self, subject: &str) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
        let values = self.by_subject.get(subject).into_iter().flat_map(OrderedMap::iter);
        values.map(|(key, value)| (key.as_str(), value.as_str()))
    }

    /// Iterates over all subjects, keys and values, in sort order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &str, &str)> + '_ {
        self.by_subject.keys().flat_map(|subject| self.of(subject).map(|(key, value)| (subject.as_str(), key, value)))
    }

    /// Sets a value, or removes it if `value` is `None`.
    pub(crate) fn set(&mut self, subject: &str, key: &str, value: Option<&str>) {
        let mut values = self.by_subject.get(subject).cloned().unwrap_or_default();
        match value {
            Some(value) => values.insert(key.to_owned(), value.to_owned()),
            None => values.remove(key),
        };
        if values.is_empty() {
            self.by_subject.remove(subject);
        } else {
            self.by_subject.insert(subject.to_owned(), values);
        }
    }
}
