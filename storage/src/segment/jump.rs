//! The rule for a jump in offsets.
//!
//! A segment's batches end where the next segment starts, which reveals missing ones. But an index addresses only 2^31
//! offsets, and a compacted log can have no batch for longer. Only there do the offsets *jump* between two segments.
//!
//! An *anchor* tells a jump from a loss of the same size: it is an offset that the batches are known to reach. Offsets
//! fall into *stretches*. When a log's end moves to another stretch, the old end and the new one become anchors. Any loss
//! that is as wide as a jump therefore contains an anchor.

use std::io;

use goatq_protocol::record::{Batch, BatchBuilder, BatchOptions};

use super::relative;

/// More than the offsets of an ordinary batch.
pub(crate) const MAX_BATCH_OFFSETS: i64 = 1 << 24;

/// The narrowest jump. Older releases take any narrower gap for damage too.
const MIN_JUMP: i64 = i32::MAX as i64 - MAX_BATCH_OFFSETS;

/// No jump fits in one stretch.
const STRETCH: i64 = 1 << 30;

/// Returns whether the offsets from `end` to `next` are enough for a jump.
pub(crate) fn is_wide(end: i64, next: i64) -> bool {
    next.saturating_sub(end) >= MIN_JUMP
}

/// Returns whether batches are missing between those that end at `end` and a segment that starts at `next`.
/// `last_anchor` is the highest anchor up to `next`.
pub(crate) fn lacks_batches(end: i64, next: i64, last_anchor: Option<i64>) -> bool {
    end < next && (!is_wide(end, next) || last_anchor > Some(end))
}

/// Returns whether two end offsets lie in different stretches.
pub(crate) fn crosses_stretch(end: i64, later_end: i64) -> bool {
    end / STRETCH != later_end / STRETCH
}

/// Returns the base offset of a segment that follows `end`, and begins with the offsets from `first` to `last`.
pub(crate) fn next_base(end: i64, first: i64, last: i64) -> i64 {
    if relative(end, last).is_some() { end } else { first }
}

/// Returns a batch without records, which closes a gap that is too narrow for a jump.
pub(crate) fn filler(base_offset: i64, partition_leader_epoch: i32) -> io::Result<Batch> {
    let options = BatchOptions { base_offset, partition_leader_epoch, ..BatchOptions::default() };
    BatchBuilder::new(options).build_batch().map_err(io::Error::other)
}
