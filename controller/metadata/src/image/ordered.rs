//! An ordered map with structural sharing.
//!
//! The metadata image is immutable, is replaced on every change and can hold over 100,000 entries. A plain ordered map
//! would be copied in full each time. This map is a sorted list of small sorted chunks, all in `Arc`s: a clone
//! increments one reference count, a change copies one chunk and the chunk list, and a diff skips shared chunks.

use std::{borrow::Borrow, cmp::Ordering, sync::Arc};

/// Maximum entries per chunk; a larger chunk is split.
const CHUNK: usize = 64;

type Chunk<K, V> = Arc<Vec<(K, V)>>;

/// An ordered map that is cheap to copy. Keys and values are cloned when a shared chunk changes: make them cheap to
/// clone.
#[derive(Debug)]
pub struct OrderedMap<K, V> {
    /// Sorted, no chunk empty.
    chunks: Arc<Vec<Chunk<K, V>>>,
    len: usize,
}

impl<K, V> Clone for OrderedMap<K, V> {
    fn clone(&self) -> Self {
        OrderedMap { chunks: self.chunks.clone(), len: self.len }
    }
}

impl<K, V> Default for OrderedMap<K, V> {
    fn default() -> Self {
        OrderedMap { chunks: Arc::default(), len: 0 }
    }
}

impl<K: Ord, V: PartialEq> PartialEq for OrderedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.iter().eq(other.iter())
    }
}

impl<K: Ord, V: Eq> Eq for OrderedMap<K, V> {}

impl<K, V> OrderedMap<K, V> {
    /// Number of entries.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether the map is empty.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// All entries in order of their keys.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> + '_ {
        self.chunks.iter().flat_map(|chunk| chunk.iter()).map(|(key, value)| (key, value))
    }

    /// All keys in order.
    pub fn keys(&self) -> impl Iterator<Item = &K> + '_ {
        self.iter().map(|(key, _)| key)
    }

    /// All values in order of their keys.
    pub fn values(&self) -> impl Iterator<Item = &V> + '_ {
        self.iter().map(|(_, value)| value)
    }
}

impl<K: Ord, V> OrderedMap<K, V> {
    /// Returns the index of the chunk that would hold the key.
    fn chunk_of<Q: Ord + ?Sized>(&self, key: &Q) -> usize
    where
        K: Borrow<Q>,
    {
        self.chunks.partition_point(|chunk| chunk.last().is_some_and(|(last, _)| last.borrow() < key))
    }

    fn position<Q: Ord + ?Sized>(chunk: &[(K, V)], key: &Q) -> Result<usize, usize>
    where
        K: Borrow<Q>,
    {
        chunk.binary_search_by(|(candidate, _)| candidate.borrow().cmp(key))
    }

    /// Returns the value for a key.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let chunk = self.chunks.get(self.chunk_of(key))?;
        let position = Self::position(chunk, key).ok()?;
        chunk.get(position).map(|(_, value)| value)
    }

    /// Whether the map contains the key.
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    /// Returns the last entry whose key is `key` or less.
    pub fn floor<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let is_within = |(candidate, _): &(K, V)| candidate.borrow() <= key;
        let chunks = self.chunks.partition_point(|chunk| chunk.first().is_some_and(is_within));
        let chunk = self.chunks.get(chunks.checked_sub(1)?)?;
        chunk.get(chunk.partition_point(is_within).checked_sub(1)?).map(|(key, value)| (key, value))
    }

    /// Returns the entries for which `locate` gives `Equal`. It must order the keys as the map does.
    pub fn equal_range(&self, locate: impl Fn(&K) -> Ordering) -> impl Iterator<Item = (&K, &V)> {
        let is_before = |(key, _): &(K, V)| locate(key).is_lt();
        let first = self.chunks.partition_point(|chunk| chunk.last().is_some_and(is_before));
        let skip = self.chunks.get(first).map_or(0, |chunk| chunk.partition_point(is_before));
        let entries = self.chunks.iter().skip(first).flat_map(|chunk| chunk.iter()).skip(skip);
        entries.take_while(move |(key, _)| locate(key).is_eq()).map(|(key, value)| (key, value))
    }

    /// Entries whose key is `from` or greater, in order.
    pub(crate) fn range_from<Q: Ord + ?Sized>(&self, from: &Q) -> impl Iterator<Item = (&K, &V)> + '_
    where
        K: Borrow<Q>,
    {
        let first = self.chunk_of(from);
        let skip = self.chunks.get(first).map_or(0, |chunk| Self::position(chunk, from).unwrap_or_else(|at| at));
        let chunks = self.chunks.get(first..).unwrap_or_default();
        chunks.iter().flat_map(|chunk| chunk.iter()).skip(skip).map(|(key, value)| (key, value))
    }
}

