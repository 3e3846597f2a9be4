//! Deduplicates request entries, so that repeating a few request bytes cannot add kilobytes to the response each time.

use std::collections::BTreeSet;

/// Yields the first item with each key, preserving order.
pub(in crate::api) fn distinct<T, K: Ord>(items: Vec<T>, key: impl Fn(&T) -> K) -> impl Iterator<Item = T> {
    let mut seen = BTreeSet::new();
    items.into_iter().filter(move |item| seen.insert(key(item)))
}

/// Returns the keys that occur more than once.
pub(in crate::api) fn duplicates<K: Ord>(keys: impl IntoIterator<Item = K>) -> BTreeSet<K> {
    let mut seen = BTreeSet::new();
    keys.into_iter().filter_map(|key| seen.replace(key)).collect()
}
