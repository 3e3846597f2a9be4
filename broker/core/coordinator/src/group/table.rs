//! Maps that know their size in bytes. Clones share their entries, so a snapshot of a large group is cheap.

use std::collections::BTreeSet;
use std::ops::Deref;

use bytestring::ByteString;
use goatq_metadata::image::ordered::OrderedMap;

use crate::footprint::{Footprint, buffer, tree_entry};

/// Values by member id or name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Table<V> {
    entries: OrderedMap<ByteString, V>,
    bytes: usize,
}

impl<V> Default for Table<V> {
    fn default() -> Self {
        Self { entries: OrderedMap::default(), bytes: 0 }
    }
}

impl<V> Deref for Table<V> {
    type Target = OrderedMap<ByteString, V>;

    fn deref(&self) -> &Self::Target {
        &self.entries
    }
}

impl<V> Footprint for Table<V> {
    fn footprint(&self) -> usize {
        buffer(self.bytes)
    }
}

impl<V: Footprint + Clone> Table<V> {
    pub(super) fn insert(&mut self, key: ByteString, value: V) -> Option<V> {
        let slot = Self::slot_bytes(&key);
        self.bytes += slot + value.footprint();
        self.entries.insert(key, value).inspect(|before| self.bytes -= slot + before.footprint())
    }

    pub(super) fn remove(&mut self, key: &str) -> Option<V> {
        self.entries.remove(key).inspect(|before| self.bytes -= Self::slot_bytes(key) + before.footprint())
    }

    /// Applies a record's value or tombstone, and returns the previous value.
    pub(super) fn set(&mut self, key: ByteString, value: Option<V>) -> Option<V> {
        match value {
            Some(value) => self.insert(key, value),
            None => self.remove(&key),
        }
    }

    fn slot_bytes(key: &str) -> usize {
        tree_entry::<(ByteString, V)>() + buffer(key.len())
    }
}

/// How many members use each name.
pub(super) type Usage = Table<usize>;

impl Usage {
    pub(super) fn count(&self, name: &str) -> usize {
        self.get(name).copied().unwrap_or(0)
    }

    /// Counts a member's names. Returns whether any is new.
    pub(super) fn add<'a>(&mut self, names: impl IntoIterator<Item = &'a ByteString>) -> bool {
        let before = self.len();
        for name in names {
            match self.entries.get_mut(name) {
                Some(count) => *count += 1,
                None => _ = self.insert(name.clone(), 1),
            }
        }
        self.len() != before
    }

    /// Reverts [`Self::add`]. Returns whether any name is now unused.
    pub(super) fn subtract<'a>(&mut self, names: impl IntoIterator<Item = &'a ByteString>) -> bool {
        let before = self.len();
        for name in names {
            match self.entries.get_mut(name) {
                Some(count) if *count > 1 => *count -= 1,
                _ => _ = self.remove(name),
            }
        }
        self.len() != before
    }

    /// Returns the names that are in use once a member has replaced `before` with `after`.
    pub(super) fn with_change<'a>(
        &'a self,
        before: &'a BTreeSet<ByteString>,
        after: &'a BTreeSet<ByteString>,
    ) -> impl Iterator<Item = &'a ByteString> {
        let kept = self.iter().filter(|(name, count)| **count > 1 || !before.contains(*name) || after.contains(*name));
        kept.map(|(name, _)| name).chain(after.iter().filter(|name| !self.contains_key(*name)))
    }

    /// Returns whether that replacement changes the names in use.
    pub(super) fn is_changed_by(&self, before: &BTreeSet<ByteString>, after: &BTreeSet<ByteString>) -> bool {
        after.difference(before).any(|name| self.count(name) == 0)
            || before.difference(after).any(|name| self.count(name) == 1)
    }
}
