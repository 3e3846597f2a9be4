//! The sparse indexes of a segment, in Kafka's formats.
//!
//! | File | Entry | Order | Meaning |
//! |---|---|---|---|
//! | `.index` ([`offset`]) | relative offset i32, position i32 | both ascending | the batch that ends at the offset starts at the position |
//! | `.timeindex` ([`time`]) | timestamp i64, relative offset i32 | both ascending | no record up to the offset is newer than the timestamp |
//! | `.txnindex` ([`txn`]) | 34 bytes | by last offset | an aborted transaction |
//!
//! All are big-endian. Kafka preallocates index files, so one copied from a running or killed broker ends in zeros;
//! [`sparse`] finds where the entries end. Indexes are never trusted: each entry used is checked against the segment,
//! and a corrupt index is rebuilt.

pub(crate) mod offset;
pub(crate) mod sparse;
pub(crate) mod time;
pub(crate) mod txn;

/// An entry of the offset index or the time index.
pub(crate) trait Entry: Copy + std::fmt::Debug + PartialEq {
    /// Size of an entry in bytes.
    const SIZE: usize;
    /// Decodes an entry from exactly [`Self::SIZE`] bytes.
    fn decode(bytes: &[u8]) -> Option<Self>;
    /// Appends the encoded entry to `to`.
    fn encode(&self, to: &mut Vec<u8>);
    /// Returns whether this entry may directly follow `before`.
    fn follows(&self, before: &Self) -> bool;
    /// Returns whether this entry is valid as the first of an index.
    fn may_be_first(&self) -> bool;
}

/// Reads a big-endian number of `N` bytes at `at`.
fn be<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..at.checked_add(N)?)?.try_into().ok()
}
