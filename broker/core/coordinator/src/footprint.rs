//! Estimates of heap memory, including the allocator's overhead and the unused parts of tree nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use bytestring::ByteString;
use goatq_protocol::Uuid;

/// The header of an allocation and its rounding.
const ALLOCATION: usize = 16;
/// Entries in a node of a `BTreeMap`.
const NODE_ENTRIES: usize = 11;

pub(crate) trait Footprint {
    /// Returns the bytes that the value holds outside itself. Equal values return the same number.
    fn footprint(&self) -> usize;
}

/// Returns the bytes of a shared buffer and its reference count.
pub(crate) fn buffer(len: usize) -> usize {
    if len == 0 { 0 } else { len + 3 * ALLOCATION }
}

/// Returns the bytes of a tree with `len` entries of type `T`. Nodes are at least half full, except for the root.
pub(crate) const fn tree<T>(len: usize) -> usize {
    match len {
        0 => 0,
        1..=NODE_ENTRIES => NODE_ENTRIES * size_of::<T>() + 2 * ALLOCATION,
        _ => len * tree_entry::<T>(),
    }
}

/// Returns the bytes of one entry in a large tree.
pub(crate) const fn tree_entry<T>() -> usize {
    2 * size_of::<T>() + 8
}

/// Implements [`Footprint`] for structs as the sum over the listed fields.
macro_rules! sum_of_fields {
    ($($type:ty { $($field:ident),* })*) => {$(
        impl $crate::footprint::Footprint for $type {
            fn footprint(&self) -> usize {
                let fields: &[usize] = &[$(self.$field.footprint()),*];
                fields.iter().sum()
            }
        }
    )*};
}
pub(crate) use sum_of_fields;

sum_of_fields! { () {} i16 {} i32 {} usize {} Uuid {} Duration {} }

impl Footprint for ByteString {
    fn footprint(&self) -> usize {
        buffer(self.len())
    }
}

impl Footprint for Bytes {
    fn footprint(&self) -> usize {
        buffer(self.len())
    }
}

impl<T: Footprint> Footprint for Option<T> {
    fn footprint(&self) -> usize {
        self.as_ref().map_or(0, T::footprint)
    }
}

impl<T: Footprint> Footprint for Arc<T> {
    fn footprint(&self) -> usize {
        2 * ALLOCATION + size_of::<T>() + T::footprint(self)
    }
}

impl<A: Footprint, B: Footprint> Footprint for (A, B) {
    fn footprint(&self) -> usize {
        self.0.footprint() + self.1.footprint()
    }
}

impl<T: Footprint> Footprint for Vec<T> {
    fn footprint(&self) -> usize {
        self.len().min(1) * ALLOCATION + size_of_val(self.as_slice()) + self.iter().map(T::footprint).sum::<usize>()
    }
}

impl<T: Footprint> Footprint for BTreeSet<T> {
    fn footprint(&self) -> usize {
        tree::<T>(self.len()) + self.iter().map(T::footprint).sum::<usize>()
    }
}

impl<K: Footprint, V: Footprint> Footprint for BTreeMap<K, V> {
    fn footprint(&self) -> usize {
        tree::<(K, V)>(self.len()) + self.iter().map(|(key, value)| key.footprint() + value.footprint()).sum::<usize>()
    }
}
