//! Deduplicates request entries, so that repeating a few request bytes cannot add kilobytes to the response each time.

use std::collections::BTreeSet;

const MAX_REPEATS: usize = 100;

/// Yields the first item with each key, preserving order.
pub(crate) fn distinct<T, K: Ord>(items: Vec<T>, key: impl Fn(&T) -> K) -> impl Iterator<Item = T> {
    let mut seen = BTreeSet::new();
    items.into_iter().filter(move |item| seen.insert(key(item)))
}

/// Returns a filter for the entries of a request to which Kafka responds once per occurrence. It passes the first entry
/// with each key, and the first [`MAX_REPEATS`] of the others.
pub(crate) fn few_repeats<K: Ord>() -> impl FnMut(K) -> bool {
    let mut seen = BTreeSet::new();
    let mut repeats = 0;
    move |key| {
        let is_new = seen.insert(key);
        repeats += usize::from(!is_new);
        is_new || repeats <= MAX_REPEATS
    }
}

/// Returns the keys that occur more than once.
pub(crate) fn duplicates<K: Ord>(keys: impl IntoIterator<Item = K>) -> BTreeSet<K> {
    let mut seen = BTreeSet::new();
    keys.into_iter().filter_map(|key| seen.replace(key)).collect()
}
