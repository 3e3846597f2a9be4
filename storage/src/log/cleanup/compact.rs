//! Log compaction: retains only the latest record of each key (`cleanup.policy=compact`).
//!
//! A run has two passes. The first fills a bounded [`map`] with the latest offset of every key in the dirty part of the
//! log. The second ([`cleaner`]) rewrites the segments without the superseded records. Both use [`transactions`] to
//! find aborted batches and the markers that are still needed. The log's `compaction` module swaps the result in.
//!
//! Retained records keep their offsets. Records without a key are dropped. Tombstones and transaction markers get a
//! delete horizon when the records that they end are gone, and are dropped once it has passed (KIP-534). The last batch
//! of every active producer is retained, empty if necessary. So is the last batch of each output segment, so that
//! offsets are never reused and segments stay contiguous.

pub(crate) mod cleaner;
pub(crate) mod map;
pub(crate) mod transactions;
