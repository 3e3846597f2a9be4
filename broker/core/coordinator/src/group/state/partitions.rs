//! Sets of partitions, which consumer groups and share groups assign.

use std::collections::{BTreeMap, BTreeSet};

use goatq_protocol::Uuid;

/// Partitions by topic. Topics without partitions are left out.
pub type Partitions = BTreeMap<Uuid, BTreeSet<i32>>;

/// Iterates over the (topic id, partition) pairs.
pub fn iter_partitions(partitions: &Partitions) -> impl Iterator<Item = (Uuid, i32)> {
    partitions.iter().flat_map(|(topic, all)| all.iter().map(move |partition| (*topic, *partition)))
}

/// Returns whether `some` is a subset of `all`.
pub(in crate::group) fn is_subset(some: &Partitions, all: &Partitions) -> bool {
    some.iter().all(|(topic, partitions)| all.get(topic).is_some_and(|known| partitions.is_subset(known)))
}

/// Hashes (topic id, number) pairs with FNV-1a, which is stable across releases.
pub(in crate::group) fn hash<'a>(topics: impl Iterator<Item = (&'a Uuid, i32)>) -> i64 {
    let bytes = topics.flat_map(|(id, number)| id.0.into_iter().chain(number.to_be_bytes()));
    let hash = bytes
        .fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3));
    hash.max(1).cast_signed()
}