impl<K: Ord + Clone, V: Clone> OrderedMap<K, V> {
    /// Returns a mutable reference to the value for a key.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let at = self.chunk_of(key);
        let position = Self::position(self.chunks.get(at)?, key).ok()?;
        let chunk = Arc::make_mut(Arc::make_mut(&mut self.chunks).get_mut(at)?);
        chunk.get_mut(position).map(|(_, value)| value)
    }

    /// Inserts a value and returns the previous one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let chunks = Arc::make_mut(&mut self.chunks);
        let at = chunks.partition_point(|chunk| chunk.last().is_some_and(|(last, _)| *last < key));
        // A key past the end goes into the last chunk.
        let at = at.min(chunks.len().saturating_sub(1));
        let Some(chunk) = chunks.get_mut(at) else {
            chunks.push(Arc::new(vec![(key, value)]));
            self.len += 1;
            return None;
        };
        let entries = Arc::make_mut(chunk);
        match Self::position(entries, &key) {
            Ok(position) => entries.get_mut(position).map(|(_, old)| std::mem::replace(old, value)),
            Err(position) => {
                entries.insert(position, (key, value));
                self.len += 1;
                if entries.len() > CHUNK {
                    // Keys often arrive in order; keeping the left chunk full then wastes the least space.
                    let split_at = if position + 1 == entries.len() { CHUNK } else { CHUNK / 2 };
                    let right = entries.split_off(split_at);
                    chunks.insert(at + 1, Arc::new(right));
                }
                None
            }
        }
    }

    /// Removes a key and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let at = self.chunk_of(key);
        let position = Self::position(self.chunks.get(at)?, key).ok()?;
        let chunks = Arc::make_mut(&mut self.chunks);
        let entries = Arc::make_mut(chunks.get_mut(at)?);
        let (_, value) = entries.remove(position);
        if entries.is_empty() {
            chunks.remove(at);
        }
        self.len -= 1;
        Some(value)
    }
}

impl<K: Ord, V> OrderedMap<K, V> {
    /// Calls `visit(key, before, after)` for every key whose value is not known to be the same in both maps, in order.
    ///
    /// Chunks that both share are skipped; values of other chunks are all visited, so `visit` compares them itself if
    /// it matters.
    pub(crate) fn diff<'a>(&'a self, after: &'a Self, mut visit: impl FnMut(&'a K, Option<&'a V>, Option<&'a V>)) {
        let [old, new] = unshared(&self.chunks, &after.chunks).map(Vec::into_iter);
        let mut old = old.flat_map(|chunk| chunk.iter()).peekable();
        let mut new = new.flat_map(|chunk| chunk.iter()).peekable();
        loop {
            let order = match (old.peek(), new.peek()) {
                (None, None) => return,
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (Some((left, _)), Some((right, _))) => left.cmp(right),
            };
            let before = if order.is_le() { old.next() } else { None };
            let now = if order.is_ge() { new.next() } else { None };
            if let Some((key, _)) = before.or(now) {
                visit(key, before.map(|(_, value)| value), now.map(|(_, value)| value));
            }
        }
    }
}

/// Returns the chunks of each side that the other side does not have. A shared chunk costs one pointer comparison.
fn unshared<'a, K: Ord, V>(mut old: &'a [Chunk<K, V>], mut new: &'a [Chunk<K, V>]) -> [Vec<&'a Chunk<K, V>>; 2] {
    let mut only_old = Vec::new();
    let mut only_new = Vec::new();
    if std::ptr::eq(old, new) {
        return [only_old, only_new];
    }
    while let ([left, old_rest @ ..], [right, new_rest @ ..]) = (old, new) {
        if Arc::ptr_eq(left, right) {
            (old, new) = (old_rest, new_rest);
        } else if left.first().map(|(key, _)| key) <= right.first().map(|(key, _)| key) {
            only_old.push(left);
            old = old_rest;
        } else {
            only_new.push(right);
            new = new_rest;
        }
    }
    only_old.extend(old);
    only_new.extend(new);
    [only_old, only_new]
}

impl<K: Ord + Clone, V: Clone> FromIterator<(K, V)> for OrderedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = OrderedMap::default();
        for (key, value) in entries {
            map.insert(key, value);
        }
        map
    }
}

#[cfg(test)]
mod tests;
