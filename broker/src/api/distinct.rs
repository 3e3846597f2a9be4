//! What a request names several times is answered once. Else a few bytes for each time would be answered with kilobytes.

use std::collections::BTreeSet;

/// The items in their order, without those whose key was there before.
pub(super) fn distinct<T, K: Ord>(items: Vec<T>, key: impl Fn(&T) -> K) -> impl Iterator<Item = T> {
    let mut seen = BTreeSet::new();
    items.into_iter().filter(move |item| seen.insert(key(item)))
}

/// Returns the keys that occur more than once.
pub(super) fn duplicates<K: Ord>(keys: impl IntoIterator<Item = K>) -> BTreeSet<K> {
    let mut seen = BTreeSet::new();
    keys.into_iter().filter_map(|key| seen.replace(key)).collect()
}
